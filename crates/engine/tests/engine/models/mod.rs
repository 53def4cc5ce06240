//! Every order of what can happen in a small world, gone through by a model checker. The machines in it are the
//! real ones, not a copy of their rules.
//!
//! Not here: random orders of longer runs (`random`, and the simulation).

use std::fmt::Debug;
use std::hash::Hash;

use engine::mutants;
use stateright::{Checker, Expectation, HasDiscoveries, Model};

pub(crate) mod lease;
pub(crate) mod seed_sets;
pub(crate) mod serving;

/// Goes through all worlds of a model. An error says by which steps one comes about that must not be.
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
