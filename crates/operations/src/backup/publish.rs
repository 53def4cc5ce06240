//! Uploads the definitions that a restore needs, and sends a hub's backup configuration to its partitions.

use std::collections::BTreeSet;

use archive::objects::{CatalogHub, CatalogSnapshot, Descriptor};
use engine::catalog::services::ChangeService;
use engine::catalog::{
    CreateCredential, CreateHub, CredentialView, HubView, Lease, Lock, SetClusterSettings,
};
use engine::partition::maintenance::Operation;
use node::Hub;
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use procedures::uploader::archive_not_found;

use super::{ObjectStores, report};

impl ObjectStores {
    /// Uploads a hub's descriptor and configures its partitions. Returns `false` if that must wait for a thaw.
    pub(super) async fn publish_hub(&self, name: &str) -> Result<bool, OperationError> {
        let (view, hub) = self.node.current_hub(name).await?;
        if awaits_takeover(&view, &hub).await? && !self.standing(name).await?.has_taken_over() {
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
        self.check_archives(std::slice::from_ref(view)).await?;
        self.check_store(&view.backup.url).await?;
        self.describe(view).await
    }

    /// Fails if the store at `url` is not the one to which this cluster's hubs have uploaded.
    pub(super) async fn check_store(&self, url: &str) -> Result<(), OperationError> {
        self.check_archives(&self.hubs_backed_up_to(url).await?).await
    }

    pub(super) async fn hubs_backed_up_to(&self, url: &str) -> Result<Vec<HubView>, OperationError> {
        let mut hubs = self.node.catalog().hubs().await?;
        hubs.retain(|hub| hub.deleted.is_none() && hub.backup.url == url);
        Ok(hubs)
    }

    /// Fails if one of the hubs has uploaded, and the store holds none of their archives.
    async fn check_archives(&self, hubs: &[HubView]) -> Result<(), OperationError> {
        for view in hubs {
            if self.archive_of(view)?.exists().await? {
                return Ok(());
            }
        }
        for view in hubs {
            let has_uploaded = |it: &MaintenanceStatus| {
                it.state.config.archive == view.backup.archive && it.state.progress.run > 0
            };
            let (_, hub) = self.node.current_hub(&view.name).await?;
            // Another node may have started the archive since the first look.
            if hub.maintenance_of_all().await?.iter().any(has_uploaded)
                && !self.archive_of(view)?.exists().await?
            {
                return Err(archive_not_found(&view.backup).into());
            }
        }
        Ok(())
    }

    /// Enters the hub's archive in its register, and then writes its descriptor.
    pub(crate) async fn describe(&self, view: &HubView) -> Result<(), OperationError> {
        let (standing, url) = (self.check_register(&view.name).await?, &view.backup.url);
        // A late descriptor without a record would pass for the hub's newest archive.
        if view.deleted.is_some() {
            self.write_pending(&view.name, url, &standing).await?;
        } else if !standing.has_recorded(view) {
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
            started: self.node.time_of_day().into(),
            keep_days: view.backup.keep_days,
            recovered_lineage,
            founding: None,
            fences: Box::pin(self.fences_to_publish(view, &backups)).await?,
            interval_ms: report::millis(self.node.config().backup.interval),
        };
        Ok(self.bucket(&view.backup.url)?.describe(descriptor).await?)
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
                && awaits_takeover(&view, &self.node.current_hub(&view.name).await?.1).await?;
            let url = if is_waiting { String::new() } else { view.backup.url };
            // Copies of a cluster share their snapshots' names, so one that has lost all its hubs there writes none.
            let is_lost = backups.superseded.iter().any(|it| it.hub == view.id.0 && it.url == url);
            urls.extend((!is_lost).then(|| url.clone()));
            hubs.push(CatalogHub { name: view.name, url, archive: view.backup.archive, origin: view.origin });
        }
        let lock = if settings.lock() == Lock::Locked { Lock::Locked } else { Lock::Open };
        let snapshot = CatalogSnapshot {
            cluster: backups.cluster,
            at: self.node.now().into(),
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
                self.check_store(url).await?;
                Ok(self.bucket(url)?.put_catalog(&snapshot).await?)
            };
            outcome = outcome.and(Box::pin(upload).await);
        }
        outcome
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
        ..CreateHub::default()
    }
}

fn credential(view: CredentialView) -> CreateCredential {
    let CredentialView { name, secret_hash, roles, hubs, expires, app, created: _, oidc_grants: _ } = view;
    let roles = roles.into_iter().map(Into::into).collect();
    CreateCredential { name, secret_hash, roles, hubs, expires: expires.map(Into::into), app }
}
