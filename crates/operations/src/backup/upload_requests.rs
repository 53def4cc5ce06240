//! Uploads a partition's committed log on request, and reports the frontier that the store then holds for it.
//!
//! A request writes no barrier, so a partition without pending commands answers from memory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use archive::objects::{Frontier, Mark};
use engine::id::{HubId, PartitionId};
use futures_util::future::try_join_all;
use node::{Hub, Node};
use partition::core::Partition;
use peers::node_calls::{NodeCall, Service};
use prost::Message;
use tokio::sync::watch;
use tokio::time::timeout;

/// Takes a hub's id.
pub(super) const CALL: NodeCall<u32, Response> = NodeCall::protobuf(Service::UploadNow);
/// How long a request waits for an upload that neither ends nor fails.
pub(super) const UPLOAD_WAIT: Duration = Duration::from_secs(60);
/// How often it checks meanwhile that this node still leads.
const LEADER_POLL: Duration = Duration::from_millis(500);

/// The store has every command that the node's partitions had committed before the request, unless there is an error.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Response {
    #[prost(message, repeated, tag = "1")]
    pub(super) partitions: Vec<Uploaded>,
    /// The newest one that the node has stored.
    #[prost(message, optional, tag = "2")]
    pub(super) frontier: Option<Frontier>,
    #[prost(string, optional, tag = "3")]
    pub(super) error: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Uploaded {
    #[prost(uint32, tag = "1")]
    pub(super) partition: u32,
    #[prost(string, tag = "2")]
    pub(super) archive: String,
    /// It covers those commands, and its run has a snapshot.
    #[prost(message, required, tag = "3")]
    pub(super) mark: Mark,
}

/// The last segment or head that a leader has written.
#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) archive: String,
    /// The archive has the log at least up to this index.
    pub(super) upto: u64,
    pub(super) mark: Mark,
    pub(super) frontier: Frontier,
}

/// Connects requests with the archiver of one partition.
#[derive(Debug, Default)]
pub(super) struct Uploads {
    /// The highest index that was requested. Each change wakes the archiver.
    demand: watch::Sender<u64>,
    is_head_due: AtomicBool,
    /// `None` before the archiver's first round, and after one that failed.
    stored: watch::Sender<Option<Stored>>,
}

impl Uploads {
    /// Forgets what an earlier archiver has reported, and returns the wake-ups.
    pub(super) fn begin(&self) -> watch::Receiver<u64> {
        self.report(None);
        self.demand.subscribe()
    }

    /// Whether any request has arrived.
    pub(super) fn is_in_use(&self) -> bool {
        *self.demand.borrow() > 0
    }

    pub(super) fn is_demand_met(&self) -> bool {
        let index = *self.demand.borrow();
        !self.is_head_due.load(Ordering::Relaxed)
            && self.stored.borrow().as_ref().is_some_and(|it| it.upto >= index)
    }

    /// Whether the next round must write a head. After a failure, its segment may exist with an older frontier.
    pub(super) fn take_head_due(&self) -> bool {
        self.is_head_due.swap(false, Ordering::Relaxed) || self.stored.borrow().is_none()
    }

    pub(super) fn report(&self, stored: Option<Stored>) {
        self.stored.send_replace(stored);
    }

    /// Has the archiver store this node's frontier.
    pub(super) fn request_head(&self) {
        self.is_head_due.store(true, Ordering::Relaxed);
        self.request(1);
    }

    fn request(&self, index: u64) {
        self.demand.send_modify(|it| *it = index.max(*it));
    }

    /// Waits until the store has the commands that the partition has committed so far.
    async fn upload(&self, hub: &Hub, partition: PartitionId) -> Result<(Uploaded, Frontier), String> {
        let failed = |why: &str| format!("partition {}: {why}", partition.0);
        let status = hub.maintenance(partition).await.map_err(|why| failed(&why.to_string()))?;
        let (state, mut reports) = (&status.state, self.stored.subscribe());
        if !state.is_archiving() {
            return Err(failed("it is not backed up"));
        }
        let suffices = |it: &Stored| it.archive == state.config.archive && it.upto >= status.last_command;
        let Stored { archive, mark, frontier, .. } = loop {
            if let Some(stored) = reports.borrow_and_update().clone().filter(suffices) {
                break stored;
            }
            self.request(status.last_command);
            let has_ended = timeout(LEADER_POLL, reports.changed()).await.is_ok();
            if !is_led_here(hub, partition) {
                return Err(failed("its leader has changed"));
            }
            if has_ended && reports.borrow().is_none() {
                let local = hub.visit(partition, Partition::maintenance_status).await;
                let error = local.map(|it| it.state.progress.error).unwrap_or_default();
                return Err(failed(if error.is_empty() { "its upload was interrupted" } else { &error }));
            }
        };
        if !state.progress.has_snapshot() || mark.run != state.progress.run {
            return Err(failed("the snapshot that its log continues is unfinished"));
        }
        Ok((Uploaded { partition: partition.0, archive, mark }, frontier))
    }
}

fn is_led_here(hub: &Hub, partition: PartitionId) -> bool {
    hub.route(partition).is_some_and(|route| route.is_led() && route.is_at().is_none())
}

/// Answers the requests of all nodes.
#[derive(Debug)]
pub(super) struct UploadRequests {
    node: Arc<Node>,
    hubs: Mutex<BTreeMap<HubId, Weak<[Uploads]>>>,
}

impl UploadRequests {
    pub(super) fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), hubs: Mutex::default() }
    }

    /// By partition. They exist for as long as a caller holds them.
    pub(super) fn of_hub(&self, hub: &Hub) -> Arc<[Uploads]> {
        let mut hubs = self.hubs.lock().unwrap_or_else(PoisonError::into_inner);
        hubs.get(&hub.id()).and_then(Weak::upgrade).unwrap_or_else(|| {
            let uploads: Arc<[Uploads]> = hub.partition_ids().map(|_| Uploads::default()).collect();
            hubs.retain(|_, it| it.strong_count() > 0);
            hubs.insert(hub.id(), Arc::downgrade(&uploads));
            uploads
        })
    }

    /// Never returns.
    pub(super) async fn serve(&self) {
        CALL.serve(self.node.gateway(), |hub| self.respond(HubId(hub))).await;
    }

    async fn respond(&self, hub: HubId) -> Option<Response> {
        let hub = self.node.hub_registry().by_id(hub)?;
        let uploads = self.of_hub(&hub);
        let led = hub.partition_ids().filter(|it| is_led_here(&hub, *it));
        let uploading: Vec<_> = led.map(|it| uploads[it.0 as usize].upload(&hub, it)).collect();
        Some(match timeout(UPLOAD_WAIT, try_join_all(uploading)).await.ok()? {
            Ok(uploaded) => {
                let (partitions, frontiers): (Vec<_>, Vec<_>) = uploaded.into_iter().unzip();
                // A node's frontier only grows.
                let newer =
                    |one: Frontier, other: Frontier| if one.includes(&other.marks) { one } else { other };
                Response { partitions, frontier: frontiers.into_iter().reduce(newer), error: None }
            }
            Err(error) => Response { error: Some(error), ..Response::default() },
        })
    }
}
