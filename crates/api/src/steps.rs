//! The steps of an instance: its history, with each call joined to its retries and its result.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::wire_names;
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{AsOf, Failure};

operations! {
    tag = "instances";

    /// Returns a page of an instance's steps, each with its input, output, attempts and duration.
    ///
    /// Ten or more overlapping steps with the same name are one row, with a summary in `fan_out`.
    ListSteps = GET "/api/v1/hubs/{hub}/instances/{id}/steps" {
        fn list_steps(hub: String, id: String) -> StepList, query: StepQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }
}

/// Selects steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct StepQuery {
    /// Only the step with this number, with its whole input, output and last failure.
    #[param(minimum = 0, maximum = 1000000000)]
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["fan_out", "only"])]
    pub step: Option<u64>,
    /// Only the steps of the fan-out with this number, one per row.
    #[param(minimum = 0, maximum = 1000000000)]
    #[arg(long, value_name = "NUMBER")]
    pub fan_out: Option<u64>,
    /// Only the steps with a failed attempt, or without a result, and the fan-outs that have one.
    #[param(inline)]
    #[arg(long, value_name = "STATE", value_parser = args::choice::<StepFilter>(&["failed", "open"]))]
    pub only: Option<StepFilter>,
    /// Only steps that had not ended before this time (RFC 3339).
    #[param(format = DateTime)]
    #[arg(skip)]
    pub from: Option<String>,
    /// Only steps that had started by this time (RFC 3339).
    #[param(format = DateTime)]
    #[arg(skip)]
    pub to: Option<String>,
    /// Rows to skip.
    #[param(minimum = 0, maximum = 1000000000)]
    #[arg(skip)]
    pub offset: Option<usize>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(skip)]
    pub limit: Option<usize>,
}

/// A condition on steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum StepFilter {
    /// Any attempt has failed.
    Failed,
    /// The last attempt has no result.
    Open,
}

keywords!(StepFilter { Failed: "failed", Open: "open" });

/// A page of steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct StepList {
    /// Version of the response format.
    pub schema: u32,
    /// Execution ID.
    pub execution: String,
    /// Rows, in order of their start.
    pub steps: Vec<Step>,
    /// Matching rows on all pages.
    pub total: usize,
    /// Set if the history was too long to read: the number of events that the steps cover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub truncated_after: Option<u64>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// A call with its retries, a timer, an event, or a whole fan-out.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// Number of its first history event.
    pub number: u64,
    /// Type of step.
    pub kind: StepKind,
    /// Name of the activity, orchestration, operation or event, or the length of a timer.
    pub name: String,
    /// The instance or entity that the last attempt called.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// State of the last attempt. A fan-out has failed if any of its steps has.
    pub state: StepState,
    /// Start of the first attempt.
    pub started_at: String,
    /// End of the last attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// From start to end, including the waits for a worker and between attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// Input or event data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<StepValue>,
    /// Result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<StepValue>,
    /// Number of attempts.
    pub attempt_count: usize,
    /// The last 20 attempts, or with `step` the last 1,000, oldest first. Empty for a fan-out.
    pub attempts: Vec<StepAttempt>,
    /// Set if this row stands for a fan-out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(no_recursion)]
    pub fan_out: Option<FanOut>,
}

/// The input or output of a step.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct StepValue {
    /// JSON text without needless escapes.
    pub text: String,
    /// Whether `text` is only the first 1,024 bytes.
    pub truncated: bool,
    /// Number of the history event that holds the value.
    pub event: u64,
}

/// One attempt of a step.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct StepAttempt {
    /// Its outcome.
    pub state: StepState,
    /// When it was scheduled.
    pub started_at: String,
    /// When its result was recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// From start to end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// Number of the history event that holds its result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result_event: Option<u64>,
    /// The error's type and the start of its message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
}

/// Summary of ten or more overlapping steps with the same name.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct FanOut {
    /// Number of steps.
    pub count: usize,
    /// Steps that have completed.
    pub completed: usize,
    /// Steps whose last attempt has failed.
    pub failed: usize,
    /// Steps without a result.
    pub open: usize,
    /// Steps with several attempts.
    pub retried: usize,
    /// The first five failed steps.
    pub failures: Vec<Step>,
    /// The three longest of the steps that have completed.
    pub slowest: Vec<Step>,
}

/// The type of a step.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// An activity call.
    #[default]
    Activity,
    /// A sub-orchestration.
    Child,
    /// An entity call or lock.
    Entity,
    /// A durable timer.
    Timer,
    /// A received event.
    Event,
    /// A sent event or entity signal.
    Signal,
    /// A request to suspend, resume, rewind or terminate.
    Request,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(StepKind {
    Activity: "activity",
    Child: "child",
    Entity: "entity",
    Timer: "timer",
    Event: "event",
    Signal: "signal",
    Request: "request",
    Unknown: "unknown"
});

impl StepKind {
    /// Whether such a step has no result to wait for.
    pub fn is_instant(self) -> bool {
        matches!(self, Self::Event | Self::Signal | Self::Request)
    }
}

/// The outcome of a step or attempt.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum StepState {
    /// The history has no result.
    #[default]
    Open,
    /// Succeeded.
    Completed,
    /// Ended with an error.
    Failed,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(StepState { Open: "open", Completed: "completed", Failed: "failed", Unknown: "unknown" });
