//! Rebuilds each group's log from the valid appends, and determines which groups lost records.
//!
//! Each group numbers its records. After a gap, a group counts as affected until its next record, a roll
//! call, or the next append's summary of its predecessor shows that no number is missing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::index::{At, Group, Index};
use super::types::{Damage, GroupKey, GroupLog, Roster, SurvivingTail, Tail};
use crate::format::v1::{self, Append, Fact, Present};
use crate::mutants;

/// A group's replayed state record and entries.
#[derive(Debug, Default)]
struct Content {
    state: Option<Bytes>,
    entries: BTreeMap<u64, Bytes>,
}

/// The records that a damaged group wrote after the latest gap.
#[derive(Debug, Default)]
struct Ending {
    state: Option<Bytes>,
    entry: Option<(u64, Bytes)>,
    /// Indexed from these records alone.
    group: Group,
    content: Content,
    /// The records include entries. Those replace all higher indexes, so the end of the log is known.
    knows_last: bool,
}

/// A gap, and the uncertainty left by earlier gaps. Explaining this gap does not resolve those.
#[derive(Debug)]
struct Loss {
    /// The first lost sequence.
    from: u64,
    possibly_lost: BTreeSet<GroupKey>,
    unlisted: Option<Damage>,
}

/// Which segments are needed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Oldest {
    /// Segments below this ordinal are obsolete; 0 if unknown.
    pub(super) ordinal: u64,
    /// Later frames are lost, and may have held a higher value.
    pub(super) may_be_later: bool,
}

/// The state of a replay.
#[derive(Debug, Default)]
pub(super) struct Replay {
    pub(super) index: Index,
    contents: BTreeMap<GroupKey, Content>,
    endings: BTreeMap<GroupKey, Ending>,
    /// Groups that may have lost records at the newest loss.
    possibly_lost: BTreeMap<GroupKey, Damage>,
    /// A gap that no roll call has followed.
    unlisted: Option<Damage>,
    /// The newest loss, while no append after it has explained it yet.
    unexplained: Option<Loss>,
    oldest: Oldest,
    /// Summary of the newest append, for the next one to include.
    pub(super) previous: Option<v1::Previous>,
    started: bool,
}

/// The result of a replay.
pub(super) struct Outcome {
    pub(super) index: Index,
    pub(super) groups: BTreeMap<GroupKey, GroupLog>,
    pub(super) quarantined: BTreeMap<GroupKey, Damage>,
    pub(super) remains: BTreeMap<GroupKey, SurvivingTail>,
    pub(super) salvageable: BTreeMap<GroupKey, GroupLog>,
    pub(super) roster: Roster,
    pub(super) oldest: Oldest,
    pub(super) previous: Option<v1::Previous>,
}

impl Replay {
    /// Records a gap that starts at sequence `from`.
    pub(super) fn lose(&mut self, from: u64, damage: &Damage) {
        let (possibly_lost, unlisted) = (self.possibly_lost.keys().copied().collect(), self.unlisted.take());
        self.unexplained = Some(Loss { from, possibly_lost, unlisted });
        self.oldest.may_be_later = true;
        for (key, group) in &self.index.groups {
            if group.damage.is_none() {
                self.possibly_lost.entry(*key).or_insert_with(|| damage.clone());
            }
        }
        self.endings.clear();
        self.unlisted = Some(damage.clone());
        self.previous = None;
        self.started = true;
    }

    /// Replays one append that lies in segment `ordinal`.
    pub(super) fn take(&mut self, append: &Append, first_sequence: u64, ordinal: u64) {
        if append.oldest > 0 {
            self.oldest = Oldest { ordinal: self.oldest.ordinal.max(append.oldest), may_be_later: false };
        }
        if let Some((loss, previous)) = self.unexplained.take().zip(append.previous.as_ref()) {
            self.explain(loss, previous);
        }
        if let Some(roll_call) = &append.roll_call {
            self.call(roll_call);
        }
        // The append that recorded the truncation may be lost. It has no records, so noting it twice is harmless.
        if append.cut || append.previous.as_ref().is_some_and(|previous| previous.cut) {
            self.index.note_cut(ordinal);
            self.endings.values_mut().for_each(|ending| ending.group.tail = Tail::Cut);
        }
        self.started = true;
        let mut touched = BTreeMap::new();
        for record in &append.records {
            touched.insert(GroupKey::from(record.group), record.number);
            self.record(record, At { ordinal, sequence: first_sequence });
        }
        self.previous = Some(previous(first_sequence, &touched, &self.index, append.cut));
    }

    /// Attributes a lost append to its groups, using the summary in the next append.
    fn explain(&mut self, loss: Loss, previous: &v1::Previous) {
        if previous.first_sequence > loss.from {
            return;
        }
        let touched: BTreeSet<GroupKey> =
            previous.touched.iter().map(|present| present.group.into()).collect();
        for present in &previous.touched {
            self.present(present);
        }
        let is_apart = !mutants::active("explained-loss-clears-earlier-ones");
        self.possibly_lost
            .retain(|key, _| touched.contains(key) || (is_apart && loss.possibly_lost.contains(key)));
        self.unlisted = loss.unlisted;
    }

    /// Compares a roll call with the groups replayed so far.
    fn call(&mut self, roll_call: &v1::RollCall) {
        let listed: BTreeSet<GroupKey> =
            roll_call.present.iter().map(|present| present.group.into()).collect();
        if !self.started {
            // The log starts here. Earlier live records appear later, carried forward.
            for present in &roll_call.present {
                let group = self.index.groups.entry(present.group.into()).or_default();
                (group.head.life, group.head.number) = (present.life, present.number);
            }
        }
        for present in &roll_call.present {
            self.present(present);
        }
        // A known but unlisted group was destroyed inside the gap, and still counts as affected.
        self.possibly_lost.retain(|key, _| !listed.contains(key));
        for (key, damage) in std::mem::take(&mut self.possibly_lost) {
            self.damage(key, damage);
        }
        self.unlisted = None;
    }

    fn present(&mut self, present: &Present) {
        let key = GroupKey::from(present.group);
        let known = self.index.groups.get(&key).filter(|group| group.damage.is_none());
        let whole = known.is_some_and(|group| group.head.number == present.number)
            && !present.damaged
            && !self.has_missed_beginning(key, present.life);
        let suspicion = self.possibly_lost.remove(&key);
        if !whole {
            let damage = suspicion.or_else(|| self.unlisted.clone()).unwrap_or_else(|| unproven(key));
            self.damage(key, damage);
        }
    }

    /// Whether the group was recreated inside the gap, so that its record numbers match only by chance.
    /// `incarnation` is ignored without a gap, because older versions do not write it.
    fn has_missed_beginning(&self, key: GroupKey, incarnation: u64) -> bool {
        self.possibly_lost.contains_key(&key)
            && self.index.groups.get(&key).is_some_and(|group| group.head.life != incarnation)
    }

    fn damage(&mut self, key: GroupKey, damage: Damage) {
        self.contents.remove(&key);
        let group = self.index.groups.entry(key).or_default();
        group.damage.get_or_insert(damage);
    }

    fn record(&mut self, record: &v1::Record, at: At) {
        let key = GroupKey::from(record.group);
        if let Some(Fact::Destroyed(_)) = &record.fact {
            self.possibly_lost.remove(&key);
            self.contents.remove(&key);
            self.endings.remove(&key);
            return self.index.note(record, at);
        }
        let known = self.index.groups.get(&key);
        let opens = known.is_none() && matches!(&record.fact, Some(Fact::Opened(_)));
        let follows = known.map_or(0, |group| group.head.number) + 1 == record.number
            && !self.has_missed_beginning(key, record.life);
        if known.is_some_and(|group| group.damage.is_some()) {
            return self.endings.entry(key).or_default().note(record, at);
        }
        if !follows || (known.is_none() && !opens) {
            let suspicion = self.possibly_lost.remove(&key).or_else(|| self.unlisted.clone());
            self.damage(key, suspicion.unwrap_or_else(|| unproven(key)));
            return self.endings.entry(key).or_default().note(record, at);
        }
        self.possibly_lost.remove(&key);
        self.index.note(record, at);
        self.contents.entry(key).or_default().note(record);
    }

    /// Ends the replay and quarantines every group not proven intact.
    pub(super) fn finish(mut self) -> Outcome {
        for (key, damage) in std::mem::take(&mut self.possibly_lost) {
            self.damage(key, damage);
        }
        let mut groups = BTreeMap::new();
        for (key, group) in &mut self.index.groups {
            if group.damage.is_some() {
                continue;
            }
            let content = self.contents.remove(key).unwrap_or_default();
            match content.into_log(group) {
                Ok(log) => drop(groups.insert(*key, log)),
                Err(why) => group.damage = Some(Damage { why, ..unproven(*key) }),
            }
        }
        let damaged = |(key, group): (&GroupKey, &Group)| Some((*key, group.damage.clone()?));
        let quarantined = self.index.groups.iter().filter_map(damaged).collect();
        let remains =
            self.endings.iter().filter_map(|(key, ending)| Some((*key, ending.remains()?))).collect();
        let roster = if self.unlisted.is_some() { Roster::GroupsMayBeMissing } else { Roster::Complete };
        let endings = self.endings.into_iter().filter(|_| roster == Roster::Complete);
        let salvageable = endings.filter_map(|(key, ending)| Some((key, ending.into_log()?))).collect();
        let (oldest, previous) = (self.oldest, self.previous);
        Outcome { index: self.index, groups, quarantined, remains, salvageable, roster, oldest, previous }
    }
}

impl Ending {
    fn note(&mut self, record: &v1::Record, at: At) {
        if self.group.head.number + 1 != record.number {
            *self = Self::default();
        }
        self.group.note(record, at);
        self.group.facts_at = at.ordinal;
        self.content.note(record);
        match &record.fact {
            Some(Fact::State(state)) => self.state = Some(state.clone()),
            Some(Fact::Entries(entries)) => {
                self.knows_last |= !entries.entries.is_empty();
                self.entry = (entries.first..).zip(entries.entries.iter().cloned()).last();
            }
            // Carried-forward data is older than the records before it.
            Some(
                Fact::Carried(_)
                | Fact::Compacted(_)
                | Fact::Opened(_)
                | Fact::Sealed(_)
                | Fact::Destroyed(_),
            )
            | None => {}
        }
    }

    fn remains(&self) -> Option<SurvivingTail> {
        let (state, (index, entry)) = self.state.clone().zip(self.entry.clone())?;
        Some(SurvivingTail { state, index, entry })
    }

    /// The group's log, if it needs no earlier record: its state, its end and all uncompacted entries are
    /// present.
    fn into_log(self) -> Option<GroupLog> {
        let knows_last = self.knows_last || mutants::active("salvaged-without-its-end");
        let has_state = self.content.state.is_some() || mutants::active("salvaged-without-its-state");
        self.content.into_log(&self.group).ok().filter(|_| knows_last && has_state)
    }
}

impl Content {
    fn note(&mut self, record: &v1::Record) {
        match &record.fact {
            Some(Fact::Entries(entries)) => {
                drop(self.entries.split_off(&entries.first));
                self.entries.extend((entries.first..).zip(entries.entries.iter().cloned()));
            }
            Some(Fact::State(state)) => self.state = Some(state.clone()),
            Some(Fact::Compacted(upto)) => self.compact(*upto),
            Some(Fact::Carried(carried)) => {
                if let Some(state) = &carried.state {
                    self.state = Some(state.clone());
                }
                for run in &carried.runs {
                    self.entries.extend((run.first..).zip(run.entries.iter().cloned()));
                }
                self.compact(carried.compacted);
            }
            Some(Fact::Opened(_) | Fact::Sealed(_) | Fact::Destroyed(_)) | None => {}
        }
    }

    fn compact(&mut self, upto: u64) {
        self.entries = self.entries.split_off(&(upto + 1));
    }

    fn into_log(self, group: &Group) -> Result<GroupLog, String> {
        let head = group.head;
        if group.facts_at == 0 {
            return Err("the segment with its first records is missing".to_owned());
        }
        let first = head.compacted + 1;
        let gap = (first..).zip(self.entries.keys()).find(|(expected, index)| expected != *index);
        let count = u64::try_from(self.entries.len()).unwrap_or(u64::MAX);
        if let Some((expected, _)) = gap {
            return Err(format!("entry {expected} is missing"));
        }
        if head.compacted + count != head.last {
            return Err(format!("entries end at {}, expected {}", head.compacted + count, head.last));
        }
        let entries = self.entries.into_values().collect();
        let (compacted, sealed, tail) = (head.compacted, head.sealed, group.tail);
        Ok(GroupLog { state: self.state, compacted, first, entries, sealed, tail })
    }
}

/// Summarises an append, for the next one to include.
pub(super) fn previous(
    first_sequence: u64,
    touched: &BTreeMap<GroupKey, u64>,
    index: &Index,
    cut: bool,
) -> v1::Previous {
    // Include destroyed groups, so that losing that record is detected too.
    let present = |(key, number): (&GroupKey, &u64)| Present {
        group: (*key).into(),
        life: index.groups.get(key).map_or(0, |group| group.head.life),
        number: *number,
        damaged: index.groups.get(key).is_some_and(|group| group.damage.is_some()),
    };
    v1::Previous { first_sequence, touched: touched.iter().map(present).collect(), cut }
}

fn unproven(key: GroupKey) -> Damage {
    Damage {
        file: "*.log".into(),
        offset: 0,
        sequence: 0,
        why: format!("records of group {key} are missing from an unknown position"),
    }
}
