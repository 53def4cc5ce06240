//! Logs of a toy cluster that are damaged before their end, and replicas that begin blank for it.
//!
//! Not here: rot of the very last write, which passes for a torn one (`cluster`).

use super::{Cluster, Violation};
use crate::{CorruptReplica, Group, LogId, Outgoing, ReplicaId};

impl Cluster {
    /// A replica stops, and finds its log damaged. `false`: it has no entries, and only stops.
    pub fn damage(&mut self, id: u64) -> Result<bool, Violation> {
        self.crash(id)?;
        let group = self.config(id).group;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(false) };
        replica.suspect = replica.log.remains().and_then(|remains| CorruptReplica::of(group, &remains));
        Ok(replica.suspect.is_some())
    }

    /// A replica as it would start from a copy of its disk that is made now, before any checkpoint. It is no part of the cluster.
    pub fn copy_of(&self, id: u64) -> Option<Group> {
        Group::open(self.config(id), self.replicas.get(&id)?.log.durable().cloned(), LogId::default()).ok()
    }

    /// The replicas that are damaged and have not begun blank.
    pub fn suspects(&self) -> Vec<u64> {
        self.replicas.iter().filter(|(_, replica)| replica.suspect.is_some()).map(|(id, _)| *id).collect()
    }

    /// Does with a message for a suspect what a server does.
    pub(super) fn tell_suspect(&mut self, from: u64, message: &Outgoing) -> Result<(), Violation> {
        let id = message.to.0;
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        let is_covered =
            |suspect: &mut CorruptReplica| suspect.is_covered_by(ReplicaId(from), message.bytes.clone());
        let Some(suspect) = replica.suspect.take_if(is_covered) else { return Ok(()) };
        self.checks.on_rot(id, &replica.log);
        (replica.checkpoint, replica.staged) = (LogId::default(), None);
        self.begin(id, Group::open_blank(self.config(id), suspect))?;
        // The WAL takes an append whole or not at all; this one may keep a part.
        self.sync(id)
    }
}
