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
    /// And those that were placed without a damaged one.
    given_up: BTreeSet<PartitionId>,
    /// Replicas of each partition, at any time.
    fewest_wanted: Option<u64>,
    /// The most nodes that a move was to put each on.
    most_placed: BTreeMap<PartitionId, u64>,
    /// How far each has grown, and as of which entry.
    most_voters: BTreeMap<PartitionId, (u64, u64)>,
}

impl Grants {
    /// A partition has confirmed that it has an epoch.
    pub fn on_raised(&mut self, partition: PartitionId, epoch: LeaseEpoch) {
        let raised = self.raised.entry(partition).or_default();
        *raised = epoch.max(*raised);
    }

    /// The catalog says that an epoch is granted.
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

    /// The hub is to have so many replicas of each partition.
    pub fn on_wanted(&mut self, replicas: u64) {
        self.fewest_wanted = Some(self.fewest_wanted.unwrap_or(replicas).min(replicas));
    }

    /// A move to so many nodes is asked for.
    pub fn on_moved(&mut self, partition: PartitionId, nodes: usize) {
        let most = self.most_placed.entry(partition).or_default();
        *most = (nodes as u64).max(*most);
    }

    /// A damaged replica is to go before another comes.
    pub fn on_given_up(&mut self, partition: PartitionId) {
        self.given_up.insert(partition);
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
            + usize::from(self.given_up.contains(&partition));
        let voters = members.voters.len() as u64;
        let (most, newest) = self.most_voters.entry(partition).or_insert((voters, index));
        if index < *newest {
            // It leads no more, and does not know.
            return Ok(());
        }
        *newest = index;
        // It has not grown by one that takes another's place: to an even number, or beyond what was placed.
        let placed = self.most_placed.get(&partition).copied().unwrap_or(0);
        *most = (voters - (1 - voters % 2)).min(placed).max(*most);
        let whole = self.fewest_wanted.unwrap_or(0).min(*most);
        require(voters + (spared as u64).min(whole / 2) >= whole, "VotersStay", || {
            format!("{partition:?} has only {members:?}")
        })
    }
}
