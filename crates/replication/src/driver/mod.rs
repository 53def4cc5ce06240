//! Drives raft-rs: takes inputs, produces outputs and tracks which outputs are durable.
//!
//! - [`open`]: startup from the WAL. [`input`]: input handling.
//! - [`collect`]: converts a `Ready` into part of an [`Output`].
//! - [`sync_queue`]: items waiting for a sync. [`witness`]: voters without state.
//! - [`members`]: membership changes and snapshots. [`reading`]: read index.
//! - [`consistency`]: state digests. [`recovery`]: votes of replicas that may have lost entries.
//! - [`idle`]: idle mode. [`pacing`]: retransmission delays.
//!
//! An item that depends on a write is queued with that output's number, and is emitted only once the output
//! is durable.

mod collect;
mod consistency;
mod idle;
mod input;
mod members;
mod open;
mod pacing;
mod reading;
mod recovery;
mod sync_queue;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft::{RawNode, StateRole};
use storage::Record;

use self::consistency::ConsistencyCheck;
use self::idle::IdleState;
use self::pacing::Pacing;
use self::recovery::Ballot;
use self::sync_queue::SyncQueue;
use self::witness::FullyStoredIndex;
use crate::election::Timeouts;
use crate::error::Error;
use crate::format::UnverifiedTail;
use crate::log_store::LogStore;
use crate::membership::Membership;
use crate::mutants;
use crate::types::{Config, Event, Input, LogId, Outgoing, Output, ReplicaId, Role};
use crate::wire::Urgency;

/// An output whose records are not yet durable.
#[derive(Debug)]
struct InFlight {
    number: u64,
    /// The newest raft-rs `Ready` that becomes durable with it, or 0.
    ready: u64,
    /// The durable index when this output was emitted. Once synced, the output is a durability marker for it.
    marks_durable: u64,
}

/// One replica of one group, without panic handling.
pub(crate) struct Driver {
    config: Config,
    node: RawNode<LogStore>,
    timeouts: Timeouts,
    /// The current election timeout. It overwrites the one that raft-rs draws, after every input.
    timeout: usize,
    /// Term and role after the last input.
    standing: (u64, StateRole),
    leader: u64,
    /// The newest emitted output, and the newest durable one.
    number: u64,
    durable: u64,
    /// The newest output with entries, a vote or a term. Messages that acknowledge them wait for it.
    urgent: u64,
    /// The newest output that changes the term or vote. Committed entries wait for it.
    vote: u64,
    /// Invariant: numbers increase.
    in_flight: VecDeque<InFlight>,
    held_messages: SyncQueue<Outgoing>,
    held_events: SyncQueue<Event>,
    /// Events that depend on no write.
    events: Vec<Event>,
    /// Records that do not come from raft-rs: creation and compaction.
    records: Vec<Record>,
    /// The empty entry that starts this leader's term.
    own_empty: Option<LogId>,
    /// The term of the leadership that was announced to the caller.
    established: Option<u64>,
    /// A sole voter elects itself once all known committed entries have been emitted.
    campaign_due: bool,
    /// Ticks until it may campaign; see [`Config::may_have_company`].
    listens_ticks: u32,
    /// According to a leader, every voter has the log up to this index, marked durable.
    all_matched: u64,
    /// Members that were sent a snapshot and have not caught up, each with the snapshot's last index.
    carried: BTreeMap<ReplicaId, u64>,
    /// The last index at each recent tick, oldest first.
    ends: VecDeque<u64>,
    full: FullyStoredIndex,
    /// A durability marker covers this replica's log up to this index.
    marked_durable: u64,
    /// The same index for each other member, as reported to this leader.
    reported_durable: BTreeMap<u64, u64>,
    compact_wanted: u64,
    /// The output that installs a snapshot, and the snapshot's position.
    installing: Option<(u64, LogId)>,
    /// The newest membership that would survive a restart.
    settled: Membership,
    /// The output that makes the newest membership change durable.
    settling: Option<u64>,
    unverified: UnverifiedTail,
    /// Consecutive heartbeats that committed entries which this replica lacks.
    heartbeats_beyond: u8,
    /// Votes for this replica that do not count yet.
    ballot: Ballot,
    agreement: ConsistencyCheck,
    /// Members whose logs were found to conflict with this one in the current term.
    forked: BTreeSet<ReplicaId>,
    /// Ticks for which each inactive member has not responded to this leader.
    silent_ticks: BTreeMap<u64, u32>,
    idle_state: IdleState,
    pacing: Pacing,
    /// Outgoing messages that bypass raft-rs: digests and reads.
    own_words: Vec<Outgoing>,
    /// Urgency of the reads for which no confirmation round has started.
    reads_wait: Urgency,
    /// Number of read index requests received from other replicas.
    reads_asked: u64,
    /// See [`crate::Group::take_applied_entries`].
    pub(crate) applied_entries: Vec<(u64, bytes::Bytes)>,
}

impl Driver {
    pub(crate) fn step(&mut self, input: Input) -> Result<(), Error> {
        if input.is_use() {
            self.wake();
        }
        let outcome = match input {
            // A replica does not campaign while it installs a snapshot.
            Input::Tick if self.installing.is_some() => Ok(()),
            Input::Tick if self.is_below_floor() || self.listens() => {
                self.tick_without_candidacy();
                Ok(())
            }
            Input::Tick => {
                self.tick();
                Ok(())
            }
            Input::Wake => {
                self.on_peer_change();
                Ok(())
            }
            Input::Message { from, bytes } => self.message(from, bytes),
            Input::Persisted { number } => self.persisted(number),
            Input::Campaign => {
                self.campaign();
                Ok(())
            }
            Input::SnapshotStarted { to, upto } => {
                self.carried.insert(to, upto);
                Ok(())
            }
            Input::Compact { upto } => {
                self.compact_wanted = self.compact_wanted.max(upto);
                self.compact();
                Ok(())
            }
            Input::Discard { upto } => {
                self.compact_wanted = self.compact_wanted.max(upto);
                self.compact_at_least(if self.keeps_for_others() { 0 } else { upto });
                Ok(())
            }
            Input::ReadIndex { id } => self.read_index(id, Urgency::Now),
            Input::LazyReadIndex { id } => self.read_index(id, Urgency::None),
            Input::TransferTo { replica } => self.transfer_to(replica),
            Input::ChangeMembers(changes) => self.change_members(changes),
            Input::Install { id, membership } => self.install(id, &membership),
            Input::Applied(sum) => {
                self.applied(sum);
                Ok(())
            }
        };
        self.observe();
        outcome.map_err(|refusal| self.refused(refusal))
    }

    /// Handles changes of term, role and leader after an input.
    fn observe(&mut self) {
        let raft = &mut self.node.raft;
        let now = (raft.term, raft.state);
        if now != self.standing {
            self.standing = now;
            self.ballot = Ballot::default();
            self.idle_state = IdleState::default();
            self.pacing = Pacing::default();
            self.reported_durable.clear();
            self.forked.clear();
            self.timeout = self.timeouts.draw();
            self.full.begin_term(raft.raft_log.last_index());
            self.own_empty = (now.1 == StateRole::Leader)
                .then(|| LogId { term: now.0, index: raft.raft_log.last_index() });
            if self.established.take().is_some() {
                self.events.push(Event::Deposed);
            }
            self.held_events.retain(|event| !matches!(event, Event::Established { .. }));
        }
        raft.set_randomized_election_timeout(self.timeout);
        if self.leader != raft.leader_id {
            self.leader = raft.leader_id;
            self.events.push(Event::LeaderIs(self.leader()));
        }
        if mutants::active("leader-starts-at-elected") && self.is_leader() && self.established.is_none() {
            self.established = Some(now.0);
            self.events.push(Event::Established { term: now.0 });
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    pub(crate) fn take_output(&mut self) -> Option<Output> {
        if self.campaign_due && !self.node.has_ready() {
            self.campaign();
            self.observe();
        }
        self.end_change();
        self.hand_on();
        if std::mem::replace(&mut self.reads_wait, Urgency::None) == Urgency::Now {
            self.node.ping();
        }
        let mut output = Output { records: std::mem::take(&mut self.records), ..Output::default() };
        // A replica must persist its existence and recovery state before it sends anything.
        output.urgent = self.number == 0 && !output.records.is_empty();
        if output.urgent {
            output.proof = self.proof();
        }
        let number = self.number + 1;
        let ready = if self.node.has_ready() { self.collect(&mut output, number) } else { 0 };
        if !output.records.is_empty() {
            self.number = number;
            let marks_durable = self.durable_end();
            self.in_flight.push_back(InFlight { number, ready, marks_durable });
        } else if let Some(newest) = self.in_flight.back_mut() {
            newest.ready = newest.ready.max(ready);
        } else if ready > 0 {
            self.node.on_persist_ready(ready);
        }
        output.number = self.number;
        self.release(&mut output);
        let nothing = output.records.is_empty() && output.messages.is_empty() && output.events.is_empty();
        (!nothing).then_some(output)
    }

    /// Moves items that no longer wait for a sync into the output.
    fn release(&mut self, output: &mut Output) {
        let durable = self.durable;
        while let Some(message) = self.held_messages.next(durable) {
            output.messages.push(message);
        }
        output.messages.append(&mut self.own_words);
        output.events.append(&mut self.events);
        while let Some(event) = self.held_events.next(durable) {
            if let Event::Established { term } = event {
                self.established = Some(term);
            }
            output.events.push(event);
        }
    }

    pub(crate) fn role(&self) -> Role {
        match self.node.raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Candidate => Role::Candidate,
            StateRole::Leader if self.established == Some(self.node.raft.term) => Role::Established,
            StateRole::Leader => Role::Elected,
        }
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.raft.term
    }

    pub(crate) fn leader(&self) -> Option<ReplicaId> {
        let leader = self.node.raft.leader_id;
        (leader != 0).then_some(ReplicaId(leader))
    }

    pub(crate) fn last(&self) -> LogId {
        let log = &self.node.raft.raft_log;
        LogId { term: log.last_term(), index: log.last_index() }
    }

    pub(crate) fn commit(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.node.store().compacted().index + 1
    }

    pub(crate) fn held(&self) -> usize {
        self.node.store().held()
    }

    pub(crate) fn durable_output(&self) -> u64 {
        self.durable
    }
}
