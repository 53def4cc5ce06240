//! Restores the arrival order of the events that continue-as-new carries over.
//!
//! The .NET and Go SDKs group unread events by name, and Java's keeps them in a hash set.

use std::collections::BTreeMap;

use crate::event::{EventKind, HistoryEvent};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::state::State;
use crate::partition::state::history::{Addition, Audience};
use crate::partition::state::instances::Instance;
use crate::rows::Loaded;

/// The first cluster version in which carried events are sorted.
const SORTED_SINCE: u32 = 7;

/// SDKs compare names case-insensitively, and some change their case.
fn content(event: &HistoryEvent) -> Option<(String, &str)> {
    let Some(EventKind::EventRaised(raised)) = &event.kind else { return None };
    Some((raised.name.to_ascii_lowercase(), raised.input.as_deref().unwrap_or_default()))
}

/// Sorts by arrival. `last_turn` is not in the history yet. The worker's order stays if an event is not recognised.
pub(super) fn sort(
    state: &State,
    instance: &Instance,
    last_turn: &Addition,
    carried: &mut Vec<HistoryEvent>,
) -> Loaded<()> {
    let is_long = instance.row.history.is_some_and(|it| it.bytes() > REWIND_BYTES_MAX);
    if carried.len() < 2 || is_long || state.cluster_version < SORTED_SINCE {
        return Ok(());
    }
    let past = state.whole_history(instance)?.into_iter().filter(|(audience, _)| *audience == Audience::All);
    let arrived: Vec<HistoryEvent> = past.map(|(_, event)| event).chain(last_turn.events()).collect();
    let mut positions: BTreeMap<(String, &str), Vec<usize>> = BTreeMap::new();
    for (position, content) in arrived.iter().filter_map(content).enumerate() {
        positions.entry(content).or_default().push(position);
    }
    // Of equal events, the code has read the earliest.
    let found: Option<Vec<usize>> =
        carried.iter().map(|it| positions.get_mut(&content(it)?)?.pop()).collect();
    drop(positions);
    if let Some(found) = found {
        let by_position: BTreeMap<usize, HistoryEvent> = found.into_iter().zip(carried.drain(..)).collect();
        carried.extend(by_position.into_values());
    }
    Ok(())
}
