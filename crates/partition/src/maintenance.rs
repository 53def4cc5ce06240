//! A replica's freezes, and the committed entries that it retains until they are archived.
//!
//! Every replica with rows retains them, in memory and in the WAL, so that any of them can continue the upload as
//! leader. A store outage never blocks writes: past the node's budget the entries are dropped, which leaves a gap.

use std::collections::VecDeque;

use archive::objects::LogEntry;
use archive::writer::{needs_run, next_segment};
use bytes::Bytes;
use engine::id::LogId;
use engine::partition::command::{Command, RequestId};
use engine::partition::maintenance::{self, EntryHeader, Maintenance, Operation};
use engine::time::{StoredTimestamp, Timestamp};
use prost::Message;
use storage::tables::snapshot::Rows;

use super::budget::Share;
use super::core::{Halt, Partition};
use super::machine::Machine;
use super::messages::{Outputs, Request, Ticket, Unavailable};
use super::mutants;
use super::proposing::refuse;

/// Memory per retained entry besides its data.
const ENTRY_OVERHEAD: usize = 96;

/// A partition's freezes and archive progress, as of its commit index.
#[derive(Clone, PartialEq, Message)]
pub struct MaintenanceStatus {
    /// The replicated state.
    #[prost(message, required, tag = "1")]
    pub state: Maintenance,
    /// Index of the first retained entry. If it is above `progress.upto + 1`, the archive has a gap.
    #[prost(uint64, tag = "2")]
    pub first_retained: u64,
    /// Index of the last command other than a progress record. Those alone never cause an upload.
    #[prost(uint64, tag = "3")]
    pub last_command: u64,
    /// Time of the first retained command other than a progress record.
    #[prost(message, optional, tag = "4")]
    pub pending_since: Option<StoredTimestamp>,
    /// The log's current time.
    #[prost(message, required, tag = "5")]
    pub now: StoredTimestamp,
    /// Index of the last snapshot that this replica has sent to another. If that one leads before the archive reaches
    /// this index, it leaves a gap.
    #[prost(uint64, tag = "6")]
    pub snapshot_sent: u64,
}

impl MaintenanceStatus {
    /// Since when acknowledged writes are not restorable; `None` if all are.
    pub fn exposed_since(&self) -> Option<Timestamp> {
        let progress = &self.state.progress;
        let dropped = (progress.run > 0 && self.first_retained > progress.upto + 1).then_some(progress.at);
        progress.exposed_since.or(dropped).or(self.pending_since).map(Timestamp::from)
    }

    /// Whether log time is so far ahead of the clock that it does not tell the age of a write.
    pub fn is_ahead_of(&self, now: Timestamp) -> bool {
        Timestamp::from(self.now).since(now) > archive::skews::TOLERANCE
    }

    /// [`Self::exposed_since`] by the clock. While log time is ahead, it runs a tenth slower and omits any downtime.
    pub fn exposed_by_clock(&self, now: Timestamp) -> Option<Timestamp> {
        let since = self.exposed_since()?;
        let age = Timestamp::from(self.now).since(since);
        Some(since.min(now.minus(if self.is_ahead_of(now) { age + age / 9 } else { age })))
    }

    /// Whether entries were dropped and no later snapshot exists yet.
    pub fn has_open_gap(&self) -> bool {
        let progress = &self.state.progress;
        let is_unrecorded = progress.run > 0 && self.first_retained > progress.upto + 1;
        self.state.is_archiving()
            && (is_unrecorded || (progress.gaps > 0 && progress.snapshot < progress.run))
    }
}

/// The part of the maintenance state that a node's background tasks wait on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Signals {
    /// Schedules, webhooks and retention must not run.
    pub is_frozen: bool,
    /// Generation of the backup configuration, if backup is enabled.
    pub backup: Option<u64>,
    /// Index of the last barrier.
    pub barrier: u64,
    /// The version of the hub's limits that dispatch needs, to know which activities wait for the backup.
    pub limits_version: u64,
}

/// What an archive lacked when the backup was moved or disabled. Only the leader has it, and only in memory.
#[derive(Debug)]
pub struct UnarchivedTail {
    /// The state before that change.
    pub state: Maintenance,
    /// From `progress.upto + 1` to the entry before the change.
    pub entries: Vec<LogEntry>,
    /// The time of the change.
    pub through: StoredTimestamp,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Retained {
    /// As of the commit index: a leader's rows are ahead, and their progress may never commit. `None` until read.
    state: Option<Box<Maintenance>>,
    /// Invariant: contiguous, and ending at the commit index.
    entries: VecDeque<LogEntry>,
    bytes: usize,
    share: Option<Share>,
    last_command: u64,
    pub(super) snapshot_sent: u64,
    has_changed: bool,
    /// Whether the link gate was closed at the last check.
    is_gated: bool,
    unarchived_tail: Option<Box<UnarchivedTail>>,
}

impl Retained {
    /// `entries` are those that the WAL holds up to the tables' position, `applied`.
    pub(super) fn new(entries: Vec<(u64, Bytes)>, applied: u64) -> Self {
        let entries: VecDeque<_> = entries.into_iter().map(|(term, data)| LogEntry { term, data }).collect();
        Self { bytes: entries.iter().map(weight).sum(), entries, last_command: applied, ..Self::default() }
    }

    /// The unarchived tail of an archive that the entry at `index` leaves, unless that has a gap or a fork.
    fn unarchived_tail_before(
        &self,
        index: u64,
        header: &EntryHeader,
        state: &Maintenance,
    ) -> Option<UnarchivedTail> {
        let (Some(Operation::Configure(next)), Some(through)) = (header.operation(), header.at) else {
            return None;
        };
        let is_left = next.generation > state.config.generation && next.url != state.config.url;
        let is_whole = !needs_run(&state.progress, index - self.entries.len() as u64);
        (is_left && is_whole && state.is_archiving() && !state.is_contested()).then(|| UnarchivedTail {
            state: state.clone(),
            entries: self.entries.iter().cloned().collect(),
            through,
        })
    }

    /// See [`Maintenance::erased`].
    pub(super) fn erased(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.erased)
    }

    fn keep_last(&mut self, count: u64) {
        let excess = self.entries.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
        self.bytes -= self.entries.drain(..excess).map(|entry| weight(&entry)).sum::<usize>();
        if excess > self.entries.len() {
            self.entries.shrink_to_fit();
        }
    }
}

fn weight(entry: &LogEntry) -> usize {
    entry.data.len() + ENTRY_OVERHEAD
}

fn is_command(header: &EntryHeader) -> bool {
    header.at.is_some() && !matches!(header.operation(), Some(Operation::Progress(_)))
}

impl Partition {
    /// Must be called for each committed entry, before a follower applies it.
    pub(super) fn retain_committed(&mut self, id: LogId, data: &Bytes) -> Result<(), Halt> {
        if self.machine == Machine::Catalog || !self.keeps_rows() {
            self.retained.keep_last(0);
            return Ok(());
        }
        let header =
            EntryHeader::decode(&data[..]).map_err(|why| Halt::Entry { id, why: why.to_string() })?;
        self.retained.has_changed |= self.retained.state.is_none();
        let mut state = match self.retained.state.take() {
            Some(state) => state,
            // No leadership starts before the first commit, so the rows are not ahead yet.
            None => Box::new(self.see(maintenance::maintenance)?),
        };
        let retained = &mut self.retained;
        if self.leader.is_none() {
            retained.unarchived_tail = None;
        } else if let Some(unarchived_tail) = retained.unarchived_tail_before(id.index, &header, &state) {
            retained.unarchived_tail = Some(Box::new(unarchived_tail));
        }
        retained.has_changed |= header.operation().is_some_and(|operation| state.apply(operation, id.index));
        if is_command(&header) {
            retained.last_command = id.index;
        }
        if state.is_archiving() && !(data.is_empty() && mutants::active("raft-entries-not-retained")) {
            let entry = LogEntry { term: id.term, data: data.clone() };
            retained.bytes += weight(&entry);
            retained.entries.push_back(entry);
            retained.keep_last(id.index.saturating_sub(state.progress.upto));
        }
        let is_kept = state.is_archiving()
            && retained
                .share
                .get_or_insert_with(|| self.tuning.unarchived.share())
                .hold(retained.bytes)
                .is_none();
        if !is_kept {
            retained.keep_last(0);
            retained.share = None;
        }
        retained.state = Some(state);
        Ok(())
    }

    /// The first index that compaction must keep for the archive.
    pub(super) fn first_retained(&self) -> u64 {
        self.committed.index + 1 - self.retained.entries.len() as u64
    }

    /// The `from_index` of messages and acknowledgements that leave now.
    ///
    /// It is 0 before the first backup: every cut contains the entry that enabled it, and so everything sent earlier. It
    /// is not 0 after backup is disabled, because another partition may still archive what it receives.
    pub fn dependency_index(&self) -> u64 {
        let is_configured = self.retained.state.as_ref().is_some_and(|state| state.config.generation > 0);
        if is_configured { self.retained.last_command } else { 0 }
    }

    pub(super) fn has_committed_freeze(&self) -> bool {
        self.retained.state.as_ref().is_some_and(|state| !state.freezes.is_empty())
    }

    /// Whether this replica leads a frozen partition. A freeze takes effect when it is proposed.
    pub fn is_frozen(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.is_frozen)
    }

    /// Whether the leader may propose a request; if not, its callers get an error. Also stamps a maintenance command
    /// with the state digest.
    pub(super) fn admit(
        &mut self,
        request: &mut Request,
        tickets: &[Option<Ticket>],
        outputs: &mut Outputs,
    ) -> Result<bool, Halt> {
        self.check_gate();
        let Request::Partition(Command::Maintain(command)) = request else {
            let is_refused = self.is_frozen()
                && request.raises().is_none()
                && (self.retained.is_gated || !(self.is_repair(request) || self.is_incoming(request)))
                && !mutants::active("frozen-leader-accepts-commands");
            if is_refused {
                refuse(tickets, &Unavailable::Frozen, outputs);
            }
            self.keep_reply(request);
            return Ok(!is_refused);
        };
        command.digest = Some(
            self.digest()
                .inspect_err(|halt| refuse(tickets, &Unavailable::Halted(halt.to_string()), outputs))?,
        );
        match &command.operation {
            Some(Operation::PeerRecovered(recovered)) => self.restart_channels(&recovered.peers),
            // A frozen partition sends no messages.
            Some(Operation::ResolveParked(parked)) if parked.resend && self.is_frozen() => {
                refuse(tickets, &Unavailable::Frozen, outputs);
                return Ok(false);
            }
            _ => {}
        }
        if let (Some(Operation::Freeze(_)), Some(leader)) = (&command.operation, &mut self.leader) {
            leader.is_frozen = true;
        }
        Ok(true)
    }

    /// Gives an id to a request that no archived snapshot precedes, so that the next one holds its reply for a replay.
    fn keep_reply(&self, request: &mut Request) {
        let Some(state) = self.retained.state.as_ref().filter(|it| it.is_archiving()) else { return };
        if !state.progress.has_snapshot()
            && let Request::Partition(command) = request
            && let Some(id @ None) = command.request_mut()
            && let Machine::Partition { id: partition, .. } = self.machine
        {
            // A replay compares the ids of all partitions and archives.
            let source = format!("log:{}:{}", state.config.archive, partition.0);
            *id = Some(RequestId { source, counter: self.group.last().index + 1 });
        }
    }

    pub(super) fn is_frozen_by_recovery(&self) -> bool {
        self.retained
            .state
            .iter()
            .flat_map(|it| &it.freezes)
            .any(|reason| engine::recovery::frozen_by(reason).is_some())
    }

    /// Whether a client writes under the id of the recovery that alone freezes this partition.
    fn is_repair(&self, request: &mut Request) -> bool {
        let (Some(state), Request::Partition(command)) = (&self.retained.state, request) else {
            return false;
        };
        let [reason] = &state.freezes[..] else { return false };
        match command {
            // The large values of a repair come first and carry no id. Unreferenced ones expire.
            Command::StorePayload(_) => self.is_frozen_by_recovery(),
            _ => command.request_mut().and_then(|id| id.as_ref()?.passes_freeze()) == Some(reason),
        }
    }

    /// Whether the request fills a partition that is frozen for that purpose.
    fn is_incoming(&self, request: &Request) -> bool {
        matches!(request, Request::Partition(Command::Install(_) | Command::StorePayload(_)))
            && self
                .retained
                .state
                .iter()
                .flat_map(|it| &it.freezes)
                .any(|it| it == maintenance::FROZEN_INCOMING)
    }

    /// Freezes the leadership while another cluster may own the hub.
    fn check_gate(&mut self) {
        let is_gated = self.tuning.gate.as_ref().is_some_and(|gate| !gate.is_open());
        self.retained.has_changed |= std::mem::replace(&mut self.retained.is_gated, is_gated) != is_gated;
        if let Some(leader) = &mut self.leader {
            leader.is_frozen |= is_gated;
        }
    }

    pub(super) fn is_thawed(&self) -> bool {
        self.is_frozen()
            && !self.retained.is_gated
            && !self.has_committed_freeze()
            && self.applied == self.committed
    }

    /// Restarts the leadership once the last freeze is cleared, which derives all refused work from the rows again.
    pub(super) fn resume_if_thawed(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        self.check_gate();
        if self.is_thawed() {
            self.release(outputs)?;
            self.suspend_leadership(outputs);
            self.update_leadership(None, now, outputs)?;
        }
        Ok(())
    }

    /// The signals, if the maintenance state has changed since the last call.
    pub(super) fn take_signals(&mut self) -> Option<Signals> {
        let state =
            self.retained.state.as_ref().filter(|_| std::mem::take(&mut self.retained.has_changed))?;
        let backup = state.config.is_enabled().then_some(state.config.generation);
        Some(Signals {
            is_frozen: self.retained.is_gated || !state.freezes.is_empty(),
            backup,
            barrier: state.barrier,
            limits_version: state.config.limits_version,
        })
    }

    /// The committed maintenance state of this replica.
    pub fn maintenance_status(&mut self) -> MaintenanceStatus {
        let mut headers =
            self.retained.entries.iter().filter_map(|entry| EntryHeader::decode(&entry.data[..]).ok());
        MaintenanceStatus {
            state: self.retained.state.as_deref().cloned().unwrap_or_default(),
            first_retained: self.first_retained(),
            last_command: self.retained.last_command,
            pending_since: headers.find(is_command).and_then(|header| header.at),
            now: self.last_at.max(self.time.at(self.node_time)).into(),
            snapshot_sent: self.retained.snapshot_sent,
        }
    }

    /// The retained entries from the first on, ending with the one that reaches `bytes_max`.
    pub fn unarchived(&self, bytes_max: usize) -> Vec<LogEntry> {
        next_segment(&self.retained.entries, bytes_max)
    }

    /// The unarchived tail of the archive that the partition has left last.
    pub fn take_unarchived_tail(&mut self) -> Option<Box<UnarchivedTail>> {
        self.retained.unarchived_tail.take()
    }

    /// The checkpointed rows, if they contain `index`. Otherwise starts a checkpoint, and the caller tries again.
    pub fn checkpointed_rows(&mut self, index: u64) -> Result<Option<Rows>, storage::Error> {
        self.wanted = self.wanted.max(index);
        (self.stored >= index).then(|| Rows::of(&self.tables)).transpose()
    }
}
