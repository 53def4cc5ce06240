//! Idle mode: unused groups tick more slowly.
//!
//! ```text
//! leader:   awake --(no recent request, all followers caught up and idle)--> idle
//! follower: awake --(the leader's heartbeat allows it)--> idle
//! either:   idle  --(any other activity)--> awake
//! ```
//!
//! The caller slows the ticks (see [`crate::Group::is_in_idle_mode`]). Idle mode affects only timing: leaders and
//! followers detect each other's failure after the same number of ticks. Lost or reordered messages are
//! therefore safe. At worst, a replica that wakes alone requests votes, which wakes the others and is
//! rejected while the leader is alive.

use std::collections::BTreeSet;

use super::Driver;
use crate::mutants;
use crate::types::Role;
use crate::wire::Kind;

/// A replica's progress towards idle mode.
#[derive(Debug, Default)]
pub(super) struct IdleState {
    /// Ticks since this leader's last request.
    idle: u32,
    /// Followers that have reported being idle since then.
    others: BTreeSet<u64>,
    /// The leader's latest message allowed the group to go idle.
    is_allowed: bool,
}

impl Driver {
    /// See [`crate::Group::is_in_idle_mode`].
    pub(crate) fn is_in_idle_mode(&self) -> bool {
        let others_do =
            |id: &u64| self.idle_state.others.contains(id) || mutants::active("dozes-before-the-others");
        let own = self.node.raft.id;
        match self.is_leader() {
            true => {
                self.may_go_idle() && self.node.raft.prs().iter().all(|(id, _)| *id == own || others_do(id))
            }
            false => self.idle_state.is_allowed,
        }
    }

    /// Whether this leader has no pending work and has had no recent request.
    pub(super) fn may_go_idle(&self) -> bool {
        if self.idle_state.idle < self.config.idle_mode_ticks || self.role() != Role::Established {
            return false;
        }
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let is_done =
            raft.raft_log.committed == last && !raft.has_pending_conf() && !self.members().is_joint();
        is_done
            && raft.lead_transferee.is_none()
            && raft.prs().iter().all(|(_, progress)| progress.matched == last)
    }

    /// Leaves idle mode.
    pub(super) fn wake(&mut self) {
        self.idle_state = IdleState::default();
    }

    pub(super) fn grow_idle(&mut self) {
        self.idle_state.idle = self.idle_state.idle.saturating_add(1);
    }

    /// Handles a node connecting or disconnecting.
    pub(super) fn on_peer_change(&mut self) {
        if !mutants::active("lost-node-wakes-nobody") {
            self.wake();
        }
    }

    /// Updates idle mode from a message of the current term, by its flag or its kind.
    pub(super) fn update_idle_mode(&mut self, from: u64, kind: Kind, is_in_idle_mode: bool) {
        match kind {
            Kind::Heartbeat => self.idle_state.is_allowed = is_in_idle_mode,
            Kind::HeartbeatResponse if is_in_idle_mode => {
                self.idle_state.others.insert(from);
            }
            Kind::HeartbeatResponse => {
                self.idle_state.others.remove(&from);
            }
            // A response to an earlier append is not new activity.
            Kind::AppendResponse => {}
            _ => self.wake(),
        }
    }
}
