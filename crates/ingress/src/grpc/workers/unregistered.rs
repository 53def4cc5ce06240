//! Recognises responses that mean "this worker has not registered the task".
//!
//! SDKs report that as an ordinary failure, which would be permanent although another worker may have the
//! code. It is distinguished from user failures by the error type and the SDK's exact wording. For
//! orchestrations, Java 1.5 instead throws a null pointer exception at a known place outside user code.

use engine::event::{ActionKind, CompleteOrchestration};
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::{Kind, NAME_OMITTED, Token};
use proto::OrchestrationStatus;
use proto::operation_result::ResultType;
use runtime::observe::codes;

use super::wire::{ActivityAnswer, TurnAnswer};

/// Work kind, unqualified error type, and the text before and after the task name.
const ERROR_PATTERNS: [(Kind, &str, &str, &str); 13] = [
    // Python
    (Kind::Turn, "OrchestratorNotRegisteredError", "A '", "' orchestrator was not registered."),
    (Kind::Activity, "ActivityNotRegisteredError", "Activity function named '", "' was not registered!"),
    (Kind::Batch, "EntityNotRegisteredError", "Entity function named '", "' was not registered!"),
    // JavaScript
    (Kind::Turn, "OrchestratorNotRegisteredError", "Orchestrator '", "' does not exist."),
    (Kind::Activity, "ActivityNotRegisteredError", "Activity function '", "' is not registered."),
    // Go
    (Kind::Turn, "errorString", "orchestrator named '", "' is not registered"),
    (Kind::Activity, "TaskActivityNotRegistered", "no task activity named '", "' was registered"),
    // .NET, and JavaScript for entities
    (Kind::Turn, "OrchestratorTaskNotFound", "No orchestrator task named '", "' was found."),
    (Kind::Activity, "ActivityTaskNotFound", "No activity task named '", "' was found."),
    (Kind::Batch, "EntityTaskNotFound", "No entity task named '", "' was found."),
    // Java
    (Kind::Activity, "IllegalStateException", "No activity task named '", "' is registered."),
    (Kind::Batch, "IllegalStateException", "No entity named '", "' is registered."),
    // Dapr's Java SDK
    (Kind::Turn, "IllegalStateException", "No factory found for orchestrator: ", ""),
];

/// The stack frame in which Java's worker dereferences a missing orchestration.
const JAVA_LOOKUP_FRAME: &str =
    "com.microsoft.durabletask.TaskOrchestrationExecutor$ContextImplTask.processEvent(";

/// How later Java workers begin their message for a missing orchestration. Advice follows the name.
const JAVA_NO_FACTORY: &str = "No orchestration factory registered for orchestration type '";

/// Extracts the unregistered task's name from an error.
fn named<'a>(kind: Kind, error_type: &str, message: &'a str) -> Option<&'a str> {
    let error_type = error_type.rsplit('.').next()?;
    let patterns = ERROR_PATTERNS.iter().filter(|(of, is, ..)| (*of, *is) == (kind, error_type));
    patterns
        .filter_map(|(.., before, after)| message.strip_prefix(*before)?.strip_suffix(*after))
        .find(|name| (1..=engine::limits::NAME_BYTES_MAX).contains(&name.len()))
}

/// The unregistered orchestration's name, if that failure is the response's only action.
pub(super) fn orchestration(answer: &TurnAnswer) -> Option<&str> {
    let [action] = answer.actions.as_slice() else { return None };
    let Some(ActionKind::CompleteOrchestration(completion)) = &action.kind else { return None };
    let CompleteOrchestration { orchestration_status, failure_details, .. } = completion;
    let failure =
        failure_details.as_ref().filter(|_| *orchestration_status == OrchestrationStatus::Failed as i32)?;
    let place = failure.stack_trace.as_ref().and_then(|trace| trace.lines().next());
    if failure.error_type == "java.lang.NullPointerException"
        && place.is_some_and(|place| place.contains(JAVA_LOOKUP_FRAME))
    {
        return Some(NAME_OMITTED);
    }
    if failure.error_type == "java.lang.IllegalStateException"
        && failure.error_message.starts_with(JAVA_NO_FACTORY)
    {
        return Some(NAME_OMITTED);
    }
    named(Kind::Turn, &failure.error_type, &failure.error_message)
}

/// The activity that a worker has not registered.
pub(super) fn activity(answer: &ActivityAnswer) -> Option<&str> {
    let failure = answer.failure.as_ref()?;
    named(Kind::Activity, &failure.error_type, &failure.error_message)
}

/// The unregistered entity's name, if the batch or all its operations failed for that reason.
pub(super) fn entity(answer: &proto::EntityBatchResult) -> Option<&str> {
    if let Some(failure) = &answer.failure_details {
        return named(Kind::Batch, &failure.error_type, &failure.error_message);
    }
    let mut names = answer.results.iter().map(|result| {
        let Some(ResultType::Failure(failure)) = &result.result_type else { return None };
        let failure = failure.failure_details.as_ref()?;
        named(Kind::Batch, &failure.error_type, &failure.error_message)
    });
    let first = names.next()??;
    names.all(|name| name == Some(first)).then_some(first)
}

/// Hands the work to another worker.
pub(super) fn pass_on(hub: &Hub, token: &Token, name: &str) {
    let (code, instance) = (codes::NO_WORKER.id, &token.instance);
    tracing::info!(code, hub = hub.name(), %instance, name, "a worker received a task that it has not registered");
    hub.reassign_unregistered(token, name);
}

#[cfg(test)]
mod tests {
    use engine::event::{Action, FailureDetails, ScheduleTask};

    use super::*;

    fn failed(error_type: &str, message: &str) -> Action {
        let completion = CompleteOrchestration {
            orchestration_status: OrchestrationStatus::Failed as i32,
            failure_details: Some(FailureDetails::new(error_type, message.to_owned())),
            ..CompleteOrchestration::default()
        };
        Action { id: 1, kind: Some(ActionKind::CompleteOrchestration(completion)) }
    }

    fn orchestration_of(actions: Vec<Action>) -> Option<String> {
        orchestration(&TurnAnswer { actions, ..TurnAnswer::default() }).map(str::to_owned)
    }

    #[test]
    fn each_sdks_unregistered_task_error_is_recognised() {
        for (error_type, message) in [
            (
                "durabletask.worker.OrchestratorNotRegisteredError",
                "A 'party' orchestrator was not registered.",
            ),
            ("OrchestratorNotRegisteredError", "Orchestrator 'party' does not exist."),
            ("OrchestratorTaskNotFound", "No orchestrator task named 'party' was found."),
            ("*errors.errorString", "orchestrator named 'party' is not registered"),
        ] {
            assert_eq!(orchestration_of(vec![failed(error_type, message)]).as_deref(), Some("party"));
        }
        for (error_type, message) in [
            (
                "durabletask.worker.ActivityNotRegisteredError",
                "Activity function named 'pay' was not registered!",
            ),
            ("ActivityNotRegisteredError", "Activity function 'pay' is not registered."),
            ("ActivityTaskNotFound", "No activity task named 'pay' was found."),
            ("TaskActivityNotRegistered", "no task activity named 'pay' was registered"),
            ("java.lang.IllegalStateException", "No activity task named 'pay' is registered."),
        ] {
            let failure = Some(FailureDetails::new(error_type, message.to_owned()));
            assert_eq!(activity(&ActivityAnswer { failure, ..ActivityAnswer::default() }), Some("pay"));
        }
    }

    #[test]
    fn user_failure_is_not_mistaken_for_an_unregistered_task() {
        let own = "A 'party' orchestrator was not registered.";
        assert_eq!(orchestration_of(vec![failed("builtins.ValueError", own)]), None);
        assert_eq!(orchestration_of(vec![failed("OrchestratorNotRegisteredError", "no such party")]), None);
        let wrapped = "Sub-orchestration task #1 failed: A 'party' orchestrator was not registered.";
        assert_eq!(orchestration_of(vec![failed("durabletask.task.TaskFailedError", wrapped)]), None);
        let task = Action { id: 1, kind: Some(ActionKind::ScheduleTask(ScheduleTask::default())) };
        assert_eq!(orchestration_of(vec![task, failed("OrchestratorNotRegisteredError", own)]), None);
    }

    #[test]
    fn java_workers_null_pointer_is_distinguished_from_user_code() {
        let failed_at = |place: &str| {
            let mut failure = FailureDetails::new("java.lang.NullPointerException", String::new());
            failure.stack_trace =
                Some(format!("\tat {place}\n\tat {JAVA_LOOKUP_FRAME}TaskOrchestrationExecutor.java:748)\n"));
            let completion = CompleteOrchestration {
                orchestration_status: OrchestrationStatus::Failed as i32,
                failure_details: Some(failure),
                ..CompleteOrchestration::default()
            };
            Action { id: 0, kind: Some(ActionKind::CompleteOrchestration(completion)) }
        };
        let own = format!("{JAVA_LOOKUP_FRAME}TaskOrchestrationExecutor.java:748)");
        assert_eq!(orchestration_of(vec![failed_at(&own)]).as_deref(), Some(NAME_OMITTED));
        assert_eq!(orchestration_of(vec![failed_at("shop.Orders.run(Orders.java:17)")]), None);
    }

    #[test]
    fn entity_is_unregistered_if_every_operation_reports_it() {
        let result = |message: &str| {
            let details = proto::TaskFailureDetails {
                error_type: "EntityTaskNotFound".to_owned(),
                error_message: message.to_owned(),
                ..proto::TaskFailureDetails::default()
            };
            let failure =
                proto::OperationResultFailure { failure_details: Some(details), ..Default::default() };
            proto::OperationResult { result_type: Some(ResultType::Failure(failure)) }
        };
        let lacked = result("No entity task named 'counter' was found.");
        let answer = |results| proto::EntityBatchResult { results, ..proto::EntityBatchResult::default() };
        assert_eq!(entity(&answer(vec![lacked.clone(), lacked.clone()])), Some("counter"));
        assert_eq!(entity(&answer(vec![lacked, result("no")])), None);
        assert_eq!(entity(&answer(vec![])), None);
    }
}
