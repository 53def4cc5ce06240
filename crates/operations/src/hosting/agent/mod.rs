//! Runs the instances that are assigned to this node, with one `supervisor` task for each.

pub(super) mod artifact;
mod cgroup;
mod cleanup;
mod connecting;
mod environment;
mod failures;
mod lanes;
pub(super) mod log_file;
mod memory;
pub(super) mod output;
mod probe;
mod process;
pub mod shim;
pub(super) mod sockets;
mod supervisor;
mod tree;
pub(super) mod workers;
mod workspace;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::catalog::services::Service;
use node::Node;
use node::catalog::credentials::Access;
use runtime::tasks::DropGuard;
use tokio::sync::Notify;

use self::connecting::Worker;
pub use self::environment::{Endpoint, Endpoints};
use self::log_file::LogFile;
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
    /// What services can reserve.
    memory_bytes: u64,
    cgroup_root: Option<PathBuf>,
    /// Where the shims record their processes.
    records: PathBuf,
    /// By service name. An entry outlives its assignment, so that its output stays readable.
    slots: Mutex<BTreeMap<String, Slot>>,
    work_window: Mutex<workers::Window>,
    /// A directory may have become unused.
    cleanup_due: Notify,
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
        let (settings, records) =
            (&node.config().hosting, node.config().node.data_dir.join("service-processes"));
        tree::kill_orphans(&records);
        let (memory_bytes, mut cgroup_root) = (memory::capacity(settings), None);
        if settings.enabled {
            let delegated = cgroup::take_delegated();
            match &delegated {
                Ok(cgroup) => {
                    tracing::info!(cgroup = %cgroup.display(), "memory limits of services are enforced by cgroups")
                }
                Err(why) => tracing::info!(%why, "memory limits of services are enforced by watching usage"),
            }
            cgroup_root = delegated.ok();
        }
        Arc::new(Self {
            node,
            stores,
            access,
            endpoints,
            memory_bytes,
            cgroup_root,
            records,
            slots: Mutex::default(),
            work_window: Mutex::default(),
            cleanup_due: Notify::new(),
            is_shutting_down,
        })
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<String, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_shutting_down(&self) -> bool {
        self.is_shutting_down.load(Ordering::SeqCst)
    }

    /// Starts, replaces and stops processes to match the assignments.
    pub(super) fn reconcile(self: &Arc<Self>, services: &[Service]) {
        // First, because a supervisor checks its version against the others.
        self.node.known_services.send_replace(services.to_vec());
        self.follow_upgrades(services);
        let (mut slots, me) = (self.slots(), self.node.gateway().me());
        if self.node.config().hosting.enabled && !self.is_shutting_down() {
            let has_log = |it: &Service| LogFile::new(self.node.config(), &it.name).path.exists();
            for service in services.iter().filter(|it| it.version_on(me).is_some() || has_log(it)) {
                slots.entry(service.name.clone()).or_insert_with(|| self.open_slot(&service.name));
            }
            let reserved =
                services.iter().filter_map(|it| it.version_on(me)).map(|it| it.definition.memory_bytes);
            let spare_memory = reserved.fold(self.memory_bytes, u64::saturating_sub);
            slots.retain(|name, slot| {
                let service = services.iter().find(|it| it.name == *name);
                slot.instance.log.set_purged(service.is_none());
                slot.instance.failures().retain(service);
                slot.instance.lanes.assign(service.and_then(|it| it.version_on(me)), spare_memory);
                service.is_some() || slot.instance.lanes.status().is_some()
            });
            self.cleanup_due.notify_one();
        }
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
        let instances =
            slots.iter().filter_map(|(name, slot)| Some((name.clone(), slot.instance.lanes.status()?)));
        let successors =
            slots.iter().filter_map(|(name, slot)| Some((name.clone(), slot.instance.lanes.successor()?)));
        let now = self.node.platform().clock.monotonic();
        let failing = slots
            .iter()
            .filter_map(|(name, slot)| Some((name.clone(), slot.instance.failures().verdict(now)?)));
        let with = |worker: Worker| {
            slots
                .iter()
                .filter(move |(_, slot)| slot.instance.lanes.worker() == worker)
                .map(|(name, _)| name.clone())
        };
        HostReport {
            enabled: self.node.config().hosting.enabled,
            successors: successors.collect(),
            instances: instances.collect(),
            connecting: with(Worker::Awaited).collect(),
            connected: with(Worker::Connected).collect(),
            failing: failing.collect(),
            memory_bytes: Some(self.memory_bytes),
        }
    }

    pub(super) fn restart(&self, service: &str, mode: StopMode, needs_worker: bool) -> bool {
        self.slots().get(service).is_some_and(|slot| slot.instance.lanes.restart(mode, needs_worker))
    }

    pub(super) fn output(&self, service: &str, after: Option<u64>, tail: usize) -> Page {
        self.slots().get(service).map(|slot| slot.instance.output.read(after, tail)).unwrap_or_default()
    }

    /// Stops all instances while the node still serves them. Waits at most `node.drain_timeout`.
    pub async fn shut_down(&self) {
        self.is_shutting_down.store(true, Ordering::SeqCst);
        let instances: Vec<_> = self.slots().values().map(|slot| Arc::clone(&slot.instance)).collect();
        instances.iter().for_each(|instance| instance.lanes.assign(None, 0));
        let stopped = async {
            for instance in &instances {
                instance.lanes.until_stopped().await;
                let log = Arc::clone(&instance.log);
                drop(tokio::task::spawn_blocking(move || log.flush()).await);
            }
        };
        if tokio::time::timeout(self.node.config().node.drain_timeout, stopped).await.is_err() {
            self.slots().clear();
        }
    }
}
