//! OneChangeAhead: after each record, a replica's log has at most one membership change beyond its
//! commit index, so after a restart its quorums would still overlap all others.
//!
//! WitnessKeepsItsLimit: a witness exceeds its command limit by at most one message.
//!
//! LogReachesCarriedRows: a leader retains the entries after a sent snapshot until the recipient
//! reaches it or the log exceeds its retention limit.
//!
//! Records are checked as replicas emit them; `members` checks durability.

use std::collections::BTreeMap;

use engine::id::PartitionId;
use replication::testing::written;
use replication::{Group, Limits, ReplicaId};
use storage::testing::model::Model;
use storage::{GroupKey, GroupLog, Record};

use crate::violation::{Violation, require};

/// What the replicas of one process have written.
#[derive(Debug)]
pub struct Records {
    logs: Model,
    limits: Limits,
    /// The term and index of the last snapshot sent to each member.
    carried: BTreeMap<(PartitionId, ReplicaId), (u64, u64)>,
}

impl Records {
    /// Starts from a process's recovered logs.
    pub fn new(groups: BTreeMap<GroupKey, GroupLog>, limits: Limits) -> Self {
        Self { logs: Model { groups }, limits, carried: BTreeMap::new() }
    }

    /// A replica's log, including records that are not durable yet.
    pub fn log(&self, key: &GroupKey) -> Option<&GroupLog> {
        self.logs.groups.get(key)
    }

    /// Records that a snapshot at `index` is sent to a member.
    pub fn on_snapshot_sent(&mut self, partition: PartitionId, leader: &Group, to: ReplicaId, index: u64) {
        self.carried.insert((partition, to), (leader.term(), index));
    }

    /// Checks the records that a replica has emitted since the last call.
    pub fn on_records<'a>(
        &mut self,
        partition: PartitionId,
        group: &Group,
        records: impl Iterator<Item = &'a Record>,
    ) -> Result<(), Violation> {
        self.carried.retain(|(of, member), (term, index)| {
            let lacks_them = |behind| group.last().index - behind < *index;
            *of != partition || (*term == group.term() && group.behind(*member).is_some_and(lacks_them))
        });
        for record in records {
            if let Record::Compacted { group, upto } = record {
                self.on_compaction(partition, group, *upto)?;
            }
            self.logs.apply(std::slice::from_ref(record));
            if let Record::Entries { group, .. } = record {
                self.on_entries(group)?;
            }
        }
        Ok(())
    }

    fn on_compaction(&mut self, partition: PartitionId, key: &GroupKey, upto: u64) -> Result<(), Violation> {
        let is_too_long = |log| written::bytes_held(log) > self.limits.catch_up_bytes_max;
        if !self.carried.is_empty() && self.logs.groups.get(key).is_some_and(is_too_long) {
            self.carried.retain(|(of, _), _| *of != partition);
        }
        self.carried.iter().try_for_each(|((of, member), (_, index))| {
            require(*of != partition || upto <= *index, "LogReachesCarriedRows", || {
                format!("{key} lets go of {upto}, and rows of {index} have left for {member:?}")
            })
        })
    }

    fn on_entries(&self, key: &GroupKey) -> Result<(), Violation> {
        let Some(log) = self.logs.groups.get(key) else { return Ok(()) };
        let ahead = written::changes_ahead(log);
        require(ahead.len() <= 1, "OneChangeAhead", || format!("{key} has changes at {ahead:?}"))?;
        let Limits { behind_bytes_max, message_bytes_max, .. } = self.limits;
        if !ReplicaId(key.replica).is_witness() || behind_bytes_max == u64::MAX {
            return Ok(());
        }
        let commands = written::commands(log);
        // A command above the message size limit is sent on its own.
        let message = commands.iter().copied().fold(message_bytes_max, u64::max);
        let held: u64 = commands.iter().sum();
        require(held <= behind_bytes_max + message, "WitnessKeepsItsLimit", || {
            format!("{key} holds {held} bytes of commands, and may hold {behind_bytes_max}")
        })
    }
}
