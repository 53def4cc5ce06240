//! Recognises the signs of incompatible code in each SDK's turn response.
//!
//! SDKs report a step that differs from the history. Most do not report code that throws before the end of the
//! history, and Python's does not report code that continues as new there. The id of the final action reveals both.
//! Java's ignores a mismatch inside `await`, and later requests a recorded step's id again.

use std::sync::atomic::Ordering;

use engine::event::{ActionKind, FailureDetails};
use engine::partition::command::{ReplayCheck, WorkerQuirks};
use outlast_proto::durable_task::OrchestrationStatus;

use super::tokenless::java;
use super::turn;
use super::wire::TurnAnswer;
use crate::grpc::call::is_rust_sdk;
use crate::grpc::origin::Origin;

/// Go and Java raise the error inside user code, which may wrap it. So may the Durable Functions host.
const WRAPPED: [&str; 3] = [
    "a previous execution called C",
    "Non-deterministic orchestrator detected",
    "Non-Deterministic workflow detected",
];
/// Long enough to identify a message, and shorter than those in [`WRAPPED`], so that it omits what a wrapper appends.
const SIGNATURE_CHARS: usize = 120;
const FAILURE_CHARS_MAX: usize = 1_000;

/// The worker that sent a response.
#[derive(Clone, Copy)]
pub(super) enum Sender<'a> {
    Unary(&'a Origin),
    /// A Go worker that stopped before it echoed the token. Its turn can only be held, whatever the hub's policy.
    Unproven(&'a Origin),
    /// A worker on the batched stream, with its description.
    Batched(&'a str),
}

impl Sender<'_> {
    fn describe(self) -> String {
        match self {
            Self::Unary(call) | Self::Unproven(call) => call.describe_worker(),
            Self::Batched(worker) => worker.to_owned(),
        }
    }

    /// A lower id marks a failure of the SDK or the gateway, not of the code.
    fn first_id(self) -> i32 {
        i32::from(!self.is_java())
    }

    fn is_java(self) -> bool {
        matches!(self, Self::Unary(call) if java::speaks(call))
    }

    /// Custom workers share its user agent, but not the trace context that it always returns.
    fn is_python_sdk(self, answer: &TurnAnswer) -> bool {
        matches!(self, Self::Unary(call) if call.is_python()) && (answer.trace.is_some() || self.is_dapr())
    }

    /// Whether the events that it sends to its own instance may be unread ones, as with .NET. Other SDKs carry those over.
    pub(super) fn resends_events(self, answer: &TurnAnswer) -> bool {
        let Self::Unary(call) = self else { return false };
        let is_javascript = call.agent().is_some_and(|agent| agent.contains("grpc-node"));
        !(self.is_java() || self.is_python_sdk(answer) || is_javascript || is_rust_sdk(&call.metadata))
    }

    /// What the partition must know about the SDK to apply a validated response. `holds` returns the hub's policy.
    pub(super) fn quirks(self, answer: &TurnAnswer, holds: impl FnOnce() -> bool) -> Option<WorkerQuirks> {
        let Self::Unary(call) = self else { return None };
        let quirks = WorkerQuirks {
            keeps_status: call.is_functions_provider(),
            repeats_signals: answer.actions.iter().any(|it| it.scheduled_signal().is_some())
                && matches!(call.needs_dotnet_history(), Ok(true)),
            may_stop_silently: (self.is_java() || self.is_python_sdk(answer)) && holds(),
        };
        (quirks != WorkerQuirks::default()).then_some(quirks)
    }

    fn is_dapr(self) -> bool {
        matches!(self, Self::Unary(call) if call.peer.is_dapr.load(Ordering::Relaxed))
    }

    /// Whether the final action's id follows all steps that the code reached. Custom workers choose ids freely. They
    /// share the SDKs' user agents, but not their stack traces or the trace context that Python's always returns.
    fn numbers_end(self, answer: &TurnAnswer, failure: Option<&FailureDetails>) -> bool {
        let Self::Unary(call) = self else { return failure.is_some() };
        if call.is_python() || self.is_java() {
            return self.is_java() || self.is_python_sdk(answer);
        }
        let is_sdk = |agent: &str| agent.contains("grpc-node");
        failure.is_some_and(|it| {
            is_rust_sdk(&call.metadata) || it.stack_trace.is_some() && call.agent().is_some_and(is_sdk)
        })
    }
}

/// What the partition must verify for a validated response, if anything. `holds` returns the hub's policy.
pub(super) fn of(
    sender: Sender<'_>,
    answer: &TurnAnswer,
    holds: impl FnOnce() -> bool,
) -> Option<Box<ReplayCheck>> {
    let report = reported(answer);
    let failure =
        report.map(|(failure, _)| failure).or_else(|| answer.actions.iter().find_map(turn::failure));
    // A worker that fails other versions was configured to do so.
    let rejects_version = failure.is_some_and(|it| it.error_type.contains("Version"));
    let end = end_id(answer)
        .filter(|id| !rejects_version && sender.numbers_end(answer, failure) && *id >= sender.first_id());
    let has_unique_ids = sender.is_java()
        && !rejects_version
        && answer.actions.iter().any(|it| it.id >= 0 && !turn::is_terminated(it));
    let may_hold = (report.is_some() || end.is_some() || has_unique_ids)
        && (matches!(sender, Sender::Unproven(_)) || holds());
    // Any Dapr turn may lack a patch.
    if !may_hold && !sender.is_dapr() {
        return None;
    }
    let signature =
        |text: &str| text.chars().take_while(|it| is_printable(*it)).take(SIGNATURE_CHARS).collect();
    Some(Box::new(ReplayCheck {
        worker: sender.describe(),
        failure: failure.map(describe).unwrap_or_default(),
        reported: report.filter(|_| may_hold).map(|(_, text)| signature(text)),
        end: end.filter(|_| may_hold),
        has_unique_ids: has_unique_ids && may_hold,
    }))
}

/// A failure that reports non-determinism, and the SDK's part of its message.
pub(super) fn reported(answer: &TurnAnswer) -> Option<(&FailureDetails, &str)> {
    answer.actions.iter().find_map(|action| {
        let failure = turn::failure(action)?;
        let message = failure.error_message.as_str();
        let is_typed = turn::is_mismatch(action) || failure.error_type == "NonDeterminism";
        let start = WRAPPED.iter().find_map(|text| message.find(text)).or(is_typed.then_some(0))?;
        Some((failure, message.get(start..)?))
    })
}

/// The first id that the code used to end its execution, which includes releasing its locks.
fn end_id(answer: &TurnAnswer) -> Option<i32> {
    let end = answer.actions.iter().find_map(|action| {
        let Some(ActionKind::CompleteOrchestration(end)) = &action.kind else { return None };
        (end.orchestration_status != OrchestrationStatus::Terminated as i32).then_some(action.id)
    })?;
    let messages =
        answer.actions.iter().filter(|it| matches!(it.kind, Some(ActionKind::SendEntityMessage(_))));
    Some(messages.map(|action| action.id).fold(end, i32::min))
}

/// One bounded line.
fn describe(failure: &FailureDetails) -> String {
    let text = failure.error_type.chars().chain(": ".chars()).chain(failure.error_message.chars());
    text.take(FAILURE_CHARS_MAX).map(|it| if is_printable(it) { it } else { ' ' }).collect()
}

/// The last character marks payload references.
fn is_printable(character: char) -> bool {
    !character.is_control() && character != char::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(error_type: &str, message: &str, holds: bool) -> Option<Box<ReplayCheck>> {
        let actions = vec![turn::failed(FailureDetails::new(error_type, message.to_owned()))];
        of(Sender::Batched("worker"), &TurnAnswer { actions, ..TurnAnswer::default() }, || holds)
    }

    #[test]
    fn the_report_of_each_sdk_is_recognised_if_the_hub_holds() {
        for (error_type, wrapper, message) in [
            ("durabletask.task.NonDeterminismError", "", "Failed to restore"),
            ("NonDeterminismError", "", "A previous execution called"),
            ("NonDeterminism", "", "history has"),
            ("DurableTask.Core.Exceptions.NonDeterministicOrchestrationException", "", "step 1"),
            ("FunctionFailed", "Order failed: ", "Non-Deterministic workflow detected: step 1"),
            ("java.lang.RuntimeException", "order: ", "Non-deterministic orchestrator detected: step 1"),
            ("*fmt.wrapError", "order: ", "a previous execution called CreateTimer"),
        ] {
            let text = format!("{wrapper}{message}\n\u{10FFFF}");
            let found = check(error_type, &text, true).expect(error_type);
            assert_eq!(found.reported.as_deref(), Some(message));
            assert_eq!(found.failure, format!("{error_type}: {wrapper}{message}  "));
            assert_eq!(check(error_type, &text, false), None);
        }
        assert_eq!(check("*errors.errorString", "the card was declined", true), None);
    }
}
