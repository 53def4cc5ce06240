//! Read-only diagnostics: total load, why an instance's work is waiting, and repeatedly abandoned items.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::id::InstanceId;

use super::{Item, Matcher, State};
use crate::dispatch::filter::WorkerFilter;
use crate::dispatch::lanes::LaneKey;
use crate::dispatch::offer::{Kind, PerKind, WorkName};

/// Maximum activities examined per instance.
const ACTIVITIES_MAX: usize = 100;
/// Maximum items examined for repeated abandonment.
const ABANDONED_SCAN_MAX: usize = 10_000;

/// The dispatch status of one item.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ItemStatus {
    /// A turn or an activity.
    pub kind: Kind,
    pub name: String,
    /// Its version, or "".
    pub version: String,
    /// The workers that may take it.
    #[serde(rename = "whose")]
    pub worker_filter: WorkerFilter,
    /// Workers that would accept it if they belonged to the owner.
    pub standing_by: usize,
    /// What it waits for.
    pub stage: Stage,
    /// Number of times that workers abandoned it.
    pub given_back: u32,
    /// Deliveries without a response, including the current one.
    pub attempts: u32,
}

/// What an item waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Stage {
    /// No connected worker accepts its name and version.
    NoWorker,
    /// A free slot.
    Slot,
    /// The activity's concurrency or rate limit.
    Limited,
    /// The backup of the entry that scheduled it.
    Backup,
    /// Its turn among the items that are suspected of crashing workers.
    Isolation,
    /// The end of its backoff.
    NextTry {
        /// Remaining delay.
        after: Duration,
    },
    /// The worker's response, or the partition applying it.
    Answer,
}

/// Repeatedly abandoned work of one name and version.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AbandonedItem {
    /// Turns or activities.
    pub kind: Kind,
    pub name: String,
    /// Their version, or "".
    pub version: String,
    pub items: usize,
    /// The highest abandonment count among the items.
    pub most: u32,
}

/// Counts of the matcher's items and workers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// Items that wait for a worker.
    pub waiting: PerKind<usize>,
    /// Slots that are taken.
    pub in_flight: PerKind<usize>,
    /// Connected workers.
    pub workers: usize,
    /// Total redeliveries after a disconnect or timeout.
    pub redelivered: u64,
}

impl Matcher {
    pub(in crate::dispatch) fn load(&self) -> Load {
        Load {
            waiting: self.lanes.waiting(),
            in_flight: self.handed_out,
            workers: self.streams.len() - self.detached,
            redelivered: self.redelivered,
        }
    }

    /// The status of each of an instance's items in the matcher.
    pub(in crate::dispatch) fn standings(&self, instance: &InstanceId) -> Vec<ItemStatus> {
        let name = WorkName::turn(instance);
        let turn = self.find(name).and_then(|id| self.items.get(&id));
        let candidates =
            self.by_work.candidates(self.by_work.hash(WorkName { kind: Kind::Activity, ..name }));
        let activities: BTreeMap<_, &Item> = candidates
            .filter_map(|id| self.items.get(&id))
            .filter(|item| item.work.name().instance == name.instance)
            .take(ACTIVITIES_MAX)
            .map(|item| (item.work.name().position, item))
            .collect();
        turn.into_iter().chain(activities.into_values()).filter_map(|item| self.standing(item)).collect()
    }

    fn standing(&self, item: &Item) -> Option<ItemStatus> {
        let (key, taken) = self.lanes.key(item.lane)?;
        let stage = match item.state {
            State::Waiting if !taken => Stage::NoWorker,
            State::Waiting if key.awaits_backup() => Stage::Backup,
            State::Waiting if key.is_isolated() => Stage::Isolation,
            State::Waiting if self.lanes.is_blocked(item.lane) => Stage::Limited,
            State::Waiting => Stage::Slot,
            State::Delayed { due } => Stage::NextTry { after: due.saturating_sub(self.now) },
            State::Building { .. } | State::Out { .. } | State::Answered { .. } => Stage::Answer,
        };
        Some(ItemStatus {
            kind: key.kind,
            name: key.name.clone(),
            version: key.version.clone(),
            worker_filter: key.worker_filter.clone(),
            standing_by: self.lanes.standing_by(key),
            stage,
            given_back: item.given_back,
            attempts: item.attempts,
        })
    }

    /// Delayed items that were abandoned at least `times_min` times.
    pub(in crate::dispatch) fn abandoned_items(&self, times_min: u32) -> Vec<AbandonedItem> {
        let mut found: BTreeMap<&LaneKey, (usize, u32)> = BTreeMap::new();
        for (_, id) in self.delayed.iter().take(ABANDONED_SCAN_MAX) {
            let Some(item) = self.items.get(id).filter(|item| item.given_back >= times_min) else { continue };
            let Some((key, _)) = self.lanes.key(item.lane) else { continue };
            let (items, most) = found.entry(key).or_default();
            *items += 1;
            *most = (*most).max(item.given_back);
        }
        let to_item = |(key, (items, most)): (&LaneKey, (usize, u32))| AbandonedItem {
            kind: key.kind,
            name: key.name.clone(),
            version: key.version.clone(),
            items,
            most,
        };
        found.into_iter().map(to_item).collect()
    }
}
