//! Builds a driver from a group's recovered WAL records.
//!
//! | Found                                   | Action                                                    |
//! |-----------------------------------------|-----------------------------------------------------------|
//! | nothing                                 | create the group: write `Opened` and the first state      |
//! | a state record                          | emit entries from `applied + 1` to its commit index       |
//! | applied index beyond the commit index   | raise the commit index: applied implies committed         |
//! | entries of a term above the state's     | raise the term, with no vote: the state record was torn,  |
//! |                                         | so nothing was sent in that term                          |
//! | a truncated tail, and other voters      | raise the term and start as recovering (`recovery`)       |
//! | a corrupt log that a candidate covers   | destroy the log and recreate it as recovering             |
//! | a state compacted beyond the log        | compact the log: the process stopped between both records |
//! | membership changes up to `applied`      | apply them; later ones apply as they are emitted          |
//! | commit or applied beyond the last entry | fail as corrupt: acknowledged entries are missing         |
//! | a different entry at the applied index  | fail as corrupt                                           |
//!
//! Corrupt logs do not get here: `storage` quarantines them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{Entry, HardState};
use raft::{RawNode, ReadOnlyOption, StateRole};
use storage::log::Tail;
use storage::{GroupKey, GroupLog, Record};

use super::Driver;
use super::consistency::ConsistencyCheck;
use super::idle::IdleState;
use super::recovery::Ballot;
use super::recovery::listens_ticks;
use super::sync_queue::SyncQueue;
use super::witness::FullyStoredIndex;
use crate::election::Timeouts;
use crate::error::Error;
use crate::format::{EntryBytes, StateBytes, UnverifiedTail};
use crate::log_store::LogStore;
use crate::membership::Membership;
use crate::mutants;
use crate::summary::LogSummary;
use crate::types::{Config, LogId, ReplicaId};
use crate::wire::Urgency;

impl Driver {
    /// Opens a replica; see [`crate::Group::open`].
    pub(crate) fn open(config: Config, log: Option<GroupLog>, applied: LogId) -> Result<Self, Error> {
        check_config(&config)?;
        let opened = match log {
            Some(log) => recovered(&config, log, applied)?,
            None if applied.index > 0 => {
                return Err(corrupt(&config, format!("applied {applied:?}, but the log is missing")));
            }
            None => created(&config, vec![Record::Opened { group: config.group }], UnverifiedTail::default()),
        };
        Self::of(config, opened, applied)
    }

    /// See [`crate::Group::summary`].
    pub(crate) fn summary(&self) -> LogSummary {
        let summary = LogSummary::of(self.node.store(), self.unverified);
        LogSummary { term: self.term(), commit: self.commit().min(summary.last.index), ..summary }
    }

    /// See [`crate::Group::summarize`].
    pub(crate) fn summarize(key: GroupKey, log: &GroupLog, applied: LogId) -> Result<LogSummary, Error> {
        let config = Config::new(key, vec![ReplicaId(key.replica)]);
        let opened = recovered(&config, GroupLog { sealed: false, ..log.clone() }, applied)?;
        let mut summary = LogSummary::of(&opened.store, opened.unverified);
        // Without a state record, the voters would be those of the placeholder above.
        summary.memberships.retain(|_| log.state.is_some());
        Ok(summary)
    }

    /// See [`crate::Group::open_wiped`].
    pub(crate) fn open_wiped(config: Config, unverified: UnverifiedTail) -> Result<Self, Error> {
        check_config(&config)?;
        let group = config.group;
        let opened =
            created(&config, vec![Record::Destroyed { group }, Record::Opened { group }], unverified);
        Self::of(config, opened, LogId::default())
    }

    /// See [`crate::Group::found`].
    pub(crate) fn found(config: Config, log: Option<&GroupLog>, applied: LogId) -> Result<Self, Error> {
        check_config(&config)?;
        let (group, unverified) = (config.group, UnverifiedTail::default());
        let members = Membership::of_voters(config.voters.iter().copied());
        let hard = HardState { term: applied.term, commit: applied.index, ..HardState::default() };
        let state = StateBytes::of(&hard, &members, applied, unverified).encoded();
        let mut records = Vec::from_iter(log.is_none().then_some(Record::Opened { group }));
        records.extend([Record::State { group, state }, Record::Compacted { group, upto: applied.index }]);
        let store = LogStore::new(applied, VecDeque::new(), hard, members);
        Self::of(config, Opened { store, records, unverified }, applied)
    }

    fn of(
        config: Config,
        Opened { mut store, records, unverified }: Opened,
        applied: LogId,
    ) -> Result<Self, Error> {
        let replica = ReplicaId(config.group.replica);
        let lone = store.members().is_only_voter(replica) && !unverified.is_above(store.last());
        // The tables may list other voters that the log has since removed.
        let may_be_alone =
            if mutants::active("alone-by-its-tables-only") { lone } else { store.leaves_alone(replica) };
        let listens = may_be_alone && config.may_have_company && !unverified.is_above(store.last());
        let applied_entries = store.commands_upto(applied.index);
        if lone && store.members().learners.is_empty() {
            store.forget(applied.index);
        }
        let node = RawNode::new(&library_config(&config, applied.index), store, &silent())
            .map_err(|error| corrupt(&config, error.to_string()))?;
        // Without both, one badly connected replica can stall an otherwise healthy group.
        assert!(node.raft.check_quorum, "CheckQuorumOn");
        assert!(node.raft.pre_vote || mutants::active("pre-vote-off"), "PreVoteOn");
        let mut timeouts = Timeouts::new(config.seed, replica, config.election_ticks);
        let mut driver = Self {
            timeout: timeouts.draw(),
            timeouts,
            standing: (node.raft.term, StateRole::Follower),
            leader: 0,
            number: 0,
            durable: 0,
            // A replica must not send messages before it exists on disk.
            urgent: u64::from(!records.is_empty()),
            vote: u64::from(!records.is_empty()),
            in_flight: VecDeque::new(),
            held_messages: SyncQueue::new(),
            held_events: SyncQueue::new(),
            events: Vec::new(),
            records,
            own_empty: None,
            established: None,
            campaign_due: lone && !listens,
            listens_ticks: if listens { listens_ticks(&config) } else { 0 },
            reads_asked: 0,
            all_matched: 0,
            carried: BTreeMap::new(),
            pacing: super::Pacing::default(),
            ends: VecDeque::new(),
            full: FullyStoredIndex::default(),
            marked_durable: 0,
            agreement: ConsistencyCheck::default(),
            silent_ticks: BTreeMap::new(),
            forked: BTreeSet::new(),
            idle_state: IdleState::default(),
            own_words: Vec::new(),
            reads_wait: Urgency::None,
            reported_durable: BTreeMap::new(),
            compact_wanted: compact_wanted(replica, applied),
            installing: None,
            settled: node.store().members().clone(),
            settling: None,
            unverified,
            heartbeats_beyond: 0,
            applied_entries,
            ballot: Ballot::default(),
            config,
            node,
        };
        driver.observe();
        Ok(driver)
    }
}

/// Restores a witness's last checkpoint. A full witness accepts no entries that could trigger another.
fn compact_wanted(replica: ReplicaId, applied: LogId) -> u64 {
    if replica.is_witness() && !mutants::active("witness-forgets-its-checkpoint") { applied.index } else { 0 }
}

fn check_config(config: &Config) -> Result<(), Error> {
    let invalid = |why: String| Err(Error::Config { group: config.group, why });
    let distinct: BTreeSet<_> = config.voters.iter().collect();
    if distinct.is_empty()
        || distinct.len() != config.voters.len()
        || config.voters.iter().any(|voter| voter.0 == 0)
    {
        return invalid(format!("voters {:?} must be non-empty, distinct and above 0", config.voters));
    }
    if config.heartbeat_ticks == 0 || config.election_ticks <= config.heartbeat_ticks {
        return invalid(format!(
            "election after {} ticks and heartbeats every {}",
            config.election_ticks, config.heartbeat_ticks
        ));
    }
    Ok(())
}

fn corrupt(config: &Config, why: impl Into<String>) -> Error {
    Error::Corrupt { group: config.group, why: why.into() }
}

/// A replica's recovered or newly created state.
struct Opened {
    store: LogStore,
    /// To be written before anything else.
    records: Vec<Record>,
    unverified: UnverifiedTail,
}

/// A replica without entries, created by `records` and its first state record.
fn created(config: &Config, mut records: Vec<Record>, unverified: UnverifiedTail) -> Opened {
    let members = Membership::of_voters(config.voters.iter().copied());
    let hard = HardState { term: unverified.next_term(), ..HardState::default() };
    let state = StateBytes::of(&hard, &members, LogId::default(), unverified).encoded();
    records.push(Record::State { group: config.group, state });
    let store = LogStore::new(LogId::default(), VecDeque::new(), hard, members);
    Opened { store, records, unverified }
}

fn recovered(config: &Config, log: GroupLog, applied: LogId) -> Result<Opened, Error> {
    if log.sealed {
        return Err(Error::Stopped { group: config.group, why: "it is sealed".to_owned() });
    }
    let Some(state) = &log.state else {
        if log.compacted > 0 || !log.entries.is_empty() || applied.index > 0 {
            return Err(corrupt(config, "the log has entries but no state record"));
        }
        return Ok(created(config, Vec::new(), UnverifiedTail::default()));
    };
    let state = StateBytes::decoded(state).map_err(|why| corrupt(config, why))?;
    let compacted = state.compacted();
    if compacted.index < log.compacted {
        return Err(corrupt(
            config,
            format!("compacted to {}, but the state has {compacted:?}", log.compacted),
        ));
    }
    let entries = live_entries(config, log.first, log.entries, compacted)?;
    let last = entries.back().map_or(compacted, |entry| LogId { term: entry.term, index: entry.index });
    let mut hard = hard_state(config, &state, last, applied.index)?;
    let in_log = term_at(compacted, &entries, applied.index);
    if applied.index > 0 && in_log.is_some_and(|term| term != applied.term) {
        return Err(corrupt(config, format!("applied {applied:?}, the log has {in_log:?} there")));
    }
    let (mut unverified, mut records) = (state.unverified(), Vec::new());
    let mut store = LogStore::new(compacted, entries, hard.clone(), state.membership());
    replay_changes(config, &mut store, applied.index)?;
    let replica = ReplicaId(config.group.replica);
    // Members added after the applied index appear only in the log, and also rely on this vote.
    let was_joined = store.changes_upto(u64::MAX).iter().any(|(index, _)| *index > applied.index);
    let is_heard = was_joined || unverified.is_above(last) || !store.members().is_only_voter(replica);
    if log.tail == Tail::Cut && is_heard && !mutants::active("doubt-not-taken-up") {
        unverified.term = hard.term;
        (hard.term, hard.vote) = (unverified.next_term(), 0);
        let state = StateBytes::of(&hard, store.base(), compacted, unverified).encoded();
        records.push(Record::State { group: config.group, state });
    }
    if log.compacted < compacted.index {
        // The state record came first, and the process stopped between the two.
        records.push(Record::Compacted { group: config.group, upto: compacted.index });
    }
    store.hard = hard;
    Ok(Opened { store, records, unverified })
}

/// Applies the membership changes up to `applied`.
fn replay_changes(config: &Config, store: &mut LogStore, applied: u64) -> Result<(), Error> {
    for (index, change) in store.changes_upto(applied) {
        let (change, _) =
            change.ok_or_else(|| corrupt(config, format!("entry {index}: not a valid membership change")))?;
        let members = store.members().after(&change);
        let members = members.map_err(|why| corrupt(config, format!("entry {index}: {why}")))?;
        store.change(index, members);
    }
    Ok(())
}

/// The term of the entry at `index`, as far as it is known.
fn term_at(compacted: LogId, entries: &VecDeque<Entry>, index: u64) -> Option<u64> {
    let offset = usize::try_from(index.checked_sub(compacted.index)?).ok()?;
    let before = offset.checked_sub(1);
    before.map_or(Some(compacted.term), |before| entries.get(before).map(|entry| entry.term))
}

/// The entries after the compaction point, checked for contiguous indexes and non-decreasing terms.
fn live_entries(
    config: &Config,
    first: u64,
    bytes: Vec<Bytes>,
    compacted: LogId,
) -> Result<VecDeque<Entry>, Error> {
    let mut entries = VecDeque::with_capacity(bytes.len());
    let mut before = compacted;
    for (index, bytes) in (first..).zip(bytes) {
        if index <= compacted.index {
            continue;
        }
        let at = |why: &str| corrupt(config, format!("entry {index}: {why}"));
        if index != before.index + 1 {
            return Err(at("there is a gap before it"));
        }
        let entry = EntryBytes::decode(bytes).map_err(|error| at(&error.to_string()))?;
        let entry = entry.entry(index).map_err(at)?;
        if entry.term < before.term {
            return Err(at("its term is lower than the previous entry's"));
        }
        before = LogId { term: entry.term, index };
        entries.push_back(entry);
    }
    Ok(entries)
}

fn hard_state(config: &Config, state: &StateBytes, last: LogId, applied: u64) -> Result<HardState, Error> {
    if applied < state.compacted_index {
        let compacted = state.compacted_index;
        return Err(corrupt(config, format!("applied {applied}, but the log is compacted to {compacted}")));
    }
    let mut hard = state.hard_state();
    hard.commit = hard.commit.max(applied);
    if hard.commit > last.index {
        let commit = hard.commit;
        return Err(corrupt(config, format!("{commit} is committed, but the log ends at {}", last.index)));
    }
    if last.term > hard.term {
        hard.term = last.term;
        hard.vote = 0;
    }
    Ok(hard)
}

fn library_config(config: &Config, applied: u64) -> raft::Config {
    let ticks = config.election_ticks as usize;
    let limits = config.limits;
    raft::Config {
        id: config.group.replica,
        election_tick: ticks,
        heartbeat_tick: config.heartbeat_ticks as usize,
        // Covers every timeout from `election`; those that raft-rs draws never take effect.
        min_election_tick: ticks,
        max_election_tick: 4 * ticks + 1,
        applied,
        max_size_per_msg: limits.message_bytes_max,
        max_inflight_msgs: limits.messages_in_flight_max.max(1),
        max_uncommitted_size: limits.uncommitted_bytes_max.max(limits.message_bytes_max),
        max_committed_size_per_ready: limits.committed_bytes_max,
        check_quorum: true,
        pre_vote: !mutants::active("pre-vote-off"),
        read_only_option: ReadOnlyOption::Safe,
        batch_append: true,
        ..raft::Config::default()
    }
}

fn silent() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}
