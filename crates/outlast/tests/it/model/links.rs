//! Links: switchover, failover, deletion, and the loss of the store.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::client::{Client, ids, items, text, time};
use super::nodes::Cluster;
use super::operations::call_once;
use super::plan::Topology;
use super::store::Fault;
use super::world::{Rival, RivalKind, World};
use crate::until::until_with_backoff;

const LINK: &str = "hubs/orders/link";

/// The other cluster of the owner's link.
pub(super) struct Standby {
    pub(super) cluster: Cluster,
    /// After a failover, the index of the branch whose loss it has yet to report.
    unreported: Option<usize>,
}

fn is_promoted(link: &Value) -> bool {
    link["role"] == "owner" && (link["state"] == "syncing" || link["state"] == "ready")
}

/// Whether a standby refuses to fail over because the hub has continued without its link.
fn refuses_failover(standby: &Client) -> bool {
    let plan = standby.send(&format!("GET {LINK}/failover"), &Value::Null);
    plan.is_err_and(|it| it["code"] == "OL-6016" || it.to_string().contains("outside this link"))
}

pub(super) fn has_link(client: &Client) -> bool {
    !items(&client.get("links")["links"]).is_empty()
}

fn last_receipt(link: &Value) -> &Value {
    items(&link["receipts"]).last().expect("a change of ownership has a receipt")
}

impl World {
    fn standby(&mut self) -> &mut Standby {
        self.standby.as_mut().expect("the plan has linked the hub")
    }

    pub(super) fn link(&mut self) {
        // A link that was deleted without its store ends there only with the fence.
        self.store.set_fault(None);
        self.wait_for_fence();
        self.store.set_fault(self.fault);
        let mut cluster = self.new_cluster();
        cluster.start();
        self.standby = Some(Standby { cluster, unreported: None });
        self.join();
    }

    pub(super) fn join(&mut self) {
        let (standby, request) = (self.standby().cluster.client(), json!({"from": self.url()}));
        self.must("link create", &|_| standby.send(&format!("PUT {LINK}"), &request));
    }

    /// A standby reaches the live branch or refuses to fail over, and never accepts a write.
    pub(super) fn check_standby(&mut self) {
        // A survivor may have discovered its link only after the recovery.
        if self.has_ended_link {
            self.link_again();
        }
        let Some(Standby { cluster, unreported: None }) = &self.standby else { return };
        let (standby, since) = (cluster.client(), self.history.live().live.start);
        self.assert_refuses(&standby, "the standby");
        let is_current = |it: &Value| {
            it["role"] == "standby" && it["state"] == "ready" && time(&it["complete_through"]) >= since
        };
        // A recovered cluster is not part of a link that it has missed.
        let is_orphaned = || !has_link(&self.owner.client()) && refuses_failover(&standby);
        if !is_current(&standby.wait_for(LINK, &|it| is_current(it) || is_orphaned())) {
            self.link_again();
            standby.wait_for(LINK, &is_current);
        }
    }

    fn swap_roles(&mut self) {
        std::mem::swap(&mut self.owner, &mut self.standby.as_mut().unwrap().cluster);
        self.note(format!("  {} takes over", self.owner.name));
    }

    /// The old owner receives writes throughout, and none that it acknowledges may be lost.
    pub(super) fn switch_over(&mut self) {
        self.owner.start();
        let (old, new, branch) = (self.owner.client(), self.standby().cluster.client(), self.history.index());
        let request = json!({"timeout_seconds": 3600});
        // A fault or a slow node may abort it, and then it is repeated.
        let link = until_with_backoff(|| {
            self.try_write(&old, branch);
            let link = new.get(LINK);
            if link["role"] == "standby" && link["state"] == "ready" {
                new.send(&format!("POST {LINK}/switchover"), &request).map_err(|it| it.to_string())?;
            }
            if is_promoted(&link) { Ok(link) } else { Err(format!("the switchover has not ended: {link}")) }
        });
        self.swap_roles();
        self.assert_refuses(&old, "the old owner");
        assert_eq!(last_receipt(&link)["lost"], 0, "{link}");
        let state = new.instances("orders");
        self.history.live().assert_state("the new owner", &state, Timestamp::MAX, Timestamp::MAX);
        self.history.branch(state);
    }

    /// The hub must keep what the status, the plan and the receipt promise, and all that the store has. Returns the plan.
    fn promote(&mut self, without_store: bool) -> Value {
        self.swap_roles();
        let status = self.owner.client().get(LINK);
        if self.pick(3) == 0 {
            self.owner.kill();
            self.owner.start();
        }
        let (client, mut plan) = (self.owner.client(), Value::Null);
        let link = until_with_backoff(|| {
            let link = client.get(LINK);
            if link["role"] == "standby" && link["state"] != "failing_over" {
                let request = format!("GET {LINK}/failover?without_store={without_store}");
                plan = client.send(&request, &Value::Null).map_err(|it| it.to_string())?;
                let request =
                    json!({"plan": plan["plan"], "attest_owner_down": true, "without_store": without_store});
                client.send(&format!("POST {LINK}/failover"), &request).map_err(|it| it.to_string())?;
            }
            if is_promoted(&link) { Ok(link) } else { Err(format!("the failover has not ended: {link}")) }
        });
        let (receipt, state, live) = (last_receipt(&link), client.instances("orders"), self.history.live());
        let claims = [&status, &plan, receipt].map(|it| &it["complete_through"]);
        let stored = if without_store { Timestamp::MIN } else { live.backed_up };
        let complete = claims.into_iter().filter(|it| !it.is_null()).map(time).fold(stored, Ord::max);
        live.assert_state("the promoted hub", &state, complete, Timestamp::MAX);
        self.standby().unreported = Some(self.history.index());
        self.history.branch(state);
        (self.history.failover, self.history.may_lack_log) = (receipt["id"].as_u64(), true);
        self.note(format!("  rolled back {:?}", self.history.rolled_back));
        plan
    }

    /// Kills the owner. A single node may first acknowledge writes that it cannot upload.
    fn lose_owner(&mut self) {
        if self.owner.nodes.len() > 1 || self.pick(3) > 0 {
            return self.owner.kill();
        }
        self.store.set_fault_of(&self.owner.name, Some(Fault::Outage));
        self.write();
        self.owner.kill();
        self.store.set_fault(self.fault);
    }

    pub(super) fn fail_over(&mut self) {
        self.lose_owner();
        self.promote(false);
    }

    /// The owner runs on, and may acknowledge writes until it reads the store. Returns the plan.
    pub(super) fn depose(&mut self) -> Value {
        let (old, branch) = (self.owner.client(), self.history.index());
        self.store.set_fault_of(&self.owner.name, self.fault);
        let plan = self.promote(false);
        self.try_write(&old, branch);
        self.write();
        self.end_fault();
        self.owner_steps_down();
        plan
    }

    /// The store is lost with the owner. It returns after the step, unless the new owner backs up elsewhere.
    pub(super) fn lose_store(&mut self, moves_backup: bool) {
        self.lose_owner();
        self.store.set_lost(&self.bucket, true);
        self.promote(true);
        if self.pick(3) == 0 {
            self.owner.kill();
            self.owner.start();
        }
        self.write();
        self.owner.client().wait_for(LINK, &|it| !items(&it["warnings"]).is_empty());
        if moves_backup {
            self.lost_bucket = Some(self.bucket.clone());
            self.back_up_elsewhere();
        } else {
            self.store.set_lost(&self.bucket, false);
        }
    }

    /// Once the new owner reports that it has fenced the old one, that must not serve even briefly.
    pub(super) fn return_owner(&mut self) {
        let lost = self.lost_bucket.take();
        if let Some(bucket) = &lost {
            self.store.set_lost(bucket, false);
        }
        let is_early = self.pick(2) == 0 && lost.is_some();
        if !is_early {
            self.wait_for_fence();
        }
        self.standby().cluster.start();
        let (old, branch) = (self.standby().cluster.client(), self.standby().unreported.unwrap());
        assert!(!self.try_write(&old, branch) || is_early, "two writers: the fenced owner accepts a write");
        self.owner_steps_down();
    }

    /// A fence for a store that has never returned stays pending.
    fn wait_for_fence(&self) {
        let stays = |warning: &Value| self.store.names_lost(text(&warning["detail"]));
        self.owner.client().wait_for("links", &|it| items(&it["warnings"]).iter().all(stays));
    }

    /// The receipt lists exactly the writes that the failover lost, or has a reason to be incomplete.
    fn owner_steps_down(&mut self) {
        self.standby().cluster.start();
        let (client, branch) = (self.owner.client(), self.standby().unreported.take().unwrap());
        let link = client.wait_for(LINK, &|it| !last_receipt(it)["lost"].is_null());
        let receipt = client.get(&format!("{LINK}/receipts/{}", last_receipt(&link)["id"]));
        let (old, kept) = (&self.history.branches[branch], &self.history.branches[branch + 1].inherited);
        let (lost, listed) = (&old.acknowledged() - kept, ids(&receipt["lost_requests"]));
        assert!(listed.is_disjoint(kept), "the receipt lists writes that were kept: {receipt}");
        if receipt["complete"] == true {
            let unlisted = &lost - &listed;
            assert!(
                unlisted.is_subset(&old.erased),
                "the receipt understates the loss of {lost:?}: {receipt}"
            );
        } else {
            let has_cause = old.is_disturbed || self.topology != Topology::Standalone;
            assert!(has_cause, "the receipt is incomplete although the old owner has returned: {receipt}");
        }
        self.note(format!("  lost {listed:?}, complete: {}", receipt["complete"]));
        self.history.rolled_back = lost;
    }

    fn leave_by_force(&mut self) {
        call_once(&self.owner.client(), &format!("DELETE {LINK}?force=true"), &Value::Null, 404).unwrap();
        self.write();
    }

    /// The owner leaves the link while it cannot reach the store. Afterwards it re-enters the link, or steps down.
    pub(super) fn force_delete(&mut self, fails_over: bool) {
        self.fault = Some(Fault::Outage);
        self.store.set_fault_of(&self.owner.name, self.fault);
        self.leave_by_force();
        if fails_over {
            let plan = self.depose();
            assert!(
                plan["warnings"].to_string().contains("keeps serving"),
                "the plan omits the risk: {plan}"
            );
        } else {
            self.end_fault();
            self.owner.client().wait_for(LINK, &is_promoted);
        }
    }

    /// Moves the backup and its link, if any. For a link, an outage is a permanent loss of the old store.
    pub(super) fn move_backup(&mut self) {
        let (is_lost, from) = (self.fault == Some(Fault::Outage) && self.standby.is_some(), self.url());
        if is_lost {
            self.store.set_lost(&self.bucket, true);
            self.leave_by_force();
        }
        self.back_up_elsewhere();
        let state = self.owner.client().instances("orders");
        self.history.live().assert_state("the moved hub", &state, Timestamp::MAX, Timestamp::MAX);
        let rolled_back = self.history.rolled_back.clone();
        self.history.branch(state);
        self.history.rolled_back = rolled_back;
        self.history.may_lack_log |= self.fault.is_some();
        if is_lost {
            self.back_up("");
            self.join();
        } else {
            self.end_fault();
            self.wait_for_departure(&from);
        }
    }

    /// Waits until the history in a location that the hub has left names its current one.
    pub(super) fn wait_for_departure(&self, from: &str) {
        self.owner.client().wait_for(&format!("hubs/orders/backup/archives?from={from}"), &|list| {
            items(&list["history"]).iter().any(|it| it["moved_to"] == self.url())
        });
    }

    fn back_up_elsewhere(&mut self) {
        self.former_urls.push(self.url());
        self.bucket = self.new_name("bucket");
        self.enable_backup();
        // They are in the old location.
        self.history.branches.iter_mut().for_each(|it| it.created.clear());
    }

    fn delete_link(&self, side: &Client) {
        self.must("link delete", &|_| match side.send(&format!("DELETE {LINK}"), &Value::Null) {
            Err(problem) if problem["status"] == 404 => Ok(problem),
            reply => reply,
        });
        side.wait_for("links", &|it| items(&it["links"]).is_empty());
    }

    /// Deletes the link on the owner, as a recovery plan advises before a replacement. The standby keeps running.
    pub(super) fn end_link(&mut self) {
        self.end_fault();
        self.delete_link(&self.owner.client());
        self.has_ended_link = true;
    }

    /// Replaces a link that the owner has ended or missed. Its standby must not offer a failover.
    pub(super) fn link_again(&mut self) {
        self.has_ended_link = false;
        let Some(Standby { cluster, .. }) = &self.standby else { return };
        let standby = cluster.client();
        standby.wait_for("links", &|it| items(&it["links"]).is_empty() || refuses_failover(&standby));
        self.note("  the link is created again".to_owned());
        self.delete_link(&standby);
        self.back_up("");
        self.join();
    }

    /// An old owner that has not returned becomes the rival.
    pub(super) fn unlink(&mut self) {
        let Standby { cluster, unreported } = self.standby.take().unwrap();
        let mut sides = vec![self.owner.client()];
        sides.extend(unreported.is_none().then(|| cluster.client()));
        let side = &sides[self.pick(sides.len())];
        self.delete_link(side);
        for side in &sides {
            side.wait_for("links", &|it| items(&it["links"]).is_empty());
        }
        match unreported {
            Some(branch) => self.rival = Some(Rival { cluster, kind: RivalKind::LinkedOwner, branch }),
            None => self.assert_refuses(&sides[1], "the former standby"),
        }
        self.history.failover = None;
    }

    /// After a restore has taken the hub over, its old standby must not take it too.
    pub(super) fn abandon_standby(&mut self) {
        let Some(Standby { cluster, .. }) = self.standby.take() else { return };
        self.rival.as_mut().unwrap().kind = RivalKind::LinkedOwner;
        // A forced thaw proceeds without the store, and leaves a pending fence.
        self.end_fault();
        self.wait_for_fence();
        let plan = |_: &Client| cluster.client().send(&format!("GET {LINK}/failover"), &Value::Null);
        let refusal = self.attempt("link failover", &plan).expect_err("two writers: a failover is offered");
        assert_eq!(text(&refusal["code"]), "OL-6016", "{refusal}");
    }
}
