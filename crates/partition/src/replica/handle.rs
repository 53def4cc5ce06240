//! A replica's handle on its Raft group: its id, the other members' nodes, and messaging to them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use platform::disk::Disk;
use runtime::transport::frame::{Kind, Raft};
use runtime::transport::links::{Lane, Links};
use storage::GroupKey;
use storage::tables::{Options, Tables, snapshot};

use super::MembersWanted;
use super::send_queue::SendQueue;

/// A local replica's identity, table file, peer locations and fault flags, shared across threads.
#[derive(Debug)]
pub struct ReplicaHandle {
    /// The hub, 0 for the catalog.
    pub hub: HubId,
    /// The partition.
    pub partition: PartitionId,
    /// The group and the local replica's id.
    pub key: GroupKey,
    /// The replica's table file.
    pub path: PathBuf,
    /// Options for opening that file or its replacement.
    pub options: Options,
    /// The disk that holds it.
    pub disk: Arc<dyn Disk>,
    /// Links to other nodes.
    pub links: Links,
    /// How far its log is ahead of the node's time.
    pub log_lead: crate::clock::LogLead,
    /// Messages are sent under this lock, which keeps them in order.
    unsent: Mutex<SendQueue>,
    sent: AtomicU64,
    nodes: Mutex<BTreeMap<u64, NodeId>>,
    /// Nodes with which there was a session: each may have a replica whose node is not known.
    met: Mutex<BTreeSet<NodeId>>,
    /// Replicas with a snapshot in flight.
    carried: Mutex<BTreeSet<u64>>,
    /// A received snapshot is staged, and the log has not yet accepted or rejected it.
    staged_snapshot: AtomicBool,
    damaged: AtomicBool,
    halted: AtomicBool,
    forked: AtomicBool,
    /// The desired membership that the replica last received.
    wanted: Mutex<MembersWanted>,
    /// The open table file.
    tables: Mutex<Weak<Tables>>,
    /// Whether the scrubber found corruption in the table file.
    corruption: AtomicBool,
}

impl ReplicaHandle {
    /// Creates the handle of replica `key.replica`.
    pub fn new(
        (hub, partition): (HubId, PartitionId),
        key: GroupKey,
        (path, options): (PathBuf, Options),
        (disk, links): (Arc<dyn Disk>, Links),
    ) -> Self {
        Self {
            hub,
            partition,
            key,
            path,
            options,
            disk,
            links,
            log_lead: crate::clock::LogLead::default(),
            unsent: Mutex::default(),
            sent: AtomicU64::new(0),
            nodes: Mutex::default(),
            met: Mutex::default(),
            carried: Mutex::default(),
            staged_snapshot: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            halted: AtomicBool::new(false),
            forked: AtomicBool::new(false),
            wanted: Mutex::default(),
            tables: Mutex::default(),
            corruption: AtomicBool::new(false),
        }
    }

    /// Records another replica's node, learned from the catalog or from its messages.
    pub fn learn(&self, replica: u64, node: NodeId) {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(replica, node);
    }

    /// Records a session with a node.
    pub fn meet(&self, node: NodeId) {
        self.met.lock().unwrap_or_else(PoisonError::into_inner).insert(node);
    }

    /// The last known node of each replica, including removed ones.
    pub fn known_nodes(&self) -> BTreeMap<u64, NodeId> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the desired membership on receipt, since it can be lost in transit.
    pub(crate) fn record_desired_members(&self, wanted: &MembersWanted) {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner).clone_from(wanted);
    }

    /// Whether `wanted` is the last membership received.
    pub fn knows(&self, wanted: &MembersWanted) -> bool {
        *self.wanted.lock().unwrap_or_else(PoisonError::into_inner) == *wanted
    }

    /// The node of a replica.
    pub fn node_of(&self, replica: u64) -> Option<NodeId> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).get(&replica).copied()
    }

    /// The newest replica on this node, if there is one: those before it are gone.
    pub fn replica_on(&self, node: NodeId) -> Option<u64> {
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        nodes.iter().rev().find(|(_, at)| **at == node).map(|(replica, _)| *replica)
    }

    /// Sends to another replica, or drops the message if there is no session with its node.
    ///
    /// After a full outage the catalog cannot be asked where its own replicas are. Messages are
    /// therefore broadcast until the replica's node is known; other nodes ignore them.
    pub fn send(&self, to: u64, bytes: Bytes) {
        let message = Raft {
            hub: self.hub.0,
            partition: self.partition.0,
            lineage: self.key.lineage,
            from: self.key.replica,
            to,
            bytes,
        };
        self.sent.fetch_add(1, Ordering::Relaxed);
        // Raft tolerates message loss.
        if let Some(node) = self.node_of(to) {
            let _sent = self.links.send(node, Lane::Urgent, Kind::Raft(message));
            return;
        }
        let nodes = self.met.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for node in nodes {
            let _sent = self.links.send(node, Lane::Urgent, Kind::Raft(message.clone()));
        }
    }

    /// Passes a round's messages through the [`SendQueue`]. Returns when to call again, if some remain queued.
    pub(crate) fn send_or_queue(
        &self,
        messages: impl Iterator<Item = (u64, Bytes)>,
        commit_in: Option<Duration>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
        for message in messages {
            let purpose = replication::purpose(&message.1);
            if let Some((to, bytes)) = unsent.push(message, purpose, commit_in, now) {
                self.send(to, bytes);
            }
        }
        // Nodes read their own replica of the catalog as soon as they hear of a change.
        let due_at = unsent.due_at(now).filter(|at| now < *at && self.hub != HubId(0));
        if due_at.is_none() {
            unsent.take().for_each(|(to, bytes)| self.send(to, bytes));
        }
        due_at
    }

    /// The number of messages sent since the last call.
    pub(crate) fn take_sent(&self) -> u64 {
        self.sent.swap(0, Ordering::Relaxed)
    }

    /// Sends all queued messages.
    pub(crate) fn send_queued(&self) {
        let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
        unsent.take().for_each(|(to, bytes)| self.send(to, bytes));
    }

    /// Starts a snapshot transfer. Returns `false` if one to that replica is in progress.
    pub fn begin_snapshot_transfer(&self, to: u64) -> bool {
        self.carried.lock().unwrap_or_else(PoisonError::into_inner).insert(to)
    }

    /// Ends a snapshot transfer, whatever its outcome.
    pub fn end_snapshot_transfer(&self, to: u64) {
        self.carried.lock().unwrap_or_else(PoisonError::into_inner).remove(&to);
    }

    /// Marks the replica as halted and counted in the halt metric.
    pub fn halted(&self) {
        self.halted.store(true, Ordering::Release);
    }

    /// Whether the replica has halted.
    pub fn has_halted(&self) -> bool {
        self.halted.load(Ordering::Acquire)
    }

    /// Marks the replica's data as corrupt.
    pub fn damaged(&self) {
        self.damaged.store(true, Ordering::Release);
    }

    /// Whether the replica's data is marked as corrupt.
    pub fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    /// Registers the replica's current tables.
    pub fn holds(&self, tables: &Arc<Tables>) {
        *self.tables.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(tables);
        self.scrubbed(false);
    }

    /// The replica's tables, while it runs.
    pub fn tables(&self) -> Option<Arc<Tables>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
    }

    /// Records the result of a completed scrub.
    pub fn scrubbed(&self, is_corrupt: bool) {
        self.corruption.store(is_corrupt, Ordering::Release);
    }

    /// Whether the last scrub found corruption. The core is unaware of it.
    pub fn has_corruption(&self) -> bool {
        self.corruption.load(Ordering::Acquire)
    }

    /// Starts staging a snapshot. Returns `false` if one is already staged, or the replica has
    /// halted or forked.
    pub fn begin_snapshot_staging(&self) -> bool {
        !self.has_halted() && !self.is_forked() && !self.staged_snapshot.swap(true, Ordering::AcqRel)
    }

    /// Rejects all further snapshots. Returns `false` if one is being staged.
    pub fn block_snapshots(&self) -> bool {
        !self.staged_snapshot.swap(true, Ordering::AcqRel)
    }

    /// Sets the fork flag, which prevents snapshot transfers that would only be discarded.
    pub fn set_forked(&self, is_forked: bool) {
        self.forked.store(is_forked, Ordering::Release);
    }

    /// Whether the replica has entries that its leader has lost.
    pub fn is_forked(&self) -> bool {
        self.forked.load(Ordering::Acquire)
    }

    /// Records that the staged snapshot was installed.
    pub fn end_snapshot_staging(&self) {
        self.staged_snapshot.store(false, Ordering::Release);
    }

    /// Deletes an incomplete or rejected snapshot, which may occupy the last free disk space.
    pub fn discard_staged_snapshot(&self) {
        if let Err(error) = snapshot::discard(&*self.disk, &self.path) {
            tracing::warn!(code = error.code(), %error, "failed to delete an unused snapshot; it remains until the next start");
        }
        self.end_snapshot_staging();
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimDisk;

    use super::*;

    fn replica_handle() -> ReplicaHandle {
        let key = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };
        let (disk, links): (Arc<dyn Disk>, _) = (Arc::new(SimDisk::new(1)), Links::none());
        ReplicaHandle::new(
            (HubId(1), PartitionId(0)),
            key,
            ("/data/p.redb".into(), Options::default()),
            (disk, links),
        )
    }

    #[test]
    fn an_aborted_snapshot_leaves_no_file_and_a_halted_replica_accepts_none() {
        let replica_handle = replica_handle();
        assert!(replica_handle.begin_snapshot_staging());
        drop(
            snapshot::SnapshotWriter::begin(
                Arc::clone(&replica_handle.disk),
                &replica_handle.path,
                Default::default(),
            )
            .expect("room"),
        );
        replica_handle.discard_staged_snapshot();
        assert_eq!(replica_handle.disk.list("/data".as_ref()).expect("a directory").len(), 0);
        replica_handle.halted();
        assert!(!replica_handle.begin_snapshot_staging());
    }

    #[test]
    fn a_rebuilt_replica_supersedes_the_old_one_on_its_node() {
        let replica_handle = replica_handle();
        [(5, 2), (6, 3), (7, 2)]
            .into_iter()
            .for_each(|(replica, node)| replica_handle.learn(replica, NodeId(node)));
        assert_eq!([2, 3, 4].map(|node| replica_handle.replica_on(NodeId(node))), [Some(7), Some(6), None]);
    }
}
