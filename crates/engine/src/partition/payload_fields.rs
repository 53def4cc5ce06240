//! Visits the fields of a command that hold user payloads, which may be stored out of line.

use crate::event::{visit_action, visit_event};
use crate::partition::command::{Command, OperationAction, OperationActionKind};
use crate::partition::transfer::Record;

impl Command {
    /// Calls `visit` for each payload that may be large.
    pub fn visit_texts(&mut self, visit: &mut impl FnMut(&mut String)) {
        let mut sure = |text: &mut String| {
            visit(text);
            Ok::<(), std::convert::Infallible>(())
        };
        let Ok(()) = visit_command(self, &mut sure);
    }
}

fn visit_command<E>(
    command: &mut Command,
    visit: &mut impl FnMut(&mut String) -> Result<(), E>,
) -> Result<(), E> {
    let text = match command {
        Command::StartOrchestration(command) => &mut command.input,
        Command::RaiseEvent(command) => {
            command.or_start.as_mut().and_then(|it| it.input.as_mut()).map_or(Ok(()), &mut *visit)?;
            &mut command.input
        }
        Command::Terminate(command) => &mut command.output,
        Command::CompleteActivity(command) => &mut command.result,
        Command::SignalEntity(command) => return visit_event(&mut command.event, visit),
        Command::PutSchedule(command) => match &mut command.spec {
            Some(spec) => &mut spec.input,
            None => return Ok(()),
        },
        Command::CompleteOrchestrationTurn(command) => {
            return command.actions.iter_mut().try_for_each(|action| visit_action(action, visit));
        }
        Command::CompleteEntityBatch(command) => {
            for result in &mut command.results {
                result.output.as_mut().map_or(Ok(()), &mut *visit)?;
            }
            command.actions.iter_mut().try_for_each(|action| visit_operation_action(action, visit))?;
            &mut command.state
        }
        Command::Rewind(command) => {
            let record = command.to.as_mut().and_then(|to| to.descendants.as_mut());
            return record.map_or(Ok(()), |it| it.payloads().into_iter().try_for_each(visit));
        }
        Command::Install(command) => {
            return command.records.iter_mut().flat_map(Record::texts).try_for_each(visit);
        }
        // These carry no user payloads, or only ones that were ingested earlier.
        Command::Suspend(_)
        | Command::Resume(_)
        | Command::CancelActivity(_)
        | Command::Purge(_)
        | Command::Restart(_)
        | Command::ResendEvents(_)
        | Command::DeleteEntity(_)
        | Command::ReleaseLock(_)
        | Command::ResumeEntity(_)
        | Command::StopEntity(_)
        | Command::StorePayload(_)
        | Command::ChangeSchedule(_)
        | Command::FireSchedule(_)
        | Command::ReceiveMessages(_)
        | Command::AcknowledgeMessages(_)
        | Command::CompleteActivities(_)
        | Command::CompleteTurns(_)
        | Command::RaiseEpoch(_)
        | Command::FireTimers(_)
        | Command::Sweep(_)
        | Command::BackfillIndex(_)
        | Command::Recheck(_)
        | Command::MarkStuck(_)
        | Command::ForceTerminate(_)
        | Command::ConfigureFeed(_)
        | Command::Transact(_)
        | Command::HoldSingleton(_)
        | Command::AppendLeaseEvents(_)
        | Command::ReportBackup(_)
        | Command::ImportInstance(_)
        | Command::AcknowledgeFeed(_)
        | Command::MarkEntityStuck(_)
        | Command::Maintain(_)
        | Command::AdvanceEntity(_) => return Ok(()),
    };
    text.as_mut().map_or(Ok(()), visit)
}

fn visit_operation_action<E>(
    action: &mut OperationAction,
    visit: &mut impl FnMut(&mut String) -> Result<(), E>,
) -> Result<(), E> {
    match &mut action.kind {
        Some(OperationActionKind::Signal(signal)) => visit_event(&mut signal.event, visit),
        Some(OperationActionKind::Start(start)) => start.input.as_mut().map_or(Ok(()), visit),
        None => Ok(()),
    }
}
