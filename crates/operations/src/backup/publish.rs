//! Uploads the definitions that a restore needs, and sends a hub's backup configuration to its partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::objects::{CatalogHub, CatalogSnapshot, Descriptor};
use engine::catalog::backup::{Backups, PendingFence};
use engine::catalog::services::ChangeService;
use engine::catalog::{
    CreateCredential, CreateHub, CredentialView, HubView, Lease, Lock, SetClusterSettings,
};
use engine::partition::maintenance::Operation;
use node::{Hub, Node};
use procedures::OperationError;

use super::history::Registers;
use super::link::decode_record;
use super::{ObjectStores, audit_log, report};

/// Writes descriptors and catalog snapshots, and points partitions at their archive.
#[derive(Debug, Clone)]
pub(crate) struct Publisher {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) registers: Registers,
}

impl Publisher {
    /// Uploads a hub's descriptor and configures its partitions. Returns `false` if that must wait for a thaw.
    pub(super) async fn publish_hub(&self, name: &str) -> Result<bool, OperationError> {
        let (view, hub) = self.node.hubs().current(name).await?;
        if awaits_takeover(&view, &hub).await? && !self.registers.state(name).await?.has_taken_over() {
            return Ok(false);
        }
        // Partitions are configured even if the store fails, so that they retain their logs and report the error.
        let described =
            if view.backup.is_enabled() { Box::pin(self.publish_descriptor(&view)).await } else { Ok(()) };
        if hub
            .maintenance_of_all()
            .await?
            .iter()
            .any(|it| it.state.config.generation < view.backup.generation)
        {
            hub.maintain_all(&Operation::Configure(view.backup)).await?;
        }
        described.map(|()| true)
    }

    /// Starts an archive only in the cluster's own store, and never a second time: its segments would have no base.
    async fn publish_descriptor(&self, view: &HubView) -> Result<(), OperationError> {
        self.stores.check_archives(std::slice::from_ref(view)).await?;
        self.stores.check_store(&view.backup.url).await?;
        self.describe(view).await
    }

    /// Enters the hub's archive in its register, and then writes its descriptor.
    pub(crate) async fn describe(&self, view: &HubView) -> Result<(), OperationError> {
        let (register, url) = (self.registers.check_register(&view.name).await?, &view.backup.url);
        // A late descriptor without a record would pass for the hub's newest archive.
        if view.deleted.is_some() {
            self.registers.write_pending(&view.name, url, &register).await?;
        } else if !register.has_recorded(view) {
            return Ok(());
        }
        let placements = self.node.catalog().placements(view.id).await?;
        let recovered_lineage =
            placements.iter().filter_map(|it| it.founded).map(|it| it.lineage).max().unwrap_or(0);
        let backups = self.node.catalog().backups().await?;
        let descriptor = Descriptor {
            archive: view.backup.archive.clone(),
            cluster: backups.cluster.clone(),
            lineage: view.lineage().0,
            hub: definition(view, &self.node.catalog().leases().await?),
            started: self.node.time().time_of_day().into(),
            keep_days: view.backup.keep_days,
            recovered_lineage,
            founding: None,
            fences: Box::pin(self.fences_to_publish(view, &backups)).await?,
            interval_ms: report::millis(self.node.config().backup.interval),
            subscriptions: None,
        };
        Ok(archive::history::describe(&self.stores.bucket(&view.backup.url)?, descriptor).await?)
    }

    /// Uploads a catalog snapshot to every location that a hub is backed up to, or to `only` that one.
    pub(super) async fn publish_catalog(&self, only: Option<&str>) -> Result<(), OperationError> {
        // Read first: the snapshot contains at least every change up to this event.
        let audit = self.node.catalog().audit_events(0, 1).await?.last;
        let (backups, settings) =
            (self.node.catalog().backups().await?, self.node.catalog().cluster_settings().await?);
        let (mut hubs, mut urls) = (Vec::new(), BTreeSet::new());
        for view in self.node.catalog().hubs().await?.into_iter().filter(|hub| hub.deleted.is_none()) {
            let is_waiting = view.origin.is_some()
                && awaits_takeover(&view, &self.node.hubs().current(&view.name).await?.1).await?;
            let url = if is_waiting { String::new() } else { view.backup.url };
            // Copies of a cluster share their snapshots' names, so one that has lost all its hubs there writes none.
            let is_lost = backups.superseded.iter().any(|it| it.hub == view.id.0 && it.url == url);
            urls.extend((!is_lost).then(|| url.clone()));
            hubs.push(CatalogHub { name: view.name, url, archive: view.backup.archive, origin: view.origin });
        }
        let lock = if settings.lock() == Lock::Locked { Lock::Locked } else { Lock::Open };
        let snapshot = CatalogSnapshot {
            cluster: backups.cluster,
            at: self.node.time().now().into(),
            audit_number: audit.number,
            audit_hash: audit.hash,
            hubs,
            credentials: self.node.catalog().credentials().await?.into_iter().map(credential).collect(),
            services: self
                .node
                .catalog()
                .services()
                .await?
                .iter()
                .filter_map(ChangeService::import)
                .collect(),
            default_backup: backups.default,
            settings: SetClusterSettings { lock: lock.into(), needs_approval: settings.needs_approval },
        };
        urls.retain(|url| !url.is_empty() && only.is_none_or(|only| only == url));
        let mut outcome = Ok(());
        for url in &urls {
            let upload = async {
                self.stores.check_store(url).await?;
                let bucket = self.stores.bucket(url)?;
                bucket.put_catalog(&snapshot).await?;
                if self.node.config().backup.encryption_key_file.is_some() {
                    audit_log::upload(&self.node, &bucket, &snapshot.cluster, snapshot.audit_number).await?;
                }
                Ok(())
            };
            outcome = outcome.and(Box::pin(upload).await);
        }
        outcome
    }

    /// The fences for a hub's descriptor.
    async fn fences_to_publish(
        &self,
        view: &HubView,
        backups: &Backups,
    ) -> Result<Vec<PendingFence>, OperationError> {
        let (url, mut fences) = (&view.backup.url, Vec::new());
        let bucket = self.stores.bucket(url)?;
        for fence in backups.fences.iter().filter(|it| it.hub == view.name) {
            // A store that has returned gets its fence at once, but a new one may have the lost one's URL.
            if fence.url != *url
                || (fence.register.is_none()
                    && !bucket.archive_ids().await?.contains(&decode_record(&fence.record)?.archive))
            {
                fences.push(fence.clone());
            }
        }
        Ok(fences)
    }
}

/// Whether the hub is to take over from another cluster, and no thaw has configured its partitions yet.
pub(crate) async fn awaits_takeover(view: &HubView, hub: &Hub) -> Result<bool, OperationError> {
    if !view.origin.as_ref().is_some_and(|origin| origin.supersedes) {
        return Ok(false);
    }
    Ok(hub.maintenance_of_all().await?.iter().all(|it| it.state.config.generation == 0))
}

/// A hub's definition without its token key and its placements.
pub(super) fn definition(view: &HubView, leases: &[Lease]) -> CreateHub {
    let lease = leases.iter().find(|lease| lease.hub == view.id.0);
    CreateHub {
        name: view.name.clone(),
        partitions: view.partitions,
        mode: view.mode.into(),
        survive: view.survive.into(),
        replicas_target: view.replicas_target,
        replicas_min: view.replicas_min,
        owner: lease.map(|lease| lease.owner.clone()),
        policy: lease.map(|lease| lease.policy.clone()),
        placement: Some(view.placement.clone()),
        limits: view.limits.if_set(),
        recovery: view.recovery.clone(),
        volatile: view.volatile,
        key_partitions: view.key_partitions,
        ..CreateHub::default()
    }
}

fn credential(view: CredentialView) -> CreateCredential {
    let CredentialView { name, secret_hash, roles, hubs, expires, app, created: _, oidc_grants: _ } = view;
    let roles = roles.into_iter().map(Into::into).collect();
    CreateCredential { name, secret_hash, roles, hubs, expires: expires.map(Into::into), app }
}
