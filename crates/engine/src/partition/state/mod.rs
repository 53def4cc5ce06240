//! The tables of a partition: one kind of row each, changed only through its module's methods.
//!
//! [`State`] is the context of one entry: the readable rows, its position and time, and its effects
//! so far.

pub(crate) mod activities;
pub(crate) mod children;
pub(crate) mod dedup;
pub(crate) mod entities;
pub(crate) mod finished;
pub(crate) mod history;
pub(crate) mod inbox;
pub(crate) mod index;
pub(crate) mod instances;
pub(crate) mod keys;
pub(crate) mod listed;
pub(crate) mod meta;
pub(crate) mod outbox;
pub(crate) mod past;
pub(crate) mod payloads;
mod plain;
pub(crate) mod queue;
pub(crate) mod requests;
pub(crate) mod status;
pub(crate) mod sweeps;
pub(crate) mod terminations;
pub(crate) mod timers;
pub(crate) mod values;

use std::collections::BTreeMap;

use crate::id::{LogId, PartitionId};
use crate::partition::effect::{Effect, Effects};
use crate::partition::state::keys::TaskKey;
use crate::partition::state::meta::MetaRow;
use crate::rows::{Cached, Changes, Loaded, Transaction, Value, WorkingSet};
use crate::time::Timestamp;

/// The context of the entry being applied.
#[derive(Debug)]
pub(crate) struct State<'a> {
    pub(crate) tx: Transaction<'a>,
    pub(crate) meta: Cached<MetaRow>,
    pub(crate) id: LogId,
    pub(crate) at: Timestamp,
    /// See [`crate::partition::command::Entry::cluster_version`].
    pub(crate) cluster_version: u32,
    effects: Effects,
    sends: BTreeMap<PartitionId, u64>,
    ordinal: u32,
    /// This entry has appended a feed event.
    pub(crate) has_feed_event: bool,
}

impl<'a> State<'a> {
    pub(crate) fn begin(rows: &'a WorkingSet, id: LogId, at: Timestamp) -> Loaded<Self> {
        let tx = Transaction::new(rows);
        let meta: Cached<MetaRow> = tx.kept(&keys::meta())?.unwrap_or_default();
        let at = at.max(meta.last_at());
        Ok(Self {
            tx,
            meta,
            id,
            at,
            cluster_version: 0,
            effects: Effects::none(),
            sends: BTreeMap::new(),
            ordinal: 0,
            has_feed_event: false,
        })
    }

    /// Processes items in order. After a miss, each remaining item is tried in isolation just to collect its missing
    /// rows. Otherwise the entry would restart for every row of every item.
    pub(crate) fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        act: impl Fn(&mut Self, T) -> Loaded<()>,
    ) -> Loaded<()> {
        let mut rest = items.into_iter();
        let Err(mut missing) = rest.try_for_each(|item| act(self, item)) else { return Ok(()) };
        for item in rest {
            let mut alone = Self {
                cluster_version: self.cluster_version,
                ..Self::begin(self.tx.before(), self.id, self.at)?
            };
            missing.and(act(&mut alone, item).err().unwrap_or_default());
        }
        Err(missing.distinct())
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Forgets the effects so far. The rows must still imply them.
    pub(crate) fn discard_effects(&mut self) {
        self.effects = Effects::none();
        self.sends.clear();
    }

    /// Reports that this entry changed an instance's status.
    pub(crate) fn changed(&mut self, instance: &instances::Instance) {
        let status = Some(instance.status().shown());
        self.effect(Effect::InstanceChanged { instance: instance.id.clone(), status });
    }

    pub(super) fn send_effect(&mut self, to: PartitionId, upto: u64) {
        self.sends.insert(to, upto);
    }

    /// Allocates the key of this entry's next task.
    pub(crate) fn next_task(&mut self) -> TaskKey {
        let task = TaskKey { by: self.id, ordinal: self.ordinal };
        self.ordinal += 1;
        task
    }

    /// Finishes the entry, recording its position and time in the meta row.
    pub(crate) fn finish(mut self) -> (Outcome, Effects) {
        for (to, upto) in std::mem::take(&mut self.sends) {
            self.effects.push(Effect::Send { to, upto });
        }
        let mut meta = self.meta;
        meta.term = self.id.term;
        meta.index = self.id.index;
        meta.at = Some(self.at.into());
        (Outcome { changes: self.tx.seal(), meta }, self.effects)
    }
}

/// What an entry changes.
#[derive(Debug)]
pub(crate) struct Outcome {
    changes: Changes,
    meta: Cached<MetaRow>,
}

impl Outcome {
    /// Applies the changes, and stores the state digest in the meta row.
    pub(crate) fn commit(self, rows: &mut WorkingSet) {
        let Self { changes, mut meta } = self;
        changes.commit(rows, |moved| {
            meta.digest = meta.digest.wrapping_add(moved);
            (keys::meta(), Value::of_kept(&meta))
        });
    }
}
