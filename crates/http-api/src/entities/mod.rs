//! Entities: `routes` has the handlers and `node` queries the partitions.

pub(super) mod calls;
mod node;
pub(super) mod routes;
pub(super) mod signals;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use ::node::lists::{Expression, States};
use api::Entity;
use engine::id::EntityId;
use engine::partition::view::EntitiesFilter;
use runtime::observe::codes;

use super::problem::Problem;
pub(super) use node::{list, show};

/// Selects entities and the details to return.
#[derive(Clone, PartialEq, Eq)]
pub struct EntityFilter {
    /// The filter sent to partitions.
    pub entities: EntitiesFilter,
    /// Whether to include states.
    pub states: States,
    /// Only locked entities, with their lock issues. Only the prefix filter applies.
    pub locked: bool,
    /// The value of `where`.
    pub expression: Option<Arc<Expression>>,
}

/// Cursors hash this text, so it must not change.
impl fmt::Debug for EntityFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {}", self.entities, self.states, self.locked)?;
        self.expression.iter().try_for_each(|it| write!(f, " {it:?}"))
    }
}

/// A page of entities.
#[derive(Debug, Default)]
pub struct EntityPage {
    /// Sorted by partition and ID.
    pub entities: Vec<Entity>,
    /// Position of the next page, or `None` on the last.
    pub next: Option<String>,
    /// Set if the filter has an expression.
    pub scan: Option<api::Scan>,
}

pub(super) fn not_found(id: &EntityId) -> Problem {
    Problem::new(&codes::ENTITY_NOT_FOUND, format!("there is no entity {:?} in this task hub", id.as_str()))
}
