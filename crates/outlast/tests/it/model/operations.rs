//! Writes, backups, replays, and the faults that need no restore or recovery.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::client::{Client, Reply, is_unavailable, items, text, time};
use super::history::{Ids, Write};
use super::plan::Topology;
use super::world::{RivalKind, World};

const START: &str = "POST hubs/orders/instances";
/// Enough to reach both partitions almost always.
const REFUSED_WRITES: usize = 5;

/// Accepts the status with which a request is refused if an earlier, unconfirmed attempt took effect.
pub(super) fn call_once(client: &Client, request: &str, body: &Value, repeated: u16) -> Reply {
    match client.send(request, body) {
        Err(problem) if is_unavailable(&problem) => {
            client.call(request, body).or_else(|it| if it["status"] == repeated { Ok(it) } else { Err(it) })
        }
        reply => reply,
    }
}

impl World {
    pub(super) fn create_hub(&mut self) {
        let mut hub = json!({"name": "orders", "partitions": 2, "one_domain_is_fine": true});
        if self.topology == Topology::SingleCopy || self.owner.nodes.len() == 1 {
            hub["replicas"] = json!(1);
        }
        self.must("hub create", &|it| call_once(it, "POST hubs", &hub, 409));
        self.enable_backup();
        self.history.branch(Ids::new());
    }

    pub(super) fn enable_backup(&self) {
        self.must("backup enable", &|it| {
            it.send("PUT hubs/orders/backup?allow_incomplete_backup=true", &json!({"to": self.url()}))
        });
    }

    pub(super) fn remove_hub(&self, hub: &str) {
        self.must("hub delete", &|it| {
            call_once(it, &format!("DELETE hubs/{hub}?allow_incomplete_backup=true"), &Value::Null, 410)
        });
        let request = format!("DELETE hubs/{hub}?final=true&confirm={hub}");
        self.must("hub delete --final", &|it| call_once(it, &request, &Value::Null, 404));
    }

    pub(super) fn recreate(&mut self) {
        self.history.may_lack_log = true;
        self.remove_hub("orders");
        self.create_hub();
    }

    /// The owner must accept writes whatever the store does.
    pub(super) fn write(&mut self) {
        let (client, mut written) = (self.owner.client(), Vec::new());
        for _ in 0..=self.pick(3) {
            let (id, sent) = (self.new_name("w"), Timestamp::now());
            let reply = call_once(&client, START, &json!({"name": "order", "id": id}), 409);
            reply.unwrap_or_else(|problem| panic!("the owner refuses a write: {problem}"));
            self.history
                .live_mut()
                .writes
                .insert(id.clone(), Write { sent, acknowledged: Some(Timestamp::now()) });
            written.push(id);
        }
        self.note(format!("  wrote {}", written.join(" ")));
    }

    /// Sends one write. Returns it unless it was certainly refused.
    pub(super) fn send_write(&mut self, client: &Client) -> Option<(String, Write)> {
        let (id, sent) = (self.new_name("r"), Timestamp::now());
        let reply = client.send(START, &json!({"name": "order", "id": id}));
        let write = Write { sent, acknowledged: reply.is_ok().then(Timestamp::now) };
        reply.as_ref().err().is_none_or(is_unavailable).then_some((id, write))
    }

    /// Returns whether a cluster that has this branch acknowledged a write.
    pub(super) fn try_write(&mut self, client: &Client, branch: usize) -> bool {
        let Some((id, write)) = self.send_write(client) else { return false };
        self.history.branches[branch].writes.insert(id, write);
        write.acknowledged.is_some()
    }

    /// Returns whether the rival acknowledged a write.
    pub(super) fn write_to_rival(&mut self) -> bool {
        let rival = self.rival.as_ref().unwrap();
        let (client, kind, branch) = (rival.cluster.client(), rival.kind, rival.branch);
        if kind != RivalKind::DiskCopy {
            return self.try_write(&client, branch);
        }
        let Some((id, write)) = self.send_write(&client) else { return false };
        // A copy may continue an archive that its owner has left.
        if branch != self.history.index() {
            self.history.branches[branch].writes.insert(id.clone(), Write { acknowledged: None, ..write });
        }
        self.history.forks.last_mut().unwrap().writes.insert(id, write);
        write.acknowledged.is_some()
    }

    pub(super) fn assert_refuses(&mut self, client: &Client, who: &str) {
        for _ in 0..REFUSED_WRITES {
            let acknowledged = self.send_write(client).and_then(|(_, write)| write.acknowledged);
            assert!(acknowledged.is_none(), "two writers: {who} accepts writes after reading the store");
        }
    }

    pub(super) fn back_up(&mut self, query: &str) {
        let (began, path) = (Timestamp::now(), format!("hubs/orders/backup/create{query}"));
        let task = self.must("backup create", &|it| it.task(&path, &Value::Null));
        let point = &task["result"]["point"];
        let archive = text(&point["archive"]);
        if self.history.live().archive.is_empty() && self.history.find(archive).is_none() {
            self.history.live_mut().archive = archive.to_owned();
        }
        let live = self.history.live_mut();
        assert_eq!(live.archive, archive, "each branch has one archive of its own");
        live.backed_up = began;
        live.created.push(time(&point["at"]));
    }

    /// A replay brings back all that the last restore, recovery or failover discarded, or reports that it is incomplete.
    pub(super) fn replay(&mut self) {
        let (sent, before) = (Timestamp::now(), self.history.live().acknowledged());
        let request = json!({"failover": self.history.failover});
        let task = match self.attempt("backup replay", &|it| it.task("hubs/orders/backup/replay", &request)) {
            // A recovery that cannot have lost anything leaves nothing to replay.
            Err(problem)
                if problem["code"] == "OL-6011"
                    && self.topology != Topology::Standalone
                    && self.history.rolled_back.is_empty() =>
            {
                return;
            }
            reply => reply.unwrap_or_else(|problem| panic!("backup replay failed: {problem}")),
        };
        let (receipt, state) = (&task["result"]["replay"], self.owner.client().instances("orders"));
        if receipt["complete"] == false {
            let has_cause =
                self.history.may_lack_log || self.fault.is_some() || self.topology != Topology::Standalone;
            assert!(has_cause, "a replay is incomplete although the store has every log: {receipt}");
        } else {
            let mut missing = &self.history.rolled_back - &state;
            missing.retain(|id| self.history.all().all(|it| !it.erased.contains(id)));
            assert!(missing.is_empty(), "a complete replay left out {missing:?}: {receipt}");
        }
        for command in items(&receipt["commands"]) {
            let id = text(&command["id"]);
            assert!(self.history.all().any(|it| it.writes.contains_key(id)), "{id} was never written");
            let is_confirmed = ["applied", "present"].contains(&text(&command["outcome"]));
            assert!(!is_confirmed || state.contains(id), "the hub lacks a replayed write: {command}");
            // The hub refuses a start where an event would take effect twice.
            let is_withheld = command["error"].to_string().contains("--again");
            let is_repeat = before.contains(id) && command["outcome"] == "refused" && !is_withheld;
            assert!(!is_repeat, "a replay has repeated {id}: {receipt}");
            if !before.contains(id) && (is_confirmed || command["outcome"] == "unknown") {
                let write = Write { sent, acknowledged: state.contains(id).then(Timestamp::now) };
                self.history.live_mut().writes.insert(id.to_owned(), write);
            }
        }
        self.check_left_out(receipt, &before);
        self.note(format!("  replayed {:?}, complete: {}", &state - &before, receipt["complete"]));
    }

    /// The remedies for the discarded branches would repeat no request that the hub had.
    fn check_left_out(&self, receipt: &Value, state: &Ids) {
        for branch in
            items(&receipt["left_out"]).iter().filter(|it| text(&it["remedy"]).contains("--archive"))
        {
            let request = json!({"archive": branch["archive"], "dry_run": true});
            let task =
                self.must("backup replay --archive", &|it| it.task("hubs/orders/backup/replay", &request));
            let listed = &task["result"]["replay"];
            let mut pending = items(&listed["commands"]).iter().filter(|it| it["outcome"] == "pending");
            let is_safe = pending.all(|it| !state.contains(text(&it["id"])));
            assert!(is_safe, "a replay repeats a write: {listed}");
        }
    }

    /// Neither the status nor the list may count on the lost object, and the next backup must repair the archive.
    pub(super) fn lose_object(&mut self) {
        self.end_fault();
        let count = self.history.branches.len();
        let index = self.pick(2 * count).min(count - 1);
        let folder = ["/log/", "/log/", "/snapshots/", "/pages/"][self.pick(4)];
        let mut keys = self.store.keys();
        keys.retain(|key| key.contains(&self.history.branches[index].archive) && key.contains(folder));
        let Some(key) = keys.get(self.pick(keys.len())) else { return };
        self.store.lose(key);
        self.note(format!("  lost {key}"));
        self.history.may_lack_log = true;
        self.history.branches[index].backed_up = Timestamp::MIN;
        self.history.branches[index].created.clear();
        self.history.branches[index].is_disturbed = true;
        self.check_after_damage();
        self.back_up("");
    }

    /// The rival may accept writes until it has read the store.
    pub(super) fn return_rival(&mut self) {
        self.history.may_lack_log = true;
        let rival = self.rival.as_mut().unwrap();
        // Dead nodes that fail to read a former location try again only a minute later.
        self.store
            .set_fault_of(&rival.cluster.name, self.fault.filter(|_| rival.kind != RivalKind::DeadMajority));
        rival.cluster.start();
        if rival.kind != RivalKind::DeadMajority {
            let is_accepted = self.write_to_rival();
            self.note(format!("  it accepted a write: {is_accepted}"));
        }
    }
}
