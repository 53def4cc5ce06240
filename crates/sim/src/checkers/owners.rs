//! OneSite: a lease epoch has the same site and app in every partition, and a leader's epoch never
//! decreases. A partition thus never has two owners, and a stale grant cannot restore an old one.

use std::collections::BTreeMap;

use engine::id::{LeaseEpoch, PartitionId};
use partition::dispatch::Owner;

use crate::violation::{Violation, require};

/// Owners by epoch, and the last one of each leadership.
#[derive(Debug, Default)]
pub struct Owners {
    owners: BTreeMap<LeaseEpoch, Owner>,
    last: BTreeMap<(PartitionId, u64), LeaseEpoch>,
}

impl Owners {
    /// Checks the new owner that a partition's leader reports.
    pub fn on_owned(&mut self, partition: PartitionId, term: u64, owner: &Owner) -> Result<(), Violation> {
        let epoch = &owner.epoch;
        let last = self.last.insert((partition, term), *epoch).unwrap_or_default();
        require(last <= *epoch, "OneSite", || {
            format!("{partition:?} falls from lease {last} to {epoch} in term {term}")
        })?;
        // The partition has no owner before its first lease.
        if owner.site.is_empty() {
            return Ok(());
        }
        let first = self.owners.entry(*epoch).or_insert_with(|| owner.clone());
        require(first == owner, "OneSite", || {
            format!(
                "lease {epoch} is {}'s, and {}'s in {partition:?}",
                first.lease_owner(),
                owner.lease_owner()
            )
        })
    }
}
