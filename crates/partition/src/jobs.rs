//! Requests to the node's checkpoint thread and snapshot thread, which `node::node_storage` starts.

use std::sync::{Arc, Weak};

use engine::id::NodeId;
use prometheus_client::metrics::gauge::Gauge;
use replication::Membership;
use runtime::transport::frame::{self, RowsTaken};
use storage::tables::snapshot::Rows;
use storage::tables::{Batch, Tables};

use super::address::Address;
use super::core::Halt;
use super::replica::ReplicaHandle;

/// A request to the checkpoint thread.
#[derive(Debug)]
pub enum StoreJob {
    /// A checkpoint of one partition; its owner receives `Stored { upto }`.
    Store {
        /// The replica to notify.
        owner: Address,
        /// The table file to write.
        tables: Arc<Tables>,
        /// The row changes to persist.
        batch: Batch,
        /// The last entry in it.
        upto: u64,
    },
    /// Registers newly opened tables. The gauge is nonzero while their disk is short of space.
    Opened(Weak<Tables>, Gauge),
    /// Stops the thread.
    Stop,
}

/// A request to the snapshot thread.
#[derive(Debug)]
pub enum SnapshotJob {
    /// Sends a snapshot to a replica.
    Send(Box<OutgoingSnapshot>),
    /// A snapshot that a replica needs cannot be read at all.
    Failed {
        /// The local replica.
        replica_handle: Arc<ReplicaHandle>,
        /// The replica that needs the snapshot.
        to: u64,
        /// The group's membership.
        members: Membership,
        /// The read error.
        why: Box<Halt>,
    },
    /// A snapshot chunk has arrived.
    Part {
        /// The sending node.
        from: NodeId,
        /// The chunk.
        part: frame::Rows,
    },
    /// A receiver has written a chunk.
    Taken {
        /// The receiver's node.
        from: NodeId,
        /// The acknowledgement.
        taken: RowsTaken,
    },
    /// Stops the thread.
    Stop,
}

/// A snapshot to send.
#[derive(Debug)]
pub struct OutgoingSnapshot {
    /// The local replica.
    pub replica_handle: Arc<ReplicaHandle>,
    /// The replica that needs the snapshot.
    pub to: u64,
    /// The current checkpoint's rows.
    pub rows: Rows,
    /// The membership at the snapshot's position.
    pub members: Membership,
}
