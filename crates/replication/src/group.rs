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
    /// Opens a replica with what the WAL holds of it (`None`: it is created), given that the
    /// caller's state has durably applied everything up to `applied`. Entries from there to the
    /// known commit come out as `Committed` before anything else.
    pub fn open(config: Config, log: Option<GroupLog>, applied: LogId) -> Result<Self, Error> {
        Self::of(config.group, || Driver::open(config, log, applied))
    }

    /// Opens a damaged replica without entries, once a candidate [covers](CorruptReplica::is_covered_by) it. The caller's state
    /// is durably gone by now; the first output ends the damaged log and begins the new one, and is written whole.
    pub fn open_blank(config: Config, suspect: CorruptReplica) -> Result<Self, Error> {
        Self::of(config.group, || Driver::open_blank(config, suspect.unverified))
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

    /// The last entry that is gone from a log as it was found. A state that was brought for
    /// [`Input::Install`] and has exactly this position counts instead of an older one: the log was
    /// replaced, and the process stopped before [`crate::Event::Installed`] was dealt with.
    pub fn compacted(log: &GroupLog) -> LogId {
        let state = log.state.as_ref().and_then(|state| StateBytes::decoded(state).ok());
        state.map_or(LogId::default(), |state| state.compacted())
    }

    /// Appends to the log as its leader. The position is known at once; whether it is ever
    /// committed is not.
    pub fn propose(&mut self, data: Bytes) -> Result<LogId, ProposeError> {
        self.contained(|driver| driver.propose(data)).unwrap_or(Err(ProposeError::Stopped))
    }

    /// Lets something happen to the group.
    pub fn step(&mut self, input: Input) -> Result<(), Error> {
        let outcome = self.contained(|driver| driver.step(input))?;
        if let Err(Error::Stopped { why, .. }) = &outcome {
            self.stopped = Some(why.clone());
        }
        outcome
    }

    /// The next thing to do, if there is any.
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

    /// Which replica this is.
    pub fn replica(&self) -> ReplicaId {
        ReplicaId(self.key.replica)
    }

    /// What this replica is at the moment.
    pub fn role(&self) -> Role {
        self.driver.role()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.driver.term()
    }

    /// Who leads, as far as this replica knows.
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

    /// How many entries are in memory: for a lone voter those that are not applied, for others all
    /// that a voter may still ask for.
    pub fn held(&self) -> usize {
        self.driver.held()
    }

    /// Who takes part, as far as this replica has given its log out.
    pub fn members(&self) -> &Membership {
        self.driver.members()
    }

    /// Who takes part by the last change that this replica would know after a restart. Who is not among them is
    /// not needed for an election any more, and may be removed.
    pub fn settled_members(&self) -> &Membership {
        self.driver.settled_members()
    }

    /// Who took part as of `index`; `None` before the compaction point.
    pub fn members_at(&self, index: u64) -> Option<&Membership> {
        self.driver.members_at(index)
    }

    /// How many entries of this leader's log a member lacks, as far as it has said; `None`: this replica does
    /// not lead, or that is no member.
    pub fn behind(&self, replica: ReplicaId) -> Option<u64> {
        self.driver.behind(replica)
    }

    /// Whether a member lacks so little of this leader's log that it may vote, or lead.
    pub fn has_caught_up(&self, replica: ReplicaId) -> bool {
        self.driver.has_caught_up(replica)
    }

    /// Who is to take over from this leader, which accepts nothing until then, for an election timeout at most.
    pub fn heir(&self) -> Option<ReplicaId> {
        self.driver.heir()
    }

    /// Whether a member has answered this leader lately.
    pub fn has_heard(&self, replica: ReplicaId) -> bool {
        self.driver.has_heard(replica)
    }

    /// Whether a member has not answered this leader for two election timeouts or more.
    pub fn is_silent(&self, replica: ReplicaId) -> bool {
        self.driver.is_silent(replica)
    }

    /// Members that a leader cannot bring up to date with entries, each with the least index that a
    /// state for it must have. Only those [that were heard](Self::has_heard): a state is dear to make.
    pub fn wants_snapshot(&self) -> Vec<(ReplicaId, u64)> {
        self.driver.wants_snapshot()
    }

    /// Whether it still listens for a leader, as an only voter that [may have company](Config::may_have_company). Ticks
    /// in which nobody could be heard are to be kept from it.
    pub fn listens(&self) -> bool {
        self.driver.listens()
    }

    /// Whether this replica is the only voter.
    pub fn is_lone_voter(&self) -> bool {
        self.driver.is_lone_voter()
    }

    /// Whether this replica may have lost entries that it had acknowledged. Until it has an entry of
    /// a leader that was elected without its word, its vote counts for less than a whole one.
    pub fn is_doubtful(&self) -> bool {
        self.driver.is_doubtful()
    }

    /// Whether another voter has come to another [sum](Input::Applied), and no majority says which is right; or the
    /// logs [have forked](Self::is_forked).
    pub fn is_disputed(&self) -> bool {
        self.driver.is_disputed()
    }

    /// Whether this leader's log conflicts with a follower's committed entries, or vice versa. Re-evaluated
    /// in each term.
    pub fn is_forked(&self) -> bool {
        self.driver.is_forked()
    }

    /// Whether this is a witness that holds as many entries as it may for voters that lack them, but for a reserve.
    pub fn is_full(&self) -> bool {
        self.driver.is_full()
    }

    /// `false`: this is a witness whose reserve is used up too.
    pub fn takes_commands(&self) -> bool {
        self.driver.takes_commands()
    }

    /// Whether a voter lags, and this leader could commit only with a witness that is full. The caller proposes nothing
    /// then that can wait: behind a command that the witness has no room for, that voter could never be replaced.
    pub fn waits_for_a_voter(&self) -> bool {
        self.driver.waits_for_a_voter()
    }

    /// Whether nobody uses the group, so that a tick now and then is enough: as often as the other replicas get
    /// theirs. To be asked after each input.
    pub fn dozes(&self) -> bool {
        self.stopped.is_none() && self.driver.dozes()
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
