//! What backup and restore read from log entries and from staged rows.

use super::{Maintain, Operation};
use crate::id::PartitionId;
use crate::partition::state::dedup::ReceivedRow;
use crate::partition::state::keys;
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::timers::DueRow;
use crate::rows::{Key, KeyBuilder, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// The few fields of an encoded [`Entry`](crate::partition::command::Entry) that archiving needs. Decoding skips the rest.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EntryHeader {
    /// Absent in Raft's own entries.
    #[prost(message, optional, tag = "1")]
    pub at: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "50")]
    received: Option<Author>,
    #[prost(message, optional, tag = "51")]
    acknowledged: Option<Author>,
    #[prost(message, optional, tag = "90")]
    maintain: Option<Maintain>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Author {
    #[prost(uint32, tag = "1")]
    from: u32,
    #[prost(uint64, tag = "6")]
    from_index: u64,
}

impl EntryHeader {
    /// The log position in a partition that a consistent cut must contain if it contains this entry.
    pub fn dependency(&self) -> Option<(PartitionId, u64)> {
        self.received.or(self.acknowledged).map(|author| (PartitionId(author.from), author.from_index))
    }

    /// The operation, if this is a maintenance entry.
    pub fn operation(&self) -> Option<&Operation> {
        self.maintain.as_ref()?.operation.as_ref()
    }
}

/// Message sequence numbers between a partition and one peer.
///
/// A cut is consistent if, for every sender and receiver, `acknowledged <= received <= sent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// The last message put in the outbox for the peer.
    pub sent: u64,
    /// The last message that the peer has acknowledged.
    pub acknowledged: u64,
    /// The last message received from the peer.
    pub received: u64,
}

/// The message cursors for `peer`.
pub fn channel(rows: &WorkingSet, peer: PartitionId) -> Result<Channel, Needs> {
    let tx = Transaction::new(rows);
    let outbox: OutboxCursor = tx.get(&keys::outbox_cursor(peer))?.unwrap_or_default();
    let received: ReceivedRow = tx.get(&keys::received(peer))?.unwrap_or_default();
    Ok(Channel { sent: outbox.last, acknowledged: outbox.acknowledged, received: received.last })
}

/// Whether the state digest covers the row with this key.
pub fn is_in_digest(key: &[u8]) -> bool {
    key != [keys::META]
}

/// A timer or scheduled start that fires as soon as the partition runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverdueTimer {
    /// Cursor for the next page.
    pub key: Key,
    /// The instance that set it.
    pub instance: String,
    /// When it should have fired.
    pub due: Timestamp,
}

/// A page of the timers that are due before `now`, earliest first.
pub fn overdue_timers(
    rows: &WorkingSet,
    now: Timestamp,
    after: Option<&Key>,
    limit: usize,
) -> Result<Vec<OverdueTimer>, Needs> {
    let table = KeyBuilder::table(keys::TIMER_DUE);
    let from = after.map_or_else(|| table.clone().key(), Key::next);
    let page = Transaction::new(rows).range(&Range { from, to: table.time(now).key(), limit })?;
    let timer = |(key, bytes)| {
        let row: DueRow = decode(&bytes);
        OverdueTimer { key, instance: row.instance, due: row.due.into() }
    };
    Ok(page.into_iter().map(timer).collect())
}
