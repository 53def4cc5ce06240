//! Restores a whole cluster from a bucket alone. Repeating it continues with the hubs that are still missing.

use archive::objects::{CatalogHub, CatalogSnapshot};
use archive::{Error, Timeline, show_time};
use engine::catalog::backup::{Origin, RestoreJob, SetBackup};
use engine::catalog::services::ServiceAction;
use engine::catalog::{AdminOp, ApplyPlan, Audited, Command, SetClusterSettings};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::HUB_DEFAULT;
use node::catalog::access::audit_event;
use procedures::OperationError;

use super::{RestorePlan, Target};
use crate::backup::{BackupService, Location, RestorePoint, require_edition};

/// The arguments of a cluster restore.
#[derive(Debug, Clone, Default)]
pub struct ClusterRequest {
    /// The location.
    pub from: String,
    /// The backup id of the source, if several clusters use the location.
    pub cluster: Option<String>,
    /// The time for all hubs; by default each hub's newest cut.
    pub at: Option<Timestamp>,
    /// Hubs to leave out, for example because their backup is damaged.
    pub skip: Vec<String>,
    /// Import credentials too. One that was revoked after the last catalog snapshot becomes valid again.
    pub with_credentials: bool,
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
}

impl BackupService {
    /// Reads the newest catalog snapshot and plans the restore of each hub. Changes nothing.
    pub async fn plan_cluster_restore(
        &self,
        request: &ClusterRequest,
    ) -> Result<ClusterPlan, OperationError> {
        require_edition(&self.node).await?;
        let url = request.from.parse::<Location>()?.url().to_owned();
        let (jobs, existing) =
            (self.node.catalog().backups().await?.restores, self.node.catalog().hubs().await?);
        let is_restored = |origin: Option<&Origin>| origin.is_some_and(|it| it.supersedes);
        if let Some(hub) =
            existing.iter().find(|hub| hub.name != HUB_DEFAULT && !is_restored(hub.origin.as_ref()))
        {
            return Err(OperationError::RestoreRefused(format!(
                "this cluster is not empty: it has task hub {:?}; start a new cluster, or use `outlast hub restore --from`",
                hub.name
            )));
        }
        let (bucket, own) = (self.stores.bucket(&url)?, self.node.catalog().backups().await?.cluster);
        let mut snapshots = bucket.catalogs(request.cluster.as_deref()).await?;
        snapshots.retain(|snapshot| snapshot.cluster != own);
        let (mut snapshot, here) = (choose(&snapshots, &url)?.clone(), bucket.archive_ids().await?);
        relocate(&mut snapshot, &here, &url);
        if !request.with_credentials {
            snapshot.credentials.clear();
        }
        let (mut hubs, mut earlier, mut left_out) = (Vec::new(), Vec::new(), Vec::new());
        for hub in &snapshot.hubs {
            let exists = existing.iter().any(|it| it.name == hub.name && is_restored(it.origin.as_ref()));
            let job = jobs.iter().rfind(|job| job.hub.name == hub.name && (exists || job.is_running()));
            if exists || job.is_some() {
                earlier.extend(job.cloned());
            } else if request.skip.contains(&hub.name) {
                left_out.push((hub.name.clone(), "skipped on request".to_owned()));
            } else if hub.url.is_empty() && !is_restored(hub.origin.as_ref()) {
                left_out.push((hub.name.clone(), "backup was not enabled for it".to_owned()));
            } else {
                hubs.push(Box::pin(self.plan_hub(hub, request.at)).await.map_err(|error| {
                    let code = if matches!(error, OperationError::Hub(_)) {
                        &runtime::observe::codes::RESTORE_REFUSED
                    } else {
                        error.code()
                    };
                    OperationError::Coded(
                        code,
                        format!(
                            "cannot restore {0:?}: {error}; to restore the others, pass --skip {0}",
                            hub.name
                        ),
                    )
                })?);
            }
        }
        Ok(ClusterPlan { snapshot, hubs, earlier, left_out })
    }

    async fn plan_hub(&self, hub: &CatalogHub, at: Option<Timestamp>) -> Result<RestorePlan, OperationError> {
        // A restored hub that was never thawed has no archive of its own.
        let (url, id) = match hub.origin.as_ref().filter(|_| hub.url.is_empty()) {
            Some(origin) => (origin.url.clone(), &origin.archive),
            None => (hub.url.clone(), &hub.archive),
        };
        let (archive, descriptor) = self.stores.bucket(&url)?.open(id).await?;
        if archive.superseded().await?.is_some() {
            return Err(OperationError::Superseded(hub.name.clone()));
        }
        let cut = Timeline::load(&archive).await?.cut(at).await?;
        let backup = SetBackup { url: url.clone(), keep_days: descriptor.keep_days, ..SetBackup::default() };
        let point = RestorePoint { url, archive, descriptor, cut };
        let mut plan = self.plan_restore(point, &Target::New(hub.name.clone()), at).await?;
        (plan.job.origin.supersedes, plan.job.backup) = (true, Some(backup));
        Ok(plan)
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

/// The bucket may be a copy, or mounted elsewhere: archives that are found at `url` are read and continued there.
fn relocate(snapshot: &mut CatalogSnapshot, archives: &[String], url: &str) {
    for hub in &mut snapshot.hubs {
        if !hub.url.is_empty() && archives.contains(&hub.archive) {
            let before = std::mem::replace(&mut hub.url, url.to_owned());
            if let Some(default) = snapshot.default_backup.as_mut().filter(|it| it.url == before) {
                url.clone_into(&mut default.url);
            }
        }
        if let Some(origin) = hub.origin.as_mut().filter(|it| archives.contains(&it.archive)) {
            url.clone_into(&mut origin.url);
        }
    }
}

/// The only cluster that is neither taken over by another nor an unthawed restore.
fn choose<'a>(snapshots: &'a [CatalogSnapshot], url: &str) -> Result<&'a CatalogSnapshot, OperationError> {
    let source =
        |hub: &'a CatalogHub| hub.origin.as_ref().filter(|origin| origin.supersedes).map(|it| &it.archive);
    let taken: Vec<_> = snapshots
        .iter()
        .flat_map(|it| &it.hubs)
        .filter(|hub| !hub.url.is_empty())
        .filter_map(source)
        .collect();
    let is_live = |snapshot: &&'a CatalogSnapshot| {
        let mut restored = snapshot.hubs.iter().filter(|hub| source(hub).is_some()).peekable();
        let is_rehearsal = restored.peek().is_some() && restored.all(|hub| hub.url.is_empty());
        snapshots.len() == 1
            || !(is_rehearsal || snapshot.hubs.iter().any(|hub| taken.contains(&&hub.archive)))
    };
    if snapshots.is_empty() {
        return Err(Error::NoRestorePoint(format!(
            "{url} holds no backup of that cluster; check the URL and its prefix"
        ))
        .into());
    }
    if let [only] = Vec::from_iter(snapshots.iter().filter(is_live))[..] {
        return Ok(only);
    }
    let show = |it: &CatalogSnapshot| {
        format!("{} ({} hubs, saved {})", it.cluster, it.hubs.len(), show_time(it.at.into()))
    };
    let choices = Vec::from_iter(snapshots.iter().map(show)).join(", ");
    Err(OperationError::RestoreRefused(format!(
        "several clusters back up to {url}; pass --cluster with one of {choices}"
    )))
}
