//! Looks up, creates, deletes, undeletes and removes this node's task hubs, following the catalog.
//!
//! A deleted hub is inaccessible but intact. Only removal deletes its data.

pub(crate) mod linked;
pub(crate) mod names;
pub(crate) mod tasks;

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use engine::catalog::placement::NotPlaced;
use engine::catalog::{self, HubView, LeasePolicy, Lock, Mode, NodeView};
use engine::id::{HubId, NodeId, PartitionId};
use partition::core::Halt;
use partition::dispatch::{self, Dispatch, OtherAppWorkers, TokenKey};
use partition::executor::HubLinks;
use partition::link_gate::LinkGate;
use partition::log_writer;
use partition::mailbox::Admission;
use partition::messages::Unavailable;
use partition::watch::Watchers;
use peers::bulk::Bulk;
use peers::fail_fast;
use peers::route::Route;
use peers::served_hub::{Claimed, ServedHub};
use peers::waits::RemoteWaiters;
use runtime::observe::codes;
use storage::{GroupKey, Record};
use tokio::sync::watch;

use super::hub::Hub;
use super::{ADMITTED_MAX, Member, Node, StartError};
use crate::catalog::access::audited;
use crate::catalog::layout::{Layout, ReplicasWanted, drained};
use crate::hubs::linked::check_owned;
use crate::leases::steps::BY;
use crate::leases::unknown_writes::UnknownWrites;
use crate::replicas::opening::{CATALOG, code_of, place_of};

/// The number of a hub's first signing key.
const FIRST_KEY: u32 = 1;

/// The hub of callers that name none.
pub const HUB_DEFAULT: &str = "default";

/// Options of a new hub that do not affect its placement.
#[derive(Debug, Default)]
pub struct HubOptions {
    /// The only app whose workers receive work, or empty for any.
    pub app: String,
    /// Overrides the default of [`LeasePolicy::follow_workers`].
    pub follow_workers: Option<bool>,
    /// Its limits and policies.
    pub limits: Option<catalog::HubLimits>,
}

/// Why a hub lookup or change failed.
#[derive(Debug, thiserror::Error)]
pub enum HubError {
    /// Never created, or removed permanently.
    #[error("task hub {0:?} does not exist")]
    NotFound(String),
    /// The hub is deleted, but can be undeleted.
    #[error("task hub {0:?} is deleted; it can be undeleted until it is removed")]
    Deleted(String),
    /// Another cluster owns it, at this address.
    #[error("this cluster is the standby of task hub {0:?}, whose owner is at {1}; nothing was changed")]
    Standby(String, String),
    /// It is linked, and this node cannot read its ownership record.
    #[error("cannot confirm in the backup store that this cluster owns task hub {0:?}; nothing was changed")]
    Unconfirmed(String),
    /// A hub with this name already exists.
    #[error("task hub {0:?} already exists")]
    Exists(String),
    /// The operation requires a deleted hub.
    #[error("task hub {0:?} is not deleted; delete it before removing it permanently")]
    NotDeleted(String),
    /// The hub name is invalid.
    #[error("invalid task hub name {0:?}: use 1 to 64 letters, digits, '-' or '_', beginning with a letter")]
    InvalidName(String),
    /// The partition count is outside the range 1 to 1,024.
    #[error("invalid partition count {0}: must be 1 to 1,024")]
    InvalidPartitions(u32),
    /// The catalog refused the planned placement.
    #[error("the replicas of task hub {0:?} cannot be placed: {1}")]
    NotPlaced(String, catalog::Refusal),
    /// Too few nodes are eligible for its replicas.
    #[error("task hub {0:?} cannot be placed: {1}")]
    Unplaceable(String, NotPlaced),
    /// This node could not open a file for each of its replicas.
    #[error("this node would hold {0} replicas, but its file descriptor limit allows {1}")]
    Descriptors(u64, u64),
    /// This node's memory for volatile hubs could not hold the empty tables.
    #[error("this node would hold {0} volatile replicas, but its storage.volatile_bytes_max allows {1}")]
    VolatileMemory(u64, u64),
    /// The catalog refused the change for a reason unrelated to the hub.
    #[error("{0}")]
    Barred(catalog::Refusal),
    /// The change would end uploads while the backup lacks acknowledged writes.
    #[error(transparent)]
    BackupIncomplete(#[from] crate::hub::last_upload::IncompleteBackup),
    /// The catalog or a partition is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// A partition failed to open.
    #[error("open task hub: {0}: {1}")]
    Open(String, Halt),
}

impl HubError {
    /// Whether a partition failed to open only for lack of disk space.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Open(_, Halt::Tables(storage::Error::Full { .. })))
    }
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

impl Node {
    /// A hub by name; created on first use where the settings allow it.
    pub async fn hub(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        match self.open_hub_named(name) {
            Some(hub) if hub.gate().is_open() => Ok(hub),
            Some(hub) => Box::pin(check_owned(hub)).await,
            // Boxed, so that hub creation does not enlarge the future of every call.
            None => Box::pin(async { check_owned(self.open_or_create_hub(name).await?).await }).await,
        }
    }

    async fn open_or_create_hub(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        validate(name)?;
        match self.open_known_hub(name).await {
            Err(HubError::NotFound(_)) if self.config.hubs.create_on_use => {
                // A late call of a drill's worker must not bring back its removed scratch hub.
                if catalog::drills::is_scratch_name(name)
                    && self.catalog.drills(None).await?.drills.iter().any(|it| it.hub == name)
                {
                    return Err(HubError::NotFound(name.to_owned()));
                }
                // Check first: each refusal would add an audit event, and callers retry constantly.
                if self.catalog.cluster_settings().await?.lock() == Lock::Locked {
                    return Err(HubError::Barred(catalog::Refusal::Locked));
                }
                let hubs = &self.config.hubs;
                match self.create_hub(name, (hubs.partitions, hubs.mode), BY).await {
                    // A concurrent request created it, and may still be opening it.
                    Err(HubError::Exists(_)) => self.open_known_hub(name).await,
                    created => created,
                }
            }
            known => known,
        }
    }

    /// Looks up an existing hub. Only [`HUB_DEFAULT`] may be created here, if hubs are created on use.
    pub async fn known_hub(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        if let Some(hub) = self.open_hub_named(name) {
            return check_owned(hub).await;
        }
        if name == HUB_DEFAULT {
            return self.hub(name).await;
        }
        validate(name)?;
        check_owned(self.open_known_hub(name).await?).await
    }

    /// Fails if the hub was deleted or removed while the caller waited.
    pub async fn check_open(&self, hub: &Hub) -> Result<(), HubError> {
        if self.open_hub_of(hub.id).is_some() {
            return Ok(());
        }
        if let standby @ HubError::Standby(..) = Box::pin(self.missing_hub(&hub.name)).await {
            return Err(standby);
        }
        let is_kept = self.catalog.hubs().await?.iter().any(|view| view.id == hub.id);
        let name = hub.name.clone();
        Err(if is_kept { HubError::Deleted(name) } else { HubError::NotFound(name) })
    }

    async fn open_known_hub(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        let _guard = self.hub_sync.read().await;
        match self.catalog.unless_older(self.catalog.hubs()).await?.into_iter().find(|hub| hub.name == name) {
            Some(view) if view.deleted.is_some() => Err(HubError::Deleted(name.to_owned())),
            Some(view) => self.open_hub(&view).await,
            None => Err(Box::pin(self.missing_hub(name)).await),
        }
    }

    /// The hubs that are open here, by name.
    pub fn open_hub_list(&self) -> Vec<Arc<Hub>> {
        self.hubs.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Creates and opens a hub with default options. Here and below, `by` is the caller's name for the audit log.
    pub async fn create_hub(&self, name: &str, divided: (u32, Mode), by: &str) -> Result<Arc<Hub>, HubError> {
        self.create_hub_with(name, divided, ReplicasWanted::default(), by).await
    }

    /// Builds the command that creates a hub, placed to meet its replication requirements.
    pub async fn new_hub(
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
        self.has_descriptors_for(partitions, &placements)?;
        if wanted.volatile {
            self.has_memory_for(self.replicas_here(partitions, &placements))?;
        }
        let drained = drained(layout, &self.catalog.leases().await?);
        let follow_workers =
            self.catalog.has_cluster_version(catalog::FOLLOW_WORKERS_SINCE).await?.then_some(true);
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
            policy: Some(LeasePolicy { drained, follow_workers, ..LeasePolicy::default() })
                .filter(|policy| *policy != LeasePolicy::default()),
            app: String::new(),
        })
    }

    /// Creates and opens a hub, placed to meet its replication requirements.
    pub async fn create_hub_with(
        &self,
        name: &str,
        divided: (u32, Mode),
        wanted: ReplicasWanted,
        by: &str,
    ) -> Result<Arc<Hub>, HubError> {
        let holds = self.config.hubs.on_nondeterminism.holds();
        let limits = if holds { self.first_limits(None).await? } else { None };
        let options = HubOptions { limits, ..HubOptions::default() };
        self.create_leased_hub(name, (divided, wanted), options, by).await
    }

    /// Like [`Self::create_hub_with`], with options for the hub's lease and limits.
    pub async fn create_leased_hub(
        &self,
        name: &str,
        (divided, wanted): ((u32, Mode), ReplicasWanted),
        options: HubOptions,
        by: &str,
    ) -> Result<Arc<Hub>, HubError> {
        // Some SDKs create their hub at every worker start. Keep those refusals out of the audit log.
        match self.catalog.hubs().await?.into_iter().find(|hub| hub.name == name) {
            Some(hub) if hub.deleted.is_some() => return Err(HubError::Deleted(hub.name)),
            Some(hub) => return Err(HubError::Exists(hub.name)),
            None => {}
        }
        let layout = self.layout_for(&wanted).await?;
        let mut new = self.new_hub(name, divided, (wanted, &layout)).await?;
        (new.app, new.limits) = (options.app, options.limits);
        if options.follow_workers.is_some() {
            new.policy.get_or_insert_default().follow_workers = options.follow_workers;
        }
        self.disk_budget.for_a_hub()?;
        let (site, app) = (new.owner.clone().unwrap_or_default(), new.app.clone());
        let reply = self.catalog.change_hub(name, audited(by, catalog::Command::CreateHub(new))).await?;
        let hub = self.open_from_reply(reply).await?;
        if !app.is_empty() {
            self.announce_first_owner(&hub, site, app).await;
        }
        Ok(hub)
    }

    /// Opens a hub from the catalog's reply, so that no second query can fail after the change.
    async fn open_from_reply(&self, reply: catalog::Reply) -> Result<Arc<Hub>, HubError> {
        let opened = match reply {
            catalog::Reply::Done(view) | catalog::Reply::Unchanged(view) => self.open_hub(&view).await,
            _ => Err(Unavailable::unexpected_reply().into()),
        };
        opened.inspect_err(|_| self.catalog.hub_sync_needed.notify_one()).map_err(after_change)
    }

    /// Applies a plan, then opens and closes the affected hubs.
    pub async fn apply_plan(self: &Arc<Self>, plan: catalog::ApplyPlan) -> Result<catalog::Reply, HubError> {
        let node = Arc::clone(self);
        to_its_end(async move { node.execute_plan(plan).await }).await
    }

    async fn execute_plan(&self, plan: catalog::ApplyPlan) -> Result<catalog::Reply, HubError> {
        if plan.steps.iter().any(|step| matches!(step.command, Some(catalog::Command::CreateHub(_)))) {
            self.disk_budget.for_a_hub()?;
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
        self.wait_for_hub_syncs().await;
        let followed = self.follow_hubs().await;
        // Another hub may have been deleted while this one was opening.
        self.catalog.hub_sync_needed.notify_one();
        for (name, site, app) in owners {
            if let Some(hub) = self.open_hub_named(&name) {
                Box::pin(self.announce_first_owner(&hub, site, app)).await;
            }
        }
        followed.map(|()| reply).map_err(after_change)
    }

    /// The site that owns a new hub. It is this node's site or, if this node is a witness or its site is drained, a
    /// site that stores the hub's rows.
    fn first_owner(&self, known: &[NodeView], placements: &[catalog::Placed], drained: &[String]) -> String {
        let holders = placements.iter().flat_map(|placed| &placed.nodes).map(|node| NodeId(*node));
        let mut nodes = std::iter::once(self.gateway().me()).chain(holders);
        let may_own = |node: &&NodeView| !node.witness && !drained.contains(&node.site);
        let owner = nodes.find_map(|id| known.iter().find(|node| node.id == id).filter(may_own));
        owner.map_or_else(|| self.config.location.site.clone(), |node| node.site.clone())
    }

    /// Soft-deletes a hub: its work stops and calls fail as "deleted", but it can be undeleted.
    pub async fn delete_hub(self: &Arc<Self>, name: &str, by: &str) -> Result<(), HubError> {
        let command = catalog::Command::DeleteHub(catalog::DeleteHub { name: name.to_owned() });
        let (node, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        to_its_end(async move {
            if let catalog::Reply::Done(view) | catalog::Reply::Unchanged(view) =
                node.change_known_hub(&name, command).await?
            {
                node.close_hub(view.id).await;
            }
            // The request that created or undeleted it may be about to open it.
            node.catalog.hub_sync_needed.notify_one();
            Ok(())
        })
        .await
    }

    /// Undeletes a hub and opens it.
    pub async fn undelete_hub(self: &Arc<Self>, name: &str, by: &str) -> Result<Arc<Hub>, HubError> {
        let drained = self
            .read_lease_status(name)
            .await?
            .map(|status| status.drained_for_undelete())
            .unwrap_or_default();
        let command = catalog::Command::UndeleteHub(catalog::UndeleteHub { name: name.to_owned(), drained });
        let (node, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        to_its_end(async move { node.open_from_reply(node.change_known_hub(&name, command).await?).await })
            .await
    }

    /// Removes a deleted hub permanently, with everything in it.
    pub async fn remove_hub(self: &Arc<Self>, name: &str, by: &str) -> Result<(), HubError> {
        let view = self.catalog.hubs().await?.into_iter().find(|hub| hub.name == name);
        let command = catalog::Command::RemoveHub(catalog::RemoveHub { name: name.to_owned() });
        let (node, name, command) = (Arc::clone(self), name.to_owned(), audited(by, command));
        to_its_end(async move {
            node.change_known_hub(&name, command).await?;
            if let Some(view) = view {
                node.drop_hub(view.id).await;
            }
            Ok(())
        })
        .await
    }

    /// Deletes all local state of a removed hub.
    pub(super) async fn drop_hub(&self, id: HubId) {
        let _changing = self.changing_hubs.lock().await;
        let closed = self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        let open = {
            let mut open = self.hubs.write().unwrap_or_else(PoisonError::into_inner);
            let name = open.values().find(|hub| hub.id == id).map(|hub| hub.name.clone());
            name.and_then(|name| open.remove(&name))
        };
        for hub in closed.iter().chain(&open) {
            hub.links.dispatch.close();
            hub.links.watchers.changed_all();
            for member in &hub.partitions {
                member.release().await;
            }
        }
        // Another hub may have the name by now.
        for hub in closed.iter().chain(&open).filter(|hub| self.open_hub_named(&hub.name).is_none()) {
            self.metrics.forget_hub(&hub.name);
        }
        self.gateway().forget_hub(id);
        self.forget_replicas(id);
        self.hub_changes.send_modify(|count| *count += 1);
    }

    /// The unopened groups recovered from the WAL whose partition matches `of`.
    pub(super) fn recovered_of(&self, of: impl Fn((HubId, PartitionId)) -> bool) -> Vec<GroupKey> {
        let recovered = self.recovered.lock().unwrap_or_else(PoisonError::into_inner);
        recovered.keys().filter(|key| of(place_of(**key))).copied().collect()
    }

    /// Every hub that has state on this node.
    pub(super) fn hubs_here(&self) -> BTreeSet<HubId> {
        let open = self.open_hub_list().into_iter().map(|hub| hub.id);
        let closed: Vec<HubId> =
            self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).keys().copied().collect();
        let recovered = self.recovered_of(|_| true).into_iter().map(|key| place_of(key).0);
        let unopened = self.peer_handler.unopened().into_iter().map(|(key, _)| place_of(key).0);
        open.chain(closed).chain(recovered).chain(unopened).filter(|hub| *hub != CATALOG).collect()
    }

    /// The handle of a local hub's partition, or of the catalog.
    pub(super) fn member_of(&self, hub: HubId, partition: PartitionId) -> Result<Member, Unavailable> {
        if hub == CATALOG {
            return Ok(self.catalog.member.clone());
        }
        self.hub_here(hub).ok_or(Unavailable::NotLeading)?.member(partition).cloned()
    }

    /// Looks up an open hub by id.
    pub fn open_hub_of(&self, id: HubId) -> Option<Arc<Hub>> {
        // The gateway also lists closed hubs, whose name may have been reused.
        self.open_hub_named(&self.gateway().hub(id)?.name).filter(|open| open.id == id)
    }

    /// Looks up a hub on this node, open or closed.
    pub fn hub_here(&self, id: HubId) -> Option<Arc<Hub>> {
        self.open_hub_of(id)
            .or_else(|| self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned())
    }

    /// Closes a deleted hub to clients. Its replicas are still moved and replaced as usual, so that it can be
    /// undeleted.
    pub(super) async fn keep_closed(&self, view: &HubView) {
        let _changing = self.changing_hubs.lock().await;
        if self.hub_here(view.id).is_none() {
            let hub = self.made(view);
            hub.links.dispatch.close();
            self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).insert(hub.id, hub);
        }
    }

    pub(super) async fn open_hubs(&self) -> Result<(), StartError> {
        let views = self.catalog.hubs().await.map_err(StartError::Catalog)?;
        // The node may have stopped after a hub was removed but before its data was deleted.
        let known: BTreeSet<HubId> = views.iter().map(|view| view.id).chain([CATALOG]).collect();
        self.hubs_here().difference(&known).for_each(|gone| self.forget_replicas(*gone));
        for view in views.iter().filter(|view| view.deleted.is_none()) {
            match self.open_hub(view).await {
                // This hub opens once purging in the others has freed space.
                Err(error) if error.is_out_of_space() => {
                    tracing::error!(code = codes::DISK_FULL.id, hub = view.name, %error, "not enough resources to open a task hub; waiting");
                    self.catalog.hub_sync_needed.notify_one();
                }
                opened => drop(opened?),
            }
        }
        Ok(())
    }

    /// Ends the logs of these replicas, with one append per WAL.
    pub(super) fn note_destroyed(&self, groups: Vec<GroupKey>) {
        let logged = groups.into_iter().filter(|group| !self.volatile.is_lost(*group));
        let (volatile, durable): (Vec<_>, Vec<_>) =
            logged.partition(|group| self.volatile.holds(place_of(*group).0));
        for groups in [volatile, durable] {
            let Some(log) = groups.first().map(|group| self.log_of(place_of(*group).0)) else { continue };
            let records = groups.into_iter().map(|group| Record::Destroyed { group }).collect();
            log.send(log_writer::Job::Append {
                owner: self.next_address(),
                number: 0,
                records,
                needs_marker: false,
            });
        }
    }

    pub(super) fn open_hub_named(&self, name: &str) -> Option<Arc<Hub>> {
        self.hubs.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    pub(super) async fn open_hub(&self, view: &HubView) -> Result<Arc<Hub>, HubError> {
        let _changing = self.changing_hubs.lock().await;
        self.apply_limits(view);
        if let Some(hub) = self.hub_here(view.id) {
            hub.gate().configure(&view.backup);
        }
        // A restore has given the name to this hub. Hub ids only rise.
        if view.origin.is_some()
            && let Some(replaced) = self.open_hub_named(&view.name).filter(|open| open.id < view.id)
        {
            self.close_now(replaced.id);
        }
        if let Some(hub) = self.open_hub_named(&view.name) {
            // If the ids differ, one of the hubs was removed, and only the catalog knows which.
            return if hub.id == view.id { Ok(hub) } else { Err(Unavailable::NotLeading.into()) };
        }
        // It may still be open under the name that it had before it was replaced.
        self.close_now(view.id);
        let closed = self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).remove(&view.id);
        let hub = match closed {
            Some(hub) => {
                self.gateway().reopen_hub(hub.served());
                self.renamed(hub, view)
            }
            None => self.made(view),
        };
        // A closed hub's replicas are already open, unless disk space ran out while they were opening.
        let opened = tokio::task::block_in_place(|| self.open_replicas(view, &hub));
        // The caller may leave before the partitions have leaders; the next one reuses what is
        // open.
        let closed = || self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner);
        closed().insert(hub.id, Arc::clone(&hub));
        if let Err(error) = opened {
            hub.links.dispatch.close();
            return Err(error);
        }
        // In a cluster, each request waits for its own partition.
        if !self.is_one_of_several() {
            let open = hub.partitions.iter().filter(|member| member.check().is_ok());
            let leads = open.map(|member| member.route.leads());
            // A halted partition has already reported its error, and does not block the others.
            drop(futures_util::future::join_all(leads).await);
        }
        self.hubs.write().unwrap_or_else(PoisonError::into_inner).insert(hub.name.clone(), Arc::clone(&hub));
        closed().remove(&hub.id);
        self.hub_changes.send_modify(|count| *count += 1);
        Ok(hub)
    }

    /// A replaced hub comes back under another name. Its metrics keep the old label until the node restarts.
    fn renamed(&self, hub: Arc<Hub>, view: &HubView) -> Arc<Hub> {
        if hub.name == view.name {
            return hub;
        }
        self.serve(view, hub.key, Arc::clone(&hub.links), hub.partitions.clone())
    }

    fn made(&self, view: &HubView) -> Arc<Hub> {
        let mut key = [0; 32];
        for (to, from) in key.iter_mut().zip(&view.key) {
            *to = *from;
        }
        let keys = (0..view.partitions).map(|partition| (view.id, PartitionId(partition)));
        let routes: Arc<[Route]> = keys.map(|key| self.gateway().route(key)).collect();
        let signing = TokenKey { id: FIRST_KEY, secret: key };
        let options = dispatch::Options {
            activity_max: Some(self.config.work.activity_timeout).filter(|time| !time.is_zero()),
            attempts_max: self.config.work.redeliveries_max,
            item_bytes_max: self.config.work.item_bytes_max,
            ..Default::default()
        };
        let claims = Box::new(Claimed(Arc::clone(&routes)));
        let metrics = self.metrics.hub(&view.name);
        let (clock, alarm) = (Arc::clone(&self.platform.clock), self.gateway().alarm());
        let tracer = self.tracer().map(|tracer| dispatch::HubTracer::new(tracer, &view.name));
        let measure = dispatch::Measure { clock, metrics: metrics.clone(), alarm, tracer };
        let elsewhere = RemoteWaiters::new(view.id, Arc::clone(&routes), Arc::clone(self.gateway()));
        let links = Arc::new(HubLinks {
            dispatch: Dispatch::new(view.id, signing, options, claims, measure),
            routes: routes.iter().map(|route| Box::new(route.clone()) as _).collect(),
            watchers: Watchers::new(elsewhere),
            metrics,
            feed: self.config.events.feed_of(&view.name),
            feeds: one_for_each(view.partitions),
            schedules: one_for_each(view.partitions),
            lease: watch::Sender::default(),
            origin: view.origin.clone(),
            gate: Arc::new(LinkGate::new(&view.backup, view.lineage().0, Arc::clone(&self.platform.clock))),
            signals: one_for_each(view.partitions),
            other_app_workers: OtherAppWorkers::default(),
            transitions: partition::transitions::Transitions::default(),
            presence: dispatch::Presence::new(Arc::clone(&self.platform.clock)),
        });
        links.dispatch.set_limits(&view.limits);
        let member = |route: &Route| Member::new(route.clone(), self.uploads.clone());
        self.serve(view, key, links, routes.iter().map(member).collect())
    }

    /// Assembles a hub and registers it with the gateway.
    fn serve(
        &self,
        view: &HubView,
        key: [u8; 32],
        links: Arc<HubLinks>,
        partitions: Vec<Member>,
    ) -> Arc<Hub> {
        let routes: Arc<[Route]> = partitions.iter().map(|member| member.route.clone()).collect();
        let served = Arc::new(ServedHub {
            id: view.id,
            name: view.name.clone(),
            links: Arc::clone(&links),
            routes: Arc::clone(&routes),
            admission: Admission::new(ADMITTED_MAX),
        });
        let hub = Arc::new(Hub {
            id: view.id,
            name: view.name.clone(),
            key,
            partitions,
            bulk: Bulk::new(Arc::clone(&routes)),
            links,
            admission: served.admission.clone(),
            served: Arc::clone(&served),
            unsettled: UnknownWrites::new(self.gateway().me(), self.clock()),
            gateway: Arc::clone(self.gateway()),
            disk_budget: Arc::clone(&self.disk_budget),
            memory: self.volatile.register(view),
            limits: view.limits.clone().into(),
            trend: tokio::sync::Mutex::default(),
            tick_problems: crate::schedules::problems::TickProblems::default(),
            webhook_failures: crate::hub::feeds::WebhookFailures::default(),
            filter_budget: Arc::new(tokio::sync::Semaphore::new(super::hub::FILTERS_BYTES_MAX)),
        });
        // Register before any partition leads, because peers react to a new leader immediately.
        self.gateway().serve_hub(served);
        hub
    }

    /// Makes the hub unreachable. Its partitions stay with their runners, idle without workers, so
    /// undeleting is cheap. After a restart they stay closed.
    pub(super) async fn close_hub(&self, id: HubId) {
        let _changing = self.changing_hubs.lock().await;
        self.close_now(id);
        self.hub_changes.send_modify(|count| *count += 1);
    }

    /// The caller holds `changing_hubs`.
    fn close_now(&self, id: HubId) {
        if let Some(hub) = self.open_hub_of(id) {
            self.hubs.write().unwrap_or_else(PoisonError::into_inner).remove(&hub.name);
            hub.links.dispatch.close();
            hub.links.watchers.changed_all();
            self.closed_hubs.lock().unwrap_or_else(PoisonError::into_inner).insert(hub.id, hub);
        }
    }
}

/// Runs to completion even if the caller leaves, because on a single node nothing else would close
/// a deleted hub.
pub(super) async fn to_its_end<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    match tokio::spawn(fail_fast::inherit(work)).await {
        Ok(done) => done,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and will drop this future.
            Err(_) => std::future::pending().await,
        },
    }
}

fn one_for_each<T: Default>(partitions: u32) -> Vec<T> {
    (0..partitions).map(|_| T::default()).collect()
}

fn validate(name: &str) -> Result<(), HubError> {
    if catalog::is_hub_name(name) { Ok(()) } else { Err(HubError::InvalidName(name.to_owned())) }
}
