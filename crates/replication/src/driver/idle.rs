//! Groups that nobody uses doze: their clocks go slowly.
//!
//! ```text
//! leader:   awake --(nothing was asked for a while, all have everything, and all others doze)--> dozes
//! follower: awake --(its leader's heartbeat says that the group may)--> dozes
//! either:   dozes --(anything else happens)--> awake
//! ```
//!
//! Not here: how slowly (the caller has to give fewer ticks, see [`crate::Group::dozes`]).
//! The one thing to know: nothing depends on who dozes but time. A replica with a slow clock still misses its leader,
//! and a leader its followers, after as many ticks as ever. So messages may get lost in any order, and one that wakes
//! while others doze asks for votes at worst, which wakes them and is refused while the leader is there.

use std::collections::BTreeSet;

use super::Driver;
use crate::mutants;
use crate::types::Role;
use crate::wire::Kind;

/// See the file's header.
#[derive(Debug, Default)]
pub(super) struct IdleState {
    /// Ticks since this leader was asked for anything.
    idle: u32,
    /// Those that have said since then that they doze.
    others: BTreeSet<u64>,
    /// The leader that this replica follows has said last that the group may doze.
    told: bool,
}

impl Driver {
    /// See [`crate::Group::dozes`].
    pub(crate) fn dozes(&self) -> bool {
        let others_do =
            |id: &u64| self.dozing.others.contains(id) || mutants::active("dozes-before-the-others");
        let own = self.node.raft.id;
        match self.is_leader() {
            true => self.may_doze() && self.node.raft.prs().iter().all(|(id, _)| *id == own || others_do(id)),
            false => self.dozing.told,
        }
    }

    /// Whether nothing is left to do for this leader's group, and nobody has asked for anything for a while.
    pub(super) fn may_doze(&self) -> bool {
        if self.dozing.idle < self.config.doze_ticks || self.role() != Role::Established {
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

    /// Something happens to this replica: its clock goes at the usual pace.
    pub(super) fn stir(&mut self) {
        self.dozing = IdleState::default();
    }

    pub(super) fn grow_idle(&mut self) {
        self.dozing.idle = self.dozing.idle.saturating_add(1);
    }

    /// A node came or went.
    pub(super) fn stirred(&mut self) {
        if !mutants::active("lost-node-wakes-nobody") {
            self.stir();
        }
    }

    /// What a message of this term says about dozing: `dozes` in so many words, or by being there at all.
    pub(super) fn heard_of_dozing(&mut self, from: u64, kind: Kind, dozes: bool) {
        match kind {
            Kind::Heartbeat => self.dozing.told = dozes,
            Kind::HeartbeatResponse if dozes => {
                self.dozing.others.insert(from);
            }
            Kind::HeartbeatResponse => {
                self.dozing.others.remove(&from);
            }
            // An answer to what was sent before.
            Kind::AppendResponse => {}
            _ => self.stir(),
        }
    }
}
