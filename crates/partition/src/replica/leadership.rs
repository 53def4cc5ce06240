//! Active leadership, which requires an established Raft leader, a valid node lease and a working
//! disk.
//!
//! ```text
//! established --(node lease valid)--> active --(lease expired, or deposed)--> inactive
//! ```
//!
//! Without a node lease the leader suspends leadership as if deposed, and later resumes
//! automatically. Its proposals may commit meanwhile, and are applied as on a follower. A leader
//! with a full or stalled disk also suspends, and stops sending so that the others elect a new one.

use engine::id::{Epoch, LeaseEpoch, PartitionId};
use engine::partition::command::Command;
use engine::partition::feed::command::{AppendLeaseEvents, LeaseCursor, LeaseState};
use engine::partition::{Cursor, feed};
use engine::time::Timestamp;
use replication::Role;

use super::freshness::CaughtUp;
use crate::core::{Halt, LogSpace, Partition};
use crate::dispatch::Owner;
use crate::dispatch::Work;
use crate::leader::Leader;
use crate::machine::Machine;
use crate::messages::{Event, Outputs, QueryResult, ReleasedEffect, Request, Settled, Unavailable};
use crate::mutants;

/// Fifteen seconds in production, which is less than a node waits before retrying a leadership transfer.
pub const LEADER_PAUSE_TICKS: u32 = 150;

impl Partition {
    /// Activates or suspends leadership. Call before releasing effects, so that none escapes
    /// without a node lease.
    pub(crate) fn update_leadership(
        &mut self,
        event: Option<&Event>,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let is_asked = matches!(event, Some(Event::Command { .. } | Event::Query { .. }));
        if self.leader.is_some() {
            let checks_lease = is_asked || !mutants::active("lease-looked-at-when-asked");
            if checks_lease && !self.may_act() {
                self.suspend_leadership(outputs);
            }
            return Ok(());
        }
        // Entries proposed before the suspension are in the log and must be applied first.
        let is_whole = || self.committed.index == self.group.last().index;
        if self.group.role() == Role::Established && is_whole() && self.may_act() {
            return self.activate_leadership(self.group.term(), now, outputs);
        }
        Ok(())
    }

    /// Rechecks the node lease at the end of a batch, because the process may have been paused.
    /// Without a lease, callers get the same errors as on loss of leadership.
    pub(crate) fn withhold(&self, outputs: &mut Outputs) {
        if self.tuning.serving.lasts() || mutants::active("decided-before-it-stood-still") {
            return;
        }
        // The remaining effects are local: offers are withdrawn when leadership ends.
        outputs.perform.retain(|perform| {
            !matches!(
                perform,
                ReleasedEffect::Provide { .. }
                    | ReleasedEffect::Deliver { .. }
                    | ReleasedEffect::Acknowledge { .. }
            )
        });
        for (_, settled) in &mut outputs.settled {
            match settled {
                // A stale read reports its own age.
                Settled::Answer(Ok(QueryResult::Here(_, as_of))) if as_of.whole != CaughtUp::Now => {}
                Settled::Reply(Ok(_)) | Settled::Answer(Ok(_)) => {
                    *settled = settled.given_up(&Unavailable::NotLeading);
                }
                Settled::Reply(Err(_)) | Settled::Answer(Err(_)) => {}
            }
        }
    }

    pub(crate) fn on_established(
        &mut self,
        term: u64,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let is_whole = self.commit_backlog.is_empty() || mutants::active("office-taken-between-portions");
        if is_whole && self.may_act() { self.activate_leadership(term, now, outputs) } else { Ok(()) }
    }

    /// Callers whose entries are committed still get their replies.
    pub(crate) fn on_deposed(&mut self, outputs: &mut Outputs) -> Result<(), Halt> {
        if self.leader.is_some() && !self.commit_backlog.is_empty() {
            self.commit_until(usize::MAX)?;
            self.release(outputs)?;
        }
        self.suspend_leadership(outputs);
        Ok(())
    }

    fn may_act(&self) -> bool {
        self.tuning.serving.lasts() && !self.should_transfer_leadership()
    }

    /// Whether another replica should lead, because the disk is full, the node has stalled or it has stepped aside.
    pub(crate) fn should_transfer_leadership(&self) -> bool {
        let is_full = self.log_space == LogSpace::None && !mutants::active("full-disk-keeps-the-lead");
        let is_stalled = self.is_stalled && !mutants::active("stalled-node-keeps-the-lead");
        (is_full || is_stalled || self.pause_ticks > 0) && !self.group.is_lone_voter()
    }

    /// Ends active leadership permanently, as an expired node lease would. The replica is about to be closed.
    pub fn stop_serving(&mut self, clock: std::sync::Arc<dyn platform::Clock>) {
        self.tuning.serving = crate::serving::Serving::not_yet(clock);
    }

    /// See [`Event::PauseLeader`].
    pub(crate) fn pause_leader(&mut self) -> Result<(), Halt> {
        if self.leader.is_none() || self.group.is_lone_voter() {
            return Ok(());
        }
        self.pause_ticks = LEADER_PAUSE_TICKS;
        // An idle group ticks slowly.
        self.feed(replication::Input::Wake)
    }

    pub(crate) fn tick_pause(&mut self) {
        if self.group.leader().is_some_and(|leader| leader != self.group.replica()) {
            self.pause_ticks = 0;
        } else if !mutants::active("leader-stays-aside") {
            self.pause_ticks = self.pause_ticks.saturating_sub(1);
        }
    }

    /// Proposed entries stay in the log and proceed once there is space. If no other replica could
    /// lead, callers are notified now, because a disk may stay full for days.
    pub(crate) fn on_disk_full(&mut self, full: bool, outputs: &mut Outputs) {
        self.log_space = if full { LogSpace::None } else { LogSpace::Enough };
        if self.should_transfer_leadership() {
            return self.suspend_leadership(outputs);
        }
        let Some(leader) = &mut self.leader else { return };
        match self.log_space {
            LogSpace::None => outputs.settled.extend(leader.give_up(&Unavailable::DiskFull)),
            // Re-derive the background proposals that were refused meanwhile.
            LogSpace::Enough => leader.outstanding = Some(Cursor::default()),
        }
    }

    fn activate_leadership(&mut self, term: u64, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let meta = self.load_meta()?;
        self.last_at = self.last_at.max(meta.at);
        self.time.begin(self.last_at, self.node_time);
        self.tuning.log_lead.set(self.time);
        let epoch = Epoch { lineage: self.lineage, lease: LeaseEpoch(meta.epoch.lease.0.max(1)), term };
        self.leader.insert(Leader::begin(epoch)).is_frozen =
            self.has_committed_freeze() && !mutants::active("new-leader-forgets-freeze");
        // The cached membership may predate the last leader's changes, and would undo them.
        self.wanted_members = None;
        outputs.perform.push(ReleasedEffect::Leading(epoch));
        self.raise_first(Owner { epoch: epoch.lease, ..Owner::from(&meta) }, now, outputs)?;
        self.begin_feed(now, outputs)?;
        self.load_counts()
    }

    /// Configures the feed early: webhook senders may start after the first instance or lease move,
    /// whose events would be lost. Removals are left to the senders.
    fn begin_feed(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(mut wanted) = self.tuning.feed.clone() else { return Ok(()) };
        let status = self.see(feed::standing)?;
        let known: Vec<String> = status.subscriptions.into_iter().map(|known| known.name).collect();
        wanted.subscriptions.retain(|name| !known.contains(name));
        if status.keep == 0 || !wanted.subscriptions.is_empty() {
            wanted.keep = wanted.keep.max(status.keep);
            wanted.subscriptions.extend(known);
            self.propose(Request::Partition(Command::ConfigureFeed(wanted)), None, now, outputs)?;
        }
        let emits_lease_events = matches!(self.machine, Machine::Partition { id: PartitionId(0), .. });
        // No move completes before this log has its epoch. Only the catalog knows the status of a later epoch.
        let has_moved = self.leads().is_some_and(|epoch| epoch.lease.0 > 1);
        if !emits_lease_events || has_moved || status.lease.is_some() {
            return Ok(());
        }
        let upto = LeaseCursor { epoch: 1, stands: LeaseState::Granted.into() };
        let begin = AppendLeaseEvents { after: None, upto, events: Vec::new() };
        self.propose(Request::Partition(Command::AppendLeaseEvents(begin)), None, now, outputs)
    }

    /// Stops all leader work. Uncommitted entries may never commit.
    pub(crate) fn suspend_leadership(&mut self, outputs: &mut Outputs) {
        let Some(leader) = self.leader.take() else { return };
        outputs.settled.extend(leader.end());
        outputs.perform.push(ReleasedEffect::LeadingEnded);
        if !mutants::active("working-set-kept-on-deposition") {
            self.rows.clear();
        }
        if !mutants::active("overlay-kept-on-deposition") {
            self.overlay.drop_tail();
        }
        self.applied = self.committed;
        self.forget_sums();
    }

    /// Whether a work item may be dispatched now. An activity has external effects, and a turn has none.
    pub fn may_hand_out(&self, work: &Work) -> bool {
        !matches!(work, Work::Activity { .. }) || self.tuning.serving.lasts()
    }
}
