//! Message deduplication: one cursor per sending partition, and parked messages.
//!
//! A message whose lineage differs from the cursor's is parked as an orphan, neither applied nor
//! dropped, until it is resolved.

use crate::id::PartitionId;
use crate::mutants;
use crate::partition::command::Message;
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Row};
use crate::time::StoredTimestamp;

/// The receive cursor for one sender.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ReceivedRow {
    /// The sender's lineage at its first message.
    #[prost(uint64, tag = "1")]
    pub(crate) lineage: u64,
    /// All messages up to this one have arrived. Invariant: never decreases.
    #[prost(uint64, tag = "2")]
    pub(crate) last: u64,
}

impl Row for ReceivedRow {}

/// A parked message.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OrphanRow {
    #[prost(message, required, tag = "1")]
    pub(crate) message: Message,
    /// The receiver's lineage, as known to the sender.
    #[prost(uint64, tag = "2")]
    pub(crate) to_lineage: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) at: StoredTimestamp,
}

impl Row for OrphanRow {}

impl State<'_> {
    pub(crate) fn received(&self, from: PartitionId) -> Loaded<Option<ReceivedRow>> {
        self.tx.get(&keys::received(from))
    }

    pub(crate) fn set_received(&mut self, from: PartitionId, row: &ReceivedRow) -> Loaded<()> {
        if mutants::active(mutants::DEDUP_CURSOR_NOT_STORED) {
            return Ok(());
        }
        self.tx.put(keys::received(from), row)
    }

    /// Moves the partition's channel to itself to the new lineage. Sender and receiver share their state, so no
    /// message's outcome can be unknown.
    pub(crate) fn follow_own_lineage(&mut self) -> Loaded<()> {
        self.set_channel_lineage(self.meta.id(), self.meta.lineage)
    }

    /// Moves both directions of the channel with `peer` to a lineage, keeping their sequence numbers.
    pub(crate) fn set_channel_lineage(&mut self, peer: PartitionId, lineage: u64) -> Loaded<()> {
        if let Some(row) = self.received(peer)? {
            self.tx.put(keys::received(peer), &ReceivedRow { lineage, ..row })?;
        }
        self.set_receiver_lineage(peer, lineage)
    }

    pub(crate) fn park(
        &mut self,
        from: PartitionId,
        lineage: u64,
        sequence: u64,
        row: &OrphanRow,
    ) -> Loaded<()> {
        let key = keys::orphan(from, lineage, sequence);
        if self.tx.bytes(&key)?.is_some() {
            return Ok(());
        }
        self.meta.orphans += 1;
        self.tx.put(key, row)
    }
}
