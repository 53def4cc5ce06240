//! MembersAreOfTheLog: replicas agree on the membership at each entry, also after a restart,
//! compaction or snapshot.
//!
//! SettledIsKept: a replica restarts with the membership that it reported as settled, or a newer
//! one, because other nodes have deleted replicas on that basis.
//!
//! WitnessHasWhatIsLacked: a witness has every entry that a full voter lacks.
//!
//! InstalledIsDurable: a snapshot replaces a replica's rows only once its log durably starts after
//! the snapshot.
//!
//! Positions are sampled at the end of batches.

use std::collections::BTreeMap;

use engine::id::PartitionId;
use replication::{Group, Membership};
use storage::Record;

use crate::violation::{Violation, require};

/// Each group's observed memberships, and what its replicas reported.
#[derive(Debug, Default)]
pub struct Members {
    seen: BTreeMap<(PartitionId, u64), Membership>,
    /// Each replica's last settled membership, and a lower bound on the index at which it took effect.
    settled: BTreeMap<(PartitionId, u64), (Membership, u64)>,
    /// Each replica's durable compaction index.
    compacted: BTreeMap<(PartitionId, u64), u64>,
}

impl Members {
    /// The partition starts a new lineage, which reuses indexes.
    pub fn forget(&mut self, partition: PartitionId) {
        self.seen.retain(|(of, _), _| *of != partition);
    }

    /// A replica has applied its log up to `index`.
    pub fn on_applied(&mut self, partition: PartitionId, group: &Group, index: u64) -> Result<(), Violation> {
        let Some(members) = group.members_at(index).filter(|_| index > 0) else { return Ok(()) };
        let replica = group.replica().0;
        let first = self.seen.entry((partition, index)).or_insert_with(|| members.clone());
        require(first == members, "MembersAreOfTheLog", || {
            format!("replica {replica} of {partition:?} has {members:?} as of {index}, others {first:?}")
        })?;
        let is_recorded =
            self.settled.get(&(partition, replica)).is_some_and(|(recorded, _)| recorded == members);
        if !is_recorded && group.settled_members() == members {
            let mut before = self.seen.range((partition, 0)..(partition, index)).rev();
            let others = before.find(|(_, others)| *others != members).map(|((_, index), _)| *index);
            self.settled.insert((partition, replica), (members.clone(), others.map_or(0, |index| index + 1)));
        }
        Ok(())
    }

    /// Checks a replica opened from a disk that lost no synced writes.
    pub fn on_opened(&self, partition: PartitionId, group: &Group) -> Result<(), Violation> {
        let (replica, commit) = (group.replica().0, group.commit());
        let Some((members, least)) = self.settled.get(&(partition, replica)) else { return Ok(()) };
        require(commit >= *least, "SettledIsKept", || {
            format!("replica {replica} of {partition:?} is back at {commit}, before {members:?} of {least}")
        })
    }

    /// A replica has wiped its data.
    pub fn on_wiped(&mut self, partition: PartitionId, replica: u64) {
        self.settled.remove(&(partition, replica));
    }

    /// Records of a replica are durable.
    pub fn on_durable(&mut self, partition: PartitionId, replica: u64, records: &[Record]) {
        for record in records {
            if let Record::Compacted { upto, .. } = record {
                self.compacted.insert((partition, replica), *upto);
            }
        }
    }

    /// Checks the installation of a snapshot at `index`.
    pub fn on_installed(&self, partition: PartitionId, replica: u64, index: u64) -> Result<(), Violation> {
        let compacted = self.compacted.get(&(partition, replica)).copied().unwrap_or(0);
        require(compacted >= index, "InstalledIsDurable", || {
            format!("replica {replica} of {partition:?} has rows of {index}, and a log behind {compacted}")
        })
    }

    /// Checks a witness against a voter whose disk lost no synced writes.
    pub fn on_witness(
        &self,
        partition: PartitionId,
        witness: &Group,
        voter: &Group,
    ) -> Result<(), Violation> {
        // Among five, the others can remove it before the witness learns of that.
        let newest = self.seen.range((partition, 0)..=(partition, u64::MAX)).next_back();
        let has_left = newest.is_some_and(|(_, members)| !members.contains(voter.replica()));
        let (gone, last) = (witness.first_index().saturating_sub(1), voter.last().index);
        require(gone <= last || has_left, "WitnessHasWhatIsLacked", || {
            format!("the witness of {partition:?} has let go of {gone}, and {:?} has {last}", voter.replica())
        })
    }
}
