//! Logs the events that continue-as-new carries over by their positions, because the execution already holds them.
//!
//! This also restores their order of arrival: the .NET and Go SDKs group unread events by name, and Java's keeps them
//! in a hash set.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::event::{ActionKind, EventKind, HistoryEvent};
use crate::id::LogId;
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::apply::actions::CONTINUED_AS_NEW;
use crate::partition::apply::complete_orchestration_turn::consumed_items;
use crate::partition::command::CompleteOrchestrationTurn;
use crate::partition::state::State;
use crate::partition::state::history::{Addition, Audience};
use crate::partition::state::instances::Instance;
use crate::payload::packed::plain;
use crate::rows::{Loaded, Needs, WorkingSet};
use crate::time::Timestamp;

/// The first cluster version with [`CarriedEvents`], and in which an instance records that it carries events over.
pub(super) const CARRIED_SINCE: u32 = 7;

/// The carried-over events, among the external events that the execution has received up to the end of its last turn.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CarriedEvents {
    /// Ascending positions, in pairs: the first of a range, and the one after its last.
    #[prost(uint32, repeated, tag = "1")]
    pub ranges: Vec<u32>,
}

impl CarriedEvents {
    /// For the leader, before it logs a turn. `None` if the turn is stale, or carries no event or an unknown one.
    pub fn find(
        rows: &WorkingSet,
        cluster_version: u32,
        turn: &CompleteOrchestrationTurn,
    ) -> Result<Option<Self>, Needs> {
        let carried = turn.actions.iter().find_map(|action| match &action.kind {
            Some(ActionKind::CompleteOrchestration(end)) if end.orchestration_status == CONTINUED_AS_NEW => {
                Some(&end.carryover_events)
            }
            _ => None,
        });
        let Some(carried) = carried.filter(|it| !it.is_empty() && cluster_version >= CARRIED_SINCE) else {
            return Ok(None);
        };
        // The changes to this state are discarded.
        let mut state = State::begin(rows, LogId::default(), Timestamp::ZERO)?;
        let instance = state.instance_named(&turn.instance)?.filter(|it| {
            it.row.execution == turn.execution
                && it.row.turn == turn.turn
                && it.row.history.unwrap_or_default().bytes() <= REWIND_BYTES_MAX
        });
        let Some(mut instance) = instance else { return Ok(None) };
        let (consumed, mut last_turn) = (consumed_items(&state, &instance, turn)?, Addition::default());
        for event in state.take_inbox(&mut instance, consumed)? {
            last_turn.push_bytes(&event);
        }
        Ok(Self::among(&received(&state, &instance, &last_turn)?, carried))
    }

    /// Puts these positions in place of the events for which they were found.
    pub fn replace_in(self, turn: &mut CompleteOrchestrationTurn) {
        for action in &mut turn.actions {
            if let Some(ActionKind::CompleteOrchestration(end)) = &mut action.kind {
                end.carryover_events.clear();
            }
        }
        turn.carried = Some(Box::new(self));
    }

    fn among(received: &[HistoryEvent], carried: &[HistoryEvent]) -> Option<Self> {
        let mut positions: BTreeMap<(String, Cow<'_, str>), Vec<u32>> = BTreeMap::new();
        for (position, event) in (0..).zip(received) {
            positions.entry(content(event)?).or_default().push(position);
        }
        // Of equal events, the code has read the earliest.
        let mut found: Vec<u32> =
            carried.iter().map(|it| positions.get_mut(&content(it)?)?.pop()).collect::<Option<_>>()?;
        found.sort_unstable();
        let runs = found.chunk_by(|position, next| position + 1 == *next);
        Some(Self {
            ranges: runs.filter_map(|run| Some([*run.first()?, run.last()? + 1])).flatten().collect(),
        })
    }

    /// The events at these positions. `last_turn` is not in the history yet.
    pub(super) fn events(
        &self,
        state: &State,
        instance: &Instance,
        last_turn: &Addition,
    ) -> Loaded<Vec<HistoryEvent>> {
        let is_carried = |position: u32| self.ranges.partition_point(|bound| *bound <= position) % 2 == 1;
        let numbered = (0..).zip(received(state, instance, last_turn)?);
        Ok(numbered.filter(|it| is_carried(it.0)).map(|it| it.1).collect())
    }
}

/// SDKs compare names case-insensitively, and some change their case.
fn content(event: &HistoryEvent) -> Option<(String, Cow<'_, str>)> {
    let Some(EventKind::EventRaised(raised)) = &event.kind else { return None };
    Some((raised.name.to_ascii_lowercase(), plain(raised.input.as_deref().unwrap_or_default())))
}

/// The external events that the execution's worker has seen, in order.
fn received(state: &State, instance: &Instance, last_turn: &Addition) -> Loaded<Vec<HistoryEvent>> {
    let past = state.whole_history(instance)?.into_iter().filter(|(audience, _)| *audience == Audience::All);
    let events = past.map(|(_, event)| event).chain(last_turn.events());
    Ok(events.filter(|it| matches!(it.kind, Some(EventKind::EventRaised(_)))).collect())
}
