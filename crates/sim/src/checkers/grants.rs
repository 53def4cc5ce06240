//! GrantedWhenRaised: a lease is granted only after every partition has persisted its epoch.
//!
//! VotersStay: a replacement becomes a voter before the old replica is removed. The exception is a
//! witness, which cannot while a voter is unresponsive.

use std::collections::{BTreeMap, BTreeSet};

use engine::id::{LeaseEpoch, PartitionId};
use replication::Membership;

use crate::violation::{Violation, require};

/// The epochs that partitions have confirmed.
#[derive(Debug, Default)]
pub struct Grants {
    raised: BTreeMap<PartitionId, LeaseEpoch>,
    /// Partitions whose placement changed for an unresponsive node during a replica move.
    turned: BTreeSet<PartitionId>,
    /// Partitions from which a corrupt replica was evicted.
    evicted: BTreeSet<PartitionId>,
    /// The lowest replica count ever requested.
    fewest_wanted: Option<u64>,
    /// The most nodes that any move requested, per partition.
    most_placed: BTreeMap<PartitionId, u64>,
    /// Each partition's peak voter count, and the index of its latest report.
    most_voters: BTreeMap<PartitionId, (u64, u64)>,
}

impl Grants {
    /// A partition has confirmed that it has an epoch.
    pub fn on_raised(&mut self, partition: PartitionId, epoch: LeaseEpoch) {
        let raised = self.raised.entry(partition).or_default();
        *raised = epoch.max(*raised);
    }

    /// Checks an epoch that the catalog reports as granted.
    pub fn on_granted(
        &self,
        mut partitions: impl Iterator<Item = PartitionId>,
        epoch: LeaseEpoch,
    ) -> Result<(), Violation> {
        let lacks = partitions.find(|partition| self.raised.get(partition).is_none_or(|own| *own < epoch));
        require(lacks.is_none(), "GrantedWhenRaised", || {
            format!("{epoch} is granted, and {lacks:?} has not confirmed it: {:?}", self.raised)
        })
    }

    /// An unresponsive node is replaced during a move. It counts as lost, though it may return.
    pub fn on_turned(&mut self, partition: PartitionId) {
        self.turned.insert(partition);
    }

    /// Records the hub's requested replica count.
    pub fn on_wanted(&mut self, replicas: u64) {
        self.fewest_wanted = Some(self.fewest_wanted.unwrap_or(replicas).min(replicas));
    }

    /// Records a requested move onto this many nodes.
    pub fn on_moved(&mut self, partition: PartitionId, nodes: usize) {
        let most = self.most_placed.entry(partition).or_default();
        *most = (nodes as u64).max(*most);
    }

    /// Records that a corrupt replica is evicted before its replacement joins.
    pub fn on_evicted(&mut self, partition: PartitionId) {
        self.evicted.insert(partition);
    }

    /// Checks the membership that a leader reports. If nodes are `lost`, a move to one may have
    /// reverted to its source node, where the old replica blocks it.
    pub fn on_members(
        &mut self,
        partition: PartitionId,
        (members, index): (&Membership, u64),
        lost: usize,
    ) -> Result<(), Violation> {
        let awaits_witness = members.learners.iter().any(|learner| learner.is_witness());
        let spared = lost.max((awaits_witness || self.turned.contains(&partition)).into())
            + usize::from(self.evicted.contains(&partition));
        let voters = members.voters.len() as u64;
        let (most, newest) = self.most_voters.entry(partition).or_insert((voters, index));
        if index < *newest {
            // The report is from a stale leader.
            return Ok(());
        }
        *newest = index;
        // A replacement is not growth, so ignore a voter that makes the count even or exceeds the placement.
        let placed = self.most_placed.get(&partition).copied().unwrap_or(0);
        *most = (voters - (1 - voters % 2)).min(placed).max(*most);
        let whole = self.fewest_wanted.unwrap_or(0).min(*most);
        require(voters + (spared as u64).min(whole / 2) >= whole, "VotersStay", || {
            format!("{partition:?} has only {members:?}")
        })
    }
}
