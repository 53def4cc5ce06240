//! The task hubs on this node, open or closed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use engine::catalog::HubView;
use engine::id::{HubId, PartitionId};
use peers::gateway::Gateway;
use tokio::sync::watch;

use crate::hub::Hub;

/// Looks up local hubs without asking the catalog.
#[derive(Debug)]
pub struct HubRegistry {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) open: RwLock<BTreeMap<String, Arc<Hub>>>,
    pub(crate) closed: Mutex<BTreeMap<HubId, Arc<Hub>>>,
    /// Held while a hub is being created, opened or removed.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Counts openings and closings of hubs.
    pub(crate) changes: watch::Sender<u64>,
}

impl HubRegistry {
    /// The hubs that are open here, by name.
    pub fn list(&self) -> Vec<Arc<Hub>> {
        self.open.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<Arc<Hub>> {
        self.open.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    /// Looks up an open hub by id.
    pub fn by_id(&self, id: HubId) -> Option<Arc<Hub>> {
        // The gateway also lists closed hubs, whose name may have been reused.
        self.by_name(&self.gateway.hub(id)?.name).filter(|open| open.id == id)
    }

    /// Looks up a hub on this node, open or closed.
    pub fn open_or_closed(&self, id: HubId) -> Option<Arc<Hub>> {
        self.by_id(id).or_else(|| self.closed().get(&id).cloned())
    }

    /// Makes the hub unreachable. Its partitions stay with their runners, idle without workers, so
    /// undeleting is cheap. After a restart they stay closed.
    pub(crate) async fn close(&self, id: HubId) {
        let _changing = self.changing.lock().await;
        self.close_now(id);
        self.notify_change();
    }

    /// The caller holds `changing`.
    pub(crate) fn close_now(&self, id: HubId) {
        if let Some(hub) = self.by_id(id) {
            self.open.write().unwrap_or_else(PoisonError::into_inner).remove(&hub.name);
            hub.links.dispatch.close();
            hub.links.watchers.changed_all();
            self.closed().insert(hub.id, hub);
        }
    }

    /// The partitions of each open hub for which this node knows no leader.
    pub fn leaderless(&self) -> Vec<(String, Vec<PartitionId>)> {
        let of_hub = |hub: &Hub| -> Vec<PartitionId> {
            let partitions = hub.partition_ids();
            partitions.filter(|id| hub.route(*id).is_none_or(|route| !route.is_led())).collect()
        };
        let hubs = self.list();
        let hubs = hubs.iter().map(|hub| (hub.name().to_owned(), of_hub(hub)));
        hubs.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }

    /// Whether this node accepts writes for a hub, judged without a request to any other.
    pub fn serves_hub(&self, name: &str) -> bool {
        let Some(hub) = self.by_name(name) else { return false };
        let is_frozen = |partition| {
            hub.member(partition).is_ok_and(|member| member.local().is_some())
                && hub.signals(partition).is_some_and(|signals| signals.borrow().is_frozen)
        };
        hub.gate().is_open() && !hub.partition_ids().any(is_frozen)
    }

    /// Wakes the hub's idle leaders and the workers that wait for it.
    pub fn gate_moved(&self, hub: &Hub) {
        for member in &hub.partitions {
            drop(member.local().map(|address| address.visit(|_| ())));
        }
        self.notify_change();
    }

    pub(crate) fn apply_limits(&self, view: &HubView) {
        if let Some(hub) = self.open_or_closed(view.id).filter(|_| view.limits.version > 0) {
            hub.dispatch().set_limits(&view.limits);
            let mut limits = hub.limits.lock().unwrap_or_else(PoisonError::into_inner);
            if view.limits.version > limits.version {
                limits.clone_from(&view.limits);
                hub.limit_changes.send_replace(());
                self.notify_change();
            }
        }
    }

    /// Changes whenever a hub is opened or closed, or its limits change.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(crate) fn notify_change(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Hubs that are closed to clients, but whose partitions still run.
    pub(crate) fn closed(&self) -> MutexGuard<'_, BTreeMap<HubId, Arc<Hub>>> {
        self.closed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a hub to clients. The caller holds `changing`.
    pub(crate) fn insert_open(&self, hub: &Arc<Hub>) {
        self.open.write().unwrap_or_else(PoisonError::into_inner).insert(hub.name.clone(), Arc::clone(hub));
        self.closed().remove(&hub.id);
        self.notify_change();
    }

    /// Removes a hub, whether it is closed or open. The caller holds `changing`.
    pub(crate) fn take(&self, id: HubId) -> Vec<Arc<Hub>> {
        let closed = self.closed().remove(&id);
        let mut open = self.open.write().unwrap_or_else(PoisonError::into_inner);
        let name = open.values().find(|hub| hub.id == id).map(|hub| hub.name.clone());
        closed.into_iter().chain(name.and_then(|name| open.remove(&name))).collect()
    }

    /// Removes all hubs.
    pub(crate) fn take_all(&self) -> Vec<Arc<Hub>> {
        let open = std::mem::take(&mut *self.open.write().unwrap_or_else(PoisonError::into_inner));
        open.into_values().chain(std::mem::take(&mut *self.closed()).into_values()).collect()
    }

    /// Resets the gauges of the closed hubs.
    pub(crate) fn measure_closed(&self) {
        let closed = self.closed().clone();
        // Gauges are labelled by hub name, which another hub may have reused.
        closed.values().filter(|hub| self.by_name(&hub.name).is_none()).for_each(|hub| hub.measure_closed());
    }
}
