//! Lists and changes hubs, and adds their counts, owner and workers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{NewHub, OnNondeterminism, Status};
use engine::catalog::{self, HubView, Lease, Mode, Survive};
use futures_util::future::{join_all, try_join_all};
use node::catalog::layout::{Layout, ReplicasWanted};
use node::{Hub, HubError};
use operations::admin::convert::{mode_of, survive_of};
use operations::admin::{lease_policy, locks, placement, warnings};
use partition::messages::Unavailable;
use runtime::observe::codes;

use super::{Answer, NodeApi};
use crate::convert;
use crate::problem::Problem;
use crate::server_errors::from_hub;

/// Longer than an election. After it, a hub is returned without counts.
const COUNTS_WITHIN: Duration = Duration::from_secs(3);

/// Whether a hub's freezes are read with its counts. They take a second query to each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freezes {
    Read,
    Skip,
}

impl NodeApi {
    /// All hubs by name, deleted ones too.
    pub(crate) fn hubs(&self) -> Answer<'_, Vec<api::Hub>> {
        Box::pin(async {
            let node = self.node()?;
            let (leases, views) = tokio::try_join!(biased; node.catalog().leases(), node.catalog().hubs())?;
            Ok(self.describe(&views, &leases).await)
        })
    }

    /// A hub from the cached catalog, with instance counts.
    pub fn cached_hub(&self, name: String) -> Answer<'_, Option<api::Hub>> {
        Box::pin(async move {
            let node = self.node()?;
            // A single node can always read its catalog.
            let view = if node.gateway().is_clustered() {
                node.catalog().cached().hubs.iter().find(|hub| hub.name == name).cloned()
            } else {
                node.catalog().hub(&name).await?
            };
            let Some(view) = view else { return Ok(None) };
            Ok(Some(self.with_counts(&view, Freezes::Read).await))
        })
    }

    /// Creates a hub, with defaults from the node's settings. `by` is the actor for the audit log.
    pub(crate) fn create_hub(&self, new: NewHub, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            let app = new.app.clone().unwrap_or_default();
            let limits = node::first_limits(new.on_nondeterminism.is_none_or(OnNondeterminism::holds));
            let ownership = lease_policy::to_ownership(new.ownership.unwrap_or_default());
            let options = node::HubOptions { app, follow_workers: new.follow_workers, ownership, limits };
            let created = self
                .node()?
                .hub_admin()
                .create_with_options(&new.name, self.with_defaults(&new), options, &by)
                .await;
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
                .hub_admin()
                .create_command(&new.name, divided, (wanted, &layout))
                .await
                .map_err(|it| from_hub(&it))?;
            let limits = node::first_limits(new.on_nondeterminism.is_none_or(OnNondeterminism::holds));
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
            let upload = self
                .node()?
                .last_uploads()
                .upload_and_delete_hub(&name, allow_incomplete_backup, &by)
                .await?;
            let mut hub = self.shown(&name).await.map_err(Problem::after_change)?;
            hub.warnings
                .extend(upload.warning().map(|why| warnings::warning(&codes::BACKUP_INCOMPLETE, why)));
            Ok(hub)
        })
    }

    /// Reverses a soft delete.
    pub(crate) fn undelete_hub(&self, name: String, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            self.node()?.hub_admin().undelete(&name, &by).await?;
            let frozen = match self.backup() {
                Ok(backup) => backup.freezer.resume(&name).await,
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
        let view = node.catalog().hub(name).await?;
        let mut shown = self.describe(view.as_slice(), &node.catalog().leases().await?).await;
        shown.pop().ok_or_else(|| from_hub(&HubError::NotFound(name.to_owned())))
    }

    async fn describe(&self, views: &[HubView], leases: &[Lease]) -> Vec<api::Hub> {
        let counted = join_all(views.iter().map(|view| self.with_counts(view, Freezes::Read)));
        self.with_owners(views, leases, counted).await
    }

    /// Adds the owner and the workers to the hubs that `counted` yields, one for each view. Each node is asked once.
    pub(crate) async fn with_owners(
        &self,
        views: &[HubView],
        leases: &[Lease],
        counted: impl Future<Output = Vec<api::Hub>>,
    ) -> Vec<api::Hub> {
        let Some(node) = self.node.get() else { return counted.await };
        let open = Vec::from_iter(views.iter().filter_map(|view| node.hub_registry().by_id(view.id)));
        let (mut hubs, reports) = tokio::join!(counted, Box::pin(node.reports().work_reports(&open)));
        let mut reports = BTreeMap::from_iter(open.iter().map(|hub| hub.id()).zip(reports));
        let leases = BTreeMap::from_iter(leases.iter().map(|lease| (lease.hub, lease)));
        for (hub, view) in hubs.iter_mut().zip(views) {
            let Some(lease) = leases.get(&view.id.0) else { continue };
            hub.owner = Some(convert::owner(lease));
            hub.workers = reports.remove(&view.id).map(|it| convert::workers(it, lease)).unwrap_or_default();
        }
        hubs
    }

    /// Omits the counts of an unavailable hub, so that one hub cannot fail a list.
    pub(crate) async fn with_counts(&self, view: &HubView, with: Freezes) -> api::Hub {
        if view.deleted.is_none()
            && let Ok(hub) = self.hub(&view.name).await
            && let Ok(Ok(shown)) = tokio::time::timeout(COUNTS_WITHIN, counted(&hub, view, with)).await
        {
            return shown;
        }
        convert::hub(view, None)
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
async fn counted(hub: &Hub, view: &HubView, with: Freezes) -> Result<api::Hub, Unavailable> {
    let mut sums: BTreeMap<Status, u64> = Status::ALL.into_iter().map(|status| (status, 0)).collect();
    let (mut held, mut stuck, mut stuck_entities, mut has_locks) = (0, 0, 0, false);
    let asked = hub.partitions_shown().into_iter().map(|partition| hub.counts(partition));
    let freezes = async { if with == Freezes::Read { freezes(hub).await } else { Vec::new() } };
    let (all, freezes) = tokio::join!(biased; try_join_all(asked), freezes);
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
    let statuses = join_all(asked).await.into_iter().flatten();
    Vec::from_iter(statuses.flat_map(|status| status.state.freezes).collect::<BTreeSet<_>>())
}
