//! Prepares restores for an operator's review.

use std::sync::Arc;
use std::time::Duration;

use api::{BackupTaskResult, ClusterRestoreRequest, PlannedClusterRestore, PlannedRestore};
use archive::{Error, Meter, show_time};
use engine::catalog::Approval;
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::rfc3339;

use super::baseline::Baseline;
use super::{PreparedCluster, PreparedRestore, Purpose, RestorePlanner, Target};
use crate::backup::{RestorePoint, Selector, TaskOutput, preview, report};

/// How long a plan waits for a live hub to upload its pending entries.
const FLUSH_WAIT: Duration = Duration::from_secs(10);

const WARNINGS: [&str; 5] = [
    "After the thaw, work done since the restore point runs again, and overdue timers fire.",
    "An orchestration that is started again gets new idempotency keys in the Rust SDK.",
    "Lifecycle events that are delivered again get new ids.",
    "Queued writes still name the old hub; list them with `outlast node queued list`, then resend or drop each.",
    "Retention and subscriptions are restored if they are set on the hub, but not if they are node settings.",
];

const NOT_IN_BACKUP: &str = "Not brought back: an unknown number of writes after each restore point, queued writes, \
    deleted task hubs, links, pending approvals, earlier versions of services, and node settings.";

const LATEST_NOTE: &str =
    "The latest restore point is complete up to the time shown, and may also hold later writes.";

const ONE_LOCATION: &str =
    "--from applies to all hubs, so restore those of each location separately, with the same --at";

/// Restores that wait for the operator's confirmation.
#[derive(Debug)]
pub enum Prepared {
    /// Hubs at one time.
    Hubs(Vec<PreparedRestore>),
    /// A whole cluster.
    Cluster(Box<PreparedCluster>),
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

impl RestorePlanner {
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
                let approvals = replacement_approvals(&self.node, &by).await?;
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
                        Box::pin(preview::preview(
                            &self.stores,
                            &selector.hub,
                            plan.point.clone(),
                            Arc::clone(&meter),
                        ))
                        .await?,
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
            selectors.push(Box::pin(self.registers.follow_moves(selector)).await?);
        }
        // An upload can heal an archive with a new snapshot. The second one takes the other hubs past its time.
        if self.flush_all(&selectors).await && selectors.len() > 1 {
            self.flush_all(&selectors).await;
        }
        for selector in &selectors {
            points.push(self.points.restore_point(selector).await.map_err(|error| match error {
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
                    *point = self.points.archived_point(&Selector { at, ..selector.clone() }).await?;
                }
            }
        }
        Ok(points)
    }

    /// Brings the newest cuts and the previews up to date. Returns false if a hub is lost or down.
    async fn flush_all(&self, selectors: &[Selector]) -> bool {
        let own = selectors.iter().filter(|it| it.from.is_none() && it.archive.is_none());
        let flushes =
            own.map(|it| tokio::time::timeout(FLUSH_WAIT, self.flusher.flush(&it.hub, Barrier::default())));
        join_all(Vec::from_iter(flushes)).await.iter().all(|it| matches!(it, Ok(Ok(_))))
    }

    /// Plans the restore of a cluster. `at` is the request's time, parsed.
    pub fn review_cluster<'a>(
        &'a self,
        request: &'a ClusterRestoreRequest,
        at: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<TaskOutput, OperationError>> {
        Box::pin(async move {
            let plan = self.plan_cluster_restore(request, at).await?;
            let (snapshot, mut shown) = (&plan.snapshot, describe(&plan.hubs));
            if let Some(name) = request.skip.iter().find(|name| {
                snapshot.hubs.iter().all(|hub| hub.name != **name)
                    && plan.left_out.iter().all(|it| it.0 != **name)
            }) {
                return Err(OperationError::RestoreRefused(format!(
                    "cannot skip {name:?}: the backup has no such task hub; check its name"
                )));
            }
            let credentials = if request.with_credentials || !snapshot.credentials.is_empty() {
                "A credential that was revoked after that cluster's last catalog snapshot becomes valid again."
            } else if request.without_credentials || plan.authentic_at.is_some() {
                "No credentials are imported."
            } else {
                "Credentials are not imported; create new ones, or pass --with-credentials."
            };
            let only_encrypted =
                "The CA and the audit log come back only in a takeover from an encrypted backup.";
            shown.warnings.extend(plan.authentic_at.is_none().then(|| only_encrypted.to_owned()));
            shown.warnings.extend(plan.warnings.iter().cloned());
            shown.warnings.extend([credentials, NOT_IN_BACKUP].map(str::to_owned));
            shown.warnings.extend(at.is_none().then(|| LATEST_NOTE.to_owned()));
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

fn describe(plans: &[PreparedRestore]) -> api::RestorePlan {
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

fn consistency(plans: &[PreparedRestore]) -> Option<String> {
    let cuts = || plans.iter().map(|plan| &plan.point.cut);
    let latest = cuts().map(|cut| cut.at).max().filter(|_| plans.len() > 1)?;
    let spread = cuts().map(|cut| latest.since(cut.at) + cut.retreat).max()?.as_nanos().div_ceil(1_000_000);
    let spread = if spread == 0 { String::new() } else { format!("{spread} ms plus ") };
    let lag = if cuts().all(|cut| cut.at == latest) { "" } else { " and their upload lag" };
    Some(format!(
        "Each hub is consistent in itself. Between hubs, order holds only to within {spread}the clock skew of the source nodes{lag}."
    ))
}

pub(super) async fn replacement_approvals(node: &Node, by: &str) -> Result<Vec<Approval>, HubError> {
    let mut approvals = node.catalog().approvals().await?;
    approvals.retain(|it| {
        it.by == by && it.verb == "replace-hub" && node.time().time_of_day() < it.expires.into()
    });
    Ok(approvals)
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::RestoreJob;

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
