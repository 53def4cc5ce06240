//! Refuses the callers of a hub that another cluster owns, or may own.

use std::sync::Arc;
use std::time::Duration;

use partition::messages::Unavailable;

use crate::hubs::Hubs;
use crate::{Hub, HubError};

/// How long a caller waits for the first read of the ownership record after a start or a promotion.
const FIRST_READ_WAIT: Duration = Duration::from_secs(2);

/// Returns the hub if its gate is open.
pub(crate) async fn check_owned(hub: Arc<Hub>) -> Result<Arc<Hub>, HubError> {
    let mut state = hub.gate().state();
    if !hub.gate().is_open() {
        let first_read =
            async { state.wait_for(|it| it.record > 0 || it.config.link.is_none()).await.is_ok() };
        let _late = tokio::time::timeout(FIRST_READ_WAIT, first_read).await;
    }
    if hub.gate().is_open() {
        return Ok(hub);
    }
    let moved_to = state.borrow().moved_to.clone();
    Err(match moved_to {
        Some(owner) => HubError::Standby(hub.name.clone(), owner),
        None => HubError::Unconfirmed(hub.name.clone()),
    })
}

impl Hubs {
    /// The error for a name that no hub has.
    pub async fn missing(&self, name: &str) -> HubError {
        let links = match self.catalog.backups().await {
            Ok(backups) => backups.links,
            Err(error) => return error.into(),
        };
        match links.into_iter().find(|link| link.hub == name) {
            Some(link) => HubError::Standby(link.hub, link.observed.owner_address),
            None => HubError::NotFound(name.to_owned()),
        }
    }

    /// The linked hub whose name differs from `name` only in case, unless a link has exactly that name.
    /// The caller has found no such hub.
    pub(crate) async fn respell_linked(&self, name: &str) -> Result<Option<String>, Unavailable> {
        if self.gateway.is_clustered() && self.catalog.cluster_settings().await?.backup_generation == 0 {
            return Ok(None);
        }
        let mut links = self.catalog.backups().await?.links;
        links.retain(|link| link.hub.eq_ignore_ascii_case(name));
        let [only] = &links[..] else { return Ok(None) };
        Ok((only.hub != name).then(|| only.hub.clone()))
    }
}
