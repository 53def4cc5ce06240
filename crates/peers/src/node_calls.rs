//! Request and reply between two nodes. Unlike calls to a partition, they need no leader and no node lease.

use std::time::Duration;

use bytes::Bytes;
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::gateway::{Gateway, Handler};

/// Every node call, with its number in the peer protocol. Never change or reuse a number.
///
/// The module that serves a call binds it to its message types with a [`NodeCall`].
#[derive(Debug, Clone, Copy)]
pub enum Service {
    /// Closes the hubs that restores have replaced.
    CloseReplaced = 60,
    /// What the cluster has uploaded to an archive.
    ArchiveFrontier = 61,
    // 62 is reserved: nodes of cluster version 6 call it, and continue when it is rejected.
    /// The ids of the node's backup encryption keys.
    BackupKeys = 63,
    /// The individual workers of a hub.
    Workers = 64,
    /// The node's share of a hub's starts, failures and backlog.
    Trend = 65,
    /// Captures and reads partitions for an export or a resize.
    Captures = 66,
    /// Opens a hub under its new name, and lists the queued writes of the one that it replaces.
    TransferredHub = 67,
    /// Uploads the log of the partitions that the node leads, for activities that wait for the backup.
    UploadNow = 70,
    /// Answered until the node begins to shut down.
    KeepsRunning = 99,
    /// A page of a sealed log, for a recovery.
    SealedLog = 100,
    /// What the node's replicas hold.
    Evidence = 110,
    /// Restarts one replica.
    RestartReplica = 111,
    /// The workers that are connected to the node.
    WorkerPresence = 125,
    /// The waiting work and the workers of hubs.
    WorkReports = 126,
    /// The work items of instances.
    ItemStatuses = 127,
    /// The sites, apps and filters of the workers that are connected to the node.
    WorkerGroups = 128,
    /// The state, output and restart of hosted services.
    Hosting = 140,
    /// The binary that the node runs.
    Upgrade = 150,
    /// Advances or promotes the tables of a standby hub.
    StandbyStager = 175,
    /// Stops queueing a hub's writes, and lists those that are queued.
    QueuedWrites = 176,
    /// Injects, lists and stops faults.
    Faults = 190,
    /// The waiting work of a hub, by tenant.
    TenantBacklogs = 195,
}

/// The encoding of a request or response.
#[derive(Debug)]
pub struct Codec<T> {
    encode: fn(&T) -> Option<Vec<u8>>,
    decode: fn(Bytes) -> Option<T>,
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    /// Field names are part of the peer protocol: never rename one, and give a new one a default.
    pub const JSON: Self =
        Self { encode: |it| serde_json::to_vec(it).ok(), decode: |body| serde_json::from_slice(&body).ok() };
}

impl<T: Message + Default> Codec<T> {
    pub const PROTOBUF: Self =
        Self { encode: |it| Some(it.encode_to_vec()), decode: |body| T::decode(body).ok() };
}

impl Codec<String> {
    pub const TEXT: Self =
        Self { encode: |it| Some(it.clone().into()), decode: |body| String::from_utf8(body.into()).ok() };
}

/// A service that takes a `Q` and responds with an `R`. Its callers and its handler share one constant.
#[derive(Debug)]
pub struct NodeCall<Q, R> {
    pub service: Service,
    pub request: Codec<Q>,
    pub response: Codec<R>,
}

impl<Q: Serialize + DeserializeOwned, R: Serialize + DeserializeOwned> NodeCall<Q, R> {
    pub const fn json(service: Service) -> Self {
        Self { service, request: Codec::JSON, response: Codec::JSON }
    }
}

impl<Q: Message + Default, R: Message + Default> NodeCall<Q, R> {
    pub const fn protobuf(service: Service) -> Self {
        Self { service, request: Codec::PROTOBUF, response: Codec::PROTOBUF }
    }
}

impl<Q: 'static, R: 'static> NodeCall<Q, R> {
    /// Calls a node, which may be this one. `None` if the call is rejected, the session is lost, or the response is
    /// late or unreadable.
    pub fn call<'a>(
        &self,
        gateway: &'a Gateway,
        to: NodeId,
        request: &Q,
        within: Duration,
    ) -> impl Future<Output = Option<R>> + Send + use<'a, Q, R> {
        let call = (self.request.encode)(request)
            .map(|body| gateway.call_node(to, self.service as u32, body.into(), within));
        let decode = self.response.decode;
        async move { decode(call?.await?) }
    }

    /// Handles calls concurrently, until cancelled. A call runs to its end even if its caller leaves.
    ///
    /// A call is rejected if its request is unreadable, or if the handler returns `None` instead of an `R`.
    pub fn serve<'a, F>(
        &self,
        gateway: &'a Gateway,
        handle: impl Fn(Q) -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, ()>
    where
        F: Future<Output: Into<Option<R>>> + Send + 'a,
    {
        let (decode, encode) = (self.request.decode, self.response.encode);
        let handler: Handler<'a> = Box::new(move |body| {
            let response = decode(body).map(&handle);
            Box::pin(async move { encode(&response?.await.into()?).map(Bytes::from) })
        });
        gateway.serve_calls(self.service as u32, handler)
    }
}
