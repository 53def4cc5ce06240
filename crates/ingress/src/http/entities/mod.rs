//! Entities in the API: what they are, who holds them, what waits for them, and signals.
//!
//! `routes` are the handlers, `node` asks the partitions, `troubles` looks at locks for a node's status. Not here:
//! the paths of Durable Functions (`functions`), which show less.

mod node;
pub(super) mod routes;
#[cfg(test)]
pub(super) mod tests;
mod troubles;

use std::fmt;

use engine::id::EntityId;
use engine::partition::view::EntitiesFilter;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

pub(super) use node::{list, show};
pub use troubles::HubLocks;
pub(super) use troubles::judge;

use server::lists::States;
use server::observe::codes;

use super::problem::Problem;

/// A page of a task hub's entities.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct EntityList {
    /// Version of this shape.
    pub schema: u32,
    /// In order of partition and id.
    pub entities: Vec<Entity>,
    /// Give it back as `cursor` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An entity.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Entity {
    /// `@name@key`.
    pub id: String,
    /// What workers register it by.
    pub name: String,
    /// Which entity of that name.
    pub key: String,
    /// The partition it is in.
    pub partition: u32,
    /// When it last changed.
    pub modified_at: String,
    /// Operations and lock requests that wait.
    pub backlog: u32,
    /// Who uses it alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locked_by: Option<EntityLock>,
    /// Why no worker can run it: it is held until somebody resumes it, and its calls fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
    /// Bytes of its state; absent where it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_bytes: Option<u32>,
    /// Its state, where it was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub state: Option<Box<RawValue>>,
}

/// A lock that is held.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct EntityLock {
    /// The orchestration.
    pub instance: String,
    /// Its execution: the lock ends with it.
    pub execution: String,
    /// Since when.
    pub since: String,
    /// The orchestrations that wait for it; only in a list of locked entities.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub waiting: Vec<String>,
    /// Why it would never be given back; only in a list of locked entities.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub troubles: Vec<LockTrouble>,
    /// The code of each trouble, for `outlast explain`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub codes: Vec<String>,
}

/// What is wrong with a lock. Neither can come about but by data that were lost or restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LockTrouble {
    /// Its holder has ended. For a moment that is so of every lock; `CleanEntityStorage` takes one that stays.
    Orphaned,
    /// Its holder waits, directly or through others, for orchestrations that wait for each other: terminate one.
    Deadlock,
}

impl LockTrouble {
    pub(super) const ALL: [Self; 2] = [Self::Orphaned, Self::Deadlock];

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Orphaned => "orphaned",
            Self::Deadlock => "deadlock",
        }
    }

    fn code(self) -> &'static codes::Code {
        match self {
            Self::Orphaned => &codes::ORPHANED_LOCK,
            Self::Deadlock => &codes::DEADLOCK,
        }
    }
}

/// Which entities of a hub are asked for, and what of them.
#[derive(Clone, PartialEq, Eq)]
pub struct EntityFilter {
    /// Which.
    pub entities: EntitiesFilter,
    /// Whether their states are wanted.
    pub states: States,
    /// Only those that are locked, with what is wrong with their locks; of the filter only the prefix counts then.
    pub locked: bool,
}

/// Names a list in its cursors.
impl fmt::Debug for EntityFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {}", self.entities, self.states, self.locked)
    }
}

/// A page of entities and where the next one begins.
#[derive(Debug, Default)]
pub struct EntityPage {
    /// The entities.
    pub entities: Vec<Entity>,
    /// What to ask for the next page with; `None` on the last one.
    pub next: Option<String>,
}

/// There is no such entity.
pub(super) fn not_found(id: &EntityId) -> Problem {
    Problem::new(&codes::ENTITY_NOT_FOUND, format!("there is no entity {:?} in this task hub", id.as_str()))
}
