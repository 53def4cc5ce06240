//! Rewinding a failed instance, and resetting any instance to a step.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::operation::operations;
use crate::{Done, Reason};

operations! {
    tag = "instances";

    /// Retries the failed steps of a failed instance, or resets an instance to a step.
    ///
    /// Without `to`, completed steps and handled failures do not run again. If they might, the request is refused
    /// without `allow_repeats`.
    RewindInstance = POST "/api/v1/hubs/{hub}/instances/{id}/rewind" {
        fn rewind_instance(hub: String, id: String) -> Done,
            query: RewindQuery, body: Reason, dry_run: |it| it.query.dry_run == Some(true);
        need: Need::Hub(Action::Write),
        policy: Policy::PerRequest,
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey],
    }
}

/// Options for rewinding an instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RewindQuery {
    /// Also retry failed steps that the orchestration may have handled without scheduling anything.
    #[serde(default)]
    #[param(required = false)]
    #[arg(long)]
    pub all_failures: bool,
    /// Reset one instance, whatever its status: discard the event with this number in `outlast instance history` and
    /// all later ones, so that their steps run again.
    #[param(minimum = 1)]
    #[arg(long, value_name = "EVENT", conflicts_with_all = ["filter", "all_failures"])]
    pub to: Option<u64>,
    /// With `to`: refuse unless the instance still has this execution ID, normally that of the preview.
    #[arg(skip)]
    pub execution: Option<String>,
    /// Refuse unless the plan is still the one with this `digest`, normally that of the preview.
    #[arg(skip)]
    pub digest: Option<String>,
    /// Continue the critical section in which the instance failed, although its entities may have changed since.
    #[arg(long, action = clap::ArgAction::SetTrue, conflicts_with_all = ["filter", "to"])]
    pub relock: Option<bool>,
    /// Reset even if external events of sub-orchestrations cannot be delivered again.
    #[arg(long, action = clap::ArgAction::SetTrue, requires = "to")]
    pub allow_event_loss: Option<bool>,
    /// Rewind even if a sub-orchestration starts from its beginning, or the code may have caught a retried failure.
    #[arg(long, action = clap::ArgAction::SetTrue, conflicts_with = "to")]
    pub allow_repeats: Option<bool>,
    /// Only return the plan.
    #[arg(skip)]
    pub dry_run: Option<bool>,
}

/// What a rewind does.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RewindPlan {
    /// The execution that the event numbers refer to. The rewind replaces it.
    pub execution: String,
    /// Changes with the execution, the steps and the warnings.
    #[serde(default)]
    pub digest: String,
    /// Up to 500 affected steps and external events, in history order.
    pub steps: Vec<RewindStep>,
    /// Consequences to read before confirming.
    pub warnings: Vec<String>,
}

/// A step or external event that a rewind affects.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RewindStep {
    /// Number of its history event. A sub-orchestration's event has that of the step that started it, or 0.
    pub event: u64,
    /// `activity`, `sub-orchestration`, `timer`, `event`, `sent-event`, `entity-call`, `entity-signal`, `lock` or
    /// `unlock`.
    pub kind: String,
    /// Empty for timers and locks.
    pub name: String,
    /// The instance or entity that it addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// `runs again`, `continues`, `delivered again` or `stays failed`.
    pub effect: String,
}
