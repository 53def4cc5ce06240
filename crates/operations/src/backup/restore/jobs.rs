//! Starts exactly the restores that an operator has reviewed, and cancels them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use engine::catalog::backup::{RestoreJob, RestoreStage, RestoreStep, SetBackup};
use engine::catalog::services::ServiceAction;
use engine::catalog::{AdminOp, ApplyPlan, Approval, Audited, Command, SetClusterSettings};
use futures_util::future::BoxFuture;
use node::catalog::access::{audit_event, audited};
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;

use super::review::replacement_approvals;
use super::{PreparedCluster, PreparedRestore};
use crate::backup::{ObjectStores, audit_log};

/// The restores in the catalog.
#[derive(Debug)]
pub struct RestoreJobs {
    pub(super) node: Arc<Node>,
    stores: Arc<ObjectStores>,
    /// The ids of the replaced hubs that this node has closed on all nodes.
    pub(super) replaced: Mutex<BTreeSet<u32>>,
}

impl RestoreJobs {
    pub(in crate::backup) fn new(stores: &Arc<ObjectStores>) -> Self {
        Self { node: Arc::clone(stores.node()), stores: Arc::clone(stores), replaced: Mutex::default() }
    }

    /// Records a planned restore in the catalog. From then on it runs without the caller.
    pub(super) async fn begin_restore(
        &self,
        plan: &PreparedRestore,
        by: &str,
    ) -> Result<RestoreJob, OperationError> {
        let job = RestoreJob { by: by.to_owned(), ..plan.job.clone() };
        self.node
            .catalog()
            .change_hub(&plan.job.hub.name, audited(by, Command::BeginRestore(Box::new(job))))
            .await?;
        let jobs = self.node.catalog().backups().await?.restores;
        jobs.into_iter()
            .find(|job| job.hub.key == plan.job.hub.key)
            .ok_or_else(|| HubError::NotFound(plan.job.hub.name.clone()).into())
    }

    /// Aborts a restore that has not created its hub yet.
    pub fn cancel_restore<'a>(&'a self, id: u32, by: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let job = self.node.catalog().backups().await?.restores.into_iter().find(|job| job.id == id);
            let job =
                job.ok_or_else(|| OperationError::RestoreRefused(format!("there is no restore {id}")))?;
            if job.stage() != RestoreStage::Staging {
                return Err(OperationError::RestoreRefused(format!(
                    "restore {id} has ended and cannot be cancelled"
                )));
            }
            let why = OperationError::Coded(&codes::RESTORE_FAILED, format!("cancelled by {by}")).record();
            let abort = audited(by, job.update(RestoreStep::Abort(why)).into());
            Ok(self.node.catalog().change_hub(&job.hub.name, abort).await.map(drop)?)
        })
    }

    /// Starts reviewed restores of hubs. Repeating the call returns the same jobs.
    ///
    /// None starts while another lacks its approval, so that the command can be repeated as a whole.
    pub fn begin_restores<'a>(
        &'a self,
        plans: &'a [PreparedRestore],
        discard_later_writes: bool,
        by: &'a str,
    ) -> BoxFuture<'a, Result<Vec<RestoreJob>, OperationError>> {
        Box::pin(async move {
            let mut jobs = self.node.catalog().backups().await?.restores;
            jobs.retain(|job| plans.iter().any(|plan| plan.job.hub.key == job.hub.key));
            let (mut cleared, mut unapproved) = (Vec::new(), Vec::new());
            for plan in plans.iter().filter(|plan| jobs.iter().all(|job| job.hub.key != plan.job.hub.key)) {
                if self.lacks_approval(plan, by).await? {
                    unapproved.push(plan);
                    continue;
                }
                if let Some(baseline) = plan.baseline.as_ref().filter(|_| !discard_later_writes) {
                    let checked = baseline.check(&self.node, &plan.job.hub.name).await;
                    checked.map_err(|error| after_starting(&jobs, error))?;
                }
                cleared.push(plan);
            }
            // The catalog records a request for approval when it refuses a restore.
            let mut refusal = None;
            for plan in unapproved {
                match self.begin_restore(plan, by).await {
                    Ok(job) => jobs.push(job),
                    Err(error) => refusal = Some(error),
                }
            }
            if let Some(error) = refusal {
                return Err(after_starting(&jobs, error));
            }
            for plan in cleared {
                jobs.push(self.begin_restore(plan, by).await.map_err(|error| after_starting(&jobs, error))?);
            }
            Ok(jobs)
        })
    }

    async fn lacks_approval(&self, plan: &PreparedRestore, by: &str) -> Result<bool, OperationError> {
        if plan.job.replaces == 0 || !self.node.catalog().cluster_settings().await?.needs_approval {
            return Ok(false);
        }
        let (_, on, detail) = plan.job.audit_text();
        let covers = |it: &Approval| it.on == on && it.detail == detail && !it.approved_by.is_empty();
        Ok(!replacement_approvals(&self.node, by).await?.iter().any(covers))
    }

    /// Starts the planned restores and imports the cluster's settings. Returns the jobs to wait for.
    pub fn begin_cluster_restore<'a>(
        &'a self,
        plan: &'a PreparedCluster,
        by: &'a str,
    ) -> BoxFuture<'a, Result<Vec<RestoreJob>, OperationError>> {
        Box::pin(async move {
            let snapshot = &plan.snapshot;
            let mut detail =
                format!("audit event {} hash {}", snapshot.audit_number, hex::encode(&snapshot.audit_hash));
            if let Some(url) = &plan.authentic_at {
                let imported =
                    audit_log::import(&self.node, &self.stores.bucket(url)?, &snapshot.cluster).await?;
                detail += &format!(", {imported} events restored");
            }
            self.node
                .catalog()
                .record_audit_event(by, audit_event(AdminOp::RestoreCluster, &snapshot.cluster, &detail))
                .await?;
            let mut jobs = plan.earlier.clone();
            for hub in &plan.hubs {
                jobs.push(self.begin_restore(hub, by).await?);
            }
            let (existing, mut services) = (self.node.catalog().services().await?, snapshot.services.clone());
            // Any other action would let a writer of the bucket run code.
            services.retain(|it| {
                it.action() == ServiceAction::Import && existing.iter().all(|old| old.name != it.name)
            });
            let known = self.node.catalog().credentials().await?;
            let new =
                snapshot.credentials.iter().filter(|it| known.iter().all(|known| known.name != it.name));
            let default = snapshot
                .default_backup
                .clone()
                .map(|it| Command::SetBackup(SetBackup { nonce: self.stores.nonce(), ..it }));
            let settings = Some(snapshot.settings).filter(|it| *it != SetClusterSettings::default());
            let commands = new
                .cloned()
                .map(Command::CreateCredential)
                .chain(services.into_iter().map(Command::ChangeService))
                .chain(default)
                .chain(settings.map(Command::SetClusterSettings));
            let steps: Vec<_> =
                commands.map(|it| Audited { by: by.to_owned(), command: Some(it), request: None }).collect();
            // Each restore that finishes meanwhile changes the version that a plan must name.
            let mut outcome = Ok(());
            for _ in 0..=jobs.len() {
                let version = self.node.catalog().cluster_settings().await?.version;
                let import =
                    ApplyPlan { token: self.stores.nonce(), version, steps: steps.clone(), request: None };
                outcome = self.node.catalog().change_hub("", Command::ApplyPlan(import)).await.map(drop);
                if outcome.is_ok() {
                    break;
                }
            }
            Ok(outcome.map(|()| jobs)?)
        })
    }
}

/// Keeps an error from claiming that nothing was changed.
fn after_starting(jobs: &[RestoreJob], error: OperationError) -> OperationError {
    if jobs.is_empty() {
        return error;
    }
    let hubs = Vec::from_iter(jobs.iter().map(|job| job.hub.name.as_str())).join(", ");
    OperationError::Coded(
        &codes::OUTCOME_UNKNOWN,
        format!("the restore of {hubs} has started, but the next one failed: {error}"),
    )
}
