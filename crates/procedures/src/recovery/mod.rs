//! Executes one node's tasks of a recovery, and reports their results to the catalog.
//!
//! The job's state machine, which decides what is due, is `engine::catalog::recovery`.

mod earlier;
mod executor;
mod selection;
mod staging;

use std::collections::BTreeSet;

use archive::stage::recovery::SealedLog;
use engine::catalog::recovery::{RecoveryJob, RecoveryStep};
use engine::catalog::{HubView, Refusal, Reply};
use engine::id::{Lineage, NodeId};
use engine::partition::maintenance::{Cursors, Operation};
use engine::recovery::Evidence;
use engine::serving::{Group, Lineages};
use futures_util::{StreamExt as _, stream};
use node::catalog::access::audited;
use node::replicas::seal_files::SealFiles;
use partition::messages::Unavailable;
use runtime::observe::codes;

pub use self::earlier::EarlierArchives;
use self::executor::Executor;
pub use self::selection::{Check, select, select_with};
use crate::{Host, OperationError, Progress};

/// Tasks of one job that run at once. Each staged table caches about 50 MiB.
const TASKS_MAX: usize = 4;

/// Access to the replicas and partitions of a hub under recovery.
#[expect(async_fn_in_trait, reason = "the simulator's futures are not `Send`")]
pub trait RecoveryHost: Host {
    /// The node may have lost the leadership without knowing.
    fn leads_catalog(&self) -> bool;
    /// Permanently closes the local replica, if there is one of a lineage before `next`.
    async fn seal(&self, group: Group, next: Lineage) -> Result<Option<Evidence>, String>;
    /// The files of a local sealed replica.
    fn seal_files(&self, group: Group, lineage: Lineage) -> SealFiles;
    /// A page of another node's sealed log, from index `first` on. `None` if the node does not respond.
    async fn sealed_log(&self, from: NodeId, group: Group, lineage: Lineage, first: u64)
    -> Option<SealedLog>;
    /// Proves that no `lost` node can serve a lineage before `next`, unless it is attested `dead`.
    async fn fence(
        &self,
        next: &Lineages,
        lost: &BTreeSet<NodeId>,
        dead: &BTreeSet<NodeId>,
    ) -> Result<(), String>;
    /// Commits an operation in a partition.
    async fn propose(&self, group: Group, operation: Operation) -> Result<(), Unavailable>;
    /// A partition's message cursors, by a quorum read.
    async fn cursors(&self, group: Group) -> Result<Vec<Cursors>, Unavailable>;
    /// A partition's freeze reasons, by a quorum read.
    async fn freezes(&self, group: Group) -> Result<Vec<String>, Unavailable>;
    /// The freeze reason of the restore that is replacing the hub, or has replaced it.
    async fn replacement(&self, hub: &HubView) -> Result<Option<String>, Unavailable>;
    /// The number of voters that a partition's leader reports.
    async fn voters(&self, group: Group) -> Result<usize, Unavailable>;
    /// Makes every partition of a hub with a backup upload to the hub's new archive.
    async fn resume_backup(&self, hub: &HubView) -> Result<(), OperationError>;
}

fn blocked(why: impl std::fmt::Display) -> OperationError {
    OperationError::Coded(&codes::RECOVERY_BLOCKED, why.to_string())
}

/// Executes this node's due tasks of `job`, which is one of `jobs`. They must have been read after the previous round
/// ended.
pub async fn round(
    host: &impl RecoveryHost,
    job: &RecoveryJob,
    jobs: &[RecoveryJob],
) -> Result<Progress, OperationError> {
    if !job.is_running() {
        staging::clean_up(host, job);
        return Ok(Progress::Ended);
    }
    let leads = host.leads_catalog();
    let tasks = job.tasks(host.id(), leads);
    if tasks.is_empty() && !leads {
        return Ok(Progress::Waiting);
    }
    // A replaced hub keeps its id under another name.
    let Some(view) = host.hubs().await?.into_iter().find(|hub| hub.id.0 == job.hub && hub.name == job.name)
    else {
        return report(host, job, RecoveryStep::Abandon(())).await;
    };
    let executor = Executor { host, job, jobs, view };
    let running: Vec<_> = tasks.into_iter().map(|task| Box::pin(executor.execute(task))).collect();
    let outcomes: Vec<_> = stream::iter(running).buffer_unordered(TASKS_MAX).collect().await;
    if outcomes.iter().any(|outcome| matches!(outcome, Ok(Progress::Advanced))) {
        return Ok(Progress::Advanced);
    }
    let Some(error) = outcomes.into_iter().find_map(Result::err) else { return Ok(Progress::Waiting) };
    // One cause at a time, or two failing nodes would overwrite each other for ever.
    if job.blocked.is_empty() {
        let code = codes::RECOVERY_BLOCKED.id;
        tracing::warn!(code, hub = job.name, recovery = job.id, %error, "a recovery step failed; retrying");
        let why = format!("{} (on node {})", error.record(), host.id());
        // The next round repeats a lost report.
        drop(report(host, job, RecoveryStep::Blocked(why)).await);
    }
    Err(error)
}

/// The catalog refuses a step that another node or attempt has overtaken.
async fn report(host: &impl Host, job: &RecoveryJob, step: RecoveryStep) -> Result<Progress, OperationError> {
    let update = job.update(step);
    let command = if update.audit_text().is_some() { audited(&job.by, update.into()) } else { update.into() };
    match Box::pin(host.change_catalog(command)).await? {
        Reply::Refused(Refusal::PlanOutdated) => Ok(Progress::Waiting),
        Reply::Refused(why) => Err(blocked(format!("the catalog refused the step: {why}"))),
        _ => Ok(Progress::Advanced),
    }
}
