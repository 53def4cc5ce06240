//! The public API of one replica of a Raft group.
//!
//! It does no I/O. The caller writes [`Output::records`] to the WAL, reports when they are durable, delivers
//! messages and supplies ticks. After every `propose` and `step`, call `take_output` until it returns `None`.
//! A panic in raft-rs stops only this replica.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use storage::{GroupKey, GroupLog};

use crate::corrupt_replica::CorruptReplica;
use crate::driver::Driver;
use crate::error::{Error, ProposeError};
use crate::format::StateBytes;
use crate::membership::Membership;
use crate::summary::LogSummary;
use crate::types::{Config, Input, LogId, Output, ReplicaId, Role};

/// One replica of one replicated log.
pub struct Group {
    key: GroupKey,
    driver: Driver,
    /// Why the replica stopped permanently. Once set, no input reaches the driver.
    stopped: Option<String>,
}

impl Group {
    /// Opens a replica from its WAL records, or creates it if `log` is `None`. The caller must have durably applied
    /// everything up to `applied`. Entries from there to the known commit index are emitted first, as `Committed`.
    pub fn open(config: Config, log: Option<GroupLog>, applied: LogId) -> Result<Self, Error> {
        Self::of(config.group, || Driver::open(config, log, applied))
    }

    /// Reopens a corrupt replica with an empty log, once a candidate [covers](CorruptReplica::is_covered_by) it. The
    /// caller must have durably deleted its state. The first output replaces the log and must be written atomically.
    pub fn open_wiped(config: Config, corrupt: CorruptReplica) -> Result<Self, Error> {
        Self::of(config.group, || Driver::open_wiped(config, corrupt.unverified))
    }

    /// Creates the first replica of a new lineage, with a log that is compacted at `applied`.
    ///
    /// The caller durably holds the state at that position. `log` is what a crash left of an earlier call: no state record.
    pub fn found(config: Config, log: Option<&GroupLog>, applied: LogId) -> Result<Self, Error> {
        Self::of(config.group, || Driver::found(config, log, applied))
    }

    /// Term and command of each entry that was applied but not compacted when the replica opened. Returned once.
    pub fn take_applied_entries(&mut self) -> Vec<(u64, Bytes)> {
        std::mem::take(&mut self.driver.applied_entries)
    }

    fn of(key: GroupKey, open: impl FnOnce() -> Result<Driver, Error>) -> Result<Self, Error> {
        let opened = catch_unwind(AssertUnwindSafe(open));
        let driver = opened.unwrap_or_else(|panic| Err(Error::Corrupt { group: key, why: text(&*panic) }))?;
        Ok(Self { key, driver, stopped: None })
    }

    /// The compaction point of a stored log. A snapshot staged for [`Input::Install`] at exactly this position
    /// supersedes the older state: the log was replaced, but the process stopped before handling
    /// [`crate::Event::Installed`].
    pub fn compacted(log: &GroupLog) -> LogId {
        let state = log.state.as_ref().and_then(|state| StateBytes::decoded(state).ok());
        state.map_or(LogId::default(), |state| state.compacted())
    }

    /// Appends an entry as leader and returns its position. The entry may never be committed.
    pub fn propose(&mut self, data: Bytes) -> Result<LogId, ProposeError> {
        self.contained(|driver| driver.propose(data)).unwrap_or(Err(ProposeError::Stopped))
    }

    /// Applies one input.
    pub fn step(&mut self, input: Input) -> Result<(), Error> {
        let outcome = self.contained(|driver| driver.step(input))?;
        if let Err(Error::Stopped { why, .. }) = &outcome {
            self.stopped = Some(why.clone());
        }
        outcome
    }

    /// The next output for the caller to handle, if any.
    pub fn take_output(&mut self) -> Option<Output> {
        self.contained(Driver::take_output).ok().flatten()
    }

    /// Why this replica stopped permanently, if it did.
    pub fn stopped(&self) -> Option<&str> {
        self.stopped.as_deref()
    }

    /// Describes the log, including entries whose write is still in flight.
    pub fn summary(&self) -> LogSummary {
        self.driver.summary()
    }

    /// Describes a stored log, sealed or not, as [`Self::open`] would find it.
    pub fn summarize(key: GroupKey, log: &GroupLog, applied: LogId) -> Result<LogSummary, Error> {
        Driver::summarize(key, log, applied)
    }

    /// This replica's id.
    pub fn replica(&self) -> ReplicaId {
        ReplicaId(self.key.replica)
    }

    /// This replica's current role.
    pub fn role(&self) -> Role {
        self.driver.role()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.driver.term()
    }

    /// The leader, if known.
    pub fn leader(&self) -> Option<ReplicaId> {
        self.driver.leader()
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> LogId {
        self.driver.last()
    }

    /// The last index known to be committed.
    pub fn commit(&self) -> u64 {
        self.driver.commit()
    }

    /// The first index still held; entries before it are compacted.
    pub fn first_index(&self) -> u64 {
        self.driver.first_index()
    }

    /// Number of entries in memory: the unapplied ones for a sole voter, otherwise all that a voter may still request.
    pub fn held(&self) -> usize {
        self.driver.held()
    }

    /// The membership as of the last emitted entry.
    pub fn members(&self) -> &Membership {
        self.driver.members()
    }

    /// The newest membership that would survive a restart. Replicas outside it are no longer needed for elections and
    /// may be removed.
    pub fn settled_members(&self) -> &Membership {
        self.driver.settled_members()
    }

    /// The membership as of `index`; `None` before the compaction point.
    pub fn members_at(&self, index: u64) -> Option<&Membership> {
        self.driver.members_at(index)
    }

    /// Number of entries that a member has not acknowledged; `None` if this is not the leader or that is not a member.
    pub fn behind(&self, replica: ReplicaId) -> Option<u64> {
        self.driver.behind(replica)
    }

    /// Whether a member is close enough to this leader's log to become a voter or the leader.
    pub fn has_caught_up(&self, replica: ReplicaId) -> bool {
        self.driver.has_caught_up(replica)
    }

    /// The target of a leadership transfer in progress, which blocks proposals for at most an election timeout.
    pub fn transferee(&self) -> Option<ReplicaId> {
        self.driver.transferee()
    }

    /// Whether a member has responded to this leader recently.
    pub fn is_recently_active(&self, replica: ReplicaId) -> bool {
        self.driver.is_recently_active(replica)
    }

    /// Whether a member has not answered this leader for two election timeouts or more.
    pub fn is_silent(&self, replica: ReplicaId) -> bool {
        self.driver.is_silent(replica)
    }

    /// Members that need a snapshot, each with the minimum index that it must cover. Includes only
    /// [responsive](Self::is_recently_active) members, because snapshots are expensive.
    pub fn wants_snapshot(&self) -> Vec<(ReplicaId, u64)> {
        self.driver.wants_snapshot()
    }

    /// Whether this sole voter is still waiting for a leader because it [may have peers](Config::may_have_company). The
    /// caller must withhold ticks while no peer could reach it.
    pub fn listens(&self) -> bool {
        self.driver.listens()
    }

    /// Whether this replica is the only voter.
    pub fn is_lone_voter(&self) -> bool {
        self.driver.is_lone_voter()
    }

    /// Whether this replica is recovering: it may have lost acknowledged entries. Its vote needs a larger quorum until
    /// it has an entry from a leader elected without relying on its log.
    pub fn is_recovering(&self) -> bool {
        self.driver.is_recovering()
    }

    /// Whether another voter reported a different [digest](Input::Applied) and no majority settles the mismatch, or the
    /// logs [have forked](Self::is_forked).
    pub fn has_state_mismatch(&self) -> bool {
        self.driver.has_state_mismatch()
    }

    /// Whether this leader's log conflicts with a follower's committed entries, or vice versa. Re-evaluated
    /// in each term.
    pub fn is_forked(&self) -> bool {
        self.driver.is_forked()
    }

    /// Whether this is a witness that has filled all but its reserve with entries for lagging voters.
    pub fn is_full(&self) -> bool {
        self.driver.is_full()
    }

    /// `false` for a witness that has also used up its reserve.
    pub fn takes_commands(&self) -> bool {
        self.driver.takes_commands()
    }

    /// Whether a voter lags and this leader needs a full witness to commit. The caller must then defer all proposals
    /// that can wait: a command that does not fit on the witness would permanently block replacing that voter.
    pub fn waits_for_a_voter(&self) -> bool {
        self.driver.waits_for_a_voter()
    }

    /// Whether the group is idle and needs only occasional ticks, at the same rate on all replicas. Check after each
    /// input.
    pub fn is_in_idle_mode(&self) -> bool {
        self.stopped.is_none() && self.driver.is_in_idle_mode()
    }

    /// The newest [`Output::number`] that was reported durable.
    pub fn durable_output(&self) -> u64 {
        self.driver.durable_output()
    }

    fn contained<T>(&mut self, work: impl FnOnce(&mut Driver) -> T) -> Result<T, Error> {
        if let Some(why) = &self.stopped {
            return Err(Error::Stopped { group: self.key, why: why.clone() });
        }
        let driver = &mut self.driver;
        catch_unwind(AssertUnwindSafe(|| work(driver))).map_err(|panic| {
            let why = text(&*panic);
            self.stopped = Some(why.clone());
            Error::Stopped { group: self.key, why }
        })
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("key", &self.key)
            .field("role", &self.role())
            .field("term", &self.term())
            .field("last", &self.last())
            .field("commit", &self.commit())
            .field("stopped", &self.stopped)
            .finish_non_exhaustive()
    }
}

fn text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}
