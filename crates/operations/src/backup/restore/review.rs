//! Prepares restores for an operator's review, and later starts exactly the cuts that were reviewed.

use std::sync::Arc;
use std::time::Duration;

use api::{BackupTaskResult, PlannedClusterRestore, PlannedRestore};
use archive::stage::Meter;
use archive::{Error, show_time};
use engine::catalog::Approval;
use engine::catalog::backup::RestoreJob;
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use node::HubError;
use procedures::OperationError;
use runtime::observe::{codes, rfc3339};

use super::baseline::Baseline;
use super::{ClusterPlan, ClusterRequest, Purpose, RestorePlan, Target};
use crate::backup::{BackupService, RestorePoint, Selector, TaskOutput, report};

/// How long a plan waits for a live hub to upload its pending entries.
const FLUSH_WAIT: Duration = Duration::from_secs(10);

const WARNINGS: [&str; 5] = [
    "After the thaw, work done since the restore point runs again, and overdue timers fire.",
    "An orchestration that is started again gets new idempotency keys in the Rust SDK.",
    "Lifecycle events that are delivered again get new ids.",
    "Queued writes still name the old hub; list them with `outlast node queued list`, then resend or drop each.",
    "Instance retention and subscriptions are node settings and are not restored.",
];

const NOT_IN_BACKUP: &str = "Not brought back: an unknown number of writes after each restore point, queued writes, \
    deleted task hubs, links, the audit log, pending approvals, earlier versions of services, and node settings.";

const LATEST_NOTE: &str =
    "The latest restore point is complete up to the time shown, and may also hold later writes.";

const ONE_LOCATION: &str =
    "--from applies to all hubs, so restore those of each location separately, with the same --at";

/// Restores that wait for the operator's confirmation.
#[derive(Debug)]
pub enum Prepared {
    /// Hubs at one time.
    Hubs(Vec<RestorePlan>),
    /// A whole cluster.
    Cluster(Box<ClusterPlan>),
}

/// The arguments of a restore of hubs.
#[derive(Debug)]
pub struct HubsRequest {
    /// All selectors have the same time.
    pub hubs: Vec<(Selector, Target)>,
    /// The time as the operator wrote it, if it was relative.
    pub relative: Option<String>,
    /// Whether to stage the cuts for a preview.
    pub preview: bool,
    /// [`Purpose::Hub`] or [`Purpose::Rehearsal`].
    pub purpose: Purpose,
    /// The caller's name.
    pub by: String,
}

impl BackupService {
    /// Plans and previews the restore of hubs to one time.
    ///
    /// A relative time keeps the meaning that it had when the caller asked for approval. Otherwise repeating the
    /// command would need a new approval each time, or restore a later state than the approved one.
    pub fn review_hubs(
        &self,
        request: HubsRequest,
        meter: Arc<Meter>,
    ) -> BoxFuture<'_, Result<TaskOutput, OperationError>> {
        Box::pin(async move {
            let HubsRequest { mut hubs, relative, preview, purpose, by } = request;
            let mut notes = Vec::new();
            if let Some(relative) = &relative {
                let is_replaced =
                    |name: &str| hubs.iter().any(|(_, it)| matches!(it, Target::Replace(hub) if hub == name));
                let approvals = self.replacement_approvals(&by).await?;
                let pinned = approvals
                    .iter()
                    .filter(|it| is_replaced(&it.on))
                    .find_map(|it| pinned_time(&it.detail, relative));
                if let Some(at) = pinned {
                    notes.push(format!(
                        "{relative:?} still means {}, as in your request for approval.",
                        show_time(at)
                    ));
                    hubs.iter_mut().for_each(|(selector, _)| selector.at = pinned);
                }
            }
            let (points, mut plans) = (Box::pin(self.common_points(&hubs)).await?, Vec::new());
            for ((selector, target), point) in hubs.iter().zip(points) {
                let mut plan = Box::pin(self.plan_restore(point, target, selector.at, purpose)).await?;
                plan.job.requested.extend(relative.as_ref().map(|text| format!(" ({text})")));
                if plan.job.replaces != 0 {
                    plan.baseline = Some(Baseline::take(&self.node, &plan.job.hub.name).await?);
                }
                plans.push(plan);
            }
            let mut shown = describe(&plans);
            notes
                .extend(matches!(hubs[..], [(Selector { at: None, .. }, _)]).then(|| LATEST_NOTE.to_owned()));
            shown.warnings.extend(notes);
            // A preview pins the archive, which is a write.
            if preview && purpose != Purpose::Rehearsal {
                for (((selector, _), plan), shown) in hubs.iter().zip(&plans).zip(&mut shown.hubs) {
                    shown.preview = Some(
                        Box::pin(self.preview(&selector.hub, plan.point.clone(), Arc::clone(&meter))).await?,
                    );
                }
            }
            Ok(output(shown, Prepared::Hubs(plans)))
        })
    }

    /// The cuts at the requested time, or else at the newest time that every hub has archived.
    async fn common_points(&self, hubs: &[(Selector, Target)]) -> Result<Vec<RestorePoint>, OperationError> {
        let (mut points, mut selectors) = (Vec::new(), Vec::new());
        for (selector, _) in hubs {
            selectors.push(Box::pin(self.stores.follow_moves(selector)).await?);
        }
        // An upload can heal an archive with a new snapshot. The second one takes the other hubs past its time.
        if self.flush_all(&selectors).await && selectors.len() > 1 {
            self.flush_all(&selectors).await;
        }
        for selector in &selectors {
            points.push(self.restore_point(selector).await.map_err(|error| match error {
                OperationError::Archive(Error::NoRestorePoint(why))
                    if hubs.len() > 1 && why.contains("--from") =>
                {
                    Error::NoRestorePoint(format!("{why}. {ONE_LOCATION}")).into()
                }
                other => other,
            })?);
        }
        if points.len() > 1 {
            let at = points.iter().map(|point| point.cut.at).min();
            for (selector, point) in selectors.iter().zip(&mut points) {
                if selector.at.is_none() {
                    *point = self.archived_point(&Selector { at, ..selector.clone() }).await?;
                }
            }
        }
        Ok(points)
    }

    /// Brings the newest cuts and the previews up to date. Returns false if a hub is lost or down.
    async fn flush_all(&self, selectors: &[Selector]) -> bool {
        let own = selectors.iter().filter(|it| it.from.is_none() && it.archive.is_none());
        let flushes = own.map(|it| tokio::time::timeout(FLUSH_WAIT, self.flush(&it.hub, Barrier::default())));
        join_all(Vec::from_iter(flushes)).await.iter().all(|it| matches!(it, Ok(Ok(_))))
    }

    /// Plans the restore of a cluster.
    pub fn review_cluster<'a>(
        &'a self,
        request: &'a ClusterRequest,
    ) -> BoxFuture<'a, Result<TaskOutput, OperationError>> {
        Box::pin(async move {
            let plan = self.plan_cluster_restore(request).await?;
            let (snapshot, mut shown) = (&plan.snapshot, describe(&plan.hubs));
            if let Some(name) = request.skip.iter().find(|name| {
                snapshot.hubs.iter().all(|hub| hub.name != **name)
                    && plan.left_out.iter().all(|it| it.0 != **name)
            }) {
                return Err(OperationError::RestoreRefused(format!(
                    "cannot skip {name:?}: the backup has no such task hub; check its name"
                )));
            }
            let credentials = if request.with_credentials {
                "A credential that was revoked after that cluster's last catalog snapshot becomes valid again."
            } else {
                "Credentials are not imported; create new ones, or pass --with-credentials."
            };
            shown.warnings.extend(plan.warnings.iter().cloned());
            shown.warnings.extend([credentials, NOT_IN_BACKUP].map(str::to_owned));
            shown.warnings.extend(request.at.is_none().then(|| LATEST_NOTE.to_owned()));
            shown.cluster = Some(PlannedClusterRestore {
                id: snapshot.cluster.clone(),
                saved_at: show_time(snapshot.at.into()),
                credentials: snapshot.credentials.iter().map(|it| it.name.clone()).collect(),
                resumed: plan.earlier.iter().map(|job| job.hub.name.clone()).collect(),
                left_out: plan.left_out.iter().cloned().collect(),
            });
            Ok(output(shown, Prepared::Cluster(Box::new(plan))))
        })
    }

    /// Starts reviewed restores of hubs. Repeating the call returns the same jobs.
    ///
    /// None starts while another lacks its approval, so that the command can be repeated as a whole.
    pub fn begin_restores<'a>(
        &'a self,
        plans: &'a [RestorePlan],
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

    async fn lacks_approval(&self, plan: &RestorePlan, by: &str) -> Result<bool, OperationError> {
        if plan.job.replaces == 0 || !self.node.catalog().cluster_settings().await?.needs_approval {
            return Ok(false);
        }
        let (_, on, detail) = plan.job.audit_text();
        let covers = |it: &Approval| it.on == on && it.detail == detail && !it.approved_by.is_empty();
        Ok(!self.replacement_approvals(by).await?.iter().any(covers))
    }

    async fn replacement_approvals(&self, by: &str) -> Result<Vec<Approval>, HubError> {
        let mut approvals = self.node.catalog().approvals().await?;
        approvals.retain(|it| it.by == by && it.verb == "replace-hub" && self.now() < it.expires.into());
        Ok(approvals)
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

/// The time in an approval whose detail ends with `TIME (relative)`.
fn pinned_time(detail: &str, relative: &str) -> Option<Timestamp> {
    let time = detail.strip_suffix(&format!(" ({relative})"))?.rsplit(' ').next()?;
    rfc3339::parse(time).map(|(seconds, nanos)| Timestamp::new(seconds, nanos))
}

fn output(plan: api::RestorePlan, prepared: Prepared) -> TaskOutput {
    TaskOutput {
        result: BackupTaskResult { plan: Some(plan), ..BackupTaskResult::default() },
        prepared: Some(prepared),
    }
}

fn describe(plans: &[RestorePlan]) -> api::RestorePlan {
    let hubs = plans.iter().map(|plan| PlannedRestore {
        hub: plan.job.hub.name.clone(),
        replaces: plan.job.replaces != 0,
        lacks_nodes: plan.lacks_nodes,
        point: report::point(&plan.point),
        preview: None,
    });
    let of_hubs =
        plans.iter().flat_map(|plan| plan.warnings.iter().map(|it| format!("{}: {it}", plan.job.hub.name)));
    let warnings = WARNINGS.map(str::to_owned).into_iter().chain(of_hubs).collect();
    api::RestorePlan { hubs: hubs.collect(), cluster: None, consistency: consistency(plans), warnings }
}

fn consistency(plans: &[RestorePlan]) -> Option<String> {
    let cuts = || plans.iter().map(|plan| &plan.point.cut);
    let latest = cuts().map(|cut| cut.at).max().filter(|_| plans.len() > 1)?;
    let spread = cuts().map(|cut| latest.since(cut.at) + cut.retreat).max()?.as_nanos().div_ceil(1_000_000);
    let spread = if spread == 0 { String::new() } else { format!("{spread} ms plus ") };
    let lag = if cuts().all(|cut| cut.at == latest) { "" } else { " and their upload lag" };
    Some(format!(
        "Each hub is consistent in itself. Between hubs, order holds only to within {spread}the clock skew of the source nodes{lag}."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approval_pins_only_the_relative_time_that_it_names() {
        let at = Timestamp::new(1_800_000_000, 123_456_789);
        let job = RestoreJob { requested: format!("{} (10m ago)", show_time(at)), ..RestoreJob::default() };
        let (.., detail) = job.audit_text();
        assert_eq!(
            ["10m ago", "0m ago", "1h ago"].map(|it| pinned_time(&detail, it)),
            [Some(at), None, None]
        );
    }
}
