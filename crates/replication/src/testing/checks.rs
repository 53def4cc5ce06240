//! Cross-replica invariants, checked after every step of the in-memory cluster.
//!
//! | invariant              | statement                                                              |
//! |------------------------|------------------------------------------------------------------------|
//! | ElectionSafety         | a term has at most one leader                                          |
//! | LogMatching            | entries of one index and term are equal, and so is all before them     |
//! | CommittedImmutable     | an index, once committed anywhere, is committed with the same entry    |
//! | CommittedOnQuorum      | an entry emitted as committed is or was durable on a majority of       |
//! |                        | each half of the membership, or of the one before the last change      |
//! | CommittedIsDurableHere | ... and on the replica that emits it                                   |
//! | OneChangeAhead         | a restart finds at most one membership change beyond its commit        |
//! |                        | index, so its membership shares a half with every other replica's      |
//! | MembersAsCommitted     | the membership matches the committed changes, after restarts too       |
//! | SettledIsKept          | a restart finds the replica's settled membership, or a newer one       |
//! | LeaderCompleteness     | an established leader has emitted all previously committed entries     |
//! | CommittedAfterTerm     | a replica's term is durable before it emits committed entries          |
//! | TermQuietWhileAlone    | an isolated replica does not raise its term                            |
//! | WitnessNeverServes     | a witness is never established                                         |
//! | WitnessHasWhatIsLacked | a witness has every entry that some full voter lacks                   |
//!
//! Checks only report; they never change the cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use storage::{GroupLog, Record};

use super::MemoryLog;
use super::written::{changes_ahead, commit};
use crate::Group;
use crate::format::{EntryBytes, StateBytes};
use crate::membership::{Change, Membership};
use crate::types::{CommittedEntry, EntryKind, LogId, ReplicaId, Role};

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {detail}")]
pub struct Violation {
    /// Its name in the table above.
    pub invariant: &'static str,
    /// The conflicting values.
    pub detail: String,
}

fn require(holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, detail: detail() }) }
}

/// The observed history of all replicas.
#[derive(Debug, Default)]
pub struct Checks {
    leaders: BTreeMap<u64, u64>,
    /// By position: the bytes, and the term of the entry before.
    entries: BTreeMap<LogId, (Bytes, u64)>,
    /// By index - 1.
    committed: Vec<CommittedEntry>,
    /// The term of the last entry each replica has written, by index.
    terms: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// Each replica's log before it was corrupted.
    corrupted: BTreeMap<u64, MemoryLog>,
    /// Memberships by the index at which they take effect.
    members: BTreeMap<u64, Membership>,
}

impl Checks {
    /// For a group that begins with these voters.
    pub fn of(voters: &[ReplicaId]) -> Self {
        let first = Membership::of_voters(voters.iter().copied());
        Self { members: BTreeMap::from([(0, first)]), ..Self::default() }
    }

    /// Memberships by the index at which they took effect.
    pub fn members(&self) -> &BTreeMap<u64, Membership> {
        &self.members
    }

    /// The size of the smaller half of the newest membership.
    pub fn least_voters(&self) -> usize {
        let newest = self.members.last_key_value();
        newest.and_then(|(_, members)| members.halves().map(BTreeSet::len).min()).unwrap_or(0)
    }

    /// Checks a replica's membership as of `index`.
    pub fn on_members(&self, replica: u64, index: u64, members: &Membership) -> Result<(), Violation> {
        let known = self.members.range(..=index).next_back().map(|(_, members)| members);
        require(known == Some(members), "MembersAsCommitted", || {
            format!("{replica} has {members:?} as of {index}, committed are {known:?}")
        })
    }

    /// Checks that a replica's settled membership would survive a restart from its on-disk state at `checkpoint`.
    /// Replicas outside that membership may be removed.
    pub fn on_settled(
        &self,
        (replica, log): (u64, &MemoryLog),
        checkpoint: u64,
        members: &Membership,
    ) -> Result<(), Violation> {
        let kept = log.durable().map_or(0, commit).max(checkpoint);
        require(self.members.range(..=kept).any(|(_, known)| known == members), "SettledIsKept", || {
            format!("{replica} calls {members:?} settled, and would come back as of {kept}")
        })
    }

    /// The entries known to be committed.
    pub fn committed(&self) -> &[CommittedEntry] {
        &self.committed
    }

    /// Checks a replica's role in a term.
    pub fn on_role(&mut self, replica: u64, role: Role, term: u64) -> Result<(), Violation> {
        if !matches!(role, Role::Elected | Role::Established) {
            return Ok(());
        }
        require(role == Role::Elected || !ReplicaId(replica).is_witness(), "WitnessNeverServes", || {
            format!("{replica} is established in term {term}")
        })?;
        let first = *self.leaders.entry(term).or_insert(replica);
        require(first == replica, "ElectionSafety", || format!("{first} and {replica} lead in term {term}"))
    }

    /// Checks a witness's durable log against the voters' logs, which `others` provides.
    pub fn on_witness<'a>(
        &self,
        (witness, log): (u64, &MemoryLog),
        others: &impl Fn(&ReplicaId) -> Option<(u64, &'a MemoryLog)>,
    ) -> Result<(), Violation> {
        let Some((_, members)) = self.members.last_key_value() else { return Ok(()) };
        let gone = log.durable().map_or(0, |log| log.compacted);
        let voters = members.halves().flatten().filter(|voter| !voter.is_witness());
        for (voter, log) in voters.filter_map(others) {
            let last = log.durable().map_or(0, GroupLog::last);
            require(gone <= last, "WitnessHasWhatIsLacked", || {
                format!("{witness} has let go of {gone}, and {voter} has {last}")
            })?;
        }
        Ok(())
    }

    /// Checks the records that a replica writes.
    pub fn on_records(&mut self, replica: u64, records: &[Record]) -> Result<(), Violation> {
        for record in records {
            match record {
                Record::Entries { first, entries, .. } => {
                    for (index, bytes) in (*first..).zip(entries) {
                        self.on_entry(replica, index, bytes)?;
                    }
                }
                Record::State { state, .. } => {
                    let compacted = StateBytes::decoded(state).map(|state| state.compacted());
                    let compacted = compacted.unwrap_or_default();
                    self.terms.entry(replica).or_default().insert(compacted.index, compacted.term);
                }
                Record::Opened { .. }
                | Record::Compacted { .. }
                | Record::Sealed { .. }
                | Record::Destroyed { .. } => {}
            }
        }
        Ok(())
    }

    fn on_entry(&mut self, replica: u64, index: u64, bytes: &Bytes) -> Result<(), Violation> {
        let term = EntryBytes::decode(bytes.clone()).map_or(0, |entry| entry.term);
        let terms = self.terms.entry(replica).or_default();
        terms.split_off(&index);
        let before = index.checked_sub(1).and_then(|before| terms.get(&before)).copied().unwrap_or(0);
        terms.insert(index, term);
        let id = LogId { term, index };
        let first = self.entries.entry(id).or_insert_with(|| (bytes.clone(), before));
        require(first.0 == bytes && first.1 == before, "LogMatching", || {
            format!("{id:?} on {replica} follows term {before}, elsewhere {}", first.1)
        })
    }

    /// Checks the log that survived a replica's crash.
    pub fn on_crash(&mut self, replica: u64, log: &MemoryLog) -> Result<(), Violation> {
        let Some(log) = log.durable() else { return Ok(()) };
        let terms = self.terms.entry(replica).or_default();
        terms.split_off(&log.first);
        let kept =
            log.entries.iter().map(|bytes| EntryBytes::decode(bytes.clone()).map_or(0, |entry| entry.term));
        terms.extend((log.first..).zip(kept));
        let compacted = Group::compacted(log);
        terms.insert(compacted.index, compacted.term);
        let ahead = changes_ahead(log);
        require(ahead.len() <= 1, "OneChangeAhead", || format!("{replica} has {ahead:?}"))
    }

    /// Saves a replica's log before it is corrupted.
    pub fn on_corruption(&mut self, replica: u64, log: &MemoryLog) {
        self.corrupted.insert(replica, log.clone());
    }

    /// Checks an entry that a replica emits as committed; `logs` are those of all voters.
    pub fn on_committed(
        &mut self,
        replica: u64,
        entry: &CommittedEntry,
        logs: &BTreeMap<u64, &MemoryLog>,
    ) -> Result<(), Violation> {
        let id = entry.id;
        let bytes = self.entries.get(&id).map(|(bytes, _)| bytes.clone()).unwrap_or_default();
        let here = logs.get(&replica).is_some_and(|log| log.holds(id.index, &bytes));
        require(here, "CommittedIsDurableHere", || format!("{id:?} on {replica}"))?;
        let known = usize::try_from(id.index - 1).ok().and_then(|offset| self.committed.get(offset));
        if let Some(known) = known {
            return require(known == entry, "CommittedImmutable", || {
                format!("{replica} gives out {id:?}, known is {:?}", known.id)
            });
        }
        let next = self.committed.len() + 1;
        require(u64::try_from(next) == Ok(id.index), "CommittedImmutable", || {
            format!("{replica} gives out {id:?}, next is {next}")
        })?;
        let holds = |(replica, log): &(&u64, &&MemoryLog)| {
            let had = self.corrupted.get(*replica).is_some_and(|log| log.holds(id.index, &bytes));
            had || log.holds(id.index, &bytes)
        };
        let holders: BTreeSet<_> =
            logs.iter().filter(holds).map(|(replica, _)| ReplicaId(*replica)).collect();
        // A change takes effect once a leader emits it, so the latest one may not be in effect yet.
        let mut in_force = self.members.range(..id.index).rev().take(2).map(|(_, members)| members);
        let is_majority = |half: &BTreeSet<ReplicaId>| 2 * half.intersection(&holders).count() > half.len();
        let agrees = in_force.any(|members| members.halves().all(is_majority));
        require(agrees, "CommittedOnQuorum", || {
            let members: Vec<_> = self.members.range(..id.index).rev().take(2).collect();
            format!("{id:?} is durable on {holders:?} only, of {members:?}")
        })?;
        if entry.kind == EntryKind::Configuration {
            self.on_change(id.index, &bytes)?;
        }
        self.committed.push(entry.clone());
        Ok(())
    }

    fn on_change(&mut self, index: u64, bytes: &Bytes) -> Result<(), Violation> {
        let change = EntryBytes::decode(bytes.clone()).ok().and_then(|entry| Change::decode(&entry.data));
        let newest = self.members.last_key_value().map(|(_, members)| members.clone()).unwrap_or_default();
        let members = change.and_then(|(change, _)| newest.after(&change).ok());
        let Some(members) = members else {
            let detail = format!("{index} changes {newest:?} in a way that cannot be");
            return Err(Violation { invariant: "MembersAsCommitted", detail });
        };
        self.members.insert(index, members);
        Ok(())
    }

    /// Checks a leader that became established in `term` after emitting entries up to `emitted`.
    pub fn on_established(&mut self, replica: u64, term: u64, emitted: u64) -> Result<(), Violation> {
        let earlier = self.committed.iter().rev().find(|entry| entry.id.term < term);
        let earlier = earlier.map_or(0, |entry| entry.id.index);
        require(emitted >= earlier, "LeaderCompleteness", || {
            format!("{replica} leads in term {term} with {emitted}, committed before is {earlier}")
        })
    }

    /// Checks that a replica emits entries only when its `term` equals the `durable` one.
    pub fn on_given_out(&self, replica: u64, term: u64, durable: u64) -> Result<(), Violation> {
        require(term == durable, "CommittedAfterTerm", || {
            format!("{replica} is in term {term}, its disk in {durable}")
        })
    }

    /// Checks the term of a replica that was isolated for several election timeouts.
    pub fn on_alone(&self, replica: u64, before: u64, after: u64) -> Result<(), Violation> {
        require(before == after, "TermQuietWhileAlone", || {
            format!("{replica} went from term {before} to {after}")
        })
    }
}
