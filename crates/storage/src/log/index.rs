//! In-memory WAL index: enough per group to reject inconsistent records and to tell which segments are still
//! needed.
//!
//! `check` validates a record before it is written, and `note` indexes it afterwards. Replay after a restart
//! uses the same `note`. Entries themselves are not stored here.

use std::collections::{BTreeMap, BTreeSet};

use super::types::{Damage, GroupKey, Record, Tail};
use crate::error::Error;
use crate::format::v1::{self, Fact};
use crate::mutants;

/// The per-group state needed to validate a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// Number of the newest record.
    pub(super) number: u64,
    /// See [`v1::Record::life`].
    pub(super) life: u64,
    pub(super) compacted: u64,
    /// Index of the last entry, or `compacted`.
    pub(super) last: u64,
    pub(super) sealed: bool,
}

/// The location of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct At {
    /// Ordinal of the segment that holds the record.
    pub(super) ordinal: u64,
    /// Sequence of its first frame.
    pub(super) sequence: u64,
}

/// Consecutive entries in one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) count: u64,
    pub(super) ordinal: u64,
    /// Sequence of the append that started the run. It supersedes earlier entries at these indexes.
    pub(super) since: u64,
    /// The entries after it were truncated, so the next ones start a new run.
    is_closed: bool,
    /// Approximate size, for deciding whether to recycle a segment.
    bytes: u64,
}

/// A group and where its live records are.
#[derive(Debug, Clone, Default)]
pub(super) struct Group {
    pub(super) head: Head,
    /// Where the newest state is.
    pub(super) state_at: Option<At>,
    state_bytes: u64,
    /// Segment that proves the group's existence, compaction and sealing; 0 while none was seen.
    pub(super) facts_at: u64,
    pub(super) tail: Tail,
    /// The segment that records the truncated tail, while `tail` is `Cut`. It proves nothing else about the group.
    cut_at: u64,
    /// By index of the first entry. Invariant: disjoint; together `compacted + 1 ..= last`.
    pub(super) runs: BTreeMap<u64, Run>,
    /// Set if records were lost, which makes everything about the group unreliable.
    pub(super) damage: Option<Damage>,
}

/// All groups of the log.
#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    pub(super) groups: BTreeMap<GroupKey, Group>,
    /// Destroyed groups whose records may still be on disk.
    destroyed: BTreeSet<GroupKey>,
}

impl Group {
    /// Indexes one of this group's records.
    pub(super) fn note(&mut self, record: &v1::Record, at: At) {
        let ordinal = at.ordinal;
        (self.head.life, self.head.number) = (record.life, record.number);
        match &record.fact {
            Some(Fact::Opened(_)) => self.facts_at = ordinal,
            Some(Fact::Entries(entries)) => {
                self.cut_from(entries.first);
                self.put(entries.first, &entries.entries, at);
            }
            Some(Fact::State(state)) => {
                self.state_at = Some(at);
                self.state_bytes = len_u64(state.len()) + 32;
                self.tail = Tail::Whole;
            }
            Some(Fact::Compacted(upto)) => {
                self.compact(*upto);
                self.facts_at = ordinal;
            }
            Some(Fact::Sealed(_)) => {
                self.head.sealed = true;
                self.facts_at = ordinal;
            }
            Some(Fact::Carried(carried)) => {
                self.facts_at = ordinal;
                self.head.sealed |= carried.sealed;
                if carried.cut {
                    (self.tail, self.cut_at) = (Tail::Cut, ordinal);
                }
                self.compact(carried.compacted);
                if let Some(state) = &carried.state {
                    self.state_at = Some(at);
                    self.state_bytes = len_u64(state.len()) + 32;
                }
                for run in &carried.runs {
                    self.carry_forward(run.first, &run.entries, at);
                }
            }
            Some(Fact::Destroyed(_)) | None => {}
        }
    }

    fn cut_from(&mut self, first: u64) {
        drop(self.runs.split_off(&first));
        if let Some((start, run)) = self.runs.range_mut(..first).next_back() {
            run.is_closed |= first <= self.head.last;
            if start + run.count > first {
                let kept = first - start;
                run.bytes = run.bytes / run.count * kept;
                run.count = kept;
            }
        }
        self.head.last = self.head.last.min(first.saturating_sub(1)).max(self.head.compacted);
    }

    fn put(&mut self, first: u64, entries: &[bytes::Bytes], at: At) {
        if entries.is_empty() {
            return;
        }
        let (count, bytes) =
            (len_u64(entries.len()), entries.iter().map(|entry| len_u64(entry.len()) + 8).sum());
        if let Some((start, run)) = self.runs.range_mut(..first).next_back()
            && start + run.count == first
            && run.ordinal == at.ordinal
            && !run.is_closed
        {
            run.count += count;
            run.bytes += bytes;
        } else {
            self.runs.insert(
                first,
                Run { count, ordinal: at.ordinal, since: at.sequence, is_closed: false, bytes },
            );
        }
        self.head.last = self.head.last.max(first + count - 1);
    }

    fn compact(&mut self, upto: u64) {
        if upto <= self.head.compacted {
            return;
        }
        let later = self.runs.split_off(&(upto + 1));
        if let Some((start, run)) = self.runs.pop_last()
            && start + run.count > upto + 1
        {
            let count = start + run.count - upto - 1;
            let bytes = run.bytes / run.count * count;
            self.runs = BTreeMap::from([(upto + 1, Run { count, bytes, ..run })]);
        } else {
            self.runs.clear();
        }
        self.runs.extend(later);
        self.head.compacted = upto;
        self.head.last = self.head.last.max(upto);
    }

    /// Moves entries that are carried forward to another segment.
    fn carry_forward(&mut self, first: u64, entries: &[bytes::Bytes], at: At) {
        let next = first + len_u64(entries.len());
        let last = self.head.last;
        let mut later = self.runs.split_off(&next);
        if let Some((start, run)) = self.runs.range(..next).next_back().map(|(start, run)| (*start, *run))
            && start + run.count > next
        {
            // Only part of a run is carried forward, which happens when replay lacks the earlier records.
            let count = start + run.count - next;
            later.insert(next, Run { count, bytes: run.bytes / run.count * count, ..run });
        }
        self.cut_from(first);
        self.put(first, entries, at);
        self.runs.append(&mut later);
        self.head.last = self.head.last.max(last);
    }

    /// Whether a segment holds anything of this group that is still needed.
    pub(super) fn needs(&self, ordinal: u64) -> bool {
        self.has_state_in(ordinal)
            || self.has_facts_in(ordinal)
            || self.runs.values().any(|run| run.ordinal == ordinal)
    }

    fn has_facts_in(&self, ordinal: u64) -> bool {
        self.facts_at == ordinal || self.tail == Tail::Cut && self.cut_at == ordinal
    }

    fn has_state_in(&self, ordinal: u64) -> bool {
        self.state_at.is_some_and(|at| at.ordinal == ordinal)
    }

    fn live_bytes(&self, ordinal: u64) -> u64 {
        let state = if self.has_state_in(ordinal) { self.state_bytes } else { 0 };
        let facts = if self.has_facts_in(ordinal) { 64 } else { 0 };
        let runs = self.runs.values().filter(|run| run.ordinal == ordinal).map(|run| run.bytes);
        state + facts + runs.sum::<u64>()
    }
}

impl Head {
    /// Validates a record and returns the group's next head; `None` for a destroyed group.
    fn after(head: Option<Self>, record: &Record) -> Result<Option<Self>, String> {
        let Some(mut head) = head else {
            return match record {
                Record::Opened { .. } => Ok(Some(Self { number: 1, ..Self::default() })),
                Record::Entries { .. }
                | Record::State { .. }
                | Record::Compacted { .. }
                | Record::Sealed { .. }
                | Record::Destroyed { .. } => Err("the group was never opened".to_owned()),
            };
        };
        head.number += 1;
        match record {
            Record::Opened { .. } => return Err("the group already exists".to_owned()),
            Record::Destroyed { .. } => return Ok(None),
            Record::Entries { first, entries, .. } => {
                if head.sealed {
                    return Err("the group is sealed".to_owned());
                }
                if *first <= head.compacted || *first > head.last + 1 {
                    let (from, to) = (head.compacted + 1, head.last + 1);
                    return Err(format!("entries start at {first}, expected {from} to {to}"));
                }
                head.last = first - 1 + len_u64(entries.len());
            }
            Record::Compacted { upto, .. } => {
                head.compacted = head.compacted.max(*upto);
                head.last = head.last.max(*upto);
            }
            Record::Sealed { .. } => head.sealed = true,
            Record::State { .. } => {}
        }
        Ok(Some(head))
    }
}

impl Index {
    /// Validates the records of the append at `sequence`, and assigns each its `life` and `number`.
    pub(super) fn check(&self, records: &[Record], sequence: u64) -> Result<Vec<(u64, u64)>, Error> {
        let mut heads: BTreeMap<GroupKey, Option<Head>> = BTreeMap::new();
        let mut numbers = Vec::with_capacity(records.len());
        for record in records {
            let group = record.group();
            let known = self.groups.get(&group);
            // Records after `Destroyed` in the same append belong to the recreated group.
            let is_over = matches!(record, Record::Destroyed { .. }) || heads.contains_key(&group);
            if known.is_some_and(|known| known.damage.is_some()) && !is_over {
                return Err(Error::Quarantined { group });
            }
            let head = heads.get(&group).copied().unwrap_or_else(|| known.map(|known| known.head));
            let after = Head::after(head, record).map_err(|why| Error::Refused { group, why })?;
            let (incarnation, number) = match head {
                Some(head) => (head.life, head.number + 1),
                None if is_over || self.destroyed.contains(&group) => (sequence, 1),
                None => (0, 1),
            };
            numbers.push((incarnation, number));
            heads.insert(group, after.map(|after| Head { life: incarnation, ..after }));
        }
        Ok(numbers)
    }

    /// Indexes a record.
    pub(super) fn note(&mut self, record: &v1::Record, at: At) {
        let key = GroupKey::from(record.group);
        match record.fact {
            Some(Fact::Destroyed(_)) => {
                self.groups.remove(&key);
                self.destroyed.insert(key);
            }
            _ => self.groups.entry(key).or_default().note(record, at),
        }
    }

    /// Records a truncated tail, in which any group may have lost records.
    pub(super) fn note_cut(&mut self, ordinal: u64) {
        if mutants::active("cut-tail-forgotten") {
            return;
        }
        for group in self.groups.values_mut() {
            (group.tail, group.cut_at) = (Tail::Cut, ordinal);
            if mutants::active("cut-taken-for-a-compaction") {
                group.facts_at = ordinal;
            }
        }
    }

    /// See [`super::types::GroupLog::tail`].
    pub(super) fn tail(&self, key: &GroupKey) -> Tail {
        self.groups.get(key).map_or(Tail::Whole, |group| group.tail)
    }

    /// The groups with live records in a segment, and the approximate size of those records.
    pub(super) fn live(&self, ordinal: u64) -> (BTreeSet<GroupKey>, u64) {
        let living = self.groups.iter().filter(|(_, group)| group.needs(ordinal));
        living.fold((BTreeSet::new(), 0), |(mut keys, bytes), (key, group)| {
            keys.insert(*key);
            (keys, bytes + group.live_bytes(ordinal))
        })
    }

    /// Every group with the number of its newest record.
    pub(super) fn roll_call(&self) -> v1::RollCall {
        let present = self.groups.iter().map(|(key, group)| v1::Present {
            group: (*key).into(),
            life: group.head.life,
            number: group.head.number,
            damaged: group.damage.is_some(),
        });
        v1::RollCall { present: present.collect() }
    }

    /// Whether any group is quarantined.
    pub(super) fn is_damaged(&self) -> bool {
        self.groups.values().any(|group| group.damage.is_some())
    }
}

fn len_u64(len: usize) -> u64 {
    u64::try_from(len).expect("a length in memory fits into 64 bits")
}
