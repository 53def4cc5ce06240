//! Lists and changes hubs, and adds their counts, owner and workers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{NewHub, OnNondeterminism, Status};
use engine::catalog::{self, HubView, Lease, Mode, Survive};
use node::catalog::layout::{Layout, ReplicasWanted};
use node::{Hub, HubError};
use operations::admin::convert::{mode_of, survive_of};
use operations::admin::{locks, placement, warnings};
use partition::messages::Unavailable;
use runtime::observe::codes;

use super::{Answer, NodeApi};
use crate::convert;
use crate::problem::Problem;
use crate::server_errors::from_hub;

/// Longer than an election. After it, a hub is returned without counts.
const COUNTS_WITHIN: Duration = Duration::from_secs(3);

impl NodeApi {
    /// All hubs by name, deleted ones too.
    pub(crate) fn hubs(&self) -> Answer<'_, Vec<api::Hub>> {
        Box::pin(async {
            let node = self.node()?;
            let (leases, views) = tokio::try_join!(biased; node.catalog().leases(), node.catalog().hubs())?;
            Ok(futures_util::future::join_all(views.iter().map(|view| self.with_counts(view, &leases))).await)
        })
    }

    /// A hub from the cached catalog, with instance counts.
    pub fn cached_hub(&self, name: String) -> Answer<'_, Option<api::Hub>> {
        Box::pin(async move {
            let node = self.node()?;
            let known = node.catalog().cached();
            // A single node can always read its catalog.
            let hubs =
                if node.is_one_of_several() { known.hubs.clone() } else { node.catalog().hubs().await? };
            let Some(view) = hubs.into_iter().find(|hub| hub.name == name) else { return Ok(None) };
            Ok(Some(self.with_counts(&view, &[]).await))
        })
    }

    /// Creates a hub, with defaults from the node's settings. `by` is the actor for the audit log.
    pub(crate) fn create_hub(&self, new: NewHub, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            let app = new.app.clone().unwrap_or_default();
            let limits =
                self.node()?.first_limits(new.on_nondeterminism.map(OnNondeterminism::holds)).await?;
            let options = node::HubOptions { app, follow_workers: new.follow_workers, limits };
            let created =
                self.node()?.create_leased_hub(&new.name, self.with_defaults(&new), options, &by).await;
            created?;
            self.shown(&new.name).await.map_err(Problem::after_change)
        })
    }

    /// Builds the command that would create the hub in this layout.
    pub(crate) fn new_hub(&self, new: NewHub, layout: Layout) -> Answer<'_, catalog::CreateHub> {
        Box::pin(async move {
            let (divided, wanted) = self.with_defaults(&new);
            let hub = self
                .node()?
                .new_hub(&new.name, divided, (wanted, &layout))
                .await
                .map_err(|it| from_hub(&it))?;
            let limits =
                self.node()?.first_limits(new.on_nondeterminism.map(OnNondeterminism::holds)).await?;
            Ok(catalog::CreateHub { limits, ..hub })
        })
    }

    /// Soft-deletes a hub.
    pub(crate) fn delete_hub(
        &self,
        name: String,
        allow_incomplete_backup: bool,
        by: String,
    ) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            let upload = self.node()?.upload_and_delete_hub(&name, allow_incomplete_backup, &by).await?;
            let mut hub = self.shown(&name).await.map_err(Problem::after_change)?;
            hub.warnings
                .extend(upload.warning().map(|why| warnings::warning(&codes::BACKUP_INCOMPLETE, why)));
            Ok(hub)
        })
    }

    /// Reverses a soft delete.
    pub(crate) fn undelete_hub(&self, name: String, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            self.node()?.undelete_hub(&name, &by).await?;
            let frozen = match self.backup() {
                Ok(backup) => backup.resume(&name).await,
                Err(_) => None,
            };
            let mut hub = self.shown(&name).await.map_err(Problem::after_change)?;
            hub.warnings.extend(frozen.map(|(code, why)| warnings::warning(code, why)));
            Ok(hub)
        })
    }

    /// A hub that has just been changed.
    async fn shown(&self, name: &str) -> Result<api::Hub, Problem> {
        let node = self.node()?;
        let view = node.catalog().hubs().await?.into_iter().find(|hub| hub.name == name);
        let view = view.ok_or_else(|| from_hub(&HubError::NotFound(name.to_owned())))?;
        Ok(self.with_counts(&view, &node.catalog().leases().await?).await)
    }

    /// Omits the counts of an unavailable hub, so that one hub cannot fail a list.
    pub(crate) async fn with_counts(&self, view: &HubView, leases: &[Lease]) -> api::Hub {
        let open = match view.deleted {
            Some(_) => None,
            None => self.hub(&view.name).await.ok(),
        };
        let (shown, report) = match open.as_ref().zip(self.node.get()) {
            Some((hub, node)) => {
                let counts = tokio::time::timeout(COUNTS_WITHIN, counted(hub, view));
                let (counts, mut reports) =
                    tokio::join!(counts, Box::pin(node.work_reports(open.as_slice())));
                (counts.ok(), reports.pop())
            }
            None => (None, None),
        };
        let shown = shown.and_then(Result::ok).unwrap_or_else(|| convert::hub(view, None));
        let lease = leases.iter().find(|lease| lease.hub == view.id.0);
        let workers = report.zip(lease).map(|(report, lease)| convert::workers(report, lease));
        let (owner, workers) = (lease.map(convert::owner), workers.unwrap_or_default());
        api::Hub { owner, workers, ..shown }
    }

    /// Fills in a new hub's defaults from the node's settings.
    fn with_defaults(&self, new: &NewHub) -> ((u32, Mode), ReplicasWanted) {
        let settings = &self.config.hubs;
        let partitions = new.partitions.unwrap_or(settings.partitions);
        let mode = new.mode.map_or(settings.mode, mode_of);
        let wanted = ReplicasWanted {
            survive: new.survive.map_or(Survive::Host, survive_of),
            target: new.replicas,
            min: new.replicas_min,
            one_domain_is_fine: new.one_domain_is_fine,
            volatile: new.volatile == Some(true),
            policy: new.placement.as_ref().map(placement::to_policy),
        };
        ((partitions, mode), wanted)
    }
}

/// A hub with its instance counts by status, stuck work, and whether locks are held.
async fn counted(hub: &Hub, view: &HubView) -> Result<api::Hub, Unavailable> {
    let mut sums: BTreeMap<Status, u64> = Status::ALL.into_iter().map(|status| (status, 0)).collect();
    let (mut held, mut stuck, mut stuck_entities, mut has_locks) = (0, 0, 0, false);
    let asked = hub.partitions_shown().into_iter().map(|partition| hub.counts(partition));
    let (all, freezes) = tokio::join!(biased; futures_util::future::try_join_all(asked), freezes(hub));
    for counts in all? {
        held += counts.held;
        stuck += counts.stuck;
        stuck_entities += counts.stuck_entities;
        has_locks |= counts.has_locks;
        for (name, count) in counts.by_status {
            *sums.entry(convert::status(name)).or_default() += count;
        }
    }
    let (stuck, stuck_entities, locks) = (Some(stuck), Some(stuck_entities), locks::unchecked(has_locks));
    Ok(api::Hub { freezes, held: Some(held), stuck, stuck_entities, locks, ..convert::hub(view, Some(sums)) })
}

/// The freeze reasons of the partitions that respond.
async fn freezes(hub: &Hub) -> Vec<String> {
    let asked = hub.partitions_shown().into_iter().map(|partition| hub.maintenance(partition));
    let statuses = futures_util::future::join_all(asked).await.into_iter().flatten();
    Vec::from_iter(statuses.flat_map(|status| status.state.freezes).collect::<BTreeSet<_>>())
}
