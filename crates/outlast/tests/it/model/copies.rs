//! Copies of the owner's data directory, which run as a second cluster with the same identity.

use std::process::Command;

use jiff::Timestamp;
use serde_json::Value;

use super::client::{Reply, text};
use super::history::{Branch, Ids, Write};
use super::world::{Rival, RivalKind, World};
use crate::program::Program;
use crate::until::until_with_backoff;

const CREATE: &str = "hubs/orders/backup/create";
const FORKED: &str = "OL-6008";

impl World {
    /// Kills the owner. Returns a copy of it, and the instances in that.
    fn copy_disk(&mut self) -> (Rival, Ids) {
        let state = self.owner.client().instances("orders");
        self.owner.kill();
        let cluster = self.new_cluster();
        let paths = [&self.owner, &cluster].map(|it| self.scratch.join(&it.nodes[0].name));
        Program::start(Command::new("cp").arg("-Rp").args(paths)).succeeded();
        (Rival { cluster, kind: RivalKind::DiskCopy, branch: self.history.index() }, state)
    }

    pub(super) fn crash(&mut self) {
        self.disk_copy = Some(self.copy_disk());
        self.owner.start();
        // A linked hub is served only once the node has read the store.
        self.owner.client().instances("orders");
    }

    /// The copy lacks writes that the store has, or its hub was replaced, so it must lose.
    pub(super) fn return_copy(&mut self) {
        let (copy, state) = self.disk_copy.take().unwrap();
        if copy.branch == self.history.index() {
            self.back_up("");
        } else {
            let replaced = &mut self.history.branches[copy.branch];
            replaced.erased = &replaced.acknowledged() - &replaced.acknowledged_by(replaced.backed_up);
        }
        self.history.branches[copy.branch].is_disturbed = true;
        self.history.forks.push(Branch::new(state));
        self.rival = Some(copy);
        self.return_rival();
    }

    /// Neither of two equal copies is stale, so either may win, or both freeze. The one that continues keeps exactly its own writes.
    pub(super) fn race_copy(&mut self) {
        let (mut rival, state) = self.copy_disk();
        self.owner.start();
        rival.cluster.start();
        let clients = [self.owner.client(), rival.cluster.client()];
        let mut sides = [Branch::new(state.clone()), Branch::new(state)];
        for side in [0, 1, 1, 0] {
            sides[side].writes.extend(self.send_write(&clients[side]));
        }
        self.end_fault();
        [0, 1, 0].into_iter().for_each(|side: usize| clients[side].read_store());
        let is_forked = |reply: &Reply| reply.as_ref().is_err_and(|it| it["code"] == FORKED);
        let winner = until_with_backoff(|| {
            let replies = clients.each_ref().map(|it| it.task(CREATE, &Value::Null));
            match replies.iter().position(Result::is_ok) {
                None if !replies.iter().all(is_forked) => Err(format!("neither copy continues: {replies:?}")),
                winner => Ok(winner),
            }
        });
        if winner == Some(1) {
            std::mem::swap(&mut self.owner, &mut rival.cluster);
            sides.swap(0, 1);
        }
        let [won, lost] = sides;
        if winner.is_some() {
            self.note(format!("  {} wins", self.owner.name));
            self.history.live_mut().writes.extend(won.writes);
        } else {
            self.thaw_fork(won, &lost);
        }
        self.history.forks.push(lost);
        (self.rival, self.history.may_lack_log) = (Some(rival), true);
    }

    /// Both copies are frozen, and the owner takes the hub over with its own data.
    fn thaw_fork(&mut self, mut own: Branch, other: &Branch) {
        self.note(format!("  both freeze; {} is thawed", self.owner.name));
        // The shared archive may end with the writes of either copy.
        let shared = self.history.live_mut();
        for (id, write) in own.writes.iter().chain(&other.writes) {
            shared.writes.insert(id.clone(), Write { acknowledged: None, ..*write });
        }
        shared.is_disturbed = true;
        let client = self.owner.client();
        let status = client.wait_for("hubs/orders/backup", &|it| {
            it["hubs"][0]["archive"].as_str().is_some_and(|archive| self.history.find(archive).is_none())
        });
        let state = client.instances("orders");
        own.assert_state("the frozen copy", &state, Timestamp::MAX, Timestamp::MAX);
        own.archive.push_str(text(&status["hubs"][0]["archive"]));
        self.history.forks.push(own);
        self.thaw(state);
    }
}
