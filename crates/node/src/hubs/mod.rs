//! Looks up task hubs by name.
//!
//! [`admin`] changes them in the catalog, [`opener`] follows it, and [`last_uploads`] completes their backups first.

pub mod admin;
pub mod last_uploads;
mod linked;
mod names;
pub mod opener;

use std::sync::Arc;

use engine::catalog::{self, HubView, Lock};
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use runtime::config::Config;

use self::admin::{HubAdmin, validate};
use self::linked::check_owned;
use self::opener::HubOpener;
use super::hub::Hub;
use crate::HubError;
use crate::catalog::CatalogClient;
use crate::catalog::access::BY;
use crate::hub::registry::HubRegistry;

/// The hub of callers that name none.
pub const HUB_DEFAULT: &str = "default";

/// Finds the hub that a caller names, and opens or creates it if necessary.
#[derive(Debug)]
pub struct Hubs {
    pub(crate) config: Arc<Config>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) hub_opener: Arc<HubOpener>,
    pub(crate) hub_admin: Arc<HubAdmin>,
}

impl Hubs {
    /// A hub by name; created on first use where the settings allow it.
    pub async fn get_or_create(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        match self.hub_registry.by_name(name) {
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
                match self.hub_admin.create(name, (hubs.partitions, hubs.mode), BY).await {
                    // A concurrent request created it, and may still be opening it.
                    Err(HubError::Exists(_)) => self.open_known_hub(name).await,
                    created => created,
                }
            }
            known => known,
        }
    }

    /// Looks up an existing hub. Only [`HUB_DEFAULT`] may be created here, if hubs are created on use.
    pub async fn get(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        if let Some(hub) = self.hub_registry.by_name(name) {
            return check_owned(hub).await;
        }
        if name == HUB_DEFAULT {
            return self.get_or_create(name).await;
        }
        validate(name)?;
        check_owned(self.open_known_hub(name).await?).await
    }

    /// Fails if the hub was deleted, removed or replaced while the caller waited.
    pub async fn check_open(&self, hub: &Hub) -> Result<(), HubError> {
        if self.hub_registry.by_id(hub.id).is_some() {
            return Ok(());
        }
        if let standby @ HubError::Standby(..) = Box::pin(self.missing(&hub.name)).await {
            return Err(standby);
        }
        let (hubs, name) = (self.catalog.hubs().await?, hub.name.clone());
        Err(match hubs.iter().find(|view| view.id == hub.id) {
            // A resize or a restore has given the name to another hub, which a retry reaches.
            Some(view) if view.name != name => Unavailable::Unknown.into(),
            Some(_) => HubError::Deleted(name),
            None => HubError::NotFound(name),
        })
    }

    /// The hub that has this name according to the catalog. After a replacement, [`Self::get`] may lag behind.
    pub async fn current(&self, name: &str) -> Result<(HubView, Arc<Hub>), HubError> {
        let _guard = self.hub_opener.sync_lock.read().await;
        match self.catalog.unless_older(self.catalog.hub(name)).await? {
            Some(view) if view.deleted.is_some() => Err(HubError::Deleted(name.to_owned())),
            Some(view) => self.hub_opener.open_hub(&view).await.map(|hub| (view, hub)),
            None => Err(Box::pin(self.missing(name)).await),
        }
    }

    async fn open_known_hub(&self, name: &str) -> Result<Arc<Hub>, HubError> {
        Ok(self.current(name).await?.1)
    }
}
