//! Model checks that explore every interleaving of a small configuration, using the production state machines.
//!
//! `random` and the simulator cover longer runs in random order.

use std::fmt::Debug;
use std::hash::Hash;

use engine::mutants;
use stateright::{Checker, Expectation, HasDiscoveries, Model};

pub(crate) mod lease;
pub(crate) mod seed_sets;
pub(crate) mod serving;

/// Explores all states of a model. An error lists the steps that lead to a violation.
fn explore<M>(model: M) -> Result<impl Checker<M>, String>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync + 'static,
    M::Action: Clone + PartialEq + Debug,
{
    let checked = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    for property in checked.model().properties() {
        match (property.expectation, checked.discovery(property.name)) {
            (Expectation::Sometimes, None) => return Err(format!("never: {}", property.name)),
            (Expectation::Always | Expectation::Eventually, Some(path)) => {
                return Err(format!("not true: {}, after {:?}", property.name, path.into_actions()));
            }
            (Expectation::Sometimes | Expectation::Always | Expectation::Eventually, _) => {}
        }
    }
    Ok(checked)
}

/// The seeded bug of the thread that made a model. The checker has a thread of its own.
#[derive(Debug, Clone, Copy)]
struct Bug(Option<&'static str>);

impl Bug {
    fn here() -> Self {
        Self(mutants::ALL.iter().copied().find(|name| mutants::active(name)))
    }

    fn switch_on(self) {
        #[cfg(debug_assertions)]
        mutants::activate(self.0).unwrap();
        #[cfg(not(debug_assertions))]
        assert_eq!(self.0, None);
    }
}
