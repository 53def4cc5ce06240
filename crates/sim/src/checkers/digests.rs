//! StateIsFunctionOfLog: replicas at the same applied entry have the same rows, whether leader or
//! follower, before a crash or after replay, in memory or on disk.

use std::collections::BTreeMap;

use engine::id::{LogId, PartitionId};

use crate::violation::{Violation, require};

/// The state's digest at each position at which a step of some replica ended.
#[derive(Debug, Default)]
pub struct Digests {
    seen: BTreeMap<(PartitionId, LogId), u64>,
}

impl Digests {
    /// Checks the digest of a replica that has applied everything up to `id`.
    pub fn on_digest(
        &mut self,
        partition: PartitionId,
        node: usize,
        id: LogId,
        digest: u64,
    ) -> Result<(), Violation> {
        let first = *self.seen.entry((partition, id)).or_insert(digest);
        require(first == digest, "StateIsFunctionOfLog", || {
            format!("{partition:?} at {id:?} is {digest:016x} on node {node}, elsewhere {first:016x}")
        })
    }
}
