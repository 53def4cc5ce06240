//! One replica of a partition: the Raft driver, the machine's rows, and outputs awaiting commit.
//!
//! Synchronous and deterministic: `step` takes an event and a time, and fills `Outputs`. It uses no
//! thread, channel or clock; `runner` drives it in the server and `sim` in simulation. The leader
//! applies a command when proposing it, and holds each effect until it is durable enough. Other
//! entries are applied on commit and their effects dropped, because `outstanding` derives them for
//! the next leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use engine::id::{Epoch, Lineage, LogId};
use engine::rows::{Overlay, WorkingSet};
use engine::time::Timestamp;
use replication::{Group, ReplicaId, Sum};
use storage::tables::Tables;

use super::batching::BatchedResults;
use super::clock::LogTime;
use super::leader::Leader;
use super::log_writer::Demand;
use super::machine::Machine;
use super::maintenance::Retained;
use super::messages::{Event, LogOutput, Outputs, ReleasedEffect, Settled, Unavailable};
use super::reads::search::SearchProgress;
use super::replica::backpressure::Waiting;
use super::replica::commit_backlog::CommitBacklog;
use super::replica::timeline::Timeline;
pub use super::replica::tuning::Tuning;
use super::replica::{MembersWanted, freshness::Freshness};
use crate::budget::Share;
use crate::dispatch::Owner;

/// The deterministic core of one replica.
#[derive(Debug)]
pub struct Partition {
    pub(super) machine: Machine,
    pub(super) group: Group,
    pub(super) tables: Arc<Tables>,
    pub(super) rows: WorkingSet,
    pub(super) overlay: Overlay,
    pub(super) leader: Option<Leader>,
    pub(super) tuning: Tuning,
    /// The memory that `rows` and `overlay` use of the node's budgets.
    pub(super) row_share: Share,
    pub(super) change_share: Share,
    /// Commands and entries queued by checkpoint backpressure.
    pub(super) waiting: Waiting,
    pub(super) commit_backlog: CommitBacklog,
    pub(super) lineage: Lineage,
    pub(super) retained: Retained,
    pub(super) paused: crate::capture::Paused,
    /// The last entry in `rows` and `overlay`; beyond `committed` only while leading.
    pub(super) applied: LogId,
    /// The last entry known to be committed and applied.
    pub(super) committed: LogId,
    /// Up to `committed`.
    pub(super) timeline: Timeline,
    /// The log's commit index when a leader was found to lack commands that are committed here.
    pub(super) forked_at: Option<u64>,
    /// The last entry durably in the tables.
    pub(super) stored: u64,
    pub(super) checkpoint_state: CheckpointState,
    /// See [`crate::erasure::CheckpointPause`].
    pub(super) checkpoint_pause: std::sync::Weak<()>,
    /// A member needs a snapshot at or after this index, which triggers a checkpoint.
    pub(super) wanted: u64,
    /// The desired membership, if known.
    pub(super) wanted_members: Option<MembersWanted>,
    /// The hub's owner, as last known to this node.
    pub(super) known_owner: Option<Owner>,
    /// State digests in index order, reported to the other replicas once their entries commit.
    pub(super) sums: VecDeque<Sum>,
    /// When the rows were last known to be current, for stale reads on a follower.
    pub(super) freshness: Freshness,
    /// A received snapshot, until it is installed.
    pub(super) staged_snapshot: Option<Arc<Tables>>,
    /// The last output submitted to the WAL, and the last durable one.
    written: u64,
    persisted: u64,
    /// The last urgent output. New proposals are batched until it is durable or a tick passes.
    pub(super) awaited: u64,
    /// Set while the Raft driver has proposals whose output was not taken yet. It is taken once per batch.
    asked: Option<Urgency>,
    /// Worker results that are proposed together, before any other event is handled.
    pub(super) batched: BatchedResults,
    /// The write deadline of records that were deferred to share a commit.
    ride_until: Option<Timestamp>,
    /// The commands since [`Self::take_demand`]. The core itself does not act on it.
    demand: Demand,
    /// The time of the oldest change that is not checkpointed.
    pub(super) dirty_since: Option<Timestamp>,
    /// The `at` of the last entry: time in the log never goes backwards.
    pub(super) last_at: Timestamp,
    /// Log time and node time. All other times here are log time.
    pub(super) time: LogTime,
    pub(super) node_time: Timestamp,
    /// The node's ceiling for stamps. It is read at the end of a batch, so the next batch's time is already corrected.
    pub(super) ceiling: Option<Timestamp>,
    pub(super) log_space: LogSpace,
    pub(super) is_stalled: bool,
    /// Remaining ticks during which it sends nothing; see [`Event::PauseLeader`].
    pub(super) pause_ticks: u32,
    pub(super) halted: Option<String>,
    /// Rows read from the tables and not yet reported.
    pub(super) rows_read: u64,
    /// The steps that ran ahead of the search that is being answered. `None` between events.
    pub(super) searched_ahead: Option<Box<SearchProgress>>,
}

/// Whether new records start a commit of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// The records are urgent.
    Now,
    /// Their effects will soon cause a commit, which they share.
    Rides,
}

/// Whether a checkpoint of this partition is in progress. Only one runs at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointState {
    Idle,
    Busy,
    /// There was no space for the last one.
    Deferred,
}

/// Whether the WAL's disk has space for new records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogSpace {
    Enough,
    None,
}

/// Why a replica halts: corruption or a bug. Other partitions keep running.
#[derive(Debug, thiserror::Error)]
pub enum Halt {
    /// The tables are unreadable or corrupt.
    #[error("read the tables: {0}")]
    Tables(#[from] storage::Error),
    /// The WAL or the tables reported a failure.
    #[error("{0}")]
    Storage(String),
    /// A reader found the replica's data corrupt.
    #[error("{0}")]
    Damaged(String),
    /// A row does not decode.
    #[error("decode a row: {0}")]
    Row(#[from] engine::rows::Corrupt),
    /// A committed entry does not decode.
    #[error("decode entry {id}: {why}")]
    Entry {
        /// The entry's log position.
        id: LogId,
        /// The decoder's error.
        why: String,
    },
    /// The rows differ from those of the other replicas.
    #[error("state mismatch: its rows differ from those of most replicas at or before entry {upto}")]
    Differs {
        /// The index at which the mismatch was detected.
        upto: u64,
    },
    /// The Raft driver has stopped.
    #[error("replication: {0}")]
    Replication(#[from] replication::Error),
}

impl Halt {
    /// The underlying storage error, if any.
    pub fn storage(&self) -> Option<&storage::Error> {
        if let Self::Tables(error) = self { Some(error) } else { None }
    }

    /// Whether the replica's data is corrupt, so that a restart would not help.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Tables(error) => error.is_damage(),
            Self::Replication(error) => !matches!(error, replication::Error::Config { .. }),
            Self::Row(_) | Self::Entry { .. } | Self::Differs { .. } | Self::Damaged(_) => true,
            Self::Storage(_) => false,
        }
    }

    /// See [`storage::Error::is_shortage`].
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Tables(error) if error.is_shortage())
    }
}

/// The components from which a core is opened.
#[derive(Debug)]
pub struct Parts {
    /// Which machine it runs.
    pub machine: Machine,
    /// Its log, opened with [`storage::tables::Applied`] as applied.
    pub group: Group,
    /// Its tables.
    pub tables: Arc<Tables>,
    /// The log's lineage.
    pub lineage: Lineage,
    /// See [`Tuning`].
    pub tuning: Tuning,
}

impl Partition {
    /// Opens a replica; `step` with [`Event::Woke`] starts it.
    pub fn open(parts: Parts) -> Result<Self, Halt> {
        let Parts { machine, mut group, tables, lineage, tuning } = parts;
        let stored = tables.applied()?;
        let applied = LogId { term: stored.term, index: stored.index };
        Ok(Self {
            machine,
            paused: crate::capture::Paused::default(),
            retained: Retained::new(group.take_applied_entries(), applied.index),
            group,
            tables,
            rows: machine.working_set(),
            overlay: Overlay::new(engine::partition::DIGEST_ROW),
            leader: None,
            row_share: tuning.working_set.share(),
            change_share: tuning.changes.share(),
            waiting: Waiting::new(&tuning.backpressure),
            ceiling: tuning.time.ceiling(),
            tuning,
            lineage,
            applied,
            committed: applied,
            timeline: Timeline::of(&stored),
            forked_at: None,
            commit_backlog: CommitBacklog::default(),
            stored: stored.index,
            checkpoint_state: CheckpointState::Idle,
            checkpoint_pause: std::sync::Weak::new(),
            wanted: 0,
            wanted_members: None,
            known_owner: None,
            sums: VecDeque::new(),
            freshness: Freshness::default(),
            staged_snapshot: None,
            written: 0,
            persisted: 0,
            awaited: 0,
            asked: None,
            batched: BatchedResults::default(),
            ride_until: None,
            demand: Demand::default(),
            dirty_since: None,
            last_at: Timestamp::ZERO,
            time: LogTime::default(),
            node_time: Timestamp::ZERO,
            log_space: LogSpace::Enough,
            is_stalled: false,
            pause_ticks: 0,
            halted: None,
            rows_read: 0,
            searched_ahead: None,
        })
    }

    /// Handles one event and appends the results to `outputs`. Call [`Partition::settle`] after the last event of a
    /// batch.
    pub fn step(&mut self, event: Event, now: Timestamp, outputs: &mut Outputs) {
        if self.halted.is_some() {
            return self.refuse(&event, outputs);
        }
        if let Event::TimeSet = event {
            // The log's offset from the wrong time does not apply to the corrected one.
            self.time = LogTime::default();
            self.tuning.log_lead.set(self.time);
        }
        let now = self.observe_time(now);
        let leadership = self.update_leadership(Some(&event), now, outputs);
        if let Err(halt) = leadership.and_then(|()| self.in_its_turn(event, now, outputs)) {
            self.halt(halt, outputs);
        }
    }

    /// Ends a batch of events: continues deferred work, and outputs the WAL and table writes and the next wake-up time.
    pub fn settle(&mut self, now: Timestamp, outputs: &mut Outputs) {
        self.withhold(outputs);
        if self.halted.is_some() {
            return;
        }
        let (node_time, now) = (now, self.observe_time(now));
        let leadership = self.update_leadership(None, now, outputs);
        if let Err(halt) = leadership.and_then(|()| self.on_settle(now, outputs)) {
            self.halt(halt, outputs);
        }
        outputs.wake_at = outputs.wake_at.map(|at| self.time.reaches(at, node_time));
        self.ceiling = self.tuning.time.ceiling();
    }

    /// After [`Self::settle`], takes over the deadline of briefly deferred records, so that the core needs no
    /// wake-up for it. The caller must commit all records so far after about the returned time.
    pub(super) fn take_deadline(&mut self, outputs: &mut Outputs) -> Option<Duration> {
        let now = self.time.at(self.node_time);
        let left = self.ride_until?.since(now);
        if left > self.tuning.ride_along || self.halted.is_some() {
            return None;
        }
        self.ride_until = None;
        outputs.wake_at = self.next_wake(now).map(|at| self.time.reaches(at, self.node_time));
        Some(left)
    }

    /// Describes the commands since the last call, for the WAL's commit policy. A replicated group reports
    /// none: its followers sync each message at once, so holding the leader's records would gain little.
    pub(super) fn take_demand(&mut self) -> Demand {
        let demand = std::mem::take(&mut self.demand);
        if self.group.is_lone_voter() { demand } else { Demand::default() }
    }

    fn observe_time(&mut self, now: Timestamp) -> Timestamp {
        self.node_time = now;
        self.time.at(now)
    }

    /// The epoch, if this replica is the active leader.
    pub fn leads(&self) -> Option<Epoch> {
        self.leader.as_ref().map(|leader| leader.epoch)
    }

    /// The last applied entry. It is past the commit index only on a leader.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The last entry known to be committed and applied.
    pub fn committed(&self) -> LogId {
        self.committed
    }

    /// The newest output that the WAL has reported as durable.
    pub(super) fn persisted(&self) -> u64 {
        self.persisted
    }

    /// The latest time stamped on an entry.
    pub fn last_stamp(&self) -> Timestamp {
        self.last_at
    }

    /// The Raft driver, for inspection.
    pub fn group(&self) -> &Group {
        &self.group
    }

    pub(super) fn on_event(
        &mut self,
        event: Event,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if !matches!(event, Event::Command { .. }) {
            self.propose_joined(now, outputs)?;
        }
        match event {
            Event::Command { request, ticket, is_known_batchable } => {
                request.add_to(&mut self.demand, now);
                let can_defer = request.may_ride(self.tuning.activities) && self.asked != Some(Urgency::Now);
                self.asked = Some(if can_defer { Urgency::Rides } else { Urgency::Now });
                return self.on_command((*request, is_known_batchable), ticket, now, outputs);
            }
            Event::Query { query, ticket } => {
                self.asked.get_or_insert(Urgency::Rides);
                return self.on_query(&query, ticket, outputs);
            }
            other => {
                self.advance_asked(now, outputs)?;
                let advances_members = self.brings_members_on(&other);
                self.on_notification(other, now, outputs)?;
                if advances_members {
                    self.seek_members()?;
                    self.check_lagging_replicas(outputs);
                }
                self.advance_asked(now, outputs)?;
            }
        }
        self.advance(Urgency::Now, now, outputs)
    }

    fn on_notification(&mut self, event: Event, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        match event {
            Event::Received { from, bytes } => {
                self.feed(replication::Input::Message { from: ReplicaId(from), bytes })?;
            }
            Event::Ticked(at) => {
                self.awaited = 0;
                self.tick_pause();
                self.tick_transferees();
                if !self.should_transfer_leadership() && !self.is_unreachable_by_leader() {
                    self.feed(replication::Input::Tick)?;
                }
                self.request_commit_index(at, now)?;
            }
            Event::PeerChanged => self.feed(replication::Input::Wake)?,
            Event::TimeSet => {
                // Deadlines are recomputed in the new time when leadership resumes.
                self.suspend_leadership(outputs);
                self.ride_until = self.ride_until.map(|_| now);
                self.dirty_since = self.dirty_since.map(|_| now);
            }
            Event::DesiredMembers(wanted) => self.on_wanted(wanted),
            Event::OwnedBy(owner) => self.on_owned_by(&owner, now, outputs)?,
            Event::HandOver { to } => self.on_hand_over(&to)?,
            Event::PauseLeader => self.pause_leader()?,
            Event::SnapshotStaged { tables, members } => self.on_snapshot_staged(tables, members)?,
            Event::Persisted { number } => {
                self.persisted = self.persisted.max(number);
                self.feed(replication::Input::Persisted { number })?;
            }
            Event::Stored { upto } => self.on_stored(upto)?,
            Event::DiskFull(full) => self.on_disk_full(full, outputs),
            Event::Stalled(is_stalled) => self.is_stalled = is_stalled,
            Event::Refill => {
                if let Some(leader) = &mut self.leader {
                    leader.offer_again();
                }
            }
            Event::StoreDeferred => {
                self.checkpoint_state = CheckpointState::Deferred;
                self.dirty_since = Some(now);
            }
            Event::Failed { why } => return Err(Halt::Storage(why)),
            Event::Damaged { why } => return Err(Halt::Damaged(why)),
            Event::Woke | Event::Command { .. } | Event::Query { .. } => {}
        }
        Ok(())
    }

    /// Passes an input to the Raft driver. A refused input changes nothing and is dropped.
    pub(super) fn feed(&mut self, input: replication::Input) -> Result<(), Halt> {
        match self.group.step(input) {
            Ok(()) | Err(replication::Error::Refused(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes the WAL write this replica's records now, even those that nobody waits for.
    pub(super) fn flush_now(&mut self) {
        self.ride_until = Some(Timestamp::ZERO);
    }

    /// Advances the Raft driver if there are new proposals.
    fn advance_asked(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        let urgency = if self.gathers() { None } else { self.asked.take() };
        urgency.map_or(Ok(()), |urgency| self.advance(urgency, now, outputs))
    }

    /// Drains the Raft driver's outputs.
    fn advance(&mut self, urgency: Urgency, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        while !self.gathers()
            && let Some(output) = self.group.take_output()
        {
            outputs.messages.extend(output.messages.into_iter().map(|message| (message.to.0, message.bytes)));
            if output.records.is_empty() && self.written == self.persisted {
                // No write is in flight, so all earlier outputs are durable.
                self.written = output.number;
                self.persisted = output.number;
                self.feed(replication::Input::Persisted { number: output.number })?;
            } else {
                self.written = output.number;
                let urgent = output.urgent && urgency == Urgency::Now;
                self.awaited = if urgent { output.number } else { self.awaited };
                self.ride_until = if urgent { None } else { self.rides_until(output.urgent, now) };
                let replication::Output { number, records, proof, .. } = output;
                outputs.log.push(LogOutput { number, records, urgent, proof });
            }
            for event in output.events {
                self.on_log_event(event, now, outputs)?;
            }
        }
        self.release(outputs)
    }

    /// The write deadline for deferred records, after adding one. Non-urgent records must be
    /// persisted eventually: replicas compact only what has a durability marker, and the WAL frees
    /// only what is recorded as compacted.
    fn rides_until(&self, is_urgent: bool, now: Timestamp) -> Option<Timestamp> {
        let delay_max = if is_urgent { self.tuning.ride_along } else { self.tuning.checkpoint_age };
        let until = now.plus(delay_max);
        Some(self.ride_until.map_or(until, |before| before.min(until)))
    }

    fn on_log_event(
        &mut self,
        event: replication::Event,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        match event {
            replication::Event::Committed(entries) => {
                self.commit_backlog.add(entries);
                self.commit_portion()?;
            }
            replication::Event::Differs { upto } => return Err(Halt::Differs { upto }),
            replication::Event::Established { term } => self.on_established(term, now, outputs)?,
            replication::Event::Deposed => self.on_deposed(outputs)?,
            replication::Event::ReadReady { id, index } => self.on_quorum_answered(id, index),
            replication::Event::Installed { id } => {
                self.on_installed(LogId { term: id.term, index: id.index }, outputs)?;
            }
            // Membership is read from the group on demand.
            replication::Event::LeaderIs(_) | replication::Event::Members { .. } => {}
        }
        Ok(())
    }

    fn on_settle(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        if !self.commit_backlog.is_empty() {
            self.commit_portion()?;
            self.update_leadership(None, now, outputs)?;
        }
        self.resume_commands(now, outputs)?;
        self.take_waiting(now, outputs)?;
        self.propose_joined(now, outputs)?;
        self.advance_asked(now, outputs)?;
        // Before the leader tasks: the work that they offer is built from the rows that they have
        // just read.
        if let Some(bytes_max) = self.row_share.hold(self.rows.bytes()) {
            self.rows.evict(bytes_max);
            self.row_share.hold(self.rows.bytes());
        }
        self.resume_if_thawed(now, outputs)?;
        if !self.is_frozen() {
            self.run_leader_tasks(now, outputs)?;
        }
        self.advance(Urgency::Now, now, outputs)?;
        if self.ride_until.take_if(|until| *until <= now).is_some() {
            outputs.flush = true;
        }
        self.checkpoint(now, outputs);
        self.commit_backlog.end_round();
        outputs.wake_at = self.next_wake(now);
        Ok(())
    }

    fn next_wake(&self, now: Timestamp) -> Option<Timestamp> {
        let checkpoint = self
            .dirty_since
            .filter(|_| self.checkpoint_state != CheckpointState::Busy && self.is_dirty())
            .map(|since| since.plus(self.tuning.checkpoint_age));
        let leader = self.leader.as_ref().filter(|leader| !leader.is_frozen);
        let leading = leader.and_then(Leader::next_wake);
        let busy = leader.filter(|leader| leader.has_more(self.committed.index)).map(|_| Timestamp::ZERO);
        let background_due =
            busy.or(leading).map(|at| self.background_throttled_until(now).map_or(at, |until| at.max(until)));
        let portion = (!self.commit_backlog.is_empty() || self.is_thawed()).then_some(Timestamp::ZERO);
        [checkpoint, background_due, portion, self.ride_until, self.takes_waiting_at(now)]
            .into_iter()
            .flatten()
            .min()
    }

    fn halt(&mut self, halt: Halt, outputs: &mut Outputs) {
        if let Some(leader) = self.leader.take() {
            outputs.settled.extend(leader.end());
            outputs.perform.push(ReleasedEffect::LeadingEnded);
        }
        self.halted = Some(halt.to_string());
        let why = self.why_not(halt.to_string());
        self.batched.refuse(&why, outputs);
        outputs.halted = Some(halt);
        while let Some(event) = self.waiting.pop() {
            self.refuse(&event, outputs);
        }
        // These changes will never be checkpointed, so they must not throttle other replicas.
        self.change_share.hold(0);
    }

    /// In a replicated group another replica soon leads, and the caller is redirected.
    pub(super) fn why_not(&self, halt: String) -> Unavailable {
        if self.group.is_lone_voter() { Unavailable::Halted(halt) } else { Unavailable::NotLeading }
    }

    fn refuse(&self, event: &Event, outputs: &mut Outputs) {
        let why = self.why_not(self.halted.clone().unwrap_or_default());
        match event {
            Event::Command { ticket, .. } => {
                outputs.settled.extend(ticket.map(|ticket| (ticket, Settled::Reply(Err(why)))));
            }
            Event::Query { ticket, .. } => {
                outputs.settled.push((*ticket, Settled::Answer(Err(why))));
            }
            Event::Received { .. }
            | Event::Ticked(_)
            | Event::PeerChanged
            | Event::DesiredMembers(_)
            | Event::OwnedBy(_)
            | Event::HandOver { .. }
            | Event::PauseLeader
            | Event::SnapshotStaged { .. }
            | Event::Persisted { .. }
            | Event::Stored { .. }
            | Event::DiskFull(_)
            | Event::Stalled(_)
            | Event::Refill
            | Event::StoreDeferred
            | Event::Failed { .. }
            | Event::Damaged { .. }
            | Event::Woke
            | Event::TimeSet => {}
        }
    }
}
