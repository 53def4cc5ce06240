//! LeaderDozesLast: a leader enters idle mode only after every other member has in its term. An
//! active follower would mistake the slow heartbeats for a leader failure.
//!
//! Followers need not still be idle: one may wake at any time, and its last response may be
//! delayed.

use std::collections::BTreeSet;

use engine::id::PartitionId;
use replication::{Group, ReplicaId, Role};

use crate::violation::{Violation, require};

/// The replicas that have entered idle mode, by term.
#[derive(Debug, Default)]
pub struct IdleGroups(BTreeSet<(PartitionId, u64, ReplicaId)>);

impl IdleGroups {
    /// Checks a replica after a step.
    pub fn on_step(&mut self, partition: PartitionId, group: &Group) -> Result<(), Violation> {
        let term = group.term();
        if !group.is_in_idle_mode() {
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
