//! Starts a hub's data-loss handler and reads its decision.

use engine::catalog::HubView;
use engine::catalog::recovery::{DataLossDecision, DataLossHandler, RecoveryJob};
use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::command::{Command, StartOrchestration};
use engine::partition::effect::Reply;
use engine::partition::view::InstanceView;
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use super::decision::decision;
use super::receipt;

/// The caller's name in receipts and audit events.
const CALLER: &str = "data_loss_handler";
/// The tag that ties an instance to one recovery.
const PLAN_TAG: &str = "recovery-plan";

/// Returns the handler's decision, or why there is none.
pub(super) async fn submit(
    node: &Node,
    hub: &HubView,
    job: &RecoveryJob,
    handler: &DataLossHandler,
) -> Result<DataLossDecision, String> {
    let (id, name) = (job.freeze_reason(), format!("handler {}/{}", handler.hub, handler.orchestration));
    let found =
        find_or_start(node, hub, job, handler).await.map_err(|why| format!("{name} cannot run: {why}"))?;
    let state = match found {
        // For example, the handler's hub was restored from a cluster that had a recovery with this id.
        Some(it) if it.name != handler.orchestration || it.tags.get(PLAN_TAG) != Some(&job.plan) => {
            "cannot start until an earlier instance with its id is purged"
        }
        Some(it) if it.status == StatusName::Completed => match parse(it.output.as_deref()) {
            Some(choice) => return Ok(decision(choice, CALLER)),
            None => "returned neither \"keep\" nor \"restore\"",
        },
        Some(it) if it.status.is_terminal() => "failed or was terminated",
        Some(_) | None => "has not decided yet",
    };
    Err(format!("{name} {state}; see `outlast instance show {id} --hub {}`", handler.hub))
}

async fn find_or_start(
    node: &Node,
    hub: &HubView,
    job: &RecoveryJob,
    handler: &DataLossHandler,
) -> Result<Option<InstanceView>, OperationError> {
    let blocked = |why: String| OperationError::Coded(&codes::RECOVERY_BLOCKED, why);
    let id = InstanceId::parse(&job.freeze_reason()).map_err(|why| blocked(why.to_string()))?;
    let (_, host) = node.hubs().current(&handler.hub).await?;
    if let Some(found) = host.instance(&id, true).await? {
        return Ok(Some(found));
    }
    // The same for two leaders that read the same job, so that the second start is a repeat.
    let execution = blake3::hash(&[&hub.key[..], format!("{id} {:?}", job.updated).as_bytes()].concat());
    let start = StartOrchestration {
        instance: id.as_str().to_owned(),
        execution: format!("{:.32}", execution.to_hex().as_str()),
        name: handler.orchestration.clone(),
        input: serde_json::to_string(&receipt(job, &node.layouts().cached())).ok(),
        tags: [(PLAN_TAG.to_owned(), job.plan.clone())].into(),
        ..StartOrchestration::default()
    };
    match host.submit_now(&id, Command::StartOrchestration(start)).await? {
        Reply::Refused(why) => Err(blocked(format!("its start was refused: {why:?}"))),
        _ => Ok(None),
    }
}

fn parse(output: Option<&str>) -> Option<api::DataLossDecision> {
    serde_json::from_str(&output?.to_ascii_lowercase()).ok()
}

#[cfg(test)]
mod tests {
    use api::DataLossDecision::{Keep, Restore};

    #[test]
    fn only_the_two_words_are_decisions() {
        let outputs = [Some("\"keep\""), Some("\"Restore\""), Some("true"), Some("\"do not keep\""), None];
        assert_eq!(outputs.map(super::parse), [Some(Keep), Some(Restore), None, None, None]);
    }
}
