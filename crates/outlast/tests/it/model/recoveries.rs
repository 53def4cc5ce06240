//! The loss of nodes, and recoveries of partitions and of the cluster.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::client::{items, text, time};
use super::history::{Branch, Ids};
use super::links::has_link;
use super::plan::{Operation, Step, Topology};
use super::store::Fault;
use super::world::{Rival, RivalKind, World};
use crate::until::until_with_backoff;

const INSTANCES: &str = "hubs/orders/instances?limit=1000";

impl World {
    /// Waits until the partitions have the voters that the topology promises, and returns them.
    fn settled_partitions(&self) -> Value {
        let is_settled = |partition: &Value| {
            let (replicas, voters) = (items(&partition["replicas"]), items(&partition["voters"]));
            let votes = |name: &str| {
                replicas
                    .iter()
                    .any(|it| it["node_name"] == name && it["lag"] == 0 && voters.contains(&it["replica"]))
            };
            match self.topology {
                Topology::Replicated => {
                    self.owner.nodes.iter().all(|it| it.process.is_none() || votes(&it.name))
                }
                // During a move, the placement names the new replica while the old one still votes.
                Topology::SingleCopy | Topology::Standalone => {
                    matches!((replicas, voters), ([placed], [voter]) if placed["replica"] == *voter)
                }
            }
        };
        let client = self.owner.client();
        if self.owner.nodes.iter().all(|it| it.process.is_some()) {
            client.wait_for("cluster/plan", &|plan| items(&plan["moves"]).is_empty());
        }
        client.wait_for("hubs/orders/partitions", &|it| items(&it["partitions"]).iter().all(is_settled))["partitions"].take()
    }

    fn kill_node(&mut self, index: usize) {
        (self.owner.nodes[index].process, self.stale_url) = (None, self.url());
        self.note(format!("  killed {}", self.owner.nodes[index].name));
    }

    pub(super) fn lose_node(&mut self) {
        self.settled_partitions();
        let index = self.pick(3);
        self.kill_node(index);
    }

    pub(super) fn recover_partitions(&mut self) {
        let (partitions, before) = (self.settled_partitions(), self.owner.client().get(INSTANCES));
        let holder = |partition: usize| text(&partitions[partition]["replicas"][0]["node_name"]);
        let victim = holder(self.pick(2));
        self.kill_node(self.owner.nodes.iter().position(|it| it.name == victim).unwrap());
        let (lost, client) = (Vec::from_iter((0..2).filter(|it| holder(*it) == victim)), self.owner.client());
        let mut dead = Vec::new();
        // It is refused until the other nodes have noticed the loss.
        until_with_backoff(|| {
            if items(&client.get("recoveries")["recoveries"]).iter().any(is_running) {
                return Ok(());
            }
            let mut request = json!({"partitions": lost, "accept_single_copy": true, "dead": dead});
            let plan = client.send("POST hubs/orders/recovery-plans", &request).map_err(|it| it.to_string());
            // A node that dies before it has reported the new cluster's seed nodes cannot be fenced.
            if plan.as_ref().is_err_and(|it| it.contains("then add --dead")) {
                dead = vec![victim];
            }
            request["plan"] = plan?["plan"].take();
            client.send("POST hubs/orders/recoveries", &request).map(drop).map_err(|it| it.to_string())
        });
        self.decide(&before["instances"]);
    }

    /// Prefers a survivor that was down, and has therefore missed writes and perhaps whole branches.
    pub(super) fn recover_cluster(&mut self) {
        let stale = self.owner.nodes.iter().position(|it| it.process.is_none());
        let mut index = stale.filter(|_| self.pick(4) > 0).unwrap_or_else(|| self.pick(3));
        // A survivor cannot follow the moves through a lost store. Its receipt says that it is unknown what it has missed.
        let mut left = self.former_urls.iter().skip_while(|it| **it != self.stale_url);
        if Some(index) == stale && left.any(|it| self.store.names_lost(it)) {
            index = (index + 1) % 3;
        }
        if Some(index) != stale {
            self.settled_partitions();
        }
        self.recover_from(index);
    }

    fn recover_from(&mut self, index: usize) {
        let before = self.owner.client().get(INSTANCES);
        self.owner.kill();
        let (survivor, mut cluster) = (self.owner.nodes.remove(index), self.new_cluster());
        let name = survivor.name.clone();
        cluster.nodes = std::mem::replace(&mut self.owner.nodes, vec![survivor]);
        let dead = format!("{},{}", cluster.nodes[0].name, cluster.nodes[1].name);
        self.rival = Some(Rival { cluster, kind: RivalKind::DeadMajority, branch: self.history.index() });
        self.note(format!("  {name} survives"));
        let plan =
            format!("cluster recover plan --data {name} --dead {dead} --accept-single-copy --out plan.json");
        let plan = self.owner.offline(&plan).unwrap_or_else(|_| {
            self.end_fault();
            self.owner.offline(&plan).unwrap()
        });
        self.owner.offline(&format!("cluster recover apply --data {name} --plan plan.json --yes")).unwrap();
        self.owner.start();
        let had_link = has_link(&self.owner.client());
        let groups = Vec::from_iter(
            items(&plan["groups"]).iter().filter(|it| text(&it["group"]).starts_with("orders/")),
        );
        let lacks_source = groups.iter().any(|it| it["source"] == "none");
        // Without the store, a plan can only warn that it may miss a newer archive.
        let (missed, archive) = (plan["missed"].to_string(), &self.history.live().archive);
        let is_outdated = missed.contains(archive)
            || (missed.contains("it is unknown whether") && groups.is_empty() && {
                let status = self.owner.client().send("GET hubs/orders/backup", &Value::Null);
                status.is_ok_and(|it| it["hubs"][0]["archive"] != *archive)
            });
        // The survivor may have the only replica of both partitions, possibly of an earlier lineage.
        if !groups.is_empty() && !lacks_source {
            self.decide(&before["instances"]);
        } else if lacks_source || is_outdated {
            self.history.may_lack_log = true;
            if missed.contains("outlast link delete orders") {
                self.end_link();
            }
            self.restore_live_branch();
        }
        self.follow_missed_move();
        if had_link && !has_link(&self.owner.client()) {
            self.link_again();
        }
    }

    fn restore_live_branch(&mut self) {
        let (_, state) =
            self.replace_from(&json!({"from": self.url(), "archive": self.history.live().archive}));
        self.thaw(state);
    }

    /// A survivor that has missed a record must freeze. It takes the hub over, after a restore if its lineage is too low.
    fn take_over_as_survivor(&mut self, state: Ids) {
        self.end_fault();
        let client = self.owner.client();
        let status = client.wait_for("hubs/orders/backup", &|it| {
            items(&it["hubs"][0]["freezes"]).contains(&json!("superseded"))
        });
        self.assert_refuses(&client, "the survivor");
        let abandoned = text(&status["hubs"][0]["archive"]);
        if self.history.find(abandoned).is_none() {
            self.history.forks.push(Branch { archive: abandoned.to_owned(), ..Branch::new(state.clone()) });
        }
        if has_link(&client) {
            self.end_link();
        }
        if let Err(problem) = self.try_thaw(state) {
            assert_eq!(text(&problem["code"]), "OL-6016", "{problem}");
            self.restore_live_branch();
        }
    }

    /// A survivor that has missed a move backs up to the old store, to which its takeover has pointed the register.
    fn follow_missed_move(&mut self) {
        let url = self.owner.client().get("hubs/orders/backup")["hubs"][0]["url"].take();
        if url != self.url() {
            self.end_fault();
            let left = self.url();
            text(&url).trim_start_matches("s3://").clone_into(&mut self.bucket);
            self.wait_for_departure(&left);
            self.history.branches.iter_mut().for_each(|it| it.created.clear());
        }
    }

    /// Checks the receipt of the hub's running recovery. Then it keeps what survived, or restores the latest backup.
    fn decide(&mut self, before: &Value) {
        self.history.may_lack_log = true;
        let client = self.owner.client();
        let newest = |list: &Value| {
            let mut jobs = items(&list["recoveries"]).iter();
            jobs.rfind(|it| it["hub"] == "orders" && time(&it["started_at"]) > self.history.live().live.end)
                .cloned()
        };
        let is_staged = |job: Value| job["stage"] == "awaiting_decision" || job["stage"] == "done";
        let job = newest(&client.wait_for("recoveries", &|it| newest(it).is_some_and(is_staged))).unwrap();
        // A receipt can name what the store knows only while the store answers.
        self.store.set_fault(self.fault.filter(|it| *it != Fault::Outage));
        let path = format!("recoveries/{}", job["id"]);
        let (receipt, state) = (client.get(&path), client.instances("orders"));
        self.check_receipt(&receipt, before, &state);
        // A linked hub cannot be replaced.
        let may_restore = is_running(&receipt) && self.standby.is_none();
        let decision = if self.pick(3) == 0 && may_restore { "restore" } else { "keep" };
        self.note(format!("  data loss is {}; {decision}", receipt["data_loss"]));
        let request = json!({"decision": decision, "accept_single_copy": true});
        self.must("recovery decide", &|client| match client.get(&path) {
            job if is_running(&job) && job["decision"].is_null() => {
                client.send(&format!("POST {path}/decision"), &request)
            }
            job => Ok(job),
        });
        if decision == "restore" {
            let (_, state) = self.replace_from(&json!({}));
            self.thaw(state);
        } else if receipt["archive"] != self.history.live().archive {
            client.wait_for(&path, &|it| !is_running(it));
            self.take_over_as_survivor(state);
        } else {
            self.history.branch(state);
        }
        client.wait_for(&path, &|it| !is_running(it));
    }

    /// Every missing write is in the receipt's interval for its partition, or in a newer archive that the receipt names.
    fn check_receipt(&self, receipt: &Value, before: &Value, state: &Ids) {
        let (live, survived) = (self.history.live(), self.history.of(text(&receipt["archive"])));
        let is_complete = survived.archive == live.archive && self.fault != Some(Fault::Outage);
        let backed_up = if is_complete { survived.backed_up } else { Timestamp::MIN };
        survived.assert_state("the recovered hub", state, backed_up, Timestamp::MAX);
        if survived.archive != live.archive {
            let is_named = receipt["missed"].to_string().contains(&live.archive);
            return assert!(is_named, "the receipt omits the newer archive {}: {receipt}", live.archive);
        }
        for id in &live.acknowledged() - state {
            let (write, instance) =
                (live.writes[&id], items(before).iter().find(|it| it["id"] == id).unwrap());
            let is_reported = items(&receipt["partitions"]).iter().any(|it| {
                it["partition"] == instance["partition"]
                    && it["data_loss"] != "impossible"
                    && Some(time(&it["lost_from"])) <= write.acknowledged
                    && write.sent <= time(&it["lost_until"])
            });
            assert!(is_reported, "the receipt omits the loss of {id}, {write:?}: {receipt}");
        }
    }
}

fn is_running(recovery: &Value) -> bool {
    recovery["stage"] != "done" && recovery["stage"] != "superseded"
}

/// Runs operations while one node of the owner is down. Returns the index of that node.
fn miss(world: &mut World, operations: &[Operation]) -> usize {
    world.lose_node();
    let stale = world.owner.nodes.iter().position(|it| it.process.is_none()).unwrap();
    for operation in operations.iter().copied() {
        world.run(Step { operation, fault: None, seed: 0 });
        world.check_standby();
    }
    stale
}

#[test]
fn a_survivor_that_has_missed_a_link_and_its_move_takes_over_and_is_linked_again() {
    let mut world = World::start(0, Topology::Replicated);
    let stale = miss(&mut world, &[Operation::Link, Operation::MoveBackup]);
    world.history.live_mut().live.end = Timestamp::now();
    world.recover_from(stale);
    world.run(Step { operation: Operation::Write, fault: None, seed: 0 });
    world.check_standby();
}

#[test]
fn a_survivor_yields_to_a_failover_in_a_store_that_it_does_not_know() {
    let mut world = World::start(0, Topology::Replicated);
    let stale = miss(&mut world, &[Operation::Link, Operation::MoveBackup, Operation::FailOver]);
    let moved = format!("moved to {}", world.url());
    let old = &mut world.standby.as_mut().unwrap().cluster;
    let survivor = old.nodes.remove(stale);
    let (data, dead) = (&survivor.name, format!("{},{}", old.nodes[0].name, old.nodes[1].name));
    let plan =
        format!("cluster recover plan --data {data} --dead {dead} --accept-single-copy --out plan.json");
    let plan = old.offline(&plan).unwrap();
    assert!(plan["missed"].to_string().contains(&moved), "{plan}");
    old.offline(&format!("cluster recover apply --data {data} --plan plan.json --yes")).unwrap();
    old.nodes = vec![survivor];
    old.start();
    old.client()
        .wait_for("hubs/orders/backup", &|it| it["hubs"][0]["freezes"].to_string().contains("superseded"));
    world.write();
}
