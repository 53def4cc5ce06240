//! Replays waiting instances after their hub's workers have changed.
//!
//! Python and Java can answer a turn from incompatible code as if it were still waiting. That turn consumes its events,
//! and nothing may wake the instance again. A turn without actions therefore leaves the instance *unconfirmed*, in a
//! queue. When workers change, the leader gives each queued instance a turn without events. Matching code answers it
//! with the actions that are missing, usually none.

use std::time::Duration;

use crate::event::{EventKind, Generic};
use crate::partition::apply::event;
use crate::partition::command::{CompleteOrchestrationTurn, QUIRKS_SINCE};
use crate::partition::effect::Reply;
use crate::partition::state::history::Addition;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::{State, keys};
use crate::rows::{KeyBuilder, Loaded, Range, Row, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// Instances per command. The leader paces the commands, so that replays do not crowd out other work.
const PAGE: usize = 16;
/// The first recheck after this time is the last.
const RECHECKED_FOR: Duration = Duration::from_secs(24 * 3_600);

/// Rechecks the next page of a pass over the queue. The reply is `Unchanged` once the pass is complete.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Recheck {
    /// Extends the pass to all instances that are queued now.
    #[prost(bool, tag = "1")]
    pub begins: bool,
}

/// Part of the row of an instance whose last turn did nothing.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Unconfirmed {
    /// The last turn that was not a recheck.
    #[prost(message, required, tag = "1")]
    since: StoredTimestamp,
    /// Its key in the queue; 0 while the due turn is a recheck.
    #[prost(uint64, tag = "2")]
    pub(crate) place: u64,
    /// A recheck may end the execution, because an external event has had no effect yet or an operator has agreed.
    #[prost(bool, tag = "3")]
    pub(crate) may_end: bool,
}

impl Unconfirmed {
    pub(crate) fn is_rechecking(self) -> bool {
        self.place == 0
    }

    /// Keeps only whether it is queued.
    pub(super) fn without_place(self) -> Self {
        Self { place: self.place.min(1), ..self }
    }
}

/// An entry of the queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct UnconfirmedRow {
    #[prost(string, tag = "1")]
    instance: String,
}

impl Row for UnconfirmedRow {}

/// Queues the instance if its turn did nothing. `turn_events` are those that it consumed.
pub(super) fn after_turn(
    state: &mut State,
    instance: &mut Instance,
    turn: &CompleteOrchestrationTurn,
    turn_events: &Addition,
) -> Loaded<()> {
    let before = remove(state, instance)?;
    // A first turn has no history to differ from, and an activity's result will cause another turn.
    let is_doubtful = turn.actions.is_empty() && turn.turn > 1 && instance.row.open_activities == 0;
    let is_silent =
        state.cluster_version >= QUIRKS_SINCE && turn.quirks.is_some_and(|it| it.may_stop_silently);
    if !(is_doubtful && is_silent) {
        return Ok(());
    }
    let since = before.filter(|it| it.is_rechecking()).map_or(state.at.into(), |it| it.since);
    if state.at.since(Timestamp::from(since)) <= RECHECKED_FOR {
        let may_end = before.is_some_and(|it| it.may_end)
            || turn_events.events().any(|it| matches!(it.kind, Some(EventKind::EventRaised(_))));
        enqueue(state, instance, Unconfirmed { since, place: 0, may_end });
    }
    Ok(())
}

fn enqueue(state: &mut State, instance: &mut Instance, unconfirmed: Unconfirmed) {
    let place = state.meta.take_number();
    state.tx.insert(keys::unconfirmed(place), &UnconfirmedRow { instance: instance.id.as_str().to_owned() });
    instance.row.unconfirmed = Some(Unconfirmed { place, ..unconfirmed });
}

/// Continues the state that the instance had in another partition.
pub(super) fn adopt(state: &mut State, instance: &mut Instance, unconfirmed: Unconfirmed) {
    instance.row.unconfirmed = Some(unconfirmed);
    if !unconfirmed.is_rechecking() {
        enqueue(state, instance, unconfirmed);
    }
}

/// Takes the instance out of the queue, and returns its former state.
pub(super) fn remove(state: &mut State, instance: &mut Instance) -> Loaded<Option<Unconfirmed>> {
    let Some(unconfirmed) = instance.row.unconfirmed else { return Ok(None) };
    instance.row.unconfirmed = None;
    if !unconfirmed.is_rechecking() {
        state.tx.remove(keys::unconfirmed(unconfirmed.place))?;
    }
    Ok(Some(unconfirmed))
}

pub(super) fn apply(state: &mut State, command: Recheck) -> Loaded<Reply> {
    if command.begins {
        state.meta.recheck_upto = state.meta.numbers_given();
    }
    let from = KeyBuilder::table(keys::UNCONFIRMED).key();
    let page =
        state.tx.range(&Range { from, to: keys::unconfirmed(state.meta.recheck_upto + 1), limit: PAGE })?;
    state.each(&page, |state, (_, row)| wake(state, &decode::<UnconfirmedRow>(row).instance))?;
    Ok(if page.len() < PAGE { Reply::Unchanged } else { Reply::Done })
}

fn wake(state: &mut State, id: &str) -> Loaded<()> {
    let Some(mut instance) = state.instance_named(id)? else { return Ok(()) };
    let Some(unconfirmed) = remove(state, &mut instance)? else { return Ok(()) };
    if instance.row.inbox.is_some_and(|inbox| inbox.length() > 0) {
        // Its next turn replays it anyway.
        enqueue(state, &mut instance, unconfirmed);
        return state.store(&mut instance);
    }
    instance.row.unconfirmed = Some(Unconfirmed { place: 0, ..unconfirmed });
    let trigger = event(state.at, EventKind::Generic(Generic::default()));
    state.push_inbox(&mut instance, Addressee::Nobody, &trigger)?;
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}
