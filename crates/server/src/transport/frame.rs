//! Peer protocol frames, version 1. Field numbers are never reused.
//!
//! The session authenticates a frame's sender; receivers validate everything else. `peers::calls` encodes the
//! requests and replies inside.

use bytes::Bytes;

/// The longest frame: an entry of the log is at most 32 MiB, and something goes around it.
pub(crate) const FRAME_BYTES_MAX: usize = 40 << 20;

/// Of an item for another node's worker: it has to fit into one frame.
pub(crate) const WORK_BYTES_MAX: usize = FRAME_BYTES_MAX - (1 << 20);

/// One message of a session.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Frame {
    /// What it says; `None`: something of a later version, to be ignored.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 110, 130, 131, 132"
    )]
    pub kind: Option<Kind>,
    /// The edition that its sender has heard all nodes to know; 0 from one of edition 3.
    #[prost(uint32, tag = "100")]
    pub agreed: u32,
}

/// What a frame says.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Kind {
    /// A message between replicas of a group.
    #[prost(message, tag = "1")]
    Raft(Raft),
    /// Who leads a partition.
    #[prost(message, tag = "2")]
    Leads(Leads),
    /// A command or a question for a partition that the receiver leads.
    #[prost(message, tag = "3")]
    Call(Call),
    /// What came of a call.
    #[prost(message, tag = "4")]
    Told(Told),
    /// A worker is connected to the sender and takes work of the receiver.
    #[prost(message, tag = "5")]
    Worker(Worker),
    /// It takes none any more.
    #[prost(message, tag = "6")]
    WorkerGone(WorkerGone),
    /// A work item for such a worker.
    #[prost(message, tag = "7")]
    Work(Work),
    /// A worker has given an item back, or answered it in a way that cannot be used.
    #[prost(message, tag = "8")]
    GivenBack(GivenBack),
    /// Reports usage of a hub's limits to its coordinator. From edition 5 on.
    #[prost(message, tag = "130")]
    QuotaRequest(Quotas),
    /// The coordinator's reply.
    #[prost(message, tag = "131")]
    QuotaGrant(Quotas),
    /// A worker has completed an activity ahead of one of the receiver's. From edition 5 on.
    #[prost(message, tag = "132")]
    QueueAdvanced(QueueAdvanced),
    /// Subscribes to changes of an instance.
    #[prost(message, tag = "9")]
    Watch(Watch),
    /// Nobody waits on it any more.
    #[prost(message, tag = "10")]
    Unwatch(Unwatch),
    /// It has changed.
    #[prost(message, tag = "11")]
    Changed(Changed),
    /// A part of a replica's rows.
    #[prost(message, tag = "12")]
    Rows(Rows),
    /// Parts of rows that have arrived.
    #[prost(message, tag = "13")]
    RowsTaken(RowsTaken),
    /// The catalog has changed: ask it.
    #[prost(message, tag = "14")]
    CatalogMoved(CatalogMoved),
    /// The sender ends this session on purpose and will not lead anything.
    #[prost(message, tag = "15")]
    Leaving(Leaving),
    /// Whom the sender hears.
    #[prost(message, tag = "16")]
    Hears(Hears),
    /// Where a partition is to be led.
    #[prost(message, tag = "17")]
    Hold(Hold),
    /// The sender asks a seed whether it may serve.
    #[prost(message, tag = "18")]
    AsksLease(AsksLease),
    /// Grants a node lease.
    #[prost(message, tag = "19")]
    GrantsLease(GrantsLease),
    /// A group begins a new history: a seed is to keep that.
    #[prost(message, tag = "20")]
    Begins(Begun),
    /// A seed has kept it, and lets nobody serve any more who acts by an older one.
    #[prost(message, tag = "21")]
    Began(Begun),
    /// A request to the receiving node itself, answered with [`Told`]. Nodes before edition 5 ignore it.
    #[prost(message, tag = "110")]
    NodeCall(NodeCall),
}

/// A request to a node rather than to a partition's leader.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeCall {
    /// Returned in [`Told`].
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
    /// The receiving one.
    #[prost(uint64, tag = "5")]
    pub to: u64,
    #[prost(bytes = "bytes", tag = "6")]
    pub bytes: Bytes,
}

/// Whether the sender leads a partition. Said at the begin of a session for all that it leads, and
/// with every change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Leads {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The group's lineage.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// The term of the leadership. A higher one wins, whatever comes when.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// It has ended.
    #[prost(bool, tag = "5")]
    pub ended: bool,
}

/// A command or a question for a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Call {
    /// Given back in [`Told`]; 0: nobody waits.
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
    /// A question (see `calls`), or empty.
    #[prost(bytes = "bytes", tag = "5")]
    pub question: Bytes,
    /// The completion token that the request answers, or empty: its slot is free from now on.
    #[prost(string, tag = "6")]
    pub token: String,
}

/// What came of a [`Call`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Told {
    /// Of the call.
    #[prost(uint64, tag = "1")]
    pub call: u64,
    /// The outcome, the answer or the reason why there is none (see `calls`).
    #[prost(bytes = "bytes", tag = "2")]
    pub outcome: Bytes,
}

/// A worker that is connected to the sender. Said again with other slots, it replaces what was said.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, prost::Message)]
pub struct Worker {
    /// Chosen by the sender, unique within the session.
    #[prost(uint64, tag = "1")]
    pub worker: u64,
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    /// What it takes (see `calls`).
    #[prost(bytes = "bytes", tag = "3")]
    pub filter: Bytes,
    /// Turns that the receiver may have with it at once.
    #[prost(uint32, tag = "4")]
    pub turns: u32,
    /// Slots for activities.
    #[prost(uint32, tag = "5")]
    pub activities: u32,
    /// Slots for entity batches.
    #[prost(uint32, tag = "6")]
    pub batches: u32,
    /// It reads a long past by itself.
    #[prost(bool, tag = "7")]
    pub streams_past: bool,
    /// The site that it is connected to; a node of an earlier version says none.
    #[prost(string, optional, tag = "8")]
    pub site: Option<String>,
    #[prost(string, tag = "9")]
    pub app: String,
    /// It keeps orchestrations' code between their turns.
    #[prost(bool, tag = "10")]
    pub keeps_code: bool,
    /// It does so for short histories too. An edition 4 node ignores this.
    #[prost(bool, tag = "245")]
    pub keeps_short: bool,
    /// How many items of all kinds the receiver may have with it at once; 0: as many as it has slots.
    #[prost(uint32, tag = "11")]
    pub at_once: u32,
    /// Enough waits for it at the sender: no more is to be built for now. An older node passes over it.
    #[prost(bool, tag = "12")]
    pub is_behind: bool,
    /// The largest work item that it accepts, if known. An edition 4 node applies its own limit.
    #[prost(uint32, optional, tag = "130")]
    pub item_bytes_max: Option<u32>,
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

/// An item that a worker has not done.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenBack {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// Its completion token; empty where the worker named none.
    #[prost(string, tag = "2")]
    pub token: String,
    /// The answer cannot be used.
    #[prost(bool, tag = "3")]
    pub spoilt: bool,
    /// Without a token: the instance whose turn it was.
    #[prost(string, tag = "4")]
    pub instance: String,
    /// What the worker calls it and has not registered; empty where that is not the reason.
    #[prost(string, tag = "5")]
    pub lacked: String,
}

/// Subscribes to an instance in a partition that the receiver leads.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Watch {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub instance: String,
    /// For its end only.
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

/// A part of a replica's rows, for one that entries cannot bring up to date.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rows {
    /// Chosen by the sender; parts of one copy share it.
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
    /// Counted from 0.
    #[prost(uint32, tag = "6")]
    pub part: u32,
    /// Rows, in order of their keys.
    #[prost(message, repeated, tag = "7")]
    pub rows: Vec<Row>,
    /// In the first part: what the copy is of.
    #[prost(message, optional, tag = "8")]
    pub begin: Option<SnapshotBegin>,
    /// In the last part: what all parts come to.
    #[prost(message, optional, tag = "9")]
    pub end: Option<SnapshotEnd>,
    /// It is no part but a question: so many were sent before it; which are there? Its own number is one that no
    /// part has, so older nodes pass over it.
    #[prost(uint32, optional, tag = "10")]
    pub asks_after: Option<u32>,
    /// The sum of the checksums of all rows up to its last. Older nodes send none.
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

/// The position of a copy, and who took part in the group then.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotBegin {
    /// The last entry in it.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The consensus term of that entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// What the tables say of themselves.
    #[prost(bytes = "bytes", tag = "3")]
    pub meta: Bytes,
    /// A `replication::Membership`.
    #[prost(bytes = "bytes", tag = "4")]
    pub members: Bytes,
    /// Of all keys and values; 0 where the sender does not say.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
}

/// What all parts of a copy come to.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotEnd {
    /// Total row count.
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// A digest of them.
    #[prost(uint64, tag = "2")]
    pub digest: u64,
}

/// The receiver of a copy has written this part and all before.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RowsTaken {
    /// See [`Rows::copy`].
    #[prost(uint64, tag = "1")]
    pub copy: u64,
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The copy is of no use to the receiver: stop sending.
    #[prost(bool, tag = "3")]
    pub refused: bool,
    /// Answers [`Rows::asks_after`]: parts after `part` and below this one were lost.
    #[prost(uint32, tag = "4")]
    pub lost_below: u32,
}

/// Said by the node that leads the catalog.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CatalogMoved {
    /// The last entry applied.
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

/// The nodes with which the sender has a session, and what it knows. Said whenever that changes.
#[expect(clippy::struct_excessive_bools, reason = "the wire's fields")]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Hears {
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
    /// The sender's edition; 0 is 1.
    #[prost(uint32, tag = "2")]
    pub edition: u32,
    /// Writes that the sender has queued, see `crate::node::queued`.
    #[prost(uint32, tag = "3")]
    pub queued: u32,
    /// Which process of each of `nodes`, in their order. Older nodes do not say.
    #[prost(fixed64, repeated, tag = "4")]
    pub incarnations: Vec<u64>,
    /// The sender's node log has failed, or it has stalled: none of its replicas takes part until it says otherwise.
    #[prost(bool, tag = "5")]
    pub has_failed: bool,
    /// The sender's disk is slow: others had better lead. Older nodes do not say.
    #[prost(bool, tag = "6")]
    pub is_slow: bool,
    /// The same of its links.
    #[prost(bool, tag = "7")]
    pub has_slow_links: bool,
}

/// A person wants a partition to be led by a node for a while.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Hold {
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// For so long; 0: not any more.
    #[prost(uint32, tag = "4")]
    pub seconds: u32,
}

/// A node asks a seed whether it may go on to serve.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AsksLease {
    /// When, in microseconds by a clock of the sender's own. Given back as it is.
    #[prost(uint64, tag = "1")]
    pub asked: u64,
    /// A mark of the lineages that it knows of.
    #[prost(fixed64, tag = "2")]
    pub mark: u64,
}

/// A seed lets a node serve.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GrantsLease {
    /// See [`AsksLease::asked`].
    #[prost(uint64, tag = "1")]
    pub asked: u64,
    /// For so many microseconds from then on.
    #[prost(uint64, tag = "2")]
    pub length: u64,
    /// Groups that have begun a new history, where the node does not know of all.
    #[prost(message, repeated, tag = "3")]
    pub lineages: Vec<Begun>,
    /// What the seed's wall clock shows, in microseconds since 1970; 0: it does not say.
    #[prost(uint64, tag = "4")]
    pub wall: u64,
}

/// A group that has begun a new history.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Begun {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The lineage of that history. Older ones count no more.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
}

/// The sender stops.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Leaving {}

impl From<Kind> for Frame {
    fn from(kind: Kind) -> Self {
        Self { kind: Some(kind), agreed: 0 }
    }
}
