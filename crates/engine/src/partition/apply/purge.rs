//! Purges a finished instance.
//!
//! Its id is reusable immediately. `sweep` deletes the remaining rows, whose keys hold numbers that
//! no later instance gets.

use crate::mutants;
use crate::partition::StatusName;
use crate::partition::apply::lifecycle::{self, Reach};
use crate::partition::command::{Purge, PurgeFilter};
use crate::partition::effect::Reply;
use crate::partition::state::State;
use crate::partition::state::instances::Instance;
use crate::partition::view::{InstancesFilter, bare};
use crate::rows::Loaded;
use crate::time::Timestamp;

pub(super) fn apply(state: &mut State, command: &Purge) -> Loaded<Reply> {
    let instance = state.instance_named(&command.instance)?.filter(|instance| instance.is_ended());
    let instance = instance.filter(|it| command.only.as_ref().is_none_or(|only| passes(it, only, state.at)));
    let Some(instance) = instance else { return Ok(Reply::Purged { count: 0 }) };
    let reach = if command.recursive { Reach::Children } else { Reach::Instance };
    // Requests lack ids only in a single-node deployment, where no start is resent.
    if command.request.is_some() {
        state.remember_start(&instance)?;
    }
    state.record_purge(
        instance.id.as_str(),
        &command.caller,
        command.recursive && instance.has_children(),
    )?;
    lifecycle::remove(state, &instance, reach)?;
    Ok(Reply::Purged { count: 1 })
}

/// Omits the prefix, because an instance's id cannot change.
impl From<&InstancesFilter> for PurgeFilter {
    fn from(filter: &InstancesFilter) -> Self {
        Self {
            statuses: filter.statuses.iter().map(|status| status.wire()).collect(),
            created_from: filter.created_from.map(Into::into),
            created_to: filter.created_to.map(Into::into),
            ended_for_seconds: 0,
        }
    }
}

fn passes(instance: &Instance, only: &PurgeFilter, now: Timestamp) -> bool {
    let filter = InstancesFilter {
        statuses: only.statuses.iter().copied().filter_map(StatusName::from_wire).collect(),
        created_from: only.created_from.map(Timestamp::from),
        created_to: only.created_to.map(Timestamp::from),
        prefix: String::new(),
    };
    let view = bare(instance);
    let ended =
        if mutants::active(mutants::AGE_FROM_THE_START) { Some(view.created) } else { view.completed };
    let ended_for = now.since(ended.unwrap_or(now));
    filter.accepts(&view) && ended_for.as_secs() >= only.ended_for_seconds
}
