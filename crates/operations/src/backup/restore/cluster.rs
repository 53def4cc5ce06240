//! Restores a whole cluster from a bucket alone. Repeating it continues with the hubs that are still missing.

use archive::objects::{CatalogHub, CatalogSnapshot};
use archive::show_time;
use engine::catalog::backup::{Origin, RestoreJob, SetBackup};
use engine::catalog::services::ServiceAction;
use engine::catalog::{AdminOp, ApplyPlan, Audited, Command, SetClusterSettings};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join_all};
use node::HUB_DEFAULT;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::source_cluster::SourceCluster;
use super::{Purpose, RestorePlan, Target};
use crate::backup::{BackupService, HubHistory, Location, require_cluster_version};

/// The arguments of a cluster restore.
#[derive(Debug, Clone)]
pub struct ClusterRequest {
    /// The location.
    pub from: String,
    /// The backup id of the source, if several clusters use the location.
    pub cluster: Option<String>,
    /// The time for all hubs; by default each hub's newest cut.
    pub at: Option<Timestamp>,
    /// Hubs to leave out: all that had no backup, and for example those whose backup is damaged.
    pub skip: Vec<String>,
    /// Import credentials too. One that was revoked after the last catalog snapshot becomes valid again.
    pub with_credentials: bool,
    /// [`Purpose::Cluster`] or [`Purpose::Rehearsal`].
    pub purpose: Purpose,
}

/// A cluster restore that can be started.
#[derive(Debug, Clone)]
pub struct ClusterPlan {
    /// The definitions to import.
    pub snapshot: CatalogSnapshot,
    /// The hubs to restore.
    pub hubs: Vec<RestorePlan>,
    /// Restores that an earlier call has started or finished.
    pub earlier: Vec<RestoreJob>,
    /// Hubs that are not restored, each with the reason.
    pub left_out: Vec<(String, String)>,
    /// Why the definitions or a hub's data may not be those of the requested time.
    pub warnings: Vec<String>,
}

impl BackupService {
    /// Reads the catalog of the requested time and plans the restore of each hub. Changes nothing.
    pub async fn plan_cluster_restore(
        &self,
        request: &ClusterRequest,
    ) -> Result<ClusterPlan, OperationError> {
        require_cluster_version(&self.node).await?;
        let url = request.from.parse::<Location>()?.url().to_owned();
        let (jobs, existing) =
            (self.node.catalog().backups().await?.restores, self.node.catalog().hubs().await?);
        let is_restored = |origin: Option<&Origin>| {
            origin.is_some_and(|it| {
                if request.purpose == Purpose::Rehearsal { it.rehearsal } else { it.supersedes }
            })
        };
        if let Some(hub) =
            existing.iter().find(|hub| hub.name != HUB_DEFAULT && !is_restored(hub.origin.as_ref()))
        {
            return Err(OperationError::RestoreRefused(format!(
                "this cluster is not empty: it has task hub {:?}; start a new cluster, or restore each hub on its own with `hub restore` and --from",
                hub.name
            )));
        }
        let (bucket, own) = (self.stores.bucket(&url)?, self.node.catalog().backups().await?.cluster);
        let mut source = Box::pin(SourceCluster::find(&bucket, &url, request, &own)).await?;
        if request.purpose == Purpose::Rehearsal {
            source.snapshot.default_backup = None;
        }
        let (mut planning, mut earlier, mut left_out) = (Vec::new(), Vec::new(), source.left_out.clone());
        let mut missing = source.unlisted.clone();
        for hub in &source.snapshot.hubs {
            let exists = existing.iter().any(|it| it.name == hub.name && is_restored(it.origin.as_ref()));
            let job = jobs.iter().rfind(|job| {
                job.hub.name == hub.name && is_restored(Some(&job.origin)) && (exists || job.is_running())
            });
            if exists || job.is_some() {
                earlier.extend(job.cloned());
            } else if hub.url.is_empty() && !hub.origin.as_ref().is_some_and(|it| it.supersedes) {
                missing.push((hub.name.clone(), "backup was not enabled for it".to_owned()));
            } else if request.skip.contains(&hub.name) {
                left_out.push((hub.name.clone(), "skipped on request".to_owned()));
            } else {
                let plan = self.plan_hub(hub, &source, &url, request);
                planning.push(async move { plan.await.map_err(|error| suggest_skip(&hub.name, &error)) });
            }
        }
        let hubs = try_join_all(planning).await?;
        require_skipped(&missing, &request.skip)?;
        left_out.extend(missing);
        let mut warnings = source.warnings.clone();
        for job in &earlier {
            warnings.push(describe_earlier(job, request, hubs.is_empty())?);
        }
        Ok(ClusterPlan { snapshot: source.snapshot.clone(), hubs, earlier, left_out, warnings })
    }

    fn plan_hub<'a>(
        &'a self,
        hub: &'a CatalogHub,
        source: &'a SourceCluster,
        from: &'a str,
        request: &'a ClusterRequest,
    ) -> BoxFuture<'a, Result<RestorePlan, OperationError>> {
        Box::pin(async move {
            // A restored hub that was never thawed has no archive of its own.
            let (url, id) = match hub.origin.as_ref().filter(|_| hub.url.is_empty()) {
                Some(origin) => (origin.url.as_str(), &origin.archive),
                None => (hub.url.as_str(), &hub.archive),
            };
            let histories = match source.histories.get(&hub.name).filter(|_| url == from) {
                Some(histories) => histories.clone(),
                None => self.stores.histories(url, &hub.name).await?,
            };
            let bucket = self.stores.bucket(url)?;
            let mut found = HubHistory { url: url.to_owned(), histories, only: None, newest: None };
            found.include(&bucket, &hub.name, id).await?;
            let current = found.histories.of_archive(id).map(|it| it.id.clone());
            found.newest = current.is_none().then(|| id.clone());
            found.narrow(&source.snapshot.cluster, id, current.as_deref())?;
            let (point, target) = (found.point(request.at).await?, Target::New(hub.name.clone()));
            Box::pin(self.plan_restore(point, &target, request.at, request.purpose)).await
        })
    }

    /// Starts the planned restores and imports the cluster's settings. Returns the jobs to wait for.
    pub fn begin_cluster_restore<'a>(
        &'a self,
        plan: &'a ClusterPlan,
        by: &'a str,
    ) -> BoxFuture<'a, Result<Vec<RestoreJob>, OperationError>> {
        Box::pin(async move {
            let snapshot = &plan.snapshot;
            let detail =
                format!("audit event {} hash {}", snapshot.audit_number, hex::encode(&snapshot.audit_hash));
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

/// Says that a hub keeps the data of an earlier call. Fails if the request is for another time and would restore nothing.
fn describe_earlier(
    job: &RestoreJob,
    request: &ClusterRequest,
    restores_nothing: bool,
) -> Result<String, OperationError> {
    let (name, wanted) = (&job.hub.name, request.at.map(show_time));
    let at = wanted.as_ref().map(|at| format!(" --at {at}")).unwrap_or_default();
    let text = format!(
        "{name:?} keeps the data of {} from restore {}; to restore it again, run `outlast hub restore {name}{at} --replace`",
        show_time(job.at.into()),
        job.id
    );
    if restores_nothing
        && job.requested != wanted.as_deref().unwrap_or("latest")
        && !request.skip.contains(name)
    {
        return Err(OperationError::RestoreRefused(format!("task hub {text}, or pass --skip {name}")));
    }
    Ok(format!("Task hub {text}."))
}

/// The catalog does not show whether a hub held data, so only the operator can give it up.
fn require_skipped(missing: &[(String, String)], skip: &[String]) -> Result<(), OperationError> {
    let unnamed = Vec::from_iter(missing.iter().filter(|(hub, _)| !skip.contains(hub)));
    if unnamed.is_empty() {
        return Ok(());
    }
    let hubs = Vec::from_iter(unnamed.iter().map(|(hub, why)| format!("{hub:?} ({why})"))).join(", ");
    let flags = String::from_iter(unnamed.iter().map(|(hub, _)| format!(" --skip {}", api::shell_word(hub))));
    let why = format!("cannot restore {hubs}; to restore the others, pass{flags}");
    Err(OperationError::Coded(&codes::HUBS_LEFT_OUT, why))
}

fn suggest_skip(hub: &str, error: &OperationError) -> OperationError {
    let code = if matches!(error, OperationError::Hub(_)) { &codes::RESTORE_REFUSED } else { error.code() };
    OperationError::Coded(
        code,
        format!("cannot restore {hub:?}: {error}; to restore the others, pass --skip {hub}"),
    )
}
