//! Creates an instance. `ingress` has validated names and sizes.
//!
//! An id in use is refused, unless the reuse policy lists the existing instance's status; that
//! instance is then ended and removed first. A retried start is recognised by its execution id, so
//! it needs no deduplication row.

use crate::id::InstanceId;
use crate::mutants;
use crate::partition::apply::lifecycle::{self, Reach};
use crate::partition::apply::terminate;
use crate::partition::command::StartOrchestration;
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::instances::{Instance, NewInstance};
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &StartOrchestration) -> Loaded<Reply> {
    let Ok(id) = InstanceId::parse_in(state.cluster_version, &command.instance) else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if let Some(existing) = state.instance(&id)? {
        if is_again(command, &existing) {
            return Ok(Reply::Started { instance: id, by: existing.begun() });
        }
        if !may_replace(command, &existing) {
            return Ok(Reply::Refused(Refusal::InstanceExists));
        }
        replace(state, existing)?;
    }
    let birth = NewInstance {
        name: command.name.as_str().into(),
        version: command.version.as_deref().map(Into::into),
        execution: command.execution.as_str().into(),
        tags: command.tags.clone(),
        trace: command.trace.clone(),
        parent: None,
        scheduled_start: lifecycle::start_time(command.scheduled_start),
    };
    lifecycle::create(state, &id, birth, command.input.clone())?;
    Ok(Reply::Started { instance: id, by: state.id })
}

/// Whether an earlier attempt of this request created the instance.
fn is_again(command: &StartOrchestration, existing: &Instance) -> bool {
    existing.first_execution() == command.execution && !mutants::active(mutants::START_NOT_KNOWN_AGAIN)
}

fn may_replace(command: &StartOrchestration, existing: &Instance) -> bool {
    let status = existing.status().shown().wire();
    command.reuse.as_ref().is_some_and(|policy| policy.replaceable.contains(&status))
}

/// Removes an instance so that its id can be reused.
pub(super) fn replace(state: &mut State, mut existing: Instance) -> Loaded<()> {
    // A pending termination keeps its requested scope.
    terminate::finish(state, &mut existing)?;
    if !existing.is_ended() {
        // Withdraw its turn too: the new instance may have another name and need other workers.
        terminate::end_now(state, &mut existing, None, false)?;
    }
    state.remember_start(&existing)?;
    lifecycle::remove(state, &existing, Reach::Instance)
}
