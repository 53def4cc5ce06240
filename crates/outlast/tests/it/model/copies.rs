//! Copies of the owner's data directory, which run as a second cluster with the same identity.

use std::process::Command;

use serde_json::Value;

use super::client::text;
use super::history::{Branch, Ids};
use super::world::{Rival, RivalKind, World};
use crate::program::Program;
use crate::until::until_with_backoff;

const CREATE: &str = "hubs/orders/backup/create";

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

    /// Neither of two equal copies is stale, so either may win. The winner must keep exactly its own writes.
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
        let (winner, task) = until_with_backoff(|| {
            let backed_up = |side: usize| Some((side, clients[side].task(CREATE, &Value::Null).ok()?));
            (0..2).find_map(backed_up).ok_or_else(|| "neither copy continues".to_owned())
        });
        if winner == 1 {
            std::mem::swap(&mut self.owner, &mut rival.cluster);
            sides.swap(0, 1);
        }
        self.note(format!("  {} wins", self.owner.name));
        let [won, lost] = sides;
        if text(&task["result"]["point"]["archive"]) == self.history.live().archive {
            self.history.live_mut().writes.extend(won.writes);
        } else {
            self.history.branches.push(won);
        }
        self.history.forks.push(lost);
        (self.rival, self.history.may_lack_log) = (Some(rival), true);
    }
}
