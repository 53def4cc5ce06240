//! Restarts a finished instance under the same id.
//!
//! The start parameters are kept; history, parent and children are not. `ingress` turns a restart
//! under a new id into an ordinary start.

use crate::mutants;
use crate::partition::apply::lifecycle::{self, Reach};
use crate::partition::command::{RESET_SINCE, Restart};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::instances::NewInstance;
use crate::partition::state::values::Value;
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &Restart) -> Loaded<Reply> {
    let Some(mut ended) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if !ended.is_ended() {
        return Ok(Reply::Refused(Refusal::NotEnded));
    }
    let kept = !mutants::active(mutants::RESTART_WITHOUT_INPUT);
    let input = state.text(&ended, Value::Input)?.filter(|_| kept);
    let birth = NewInstance {
        name: ended.row.name.clone(),
        version: ended.row.version.clone(),
        execution: command.execution.as_str().into(),
        tags: ended.row.tags.clone(),
        trace: ended.row.trace.as_deref().cloned(),
        parent: None,
        scheduled_start: None,
    };
    state.remember_start(&ended)?;
    if command.recursive && state.cluster_version >= RESET_SINCE {
        lifecycle::terminate_children(state, &mut ended, None)?;
    }
    lifecycle::remove(state, &ended, Reach::Instance)?;
    lifecycle::create(state, &ended.id, birth, input)?;
    Ok(Reply::Started { instance: ended.id, by: state.id })
}
