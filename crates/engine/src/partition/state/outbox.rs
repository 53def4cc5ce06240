//! Messages to other partitions and to this one, retained until acknowledged.
//!
//! The `partition` crate sends them, and `dedup` drops duplicates on arrival.

use bytes::Bytes;
use prost::Message as _;

use crate::id::{InstanceId, PartitionId};
use crate::limits;
use crate::mutants;
use crate::partition::command::{Message, MessageBody};
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Row};

impl Row for Message {}

/// The send cursor for one receiver.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutboxCursor {
    /// The last allocated sequence number. Invariant: rows are contiguous from `acknowledged + 1` to `last`.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) acknowledged: u64,
    /// The receiver's lineage, from its first acknowledgement or its recovery; 0: none yet.
    #[prost(uint64, tag = "3")]
    pub(crate) lineage: u64,
}

impl Row for OutboxCursor {}

impl OutboxCursor {
    pub(crate) fn is_outstanding(&self) -> bool {
        self.acknowledged < self.last
    }
}

impl State<'_> {
    /// Addresses a message to the partition of `target`.
    pub(crate) fn send(&mut self, target: &InstanceId, body: MessageBody) -> Loaded<()> {
        self.send_to(target.partition(self.meta.partitions), body)
    }

    pub(crate) fn send_to(&mut self, to: PartitionId, body: MessageBody) -> Loaded<()> {
        let key = keys::outbox_cursor(to);
        if self.tx.rows_changed() >= limits::CASCADE_ROWS_MAX && self.tx.bytes(&key).is_err() {
            self.want_outbox_cursors()?;
        }
        let mut cursor: OutboxCursor = self.tx.get(&key)?.unwrap_or_default();
        cursor.last += 1;
        if mutants::active(mutants::OUTBOX_DELETED_BEFORE_ACKNOWLEDGEMENT) && cursor.last > 1 {
            self.tx.remove(keys::outbox(to, cursor.last - 1))?;
        }
        let message = Message { body: Some(body) };
        self.tx.insert_bytes(keys::outbox(to, cursor.last), Bytes::from(message.encode_to_vec()));
        self.send_effect(to, cursor.last);
        self.tx.put(key, &cursor)
    }

    /// Prefetches all cursors, so that an expensive entry does not restart for each partition that it sends to.
    pub(crate) fn want_outbox_cursors(&self) -> Loaded<()> {
        self.tx.want((0..self.meta.partitions).map(|to| keys::outbox_cursor(PartitionId(to))))
    }

    /// What this entry has put into the outbox of partition 0.
    #[cfg(test)]
    pub(crate) fn sent_messages(&self) -> Vec<MessageBody> {
        let rows = (1..).map(|sequence| self.tx.get::<Message>(&keys::outbox(PartitionId(0), sequence)));
        rows.map_while(|row| row.ok().flatten()).filter_map(|message| message.body).collect()
    }

    pub(crate) fn outbox_cursor(&self, to: PartitionId) -> Loaded<OutboxCursor> {
        Ok(self.tx.get(&keys::outbox_cursor(to))?.unwrap_or_default())
    }

    /// Records the receiver's new lineage, in which it still has the messages that it received.
    pub(super) fn set_receiver_lineage(&mut self, to: PartitionId, lineage: u64) -> Loaded<()> {
        let key = keys::outbox_cursor(to);
        match self.tx.get::<OutboxCursor>(&key)? {
            Some(cursor) => self.tx.put(key, &OutboxCursor { lineage, ..cursor }),
            None => Ok(()),
        }
    }

    /// Deletes messages through `upto`, which the cursor must have allocated.
    pub(crate) fn acknowledge(&mut self, to: PartitionId, mut cursor: OutboxCursor, upto: u64) -> Loaded<()> {
        let sequences = cursor.acknowledged + 1..=upto;
        self.tx.want(sequences.clone().map(|sequence| keys::outbox(to, sequence)))?;
        for sequence in sequences {
            self.tx.remove(keys::outbox(to, sequence))?;
        }
        cursor.acknowledged = upto;
        self.tx.put(keys::outbox_cursor(to), &cursor)
    }
}
