//! Mid-log corruption in the in-memory cluster, and the resulting wipe and resync.
//!
//! Corruption of the last write, which looks like a torn write, is in `cluster`.

use super::{Cluster, Violation};
use crate::{CorruptReplica, Group, LogId, Outgoing, ReplicaId};

impl Cluster {
    /// Stops a replica and corrupts its log. Without entries it only stops, and this returns `false`.
    pub fn damage(&mut self, id: u64) -> Result<bool, Violation> {
        self.crash(id)?;
        let group = self.config(id).group;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(false) };
        replica.corrupt = replica.log.remains().and_then(|remains| CorruptReplica::of(group, &remains));
        Ok(replica.corrupt.is_some())
    }

    /// Opens a replica outside the cluster from a copy of this one's current disk, ignoring checkpoints.
    pub fn copy_of(&self, id: u64) -> Option<Group> {
        Group::open(self.config(id), self.replicas.get(&id)?.log.durable().cloned(), LogId::default()).ok()
    }

    /// The corrupt replicas that have not been wiped yet.
    pub fn corrupt_replicas(&self) -> Vec<u64> {
        self.replicas.iter().filter(|(_, replica)| replica.corrupt.is_some()).map(|(id, _)| *id).collect()
    }

    /// Handles a message for a corrupt replica as the server does.
    pub(super) fn step_corrupt_replica(&mut self, from: u64, message: &Outgoing) -> Result<(), Violation> {
        let id = message.to.0;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        let is_covered =
            |corrupt: &mut CorruptReplica| corrupt.is_covered_by(ReplicaId(from), message.bytes.clone());
        let Some(corrupt) = replica.corrupt.take_if(is_covered) else { return Ok(()) };
        self.checks.on_corruption(id, &replica.log);
        (replica.checkpoint, replica.staged) = (LogId::default(), None);
        self.begin(id, Group::open_wiped(self.config(id), corrupt))?;
        // WAL appends are atomic, but the in-memory log could keep a prefix.
        self.sync(id)
    }
}
