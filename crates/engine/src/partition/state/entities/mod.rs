//! One small row per entity: its incarnation, mailbox position and lock holder.
//!
//! - `mailbox`: pending operations
//! - `locks`: lock holder and waiters
//! - `scheduled`: operations that are not yet due
//!
//! An entity exists only while it has state, a lock or pending items.

pub(crate) mod locks;
pub(crate) mod mailbox;
pub(crate) mod scheduled;

use crate::id::EntityId;
use crate::partition::callers::Request;
use crate::partition::command::{AdvanceEntity, Command, CompleteEntityBatch};
use crate::partition::effect::Effect;
use crate::partition::state::entities::locks::Lock;
use crate::partition::state::queue::QueueHead;
use crate::partition::state::values::ValueRow;
use crate::partition::state::{State, keys};
use crate::payload;
use crate::rows::{Loaded, Row};
use crate::time::StoredTimestamp;

/// The stored row.
#[expect(clippy::struct_excessive_bools, reason = "two cascades, each under way or not")]
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EntityRow {
    /// Keys this incarnation's state, mailbox and lock requests. Invariant: never reused.
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    /// Keys the `ahead` queue. Invariant: never reused.
    #[prost(uint64, tag = "2")]
    pub(crate) ahead_number: u64,
    /// 32 hex digits, different in each incarnation.
    #[prost(string, tag = "3")]
    pub(crate) execution: String,
    #[prost(message, optional, tag = "4")]
    pub(crate) modified: Option<StoredTimestamp>,
    /// The batch that is due next, from 1.
    #[prost(uint64, tag = "5")]
    pub(crate) turn: u64,
    /// Distinguishes a duplicate of the last accepted result from a stale one.
    #[prost(message, optional, tag = "6")]
    pub(crate) answered: Option<AnsweredBatch>,
    /// Queued operations and lock requests. Invariant: the head is not a lock request if the entity is unlocked, is not
    /// advancing and has nothing in `ahead`.
    #[prost(message, optional, tag = "7")]
    pub(crate) waiting: Option<QueueHead>,
    /// The lock holder's operations, which precede `waiting`.
    #[prost(message, optional, tag = "8")]
    pub(crate) ahead: Option<QueueHead>,
    #[prost(message, optional, tag = "9")]
    pub(crate) lock: Option<Lock>,
    /// Bytes of the state, which is in a row of its own; absent: it has none.
    #[prost(uint32, optional, tag = "10")]
    pub(crate) state_bytes: Option<u32>,
    /// Why no worker can run its batch. The entity is stuck until it is resumed.
    #[prost(string, optional, tag = "11")]
    pub(crate) stuck: Option<String>,
    /// Cancelled lock requests at the head remain to be skipped.
    #[prost(bool, tag = "12")]
    pub(crate) advancing: bool,
    /// Calls remain to be failed; only the holder's if the entity is locked. Invariant: implies `stuck`.
    #[prost(bool, tag = "13")]
    pub(crate) sifting: bool,
    /// Queued items that a deletion has yet to discard.
    #[prost(uint32, tag = "14")]
    pub(crate) discarding: u32,
    /// The last signals and calls that had a credential, newest first.
    #[prost(message, repeated, tag = "15")]
    pub(crate) requests: Vec<Request>,
}

impl Row for EntityRow {}

/// The token of the last accepted result.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct AnsweredBatch {
    #[prost(uint64, tag = "1")]
    turn: u64,
    #[prost(uint64, tag = "2")]
    lease: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

impl AnsweredBatch {
    pub(crate) fn of(command: &CompleteEntityBatch) -> Self {
        Self { turn: command.turn, lease: command.epoch.lease, term: command.epoch.term }
    }
}

/// A row with its id, loaded to be read or changed.
#[derive(Debug, Clone)]
pub(crate) struct Entity {
    pub(crate) id: EntityId,
    pub(crate) row: EntityRow,
}

impl Entity {
    /// The number of queued items.
    pub(crate) fn backlog(&self) -> u32 {
        length(self.row.ahead).saturating_add(length(self.row.waiting))
    }

    /// Whether a batch is ready for dispatch.
    pub(crate) fn has_batch(&self) -> bool {
        let row = &self.row;
        let ready = if row.lock.is_some() { length(row.ahead) } else { self.backlog() };
        ready > 0 && row.stuck.is_none() && !row.advancing && row.discarding == 0
    }

    /// Whether a paged pass over its mailbox is unfinished.
    pub(crate) fn is_scanning(&self) -> bool {
        self.row.advancing || self.row.sifting || self.row.discarding > 0
    }

    /// Whether the entity is empty and can be removed.
    pub(crate) fn is_over(&self) -> bool {
        self.row.state_bytes.is_none() && self.row.lock.is_none() && self.backlog() == 0
    }
}

pub(crate) fn length(queue: Option<QueueHead>) -> u32 {
    queue.map_or(0, |queue| queue.length())
}

impl State<'_> {
    /// Loads an entity, if it exists.
    pub(crate) fn entity(&self, id: &EntityId) -> Loaded<Option<Entity>> {
        Ok(self.tx.get(&keys::entity(id))?.map(|row| Entity { id: id.clone(), row }))
    }

    /// As [`Self::entity`], for an id that came in a command or message.
    pub(crate) fn entity_named(&self, text: &str) -> Loaded<Option<Entity>> {
        EntityId::parse(text).map_or(Ok(None), |id| self.entity(&id))
    }

    /// Loads the entity, or creates one without storing it yet.
    pub(crate) fn entity_or_new(&mut self, id: &EntityId) -> Loaded<Entity> {
        if let Some(entity) = self.entity(id)? {
            return Ok(entity);
        }
        let task = self.next_task();
        let row = EntityRow {
            number: self.meta.take_number(),
            ahead_number: self.meta.take_number(),
            execution: task.execution(id.as_str()),
            modified: Some(self.at.into()),
            turn: 1,
            ..EntityRow::default()
        };
        Ok(Entity { id: id.clone(), row })
    }

    /// Finishes a change: grants the lock to the next waiter, stores the entity or removes it if empty, and offers its
    /// batch if there is one.
    pub(crate) fn settle(&mut self, mut entity: Entity) -> Loaded<()> {
        self.hand_on_lock(&mut entity)?;
        let key = keys::entity(&entity.id);
        if entity.is_over() {
            if entity.row.stuck.is_some() {
                self.meta.stuck_entities = self.meta.stuck_entities.saturating_sub(1);
            }
            return self.tx.remove(key);
        }
        self.tx.put(key, &entity.row)?;
        if entity.is_scanning() {
            let entity = entity.id.as_str().to_owned();
            self.effect(Effect::follow_up(Command::AdvanceEntity(AdvanceEntity { entity })));
        } else if entity.has_batch() {
            self.effect(Effect::OfferBatch { entity: entity.id });
        }
        Ok(())
    }

    /// Sets the entity's state, or removes it.
    pub(crate) fn set_state(&mut self, entity: &mut Entity, state: Option<String>) -> Loaded<()> {
        entity.row.modified = Some(self.at.into());
        let key = keys::entity_state(entity.row.number);
        let bytes = state.as_deref().map(payload::text_bytes);
        let had_state = std::mem::replace(&mut entity.row.state_bytes, bytes).is_some();
        match state {
            Some(state) => self.tx.put(key, &ValueRow { text: Some(state), ..ValueRow::default() }),
            None if had_state => self.tx.remove(key),
            None => Ok(()),
        }
    }
}
