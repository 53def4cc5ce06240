//! Keeps a replayed command from changing an instance or entity state that its original never met.

use std::collections::BTreeMap;

use api::{ReplayKind, ReplayOutcome};
use archive::stage::salvage::LogScan;
use engine::id::{EntityId, InstanceId};
use engine::partition::command::{Command, Restart, StartOrchestration};
use engine::partition::view::{self, InstanceView};
use engine::time::Timestamp;
use node::Hub;
use procedures::OperationError;

use super::ArchivedEntry;
use super::requests::describe;
use super::scan::SelectedCommand;

/// Bounds the search for a root instance.
const ANCESTORS_MAX: usize = 64;

fn first_execution(instance: &InstanceView) -> &str {
    instance.first_execution.as_deref().unwrap_or(&instance.execution)
}

/// When instances were originally started, by their first execution id. A replayed start keeps that id.
#[derive(Default)]
pub(super) struct StartTimes(BTreeMap<String, Timestamp>);

impl StartTimes {
    /// Notes what an archived command that is not applied yet starts, or meets.
    pub(super) fn note(
        &mut self,
        logged: &ArchivedEntry<'_>,
        scan: &mut LogScan<'_>,
    ) -> Result<(), archive::Error> {
        let Some(command) = &logged.entry.command else { return Ok(()) };
        if let Command::StartOrchestration(StartOrchestration { execution, .. })
        | Command::Restart(Restart { execution, .. }) = command
        {
            self.0.entry(execution.clone()).or_insert(logged.entry.at.into());
        }
        // Its start may precede the window.
        if let Some((_, id, _)) = describe(command).filter(|it| it.0.controls_instance())
            && let (Ok(id), Some(table)) = (InstanceId::parse(id), scan.state_before(logged.id))
            && let Some(met) = table.view(|rows| view::instance(rows, &id, false))?
        {
            self.0.entry(first_execution(&met).to_owned()).or_insert(met.created);
        }
        Ok(())
    }

    /// Whether the hub's instance was started after `at`. A parent that runs again starts its children again.
    async fn is_newer(&self, hub: &Hub, id: &InstanceId, at: Timestamp) -> Result<bool, OperationError> {
        let Some(mut instance) = hub.instance(id, false).await? else { return Ok(false) };
        for _ in 0..ANCESTORS_MAX {
            let original = self.0.get(first_execution(&instance));
            if instance.created <= at || original.is_some_and(|it| *it <= at) {
                return Ok(false);
            }
            let Some(Ok(parent)) = instance.parent.map(|it| InstanceId::parse(&it.instance)) else { break };
            let Some(parent) = hub.instance(&parent, false).await? else { break };
            instance = parent;
        }
        Ok(true)
    }

    /// Refuses the terminations, purges and similar commands whose id the hub has used since, for a client or for another replay.
    pub(super) async fn refuse_newer_targets(
        &self,
        hub: &Hub,
        found: &mut [SelectedCommand],
    ) -> Result<(), OperationError> {
        for command in found.iter_mut().filter(|it| it.is_pending() && it.listed.kind.controls_instance()) {
            if let Ok(entity) = EntityId::parse(command.id.as_str()) {
                let existing = hub.entity(&entity, false).await?;
                if existing.is_some_and(|it| it.state_bytes.is_some() && it.modified > command.at) {
                    command.refuse("it would delete a state that has changed since");
                }
            } else if self.is_newer(hub, &command.id, command.at).await? {
                command.refuse("it would hit the instance of a later start");
            }
        }
        Ok(())
    }
}

/// Refuses the commands for sub-orchestrations that may have been erased with an ancestor. No option overrides this.
pub(super) async fn refuse_erased(hub: &Hub, found: &mut [SelectedCommand]) -> Result<(), OperationError> {
    for command in found.iter_mut().filter(|it| it.is_pending()) {
        if let Some(parent) = &command.parent
            && hub.instance(parent, false).await?.is_none()
        {
            let why =
                "it may have been erased with an ancestor; repeat the replay once the hub has its parent";
            (command.listed.outcome, command.listed.error) = (ReplayOutcome::Refused, Some(why.to_owned()));
        }
    }
    Ok(())
}

/// The ids whose replayed start the hub has refused, each with whether its instance is older than that start.
///
/// A newer one is typically the client's own retry, which needs the events.
#[derive(Default)]
pub(super) struct TakenIds(BTreeMap<InstanceId, bool>);

impl TakenIds {
    /// Notes the outcome of a command that was sent.
    pub(super) async fn note(&mut self, hub: &Hub, command: &SelectedCommand) {
        if command.listed.kind != ReplayKind::Start {
            return;
        }
        self.0.remove(&command.id);
        if command.listed.outcome == ReplayOutcome::Refused {
            let existing = hub.instance(&command.id, false).await.ok().flatten();
            self.0.insert(command.id.clone(), existing.is_none_or(|it| it.created < command.at));
        }
    }

    /// Refuses a command that was meant for the instance of such a start.
    pub(super) fn check(&self, command: &mut SelectedCommand) {
        let kind = command.listed.kind;
        let is_meant_for_another =
            |is_older: &bool| kind.controls_instance() || (*is_older && kind == ReplayKind::Raise);
        if self.0.get(&command.id).is_some_and(is_meant_for_another) {
            command.refuse("the hub has refused the start of its instance, so it could hit another");
        }
    }
}
