//! Plans the restore of a whole cluster from a bucket alone. Repeating it continues with the hubs that are still missing.

use std::sync::Arc;

use api::ClusterRestoreRequest;
use archive::identity::{AUDIT_PAGE_EVENTS, NodeIdentity, authority};
use archive::objects::{CatalogHub, CatalogSnapshot};
use archive::show_time;
use engine::catalog::backup::{Origin, RestoreJob};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join_all};
use node::HUB_DEFAULT;
use peers::identity::files::Files;
use procedures::OperationError;
use runtime::observe::codes;

use super::source_cluster::SourceCluster;
use super::{PreparedRestore, Purpose, RestorePlanner, Target};
use crate::admin::diagnosis::advice::node_flags;
use crate::backup::{HubHistory, Location};

/// A cluster restore that can be started.
#[derive(Debug, Clone)]
pub struct PreparedCluster {
    /// The definitions to import.
    pub snapshot: CatalogSnapshot,
    /// The hubs to restore.
    pub hubs: Vec<PreparedRestore>,
    /// Restores that an earlier call has started or finished.
    pub earlier: Vec<RestoreJob>,
    /// Hubs that are not restored, each with the reason.
    pub left_out: Vec<(String, String)>,
    /// Why the definitions or a hub's data may not be those of the requested time.
    pub warnings: Vec<String>,
    /// The location, if encryption vouches for the credentials and the audit log in it.
    pub authentic_at: Option<String>,
}

impl RestorePlanner {
    /// Reads the catalog of the requested time and plans the restore of each hub. Changes nothing.
    pub(super) async fn plan_cluster_restore(
        &self,
        request: &ClusterRestoreRequest,
        at: Option<Timestamp>,
    ) -> Result<PreparedCluster, OperationError> {
        let url = request.from.parse::<Location>()?.url().to_owned();
        let (jobs, existing) =
            (self.node.catalog().backups().await?.restores, self.node.catalog().hubs().await?);
        let is_restored = |origin: Option<&Origin>| {
            origin.is_some_and(|it| if request.rehearsal { it.rehearsal } else { it.supersedes })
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
        let mut source = Box::pin(SourceCluster::find(&bucket, &url, request, at, &own)).await?;
        if request.rehearsal {
            source.snapshot.default_backup = None;
        }
        let (mut planning, mut earlier, mut left_out) = (Vec::new(), Vec::new(), source.left_out.clone());
        let purpose = if request.rehearsal { Purpose::Rehearsal } else { Purpose::Cluster };
        let mut missing = source.unlisted.clone();
        for hub in &source.snapshot.hubs {
            let exists = existing.iter().any(|it| it.name == hub.name && is_restored(it.origin.as_ref()));
            let job = jobs.iter().rfind(|job| {
                job.hub.name == hub.name && is_restored(Some(&job.origin)) && (exists || job.is_running())
            });
            if exists || job.is_some() {
                earlier.extend(job.cloned());
            } else if !hub.has_backup() {
                missing.push((hub.name.clone(), "backup was not enabled for it".to_owned()));
            } else if request.skip.contains(&hub.name) {
                left_out.push((hub.name.clone(), "skipped on request".to_owned()));
            } else {
                let plan = self.plan_hub(hub, &source, &url, purpose);
                planning.push(async move { plan.await.map_err(|error| suggest_skip(&hub.name, &error)) });
            }
        }
        let hubs = try_join_all(planning).await?;
        require_skipped(&missing, &request.skip)?;
        left_out.extend(missing);
        let mut warnings = source.warnings.clone();
        for job in &earlier {
            warnings.push(describe_earlier(job, at, &request.skip, hubs.is_empty())?);
        }
        let (snapshot, authentic_at) = (source.snapshot.clone(), source.is_authentic.then(|| url.clone()));
        if source.is_authentic {
            warnings.extend(self.other_ca(&bucket.identities(&snapshot.cluster).await?, &url));
            let pages = snapshot.audit_number.div_ceil(AUDIT_PAGE_EVENTS);
            if bucket.audit_page(&snapshot.cluster, pages.saturating_sub(1)).await?.is_none() {
                warnings.push("The backup lacks the end of the audit log, or all of it.".to_owned());
            }
        }
        Ok(PreparedCluster { snapshot, hubs, earlier, left_out, warnings, authentic_at })
    }

    /// Says so if the source's clients trust a CA that this cluster does not have. A CA cannot change under running nodes.
    fn other_ca(&self, nodes: &[NodeIdentity], url: &str) -> Option<String> {
        let (config, old) = (self.node.config(), authority(nodes)?);
        let own =
            Files::new(Arc::clone(&self.node.platform().disk), &config.node.data_dir).ca_certificate().ok();
        (own.as_ref() != Some(&old.ca) && nodes.iter().any(|it| !it.hosts.is_empty())).then(|| {
            format!(
                "This cluster has another CA, so clients reject the certificates that it issues. To keep the old CA, stop \
                 it, empty its data directories, and follow `outlast recovery status {} --from {}`.",
                node_flags(config),
                api::shell_word(url)
            )
        })
    }

    fn plan_hub<'a>(
        &'a self,
        hub: &'a CatalogHub,
        source: &'a SourceCluster,
        from: &'a str,
        purpose: Purpose,
    ) -> BoxFuture<'a, Result<PreparedRestore, OperationError>> {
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
            let (point, target) = (found.point(source.at).await?, Target::New(hub.name.clone()));
            Box::pin(self.plan_restore(point, &target, source.at, purpose)).await
        })
    }
}

/// Says that a hub keeps the data of an earlier call. Fails if the request is for another time and would restore nothing.
fn describe_earlier(
    job: &RestoreJob,
    at: Option<Timestamp>,
    skip: &[String],
    restores_nothing: bool,
) -> Result<String, OperationError> {
    let (name, wanted) = (&job.hub.name, at.map(show_time));
    let at = wanted.as_ref().map(|at| format!(" --at {at}")).unwrap_or_default();
    let text = format!(
        "{name:?} keeps the data of {} from restore {}; to restore it again, run `outlast hub restore {name}{at} --replace`",
        show_time(job.at.into()),
        job.id
    );
    if restores_nothing && job.requested != wanted.as_deref().unwrap_or("latest") && !skip.contains(name) {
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
