//! Keeps a replayed command from destroying an instance or entity state that its original never met.

use std::collections::BTreeSet;

use api::{ReplayKind, ReplayOutcome};
use engine::id::{EntityId, InstanceId};
use engine::partition::view::InstanceView;
use node::Hub;
use procedures::OperationError;

use super::scan::Found;

pub(super) fn is_destructive(kind: ReplayKind) -> bool {
    matches!(kind, ReplayKind::Terminate | ReplayKind::Purge | ReplayKind::Restart)
}

/// A replayed start keeps its execution id. A parent that runs again starts its children again.
fn is_newer(instance: &InstanceView, command: &Found) -> bool {
    instance.created > command.at
        && instance.parent.is_none()
        && command.execution.as_ref() != Some(&instance.execution)
}

/// Refuses the destructive commands whose id the hub has used since, for a client or for another replay.
pub(super) async fn refuse_newer_targets(hub: &Hub, found: &mut [Found]) -> Result<(), OperationError> {
    for command in found.iter_mut().filter(|it| it.is_pending() && is_destructive(it.listed.kind)) {
        if let Ok(entity) = EntityId::parse(command.id.as_str()) {
            let existing = hub.entity(&entity, false).await?;
            if existing.is_some_and(|it| it.state_bytes.is_some() && it.modified > command.at) {
                command.refuse("it would delete a state that has changed since");
            }
        } else if hub.instance(&command.id, false).await?.is_some_and(|it| is_newer(&it, command)) {
            command.refuse("it would hit the instance of a later start");
        }
    }
    Ok(())
}

/// The ids whose replayed start the hub has refused. A client may have taken them while the replay ran.
#[derive(Default)]
pub(super) struct TakenIds(BTreeSet<InstanceId>);

impl TakenIds {
    /// Notes the outcome of a command that was sent.
    pub(super) fn note(&mut self, command: &Found) {
        match (command.listed.kind, command.listed.outcome) {
            (ReplayKind::Start, ReplayOutcome::Refused) => self.0.insert(command.id.clone()),
            (ReplayKind::Start, _) => self.0.remove(&command.id),
            _ => false,
        };
    }

    /// Refuses a command that was meant for the instance of such a start.
    pub(super) fn check(&self, command: &mut Found) {
        if is_destructive(command.listed.kind) && self.0.contains(&command.id) {
            command.refuse("the hub has refused the start of its instance, so it could hit another");
        }
    }
}
