//! A queue that serves instances round-robin, and each instance's items in order.
//!
//! An item joins the first future round in which its instance has none. All operations take O(log n).

use std::collections::BTreeMap;
use std::collections::hash_map::Entry;

use super::work_index::{HashedMap, WorkHash, shrink_if_sparse};

/// Identifies an instance. Instances that collide merely share their turn.
pub(super) type Flow = WorkHash;

/// An item's position. The lowest is served next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    round: u64,
    sequence: i64,
}

#[derive(Debug, Default)]
struct Backlog {
    last_round: u64,
    items: usize,
}

#[derive(Debug, Default)]
pub(super) struct FairQueue<T> {
    items: BTreeMap<Place, (T, Option<Flow>)>,
    flows: HashedMap<Backlog>,
    /// The round being served. It takes no new items, so that a stream of new instances cannot prolong it.
    round: u64,
    sequence: i64,
}

impl<T: Copy> FairQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn last(&self) -> Option<T> {
        self.items.last_key_value().map(|(_, (item, _))| *item)
    }

    pub(super) fn push_front(&mut self, item: T) -> Place {
        self.sequence += 1;
        let place = Place { round: 0, sequence: -self.sequence };
        self.items.insert(place, (item, None));
        place
    }

    pub(super) fn push_back(&mut self, item: T, flow: Option<Flow>) -> Place {
        let mut round = self.round + 1;
        if let Some(flow) = flow {
            let backlog = self.flows.entry(flow).or_default();
            round = round.max(backlog.last_round + 1);
            *backlog = Backlog { last_round: round, items: backlog.items + 1 };
        }
        self.sequence += 1;
        let place = Place { round, sequence: self.sequence };
        self.items.insert(place, (item, flow));
        place
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let (place, (item, flow)) = self.items.pop_first()?;
        self.round = self.round.max(place.round);
        self.leave(flow, place);
        Some(item)
    }

    pub(super) fn remove(&mut self, place: Place) {
        if let Some((_, flow)) = self.items.remove(&place) {
            self.leave(flow, place);
        }
    }

    fn leave(&mut self, flow: Option<Flow>, place: Place) {
        let Some(Entry::Occupied(mut entry)) = flow.map(|flow| self.flows.entry(flow)) else { return };
        let backlog = entry.get_mut();
        backlog.items -= 1;
        backlog.last_round -= u64::from(backlog.last_round == place.round);
        if backlog.items == 0 {
            entry.remove();
            shrink_if_sparse(&mut self.flows);
        }
    }
}
