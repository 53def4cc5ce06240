//! Entities in the API: what they are, who holds them, what waits for them, and signals.
//!
//! `routes` are the handlers, `node` asks the partitions, `troubles` looks at locks for a node's status. Not here:
//! the paths of Durable Functions (`functions`), which show less.

mod node;
pub(super) mod routes;
#[cfg(test)]
pub(super) mod tests;

use std::fmt;

use api::Entity;
use engine::id::EntityId;
use engine::partition::view::EntitiesFilter;
use server::lists::States;
use server::observe::codes;

use super::problem::Problem;

pub(super) use node::{list, show};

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
