//! A partition's committed log, applied in memory, as the reference for archives, cuts and freezes.
//!
//! It is taken from the replicas' WAL records and shares no code with archiving or staging.

use std::collections::BTreeMap;

use archive::objects::LogEntry;
use bytes::Bytes;
use engine::id::{InstanceId, LogId, PartitionId};
use engine::partition::command::{Command, Entry};
use engine::partition::maintenance::{self, Channel, Maintenance, Operation};
use engine::partition::view;
use engine::rows::{Key, Needs, Range, WorkingSet};
use partition::messages::ReleasedEffect;
use prost::Message;
use replication::testing::memory_log::proposed;
use storage::GroupLog;

use super::backup::Violation::FrozenHasNoEffects;
use crate::cluster::queue::ProcessId;
use crate::violation::Violation;

/// The term of an entry in the WAL. Decoding skips the other fields.
#[derive(Message)]
struct Term {
    #[prost(uint64, tag = "1")]
    term: u64,
}

/// A committed entry, and the state after it.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) entry: LogEntry,
    pub(crate) meta: view::Meta,
    pub(crate) maintenance: Maintenance,
    /// By peer.
    pub(crate) channels: Vec<Channel>,
}

/// One partition's states by log index.
#[derive(Debug)]
pub struct Reference {
    rows: WorkingSet,
    partitions: u32,
    /// Contiguous and never empty.
    pub(crate) states: BTreeMap<u64, State>,
    /// Index of the last command other than a progress record.
    pub(crate) last_command: u64,
    /// Each replica's commit index at the end of its previous batch.
    settled: BTreeMap<ProcessId, u64>,
}

/// A working set that holds these rows, for checks that scan all of them.
pub(crate) fn all_rows(rows: Vec<(Key, Bytes)>) -> WorkingSet {
    let [from, to] = [&[][..], &[u8::MAX; 64]].map(|key| Key::from_bytes(Bytes::from_static(key)));
    let mut all = WorkingSet::new();
    all.load_range(&Range { from, to, limit: usize::MAX }, rows).expect("the engine wrote these rows");
    all
}

/// Runs a view or applies an entry on a working set that is the whole state, so that whatever it lacks is absent.
pub(crate) fn in_memory<T>(rows: &mut WorkingSet, run: impl Fn(&mut WorkingSet) -> Result<T, Needs>) -> T {
    loop {
        let needs = match run(rows) {
            Ok(value) => return value,
            Err(needs) => needs,
        };
        needs.keys.iter().for_each(|key| rows.load(key.clone(), None).expect("nothing is decoded"));
        needs.ranges.iter().for_each(|range| rows.load_range(range, Vec::new()).expect("nothing is decoded"));
    }
}

impl Reference {
    pub(crate) fn new(mut rows: WorkingSet, partitions: u32) -> Self {
        let index = in_memory(&mut rows, |rows| view::meta(rows)).applied.index;
        let mut reference =
            Self { rows, partitions, states: BTreeMap::new(), last_command: 0, settled: BTreeMap::new() };
        reference.record(index, &LogEntry::default());
        reference
    }

    /// The commit index and its state.
    pub(crate) fn last(&self) -> (u64, &State) {
        let (index, state) = self.states.last_key_value().expect("it starts with one state");
        (*index, state)
    }

    /// Whether the committed state has this instance.
    pub(crate) fn has(&mut self, id: &InstanceId) -> bool {
        in_memory(&mut self.rows, |rows| view::instance(rows, id, false)).is_some()
    }

    fn record(&mut self, index: u64, entry: &LogEntry) {
        let state = in_memory(&mut self.rows, |rows| {
            let channels = (0..self.partitions).map(|peer| maintenance::channel(rows, PartitionId(peer)));
            Ok(State {
                entry: entry.clone(),
                meta: view::meta(rows)?,
                maintenance: maintenance::maintenance(rows)?,
                channels: channels.collect::<Result<_, _>>()?,
            })
        });
        self.states.insert(index, state);
    }

    fn is_frozen(&self, index: u64) -> bool {
        self.states.get(&index).is_some_and(|state| !state.maintenance.freezes.is_empty())
    }

    /// A replica has ended a batch with this log, commit index and effects.
    pub(crate) fn on_settled(
        &mut self,
        process: ProcessId,
        (log, committed): (Option<&GroupLog>, u64),
        effects: &[ReleasedEffect],
    ) -> Result<(), Violation> {
        for index in self.last().0 + 1..=committed {
            let stored =
                log.and_then(|log| log.entries.get(usize::try_from(index.checked_sub(log.first)?).ok()?));
            self.apply(index, stored.expect("the first replica to commit an entry has it in its log"))?;
        }
        let before = self.settled.insert(process, committed).unwrap_or(committed);
        let effect = effects.iter().find(|effect| {
            matches!(
                effect,
                ReleasedEffect::Deliver { .. }
                    | ReleasedEffect::Provide { .. }
                    | ReleasedEffect::Acknowledge { .. }
                    | ReleasedEffect::TimersFired { .. }
            )
        });
        let holds = effect.is_none() || !(before..=committed).all(|index| self.is_frozen(index));
        FrozenHasNoEffects
            .require(holds, || format!("node {} performs {effect:?} at {committed}", process.node))
    }

    /// A leader with this commit index gives a worker a work item.
    pub(crate) fn on_work_item(&self, committed: u64) -> Result<(), Violation> {
        FrozenHasNoEffects
            .require(!self.is_frozen(committed), || format!("a work item leaves at {committed}"))
    }

    fn apply(&mut self, index: u64, stored: &Bytes) -> Result<(), Violation> {
        let Term { term } = Term::decode(&stored[..]).expect("Raft encoded it");
        let data = proposed(stored).unwrap_or_default();
        if !data.is_empty() {
            let entry = Entry::decode(data.clone()).expect("a leader encoded it");
            let is_exempt = matches!(entry.command, Some(Command::Maintain(_) | Command::RaiseEpoch(_)));
            // The payloads of a repair pass a recovery's freeze.
            let may_be_repair = matches!(entry.command, Some(Command::StorePayload(_)))
                && self
                    .last()
                    .1
                    .maintenance
                    .freezes
                    .iter()
                    .any(|it| engine::recovery::frozen_by(it).is_some());
            let is_incoming = matches!(entry.command, Some(Command::Install(_) | Command::StorePayload(_)))
                && self.last().1.maintenance.freezes.iter().any(|it| it == maintenance::FROZEN_INCOMING);
            FrozenHasNoEffects
                .require(is_exempt || is_incoming || may_be_repair || !self.is_frozen(index - 1), || {
                    format!("entry {index} is {:?}", entry.command)
                })?;
            if !matches!(&entry.command, Some(Command::Maintain(it)) if matches!(it.operation, Some(Operation::Progress(_))))
            {
                self.last_command = index;
            }
            in_memory(&mut self.rows, |rows| {
                engine::partition::try_apply(rows, LogId { term, index }, &entry)
            });
        }
        self.record(index, &LogEntry { term, data });
        Ok(())
    }
}
