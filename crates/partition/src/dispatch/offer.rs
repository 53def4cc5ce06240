//! Offers of work, and their outcomes.
//!
//! An offer holds only names and ids, because a hundred thousand may be queued. The payload is built when a
//! worker has a free slot.

use engine::id::{EntityId, InstanceId, PartitionId, Text};
use engine::partition::command::ActivityKey;

use super::tenancy::Tenancy;

/// One piece of work that a worker can do.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// The next turn of an instance, whichever that is when it is built.
    Turn { instance: InstanceId },
    /// One scheduled activity.
    Activity { key: ActivityKey },
    /// The next batch of an entity, whichever that is when it is built.
    Batch { entity: EntityId },
}

impl Work {
    /// Which kind of worker slot it takes.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Turn { .. } => Kind::Turn,
            Self::Activity { .. } => Kind::Activity,
            Self::Batch { .. } => Kind::Batch,
        }
    }

    pub(super) fn name(&self) -> WorkName<'_> {
        match self {
            Self::Turn { instance } => WorkName::turn(instance),
            Self::Activity { key } => WorkName::activity(key),
            Self::Batch { entity } => WorkName::batch(entity.as_instance()),
        }
    }
}

/// The term, index and ordinal of an [`ActivityKey`]. Zero for other work.
pub(super) type Position = (u64, u64, u32);

/// A borrowed [`Work`], for look-ups without allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WorkName<'a> {
    pub(super) kind: Kind,
    pub(super) position: Position,
    pub(super) instance: &'a str,
}

impl<'a> WorkName<'a> {
    pub(super) fn turn(instance: &'a InstanceId) -> Self {
        Self { kind: Kind::Turn, position: Position::default(), instance: instance.as_str() }
    }

    pub(super) fn activity(key: &'a ActivityKey) -> Self {
        Self {
            kind: Kind::Activity,
            position: (key.term, key.index, key.ordinal),
            instance: key.instance.as_str(),
        }
    }

    pub(super) fn batch(entity: &'a InstanceId) -> Self {
        Self { kind: Kind::Batch, ..Self::turn(entity) }
    }
}

/// The kinds of slots a worker has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Kind {
    /// Orchestrator turns.
    Turn,
    Activity,
    /// Entity batches.
    Batch,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Turn, Self::Activity, Self::Batch];
}

/// Work, the partition it belongs to, and what a worker must have registered to take it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// The partition that offers it.
    pub partition: PartitionId,
    pub work: Work,
    /// The name of the orchestration, activity or entity.
    pub name: Text,
    /// Its version; an activity without one has its orchestration's. Empty: none.
    pub version: Text,
    /// Set if tags order the hub's work.
    pub tenancy: Option<Box<Tenancy>>,
}

/// The partition's verdict on a completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// `Reply::Done`: the completion was applied, and this work is done.
    Accepted,
    /// Any other reply, including `Reply::Unchanged`: the completion was rejected or a duplicate. The current
    /// holder keeps the work.
    Refused,
    /// The worker's code does not match the history, so the turn is still due.
    Held,
}

/// One value for each [`Kind`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PerKind<T> {
    /// For orchestrator turns.
    pub turns: T,
    pub activities: T,
    /// For entity batches.
    pub batches: T,
}

impl<T> PerKind<T> {
    /// The value of `kind`.
    pub fn of(&self, kind: Kind) -> &T {
        match kind {
            Kind::Turn => &self.turns,
            Kind::Activity => &self.activities,
            Kind::Batch => &self.batches,
        }
    }

    /// The value of `kind`, mutably.
    pub fn of_mut(&mut self, kind: Kind) -> &mut T {
        match kind {
            Kind::Turn => &mut self.turns,
            Kind::Activity => &mut self.activities,
            Kind::Batch => &mut self.batches,
        }
    }
}

/// Work of one name and version that is waiting.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Queue {
    /// Turns, activities or entity batches.
    pub kind: Kind,
    pub name: String,
    /// Their version, or "".
    pub version: String,
    /// The number of waiting items.
    pub waiting: usize,
    /// Whether any connected worker takes them at all.
    pub taken: bool,
}
