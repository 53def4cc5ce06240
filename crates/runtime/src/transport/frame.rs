//! Peer protocol frames, version 1. Field numbers are never reused.
//!
//! The session authenticates a frame's sender; receivers validate everything else. `peers::calls` encodes the
//! requests and replies inside.

use bytes::Bytes;
use engine::id::{HubId, Lineage, PartitionId};
use engine::serving::Group;

/// The maximum frame size: a log entry of up to 32 MiB, plus overhead.
pub const FRAME_BYTES_MAX: usize = 40 << 20;

/// The maximum size of a work item for a remote worker, which must fit into one frame.
pub const WORK_BYTES_MAX: usize = FRAME_BYTES_MAX - (1 << 20);

/// One message of a session.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Frame {
    /// The payload. `None` for a later version's message, which is ignored.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 110, 130, 131, 132, 160"
    )]
    pub kind: Option<Kind>,
    /// The cluster version as known to the sender.
    #[prost(uint32, tag = "100")]
    pub cluster_version: u32,
}

/// A frame's payload.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Kind {
    /// A message between replicas of a group.
    #[prost(message, tag = "1")]
    Raft(Raft),
    /// Announces the start or end of a partition's leadership.
    #[prost(message, tag = "2")]
    LeaderAnnouncement(LeaderAnnouncement),
    /// A command or query for a partition that the receiver leads.
    #[prost(message, tag = "3")]
    Call(Call),
    /// The reply to a call.
    #[prost(message, tag = "4")]
    CallReply(CallReply),
    /// Registers one of the sender's workers for the receiver's work.
    #[prost(message, tag = "5")]
    Worker(Worker),
    /// Unregisters such a worker.
    #[prost(message, tag = "6")]
    WorkerGone(WorkerGone),
    /// A work item for such a worker.
    #[prost(message, tag = "7")]
    Work(Work),
    /// A worker abandoned an item or sent an invalid response.
    #[prost(message, tag = "8")]
    Abandoned(AbandonedItem),
    /// Reports usage of a hub's limits to its coordinator.
    #[prost(message, tag = "130")]
    QuotaRequest(Quotas),
    /// The coordinator's reply.
    #[prost(message, tag = "131")]
    QuotaGrant(Quotas),
    /// A worker has completed an activity ahead of one of the receiver's.
    #[prost(message, tag = "132")]
    QueueAdvanced(QueueAdvanced),
    /// The reply to a new leader's announcement. Nodes before cluster version 6 neither send nor read it.
    #[prost(message, tag = "160")]
    RunningWork(RunningWork),
    /// Subscribes to changes of an instance.
    #[prost(message, tag = "9")]
    Watch(Watch),
    /// Cancels a subscription.
    #[prost(message, tag = "10")]
    Unwatch(Unwatch),
    /// A watched instance has changed.
    #[prost(message, tag = "11")]
    Changed(Changed),
    /// A snapshot chunk.
    #[prost(message, tag = "12")]
    Rows(Rows),
    /// Acknowledges snapshot chunks.
    #[prost(message, tag = "13")]
    RowsTaken(RowsTaken),
    /// The catalog has changed and should be read again.
    #[prost(message, tag = "14")]
    CatalogMoved(CatalogMoved),
    /// The sender ends this session on purpose and will not lead anything.
    #[prost(message, tag = "15")]
    Leaving(Leaving),
    /// The sender's reachable peers and health.
    #[prost(message, tag = "16")]
    PeerStatus(PeerStatus),
    /// Pins a partition's leadership to a node.
    #[prost(message, tag = "17")]
    Hold(Hold),
    /// Requests a node lease from a seed node.
    #[prost(message, tag = "18")]
    NodeLeaseRequest(NodeLeaseRequest),
    /// Grants a node lease.
    #[prost(message, tag = "19")]
    NodeLeaseGrant(NodeLeaseGrant),
    /// Asks a seed node to persist a group's new lineage.
    #[prost(message, tag = "20")]
    Begins(NewLineage),
    /// The seed node has persisted it, and no longer lets nodes serve under an older lineage.
    #[prost(message, tag = "21")]
    Began(NewLineage),
    /// A request to the receiving node itself, answered with [`CallReply`].
    #[prost(message, tag = "110")]
    NodeCall(NodeCall),
}

/// A request to a node rather than to a partition's leader.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeCall {
    /// Returned in [`CallReply`].
    #[prost(uint64, tag = "1")]
    pub call: u64,
    /// Selects the handler, which defines the encoding of `body`. Numbers are never reused.
    #[prost(uint32, tag = "2")]
    pub service: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
}

/// A message between replicas of a group; `replication` validates it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Raft {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The group's lineage.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// The sending replica.
    #[prost(uint64, tag = "4")]
    pub from: u64,
    /// The receiving replica.
    #[prost(uint64, tag = "5")]
    pub to: u64,
    #[prost(bytes = "bytes", tag = "6")]
    pub bytes: Bytes,
}

/// Whether the sender leads a partition. Sent for each led partition when a session starts, and on every change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaderAnnouncement {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The group's lineage.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// The leader's term. The highest wins, regardless of arrival order.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// The leadership has ended.
    #[prost(bool, tag = "5")]
    pub ended: bool,
}

/// A command or query for a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Call {
    /// Returned in [`CallReply`]; 0 if no reply is expected.
    #[prost(uint64, tag = "1")]
    pub call: u64,
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// A request (see `calls`), or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request: Bytes,
    /// A query (see `calls`), or empty.
    #[prost(bytes = "bytes", tag = "5")]
    pub query: Bytes,
    /// The completion token of a worker's result, or empty. The receiver frees its slot.
    #[prost(string, tag = "6")]
    pub token: String,
}

/// The reply to a [`Call`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CallReply {
    /// The call's number.
    #[prost(uint64, tag = "1")]
    pub call: u64,
    /// The outcome, query result or error (see `calls`).
    #[prost(bytes = "bytes", tag = "2")]
    pub outcome: Bytes,
}

/// A worker that is connected to the sender. A later frame with other slots replaces the earlier one.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, prost::Message)]
pub struct Worker {
    /// Chosen by the sender, unique within the session.
    #[prost(uint64, tag = "1")]
    pub worker: u64,
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    /// Its filter (see `calls`).
    #[prost(bytes = "bytes", tag = "3")]
    pub filter: Bytes,
    /// The receiver's share of its turn slots.
    #[prost(uint32, tag = "4")]
    pub turns: u32,
    /// Slots for activities.
    #[prost(uint32, tag = "5")]
    pub activities: u32,
    /// Slots for entity batches.
    #[prost(uint32, tag = "6")]
    pub batches: u32,
    /// It can stream a long history.
    #[prost(bool, tag = "7")]
    pub streams_past: bool,
    /// The worker's site. Older nodes omit it.
    #[prost(string, optional, tag = "8")]
    pub site: Option<String>,
    #[prost(string, tag = "9")]
    pub app: String,
    /// It caches orchestrations between their turns.
    #[prost(bool, tag = "10")]
    pub keeps_code: bool,
    /// It does so for short histories too.
    #[prost(bool, tag = "245")]
    pub keeps_short: bool,
    /// The receiver's limit on items across all kinds; 0 for none.
    #[prost(uint32, tag = "11")]
    pub concurrency_max: u32,
    /// The sender has a backlog for it, so the receiver should pause. Older nodes ignore this.
    #[prost(bool, tag = "12")]
    pub is_behind: bool,
    /// The largest work item that it accepts, if known.
    #[prost(uint32, optional, tag = "130")]
    pub item_bytes_max: Option<u32>,
    /// Its stream has ended, and it keeps its activities and entity batches. From cluster version 6 on.
    #[prost(bool, tag = "160")]
    pub is_detached: bool,
    /// Describes it in health findings. Nodes before cluster version 6 omit it.
    #[prost(string, tag = "161")]
    pub label: String,
}

/// The activities and entity batches of one partition that one of the sender's workers is running.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunningWork {
    /// The announcement that this replies to.
    #[prost(message, required, tag = "1")]
    pub leader: LeaderAnnouncement,
    /// See [`Worker::worker`]. Absent in the sender's last frame for this announcement.
    #[prost(uint64, optional, tag = "2")]
    pub worker: Option<u64>,
    #[prost(string, repeated, tag = "3")]
    pub tokens: Vec<String>,
    /// The worker responds only through the sender, which therefore knows that these have not ended.
    #[prost(bool, tag = "4")]
    pub is_exact: bool,
}

/// A node's usage of a hub's limits, or the shares granted to it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Quotas {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// Matches a reply to its request.
    #[prost(uint64, tag = "2")]
    pub request: u64,
    #[prost(message, repeated, tag = "3")]
    pub quotas: Vec<Quota>,
}

/// A node's share of one limit. A reply sets only `name`, `permits` and `starts`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Quota {
    #[prost(string, tag = "1")]
    pub name: String,
    /// How many activities the node may run at once.
    #[prost(uint32, tag = "2")]
    pub permits: u32,
    /// Unspent starts in a request, additional ones in a reply.
    #[prost(uint32, tag = "3")]
    pub starts: u32,
    #[prost(uint32, tag = "4")]
    pub running: u32,
    /// Waiting activities that a connected worker accepts.
    #[prost(uint32, tag = "5")]
    pub waiting: u32,
    /// The recent peak of running and waiting activities together.
    #[prost(uint32, tag = "6")]
    pub demand: u32,
}

/// The receiver's first delivery that may still be queued in its worker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueueAdvanced {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint64, tag = "2")]
    pub hand_out: u64,
}

/// See [`Worker::worker`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerGone {
    #[prost(uint64, tag = "1")]
    pub worker: u64,
    /// The worker is still connected, but its node no longer regards the recipient as a leader.
    #[prost(bool, tag = "2")]
    pub keeps_work: bool,
}

/// A work item, as it goes to the worker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Work {
    #[prost(uint64, tag = "1")]
    pub worker: u64,
    /// The encoded work item.
    #[prost(bytes = "bytes", tag = "2")]
    pub item: Bytes,
}

/// An item that a worker did not complete.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AbandonedItem {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// Its completion token; empty if the worker sent none.
    #[prost(string, tag = "2")]
    pub token: String,
    /// The response was invalid.
    #[prost(bool, tag = "3")]
    pub is_invalid: bool,
    /// Without a token: the instance whose turn it was.
    #[prost(string, tag = "4")]
    pub instance: String,
    /// The name that the worker reported as unregistered; empty for other causes.
    #[prost(string, tag = "5")]
    pub unregistered: String,
}

/// Subscribes to an instance in a partition that the receiver leads.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Watch {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub instance: String,
    /// Notify only when the instance ends.
    #[prost(bool, tag = "3")]
    pub until_ended: bool,
}

/// Cancels a [`Watch`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unwatch {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub instance: String,
}

/// An instance that the receiver waits on has changed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Changed {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub instance: String,
    /// It has ended or is gone.
    #[prost(bool, tag = "3")]
    pub ended: bool,
}

/// A snapshot chunk, for a replica that the log cannot catch up.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rows {
    /// The transfer's id, chosen by the sender.
    #[prost(uint64, tag = "1")]
    pub copy: u64,
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The group's lineage.
    #[prost(uint64, tag = "4")]
    pub lineage: u64,
    /// The receiving replica.
    #[prost(uint64, tag = "5")]
    pub to: u64,
    /// The chunk number, starting at 0.
    #[prost(uint32, tag = "6")]
    pub part: u32,
    /// Rows, in order of their keys.
    #[prost(message, repeated, tag = "7")]
    pub rows: Vec<Row>,
    /// The snapshot's metadata, in the first chunk.
    #[prost(message, optional, tag = "8")]
    pub begin: Option<SnapshotBegin>,
    /// The snapshot's totals, in the last chunk.
    #[prost(message, optional, tag = "9")]
    pub end: Option<SnapshotEnd>,
    /// Makes this a probe that asks which chunks have arrived, and gives the number sent so far. Its `part` matches no
    /// chunk, so older nodes ignore it.
    #[prost(uint32, optional, tag = "10")]
    pub asks_after: Option<u32>,
    /// The sum of all row checksums up to the end of this chunk. Older nodes omit it.
    #[prost(fixed64, optional, tag = "11")]
    pub digest: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// A snapshot's position, and the membership at that position.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotBegin {
    /// The last entry in it.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The consensus term of that entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The tables' metadata.
    #[prost(bytes = "bytes", tag = "3")]
    pub meta: Bytes,
    /// A `replication::Membership`.
    #[prost(bytes = "bytes", tag = "4")]
    pub members: Bytes,
    /// Total bytes of keys and values; 0 if not reported.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
}

/// Totals over all chunks of a snapshot.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotEnd {
    /// Total row count.
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// A digest of them.
    #[prost(uint64, tag = "2")]
    pub digest: u64,
}

/// Acknowledges that this snapshot chunk and all earlier ones are written.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RowsTaken {
    /// See [`Rows::copy`].
    #[prost(uint64, tag = "1")]
    pub copy: u64,
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The receiver rejects the snapshot, so the sender should stop.
    #[prost(bool, tag = "3")]
    pub refused: bool,
    /// Answers [`Rows::asks_after`]: chunks after `part` and below this one were lost.
    #[prost(uint32, tag = "4")]
    pub lost_below: u32,
}

/// The catalog leader's notification of a change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CatalogMoved {
    /// The last entry applied.
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// The sender's connected peers and its status. Sent on every change.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerStatus {
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
    /// The sender's cluster version; 0 means 1.
    #[prost(uint32, tag = "2")]
    pub cluster_version: u32,
    /// Writes that the sender has queued, see `node::queued`.
    #[prost(uint32, tag = "3")]
    pub queued: u32,
    /// The incarnation of each of `nodes`, in order. Older nodes omit it.
    #[prost(fixed64, repeated, tag = "4")]
    pub incarnations: Vec<u64>,
    /// The sender has stalled or its WAL has failed. Its replicas are unavailable until it clears this.
    #[prost(bool, tag = "5")]
    pub has_failed: bool,
    /// The sender's disk is slow, so other nodes should lead. Older nodes omit it.
    #[prost(bool, tag = "6")]
    pub is_slow: bool,
    /// The same for its network links.
    #[prost(bool, tag = "7")]
    pub has_slow_links: bool,
}

/// An operator's request to pin a partition's leadership to a node temporarily.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Hold {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// The pin's duration; 0 removes it.
    #[prost(uint32, tag = "4")]
    pub seconds: u32,
}

/// A node lease request to a seed node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct NodeLeaseRequest {
    /// The request time in microseconds on the sender's clock. The reply echoes it.
    #[prost(uint64, tag = "1")]
    pub asked: u64,
    /// A fingerprint of the lineages that the sender knows.
    #[prost(fixed64, tag = "2")]
    pub mark: u64,
}

/// A seed node's grant of a node lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeLeaseGrant {
    /// See [`NodeLeaseRequest::asked`].
    #[prost(uint64, tag = "1")]
    pub asked: u64,
    /// The lease's duration in microseconds, counted from `asked`.
    #[prost(uint64, tag = "2")]
    pub length: u64,
    /// Groups with a new lineage, if the requester does not know all of them.
    #[prost(message, repeated, tag = "3")]
    pub lineages: Vec<NewLineage>,
    /// The seed node's wall-clock time in microseconds since 1970; 0 if not reported.
    #[prost(uint64, tag = "4")]
    pub wall: u64,
}

/// A group that has started a new lineage.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct NewLineage {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The new lineage, which supersedes older ones.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
}

impl From<(Group, Lineage)> for NewLineage {
    fn from(((hub, partition), lineage): (Group, Lineage)) -> Self {
        Self { hub: hub.0, partition: partition.0, lineage: lineage.0 }
    }
}

impl From<NewLineage> for (Group, Lineage) {
    fn from(begun: NewLineage) -> Self {
        ((HubId(begun.hub), PartitionId(begun.partition)), Lineage(begun.lineage))
    }
}

/// The sender is shutting down.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Leaving {}

impl From<Kind> for Frame {
    fn from(kind: Kind) -> Self {
        Self { kind: Some(kind), cluster_version: 0 }
    }
}
