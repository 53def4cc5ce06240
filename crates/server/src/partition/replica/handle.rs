//! A replica's handle on its Raft group: its id, the other members' nodes, and messaging to them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use engine::id::{HubId, NodeId, PartitionId};
use platform::disk::Disk;
use storage::GroupKey;
use storage::tables::{Options, Tables, snapshot};

use super::MembersWanted;
use crate::transport::frame::{Kind, Raft};
use crate::transport::links::{Lane, Links};

/// See the file's header.
#[derive(Debug)]
pub struct ReplicaHandle {
    /// The hub, 0 for the catalog.
    pub hub: HubId,
    /// The partition.
    pub partition: PartitionId,
    /// The group, and which replica of it is here.
    pub key: GroupKey,
    /// Where the replica's rows are.
    pub path: PathBuf,
    /// How that file is opened, and one that takes its place.
    pub options: Options,
    /// What it is on.
    pub disk: Arc<dyn Disk>,
    /// The way to other nodes.
    pub links: Links,
    nodes: Mutex<BTreeMap<u64, NodeId>>,
    /// Nodes with which there was a session: each may have a replica whose node is not known.
    met: Mutex<BTreeSet<NodeId>>,
    /// Replicas that rows are on their way to.
    carried: Mutex<BTreeSet<u64>>,
    /// Rows that were brought lie beside this replica's, and the log has not decided about them yet.
    brought: AtomicBool,
    damaged: AtomicBool,
    halted: AtomicBool,
    forked: AtomicBool,
    /// Who should take part, as the replica was told last.
    wanted: Mutex<MembersWanted>,
    /// The open file of its rows.
    tables: Mutex<Weak<Tables>>,
    /// Whether the scrubber has found damage in that.
    rot: AtomicBool,
}

impl ReplicaHandle {
    /// Of the replica `key.replica` of a partition.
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
            nodes: Mutex::default(),
            met: Mutex::default(),
            carried: Mutex::default(),
            brought: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            halted: AtomicBool::new(false),
            forked: AtomicBool::new(false),
            wanted: Mutex::default(),
            tables: Mutex::default(),
            rot: AtomicBool::new(false),
        }
    }

    /// Where another replica is, as the catalog or a message of its own says.
    pub fn learn(&self, replica: u64, node: NodeId) {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(replica, node);
    }

    /// There is a session with a node.
    pub fn meet(&self, node: NodeId) {
        self.met.lock().unwrap_or_else(PoisonError::into_inner).insert(node);
    }

    /// Where replicas were heard of, also those that are there no more.
    pub fn heard(&self) -> BTreeMap<u64, NodeId> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The replica has heard who should take part. Noted where that arrives: on its way it can be lost.
    pub(in crate::partition) fn has_heard(&self, wanted: &MembersWanted) {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner).clone_from(wanted);
    }

    /// Whether this is what it has heard last.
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

    /// A message to another replica; lost where there is no session with its node.
    ///
    /// After all nodes were down, nobody can ask the catalog where its own replicas are. So a message goes
    /// to every node until the replica was heard; the others have no use for it.
    pub fn send(&self, to: u64, bytes: Bytes) {
        let nodes = match self.node_of(to) {
            Some(node) => BTreeSet::from([node]),
            None => self.met.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        };
        let message = Raft {
            hub: self.hub.0,
            partition: self.partition.0,
            lineage: self.key.lineage,
            from: self.key.replica,
            to,
            bytes,
        };
        for node in nodes {
            // Lost messages are the consensus' daily bread.
            let _sent = self.links.send(node, Lane::Urgent, Kind::Raft(message.clone()));
        }
    }

    /// Whether rows may be sent to a replica: none are on their way to it.
    pub fn begin_carrying(&self, to: u64) -> bool {
        self.carried.lock().unwrap_or_else(PoisonError::into_inner).insert(to)
    }

    /// Rows are no longer on their way to a replica, whatever became of them.
    pub fn end_carrying(&self, to: u64) {
        self.carried.lock().unwrap_or_else(PoisonError::into_inner).remove(&to);
    }

    /// The replica has halted, and is counted among those.
    pub fn halted(&self) {
        self.halted.store(true, Ordering::Release);
    }

    /// Whether that is so.
    pub fn has_halted(&self) -> bool {
        self.halted.load(Ordering::Acquire)
    }

    /// What the replica holds is damaged.
    pub fn damaged(&self) {
        self.damaged.store(true, Ordering::Release);
    }

    /// Whether that is so.
    pub fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    /// These are the replica's rows from now on.
    pub fn holds(&self, tables: &Arc<Tables>) {
        *self.tables.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(tables);
        self.scrubbed(false);
    }

    /// Its rows, while it runs.
    pub fn tables(&self) -> Option<Arc<Tables>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
    }

    /// The scrubber is through with them.
    pub fn scrubbed(&self, has_rot: bool) {
        self.rot.store(has_rot, Ordering::Release);
    }

    /// What it has found last. The replica itself knows nothing of it.
    pub fn has_rot(&self) -> bool {
        self.rot.load(Ordering::Acquire)
    }

    /// Rows lie beside this replica's from now on; `false`: others do already, or it has halted or forked.
    pub fn begin_bringing(&self) -> bool {
        !self.has_halted() && !self.is_forked() && !self.brought.swap(true, Ordering::AcqRel)
    }

    /// Whether it has what its leader has lost. Meanwhile no copy is begun for it, only to be thrown away.
    pub fn set_forked(&self, is_forked: bool) {
        self.forked.store(is_forked, Ordering::Release);
    }

    /// Whether that is so.
    pub fn is_forked(&self) -> bool {
        self.forked.load(Ordering::Acquire)
    }

    /// They have taken the place of this replica's.
    pub fn end_bringing(&self) {
        self.brought.store(false, Ordering::Release);
    }

    /// They never came whole, or the log has no use for them. Their room may be the last of the disk.
    pub fn discard_brought(&self) {
        if let Err(error) = snapshot::discard(&*self.disk, &self.path) {
            tracing::warn!(code = error.code(), %error, "failed to delete an unused snapshot; it remains until the next start");
        }
        self.end_bringing();
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimDisk;

    use super::*;

    fn seat() -> ReplicaHandle {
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
    fn a_copy_that_is_given_up_leaves_no_file_and_none_is_begun_for_a_replica_that_has_halted() {
        let seat = seat();
        assert!(seat.begin_bringing());
        drop(
            snapshot::SnapshotWriter::begin(Arc::clone(&seat.disk), &seat.path, Default::default())
                .expect("room"),
        );
        seat.discard_brought();
        assert_eq!(seat.disk.list("/data".as_ref()).expect("a directory").len(), 0);
        seat.halted();
        assert!(!seat.begin_bringing());
    }

    #[test]
    fn a_replica_that_was_made_anew_on_its_node_is_the_one_that_is_there() {
        let seat = seat();
        [(5, 2), (6, 3), (7, 2)].into_iter().for_each(|(replica, node)| seat.learn(replica, NodeId(node)));
        assert_eq!([2, 3, 4].map(|node| seat.replica_on(NodeId(node))), [Some(7), Some(6), None]);
    }
}
