//! Creates, deletes, undeletes and removes task hubs, and changes their limits.
//!
//! A deleted hub is inaccessible but intact. Only removal deletes its data.

use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::{self, HubLimits, HubView, LeasePolicy, Mode, NodeView};
use engine::id::NodeId;
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use runtime::config::Config;

use crate::catalog::CatalogClient;
use crate::catalog::access::audited;
use crate::catalog::layout::{Layout, LayoutReader, ReplicasWanted, drained};
use crate::hub::Hub;
use crate::hub::limits::first_limits;
use crate::hub::registry::HubRegistry;
use crate::hubs::opener::HubOpener;
use crate::leases::controller::announce_first_owner;
use crate::leases::status::AppLeases;
use crate::node_storage::NodeStorage;
use crate::replicas::Replicas;
use crate::replicas::opening::code_of;
use crate::tasks::run_detached;
use crate::{HubError, Platform};

/// Options of a new hub that do not affect its placement.
#[derive(Debug, Default)]
pub struct HubOptions {
    /// The only app whose workers receive work, or empty for any.
    pub app: String,
    /// Overrides the default of [`LeasePolicy::follow_workers`].
    pub follow_workers: Option<bool>,
    /// Whether one site or every site receives its work.
    pub ownership: catalog::Ownership,
    /// Its limits and policies.
    pub limits: Option<HubLimits>,
}

/// Adapts an error that follows a committed catalog change, where "nothing was changed" would be wrong.
fn after_change(error: HubError) -> HubError {
    if let HubError::Open(_, why) = &error {
        tracing::error!(code = code_of(why), %error, "failed to open a task hub");
    }
    if matches!(error, HubError::Unavailable(_) | HubError::Open(..)) {
        Unavailable::Unknown.into()
    } else {
        error
    }
}

/// Changes task hubs in the catalog, with immediate effect on this node.
#[derive(Debug)]
pub struct HubAdmin {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) leases: Arc<AppLeases>,
    pub(crate) hub_opener: Arc<HubOpener>,
}

impl HubAdmin {
    /// Creates and opens a hub with default options. Here and below, `by` is the caller's name for the audit log.
    pub async fn create(&self, name: &str, divided: (u32, Mode), by: &str) -> Result<Arc<Hub>, HubError> {
        self.create_with(name, divided, ReplicasWanted::default(), by).await
    }

    /// Builds the command that creates a hub, placed to meet its replication requirements.
    pub async fn create_command(
        &self,
        name: &str,
        (partitions, mode): (u32, Mode),
        (wanted, layout): (ReplicasWanted, &Layout),
    ) -> Result<catalog::CreateHub, HubError> {
        validate(name)?;
        if !(1..=1024).contains(&partitions) {
            return Err(HubError::InvalidPartitions(partitions));
        }
        let mut key = [0; 32];
        self.platform.entropy.fill(&mut key);
        let placements = layout.first_placements(partitions, &wanted);
        let placements = placements.map_err(|why| HubError::Unplaceable(name.to_owned(), why))?;
        self.replicas.has_descriptors_for(partitions, &placements)?;
        if wanted.volatile {
            self.storage.has_memory_for(self.replicas.replicas_here(partitions, &placements))?;
        }
        let drained = drained(layout, &self.catalog.leases().await?);
        Ok(catalog::CreateHub {
            name: name.to_owned(),
            partitions,
            key: Bytes::copy_from_slice(&key),
            mode: mode.into(),
            survive: wanted.survive.into(),
            replicas_target: wanted.target.unwrap_or(0),
            replicas_min: wanted.min.unwrap_or(0),
            placement: wanted.policy,
            limits: None,
            recovery: None,
            volatile: wanted.volatile,
            owner: Some(self.first_owner(&layout.nodes, &placements, &drained)),
            placements,
            policy: Some(LeasePolicy { drained, follow_workers: Some(true), ..LeasePolicy::default() }),
            app: String::new(),
            key_partitions: 0,
        })
    }

    /// Creates and opens a hub, placed to meet its replication requirements.
    pub async fn create_with(
        &self,
        name: &str,
        divided: (u32, Mode),
        wanted: ReplicasWanted,
        by: &str,
    ) -> Result<Arc<Hub>, HubError> {
        let limits = first_limits(self.config.hubs.on_nondeterminism.holds());
        let options = HubOptions { limits, ..HubOptions::default() };
        self.create_with_options(name, (divided, wanted), options, by).await
    }

    /// Like [`Self::create_with`], with options for the hub's lease and limits.
    pub async fn create_with_options(
        &self,
        name: &str,
        (divided, wanted): ((u32, Mode), ReplicasWanted),
        options: HubOptions,
        by: &str,
    ) -> Result<Arc<Hub>, HubError> {
        // Some SDKs create their hub at every worker start. Keep those refusals out of the audit log.
        match self.catalog.hub(name).await? {
            Some(hub) if hub.deleted.is_some() => return Err(HubError::Deleted(hub.name)),
            Some(hub) => return Err(HubError::Exists(hub.name)),
            None => {}
        }
        let layout = self.layouts.read_for_new_hub(&wanted).await?;
        let mut new = self.create_command(name, divided, (wanted, &layout)).await?;
        (new.app, new.limits) = (options.app, options.limits);
        let policy = new.policy.get_or_insert_default();
        policy.follow_workers = options.follow_workers.or(policy.follow_workers);
        policy.set_ownership(options.ownership);
        self.storage.disk_budget.admit_hub()?;
        let (site, app) = (new.owner.clone().unwrap_or_default(), new.app.clone());
        let reply = self.catalog.change_hub(name, audited(by, catalog::Command::CreateHub(new))).await?;
        let hub = self.open_from_reply(reply).await?;
        if !app.is_empty() {
            announce_first_owner(&self.catalog, &hub, site, app).await;
        }
        Ok(hub)
    }

    /// Opens a hub from the catalog's reply, so that no second query can fail after the change.
    pub async fn open_from_reply(&self, reply: catalog::Reply) -> Result<Arc<Hub>, HubError> {
        let opened = match reply {
            catalog::Reply::Done(view) | catalog::Reply::Unchanged(view) => {
                self.hub_opener.open_hub(&view).await
            }
            _ => Err(Unavailable::unexpected_reply().into()),
        };
        opened.inspect_err(|_| self.catalog.hub_sync_needed.notify_one()).map_err(after_change)
    }

    /// Applies a plan, then opens and closes the affected hubs.
    pub async fn apply_plan(self: &Arc<Self>, plan: catalog::ApplyPlan) -> Result<catalog::Reply, HubError> {
        let this = Arc::clone(self);
        run_detached(async move { this.execute_plan(plan).await }).await
    }

    async fn execute_plan(&self, plan: catalog::ApplyPlan) -> Result<catalog::Reply, HubError> {
        if plan.steps.iter().any(|step| matches!(step.command, Some(catalog::Command::CreateHub(_)))) {
            self.storage.disk_budget.admit_hub()?;
        }
        let owners = Vec::from_iter(plan.steps.iter().filter_map(|step| match &step.command {
            Some(catalog::Command::CreateHub(new)) if !new.app.is_empty() => {
                Some((new.name.clone(), new.owner.clone().unwrap_or_default(), new.app.clone()))
            }
            _ => None,
        }));
        let reply = self.catalog.propose(catalog::Command::ApplyPlan(plan)).await?;
        if matches!(reply, catalog::Reply::Refused(_)) {
            return Ok(reply);
        }
        self.catalog.announce_change();
        self.hub_opener.wait_for_hub_syncs().await;
        let followed = self.hub_opener.follow_hubs().await;
        // Another hub may have been deleted while this one was opening.
        self.catalog.hub_sync_needed.notify_one();
        for (name, site, app) in owners {
            if let Some(hub) = self.hub_registry.by_name(&name) {
                Box::pin(announce_first_owner(&self.catalog, &hub, site, app)).await;
            }
        }
        followed.map(|()| reply).map_err(after_change)
    }

    /// The site that owns a new hub. It is this node's site or, if this node is a witness or its site is drained, a
    /// site that stores the hub's rows.
    fn first_owner(&self, known: &[NodeView], placements: &[catalog::Placed], drained: &[String]) -> String {
        let holders = placements.iter().flat_map(|placed| &placed.nodes).map(|node| NodeId(*node));
        let mut nodes = std::iter::once(self.gateway.me()).chain(holders);
        let may_own = |node: &&NodeView| !node.witness && !drained.contains(&node.site);
        let owner = nodes.find_map(|id| known.iter().find(|node| node.id == id).filter(may_own));
        owner.map_or_else(|| self.config.location.site.clone(), |node| node.site.clone())
    }

    /// Soft-deletes a hub: its work stops and calls fail as "deleted", but it can be undeleted.
    pub async fn delete(self: &Arc<Self>, name: &str, by: &str) -> Result<(), HubError> {
        let command = catalog::Command::DeleteHub(catalog::DeleteHub { name: name.to_owned() });
        let (this, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        run_detached(async move {
            if let catalog::Reply::Done(view) | catalog::Reply::Unchanged(view) =
                this.change_known_hub(&name, command).await?
            {
                this.hub_registry.close(view.id).await;
            }
            // The request that created or undeleted it may be about to open it.
            this.catalog.hub_sync_needed.notify_one();
            Ok(())
        })
        .await
    }

    /// Undeletes a hub and opens it.
    pub async fn undelete(self: &Arc<Self>, name: &str, by: &str) -> Result<Arc<Hub>, HubError> {
        let drained = self.leases.status(name).await?.map(|status| status.drained).unwrap_or_default();
        let command = catalog::Command::UndeleteHub(catalog::UndeleteHub { name: name.to_owned(), drained });
        let (this, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        run_detached(async move { this.open_from_reply(this.change_known_hub(&name, command).await?).await })
            .await
    }

    /// Removes a deleted hub permanently, with everything in it.
    pub async fn remove(self: &Arc<Self>, name: &str, by: &str) -> Result<(), HubError> {
        let view = self.catalog.hub(name).await?;
        let command = catalog::Command::RemoveHub(catalog::RemoveHub { name: name.to_owned() });
        let (this, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        run_detached(async move {
            this.change_known_hub(&name, command).await?;
            if let Some(view) = view {
                this.hub_opener.drop_hub(view.id).await;
            }
            Ok(())
        })
        .await
    }

    /// Changes an existing hub, then waits for older hub syncs so that they cannot undo the caller's next step.
    pub(crate) async fn change_known_hub(
        &self,
        name: &str,
        command: catalog::Command,
    ) -> Result<catalog::Reply, HubError> {
        let reply = self.catalog.change_hub(name, command).await?;
        self.hub_opener.wait_for_hub_syncs().await;
        Ok(reply)
    }

    /// Changes a hub's limits or settings. They apply on this node at once, and on others when they read the catalog.
    ///
    /// A new after-backup activity also changes the backup configuration, which every partition has on return.
    pub async fn change_limits(
        self: &Arc<Self>,
        name: &str,
        command: catalog::Command,
        by: &str,
    ) -> Result<HubView, HubError> {
        let awaits_backup = matches!(&command, catalog::Command::SetLimits(it) if it.activity.iter().any(catalog::ActivityLimit::after_backup));
        let (this, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        run_detached(async move {
            let (catalog::Reply::Done(view) | catalog::Reply::Unchanged(view)) =
                this.catalog.change_hub(&name, command).await?
            else {
                return Err(Unavailable::Unknown.into());
            };
            this.hub_registry.apply_limits(&view);
            if let Some(hub) = this.hub_registry.by_id(view.id).filter(|_| awaits_backup) {
                hub.update_backup(&view.backup).await.map_err(|why| after_change(why.into()))?;
            }
            Ok(view)
        })
        .await
    }
}

pub(super) fn validate(name: &str) -> Result<(), HubError> {
    if catalog::is_hub_name(name) { Ok(()) } else { Err(HubError::InvalidName(name.to_owned())) }
}
