//! Waits for instances whose partition has a remote leader.
//!
//! One watch per instance is registered with the leader's node, which sends a frame on each change. After a
//! leader change it is registered again and all waiters reread. Local waiters are in `partition::watch`.

use std::sync::Arc;

use engine::id::{HubId, InstanceId, NodeId};
use partition::watch::{RemoteNotifier, Until};
use runtime::transport::frame::{Changed, Kind, Unwatch, Watch};

use super::gateway::Gateway;
use super::route::Route;

/// Connects one hub's waiters to other nodes.
#[derive(Debug)]
pub struct RemoteWaiters {
    hub: HubId,
    routes: Arc<[Route]>,
    gateway: Arc<Gateway>,
}

impl RemoteWaiters {
    pub fn new(hub: HubId, routes: Arc<[Route]>, gateway: Arc<Gateway>) -> Self {
        Self { hub, routes, gateway }
    }

    fn leader(&self, instance: &InstanceId) -> Option<NodeId> {
        let count = u32::try_from(self.routes.len()).unwrap_or(u32::MAX);
        let index = usize::try_from(instance.partition(count).0).ok()?;
        self.routes.get(index)?.is_at()
    }
}

impl RemoteNotifier for RemoteWaiters {
    fn watch(&self, instance: &InstanceId, until: Until) {
        if let Some(node) = self.leader(instance) {
            let instance = instance.as_str().to_owned();
            let until_ended = until == Until::Ended;
            self.gateway.send(node, Kind::Watch(Watch { hub: self.hub.0, instance, until_ended }));
        }
    }

    fn unwatch(&self, instance: &InstanceId) {
        if let Some(node) = self.leader(instance) {
            let instance = instance.as_str().to_owned();
            self.gateway.send(node, Kind::Unwatch(Unwatch { hub: self.hub.0, instance }));
        }
    }

    fn changed(&self, node: NodeId, instance: &InstanceId, ended: bool) {
        let instance = instance.as_str().to_owned();
        self.gateway.send(node, Kind::Changed(Changed { hub: self.hub.0, instance, ended }));
    }
}
