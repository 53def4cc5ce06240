//! Requests to the node's checkpoint thread (`node::store_writer`) and snapshot thread (`node::cluster::snapshots`).

use std::sync::{Arc, Weak};

use engine::id::NodeId;
use prometheus_client::metrics::gauge::Gauge;
use replication::Membership;
use storage::tables::snapshot::Rows;
use storage::tables::{Batch, Tables};

use super::address::Address;
use super::core::Halt;
use super::replica::ReplicaHandle;
use crate::transport::frame::{self, RowsTaken};

/// Something for the store thread.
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
    /// These are open from now on. The gauge is nonzero while their disk is short of space.
    Opened(Weak<Tables>, Gauge),
    /// Stops the thread.
    Stop,
}

/// A request to the snapshot thread.
#[derive(Debug)]
pub enum SnapshotJob {
    /// Send these rows to a replica.
    Send(Box<OutgoingSnapshot>),
    /// The rows that a replica needs cannot be read at all.
    Failed {
        /// The replica here.
        seat: Arc<ReplicaHandle>,
        /// The replica that needs them.
        to: u64,
        /// The group's membership.
        members: Membership,
        /// What went wrong.
        why: Box<Halt>,
    },
    /// A part has come.
    Part {
        /// From this node.
        from: NodeId,
        /// The part.
        part: frame::Rows,
    },
    /// A receiver has written a part.
    Taken {
        /// On this node.
        from: NodeId,
        /// The snapshot to send.
        taken: RowsTaken,
    },
    /// Stops the thread.
    Stop,
}

/// Rows to be sent.
#[derive(Debug)]
pub struct OutgoingSnapshot {
    /// The replica here.
    pub seat: Arc<ReplicaHandle>,
    /// The replica that needs them.
    pub to: u64,
    /// As they are now.
    pub rows: Rows,
    /// Who took part as of the rows' position.
    pub members: Membership,
}
