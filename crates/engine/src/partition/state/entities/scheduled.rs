//! Scheduled entity operations, keyed by due time, and the entities that may not signal themselves.
//!
//! The entity need not exist yet. The `partition` crate waits for the earliest due time.

use crate::partition::command::EntityOperation;
use crate::partition::effect::Effect;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// The stored row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ScheduledRow {
    #[prost(message, required, tag = "1")]
    pub(crate) due: StoredTimestamp,
    #[prost(message, required, tag = "2")]
    pub(crate) operation: EntityOperation,
}

impl Row for ScheduledRow {}

/// Marks a stopped entity. It outlives the entity's row, which exists only while there is state or work.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct StoppedRow {
    #[prost(message, required, tag = "1")]
    since: StoredTimestamp,
}

impl Row for StoppedRow {}

impl State<'_> {
    pub(crate) fn is_stopped(&self, entity: &str) -> Loaded<bool> {
        Ok(self.tx.bytes(&keys::stopped(entity))?.is_some())
    }

    /// Returns whether that is a change.
    pub(crate) fn set_stopped(&mut self, entity: &str, is_stopped: bool) -> Loaded<bool> {
        match (self.is_stopped(entity)?, is_stopped) {
            (false, true) => self.tx.put(keys::stopped(entity), &StoppedRow { since: self.at.into() })?,
            (true, false) => self.tx.remove(keys::stopped(entity))?,
            (true, true) | (false, false) => return Ok(false),
        }
        Ok(true)
    }

    /// Removes those of these operations that are still scheduled for the entity. Returns whether there were any.
    pub(crate) fn cancel_operations(&mut self, entity: &str, listed: &[bytes::Bytes]) -> Loaded<bool> {
        let listed = listed.iter().filter(|key| key.first() == Some(&keys::SCHEDULED));
        let listed = listed.map(|key| Key::from_bytes(key.clone()));
        self.tx.want(listed.clone())?;
        let mut found = false;
        for key in listed {
            if self.tx.get::<ScheduledRow>(&key)?.is_some_and(|row| row.operation.entity == entity) {
                self.tx.remove(key)?;
                found = true;
            }
        }
        Ok(found)
    }

    /// Keeps an operation until it is due.
    pub(crate) fn schedule_operation(&mut self, due: Timestamp, operation: EntityOperation) {
        let task = self.next_task();
        let row = ScheduledRow { due: due.into(), operation };
        self.tx.insert(keys::scheduled(due, task), &row);
        self.effect(Effect::WakeAt(due));
    }

    /// The first operations due before `to`.
    pub(crate) fn due_operations(&self, to: Timestamp, limit: usize) -> Loaded<Vec<(Key, ScheduledRow)>> {
        let prefix = KeyBuilder::table(keys::SCHEDULED);
        let range = Range { from: prefix.clone().key(), to: prefix.time(to).key(), limit };
        Ok(self.tx.range(&range)?.into_iter().map(|(key, row)| (key, decode(&row))).collect())
    }

    /// The earliest due time at or after `from`.
    pub(crate) fn next_due_operation(&self, from: Timestamp) -> Loaded<Option<Timestamp>> {
        let prefix = KeyBuilder::table(keys::SCHEDULED);
        let range = Range { from: prefix.clone().time(from).key(), to: prefix.end(), limit: 1 };
        let first = self.tx.range(&range)?;
        Ok(first.first().map(|(_, row)| decode::<ScheduledRow>(row).due.into()))
    }
}
