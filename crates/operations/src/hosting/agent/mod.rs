//! Runs the instances that are assigned to this node, with one `supervisor` task for each.

pub(super) mod artifact;
mod environment;
pub(super) mod output;
mod probe;
mod process;
pub mod shim;
mod supervisor;
mod workspace;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::catalog::services::Service;
use node::Node;
use node::catalog::credentials::Access;
use runtime::tasks::DropGuard;

pub use self::environment::{Endpoint, Endpoints};
use self::output::Page;
use self::supervisor::Instance;
use super::calls::{HostReport, StopMode};
use crate::backup::ObjectStores;

/// This node's hosted processes.
#[derive(Debug)]
pub struct Agent {
    pub(super) node: Arc<Node>,
    /// Has the object store clients, for artifacts.
    stores: Arc<ObjectStores>,
    access: Arc<Access>,
    endpoints: Endpoints,
    /// By service name. An entry outlives its assignment, so that its output stays readable.
    slots: Mutex<BTreeMap<String, Slot>>,
    is_shutting_down: AtomicBool,
}

#[derive(Debug)]
struct Slot {
    instance: Arc<Instance>,
    /// Dropping it kills the process.
    _supervisor: DropGuard,
}

impl Agent {
    /// An agent without instances. They will reach this node at `endpoints`.
    pub fn new(stores: Arc<ObjectStores>, access: Arc<Access>, endpoints: Endpoints) -> Arc<Self> {
        let (node, is_shutting_down) = (Arc::clone(stores.node()), AtomicBool::new(false));
        Arc::new(Self { node, stores, access, endpoints, slots: Mutex::default(), is_shutting_down })
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<String, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_shutting_down(&self) -> bool {
        self.is_shutting_down.load(Ordering::SeqCst)
    }

    /// Starts, replaces and stops processes to match the assignments.
    pub(super) fn reconcile(self: &Arc<Self>, services: Vec<Service>) {
        let (mut slots, me) = (self.slots(), self.node.gateway().me());
        if self.node.config().hosting.enabled && !self.is_shutting_down() {
            for service in services.iter().filter(|it| it.version_on(me).is_some()) {
                slots.entry(service.name.clone()).or_insert_with(|| self.open_slot(&service.name));
            }
            slots.retain(|name, slot| {
                let service = services.iter().find(|it| it.name == *name);
                slot.instance.assign(service.and_then(|it| it.version_on(me)));
                service.is_some() || slot.instance.status().is_some()
            });
        }
        self.node.known_services.send_replace(services);
    }

    fn open_slot(self: &Arc<Self>, service: &str) -> Slot {
        let (instance, tasks) = (Arc::new(Instance::new(service, &self.node)), self.node.tasks().child());
        let context = (Arc::clone(self), Arc::clone(&instance));
        tasks.spawn(format!("service instance {service}"), &context, |(agent, instance), _| {
            supervisor::run(agent, instance)
        });
        Slot { instance, _supervisor: tasks.cancel_on_drop() }
    }

    pub(super) fn report(&self) -> HostReport {
        let slots = self.slots();
        let instances = slots.iter().filter_map(|(name, slot)| Some((name.clone(), slot.instance.status()?)));
        HostReport { enabled: self.node.config().hosting.enabled, instances: instances.collect() }
    }

    pub(super) fn restart(&self, service: &str, mode: StopMode) -> bool {
        self.slots().get(service).is_some_and(|slot| slot.instance.restart(mode))
    }

    pub(super) fn output(&self, service: &str, after: Option<u64>, tail: usize) -> Page {
        self.slots().get(service).map(|slot| slot.instance.output.read(after, tail)).unwrap_or_default()
    }

    /// Stops all instances while the node still serves them. Waits at most `node.drain_timeout`.
    pub async fn shut_down(&self) {
        self.is_shutting_down.store(true, Ordering::SeqCst);
        let instances: Vec<_> = self.slots().values().map(|slot| Arc::clone(&slot.instance)).collect();
        instances.iter().for_each(|instance| instance.assign(None));
        let stopped = async {
            for instance in &instances {
                instance.until_stopped().await;
            }
        };
        if tokio::time::timeout(self.node.config().node.drain_timeout, stopped).await.is_err() {
            self.slots().clear();
        }
    }
}
