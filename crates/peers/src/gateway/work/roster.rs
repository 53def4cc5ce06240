//! The workers that are connected to this node, for display.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::HubId;
use partition::dispatch::{Dispatch, Filter, PerKind, Slots, Worker};
use serde::{Deserialize, Serialize};

use crate::gateway::Gateway;
use crate::limiter::WorkerLimiter;

const NAMES_MAX: usize = 20;

/// A worker as other nodes receive it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WorkerSummary {
    pub label: String,
    pub site: String,
    pub app: String,
    /// Since the Unix epoch.
    pub connected_at: Duration,
    /// Activities and entity batches that it holds.
    pub running: usize,
    pub activity_slots: u32,
    /// The first names of its filter, shortened.
    pub names: Vec<String>,
    /// `None` without a filter.
    pub name_count: Option<usize>,
}

impl WorkerSummary {
    pub(super) fn of(worker: &Worker, dispatch: &Dispatch) -> Self {
        let (names, name_count) = match &worker.filter {
            Filter::Everything => (Vec::new(), None),
            Filter::Named { turns, activities, batches } => {
                let all = turns.iter().chain(activities).chain(batches);
                let names = all.take(NAMES_MAX).map(|(name, versions)| {
                    match Vec::from_iter(versions.iter().map(String::as_str)).join(",").as_str() {
                        "" => format!("{name:.60}"),
                        versions => format!("{name:.60}@{versions:.30}"),
                    }
                });
                (names.collect(), Some(turns.len() + activities.len() + batches.len()))
            }
        };
        Self {
            label: worker.label.clone(),
            site: worker.site.clone(),
            app: worker.app.clone(),
            connected_at: dispatch.clock().wall(),
            running: 0,
            activity_slots: dispatch.slots(worker).activities,
            names,
            name_count,
        }
    }
}

/// The workers at one node that take the same work.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerGroup {
    pub site: String,
    pub app: String,
    pub filter: Filter,
}

impl WorkerGroup {
    pub(super) fn of(worker: &Worker) -> Self {
        Self { site: worker.site.clone(), app: worker.app.clone(), filter: worker.filter.clone() }
    }
}

/// What tracks a worker's deliveries.
#[derive(Debug, Clone)]
pub(super) enum Deliveries {
    SingleNode(Slots),
    Cluster(Arc<WorkerLimiter>),
}

type Entries = BTreeMap<(HubId, u64), (WorkerSummary, Deliveries, Arc<WorkerGroup>)>;

/// Clones share one table.
#[derive(Debug, Clone, Default)]
pub(super) struct Roster(Arc<Mutex<Entries>>);

/// Lists a worker until it is dropped.
#[derive(Debug)]
pub(super) struct Listing(Roster, (HubId, u64));

impl Roster {
    pub(super) fn list(
        &self,
        key: (HubId, u64),
        (worker, group): (WorkerSummary, WorkerGroup),
        deliveries: Deliveries,
    ) -> Listing {
        self.lock().insert(key, (worker, deliveries, Arc::new(group)));
        Listing(self.clone(), key)
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        let _dropped_after_the_lock = self.0.lock().remove(&self.1);
    }
}

impl Gateway {
    /// The groups of a hub's workers that connected to this node.
    pub fn local_worker_groups(&self, hub: HubId) -> Vec<WorkerGroup> {
        let of_hub = (hub, 0)..=(hub, u64::MAX);
        let all: Vec<_> =
            self.registry().roster.lock().range(of_hub).map(|(_, it)| Arc::clone(&it.2)).collect();
        BTreeSet::from_iter(all).into_iter().map(Arc::unwrap_or_clone).collect()
    }

    /// The first `limit` workers of a hub that connected to this node, and the number of all.
    pub fn local_workers(&self, hub: HubId, limit: usize) -> (Vec<WorkerSummary>, usize) {
        let entries = self.registry().roster.lock();
        let of_hub = entries.range((hub, 0)..=(hub, u64::MAX));
        let first: Vec<_> = of_hub.clone().take(limit).map(|(_, entry)| entry.clone()).collect();
        let total = of_hub.count();
        drop(entries);
        let workers = first.into_iter().map(|(worker, deliveries, _)| {
            let running = match deliveries {
                Deliveries::Cluster(limiter) => limiter.running_count(),
                Deliveries::SingleNode(slots) => {
                    let PerKind { activities, batches, .. } = slots.used();
                    (activities + batches) as usize
                }
            };
            WorkerSummary { running, ..worker }
        });
        (workers.collect(), total)
    }
}
