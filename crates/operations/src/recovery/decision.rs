//! Records whether a recovered hub keeps its data or is restored.

use api::DecideRequest;
use engine::catalog::recovery::{DataLossDecision, RecoveryJob, RecoveryStep, Resolution};
use engine::catalog::{Refusal, Reply};
use futures_util::future::BoxFuture;
use node::catalog::access::audited;
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;

/// Records an operator's decision. Repeating it changes nothing.
pub fn decide<'a>(
    node: &'a Node,
    id: u64,
    request: DecideRequest,
    by: &'a str,
) -> BoxFuture<'a, Result<RecoveryJob, OperationError>> {
    Box::pin(async move {
        let decision = DataLossDecision {
            accept_single_copy: request.accept_single_copy,
            ..decision(request.decision, by)
        };
        let resolution = decision.resolution;
        record(node, &find(node, id).await?, decision).await?;
        let job = find(node, id).await?;
        let why = match &job.decision {
            Some(recorded) if recorded.resolution == resolution => return Ok(job),
            _ if job.is_founding() => {
                format!("has not selected its data yet; follow it with `outlast recovery show {id}`")
            }
            _ => format!(
                "takes no decision any more; to go back to the backup, run `outlast hub restore {} --replace`",
                job.name
            ),
        };
        Err(OperationError::Coded(&codes::RECOVERY_REFUSED, format!("recovery {id} {why}")))
    })
}

async fn find(node: &Node, id: u64) -> Result<RecoveryJob, OperationError> {
    let job = node.catalog().recoveries().await?.into_iter().find(|job| u64::from(job.id) == id);
    job.ok_or_else(|| OperationError::Coded(&codes::RECOVERY_NOT_FOUND, format!("there is no recovery {id}")))
}

pub(super) fn decision(choice: api::DataLossDecision, by: &str) -> DataLossDecision {
    let resolution = match choice {
        api::DataLossDecision::Keep => Resolution::Keep,
        api::DataLossDecision::Restore => Resolution::Restore,
    };
    DataLossDecision { resolution: resolution.into(), by: by.to_owned(), ..DataLossDecision::default() }
}

/// The catalog ignores a decision that comes too early or too late.
pub(super) async fn record(
    node: &Node,
    job: &RecoveryJob,
    decision: DataLossDecision,
) -> Result<(), OperationError> {
    let command = audited(&decision.by.clone(), job.update(RecoveryStep::Decide(decision)).into());
    match node.catalog().propose(command).await? {
        Reply::Refused(Refusal::PlanOutdated) => {}
        Reply::Refused(why) => return Err(HubError::Barred(why).into()),
        _ => node.catalog().announce_change(),
    }
    Ok(())
}
