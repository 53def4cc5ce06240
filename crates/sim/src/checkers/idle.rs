//! LeaderDozesLast: a leader dozes only after every other member has, in its term. One that did not would take the slow
//! heartbeats for a leader's end.
//!
//! Not here: that they still do. A replica may wake at any time, and its last answer may be long on its way.

use std::collections::BTreeSet;

use engine::id::PartitionId;
use replication::{Group, ReplicaId, Role};

use crate::violation::{Violation, require};

/// Who has dozed, and in which term.
#[derive(Debug, Default)]
pub struct IdleGroups(BTreeSet<(PartitionId, u64, ReplicaId)>);

impl IdleGroups {
    /// Something has happened to a replica.
    pub fn on_step(&mut self, partition: PartitionId, group: &Group) -> Result<(), Violation> {
        let term = group.term();
        if !group.dozes() {
            return Ok(());
        }
        self.0.insert((partition, term, group.replica()));
        if group.role() != Role::Established {
            return Ok(());
        }
        let mut members = group.members().members().into_iter();
        let awake = members.find(|member| !self.0.contains(&(partition, term, *member)));
        require(awake.is_none(), "LeaderDozesLast", || {
            format!("the leader of {partition:?} dozes in term {term}, and {awake:?} never has")
        })
    }
}
