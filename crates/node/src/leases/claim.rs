//! An app's request to own a task hub (`makeprimary`), and the errors of lease changes.
//!
//! Both listeners accept such requests. The admin layer executes them.

use engine::catalog::Lease;
use partition::dispatch::WorkerAdmission;
use partition::messages::Unavailable;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::observe::codes::{self, Code};

use crate::HubError;

/// Why a lease did not change, or is not known to have changed.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// The hub or the catalog cannot be used.
    #[error(transparent)]
    Hub(#[from] HubError),
    /// An error code and its detail.
    #[error("{1}")]
    Coded(&'static Code, String),
}

impl From<Unavailable> for LeaseError {
    fn from(error: Unavailable) -> Self {
        Self::Hub(error.into())
    }
}

/// A request to make the caller the owner of a hub.
#[derive(Debug, Clone)]
pub struct Claim {
    /// The hub's name.
    pub hub: String,
    /// The caller, already authorised to move the hub between sites.
    pub caller: Principal,
    /// The caller's site.
    pub site: String,
    /// The app of the caller's workers. `None` for an operator, who acts for the app that owns the hub.
    pub app: Option<String>,
}

impl Claim {
    /// The app that must replace the owner app for the caller to receive work, if any.
    pub fn new_app(&self, lease: &Lease) -> Result<Option<String>, LeaseError> {
        let Some(app) = self.app.as_ref().filter(|app| !lease.app.is_empty() && **app != lease.app) else {
            return Ok(None);
        };
        let hub = &self.hub;
        let refuse = |code, why: String| {
            LeaseError::Coded(code, format!("{hub} belongs to app {:?}: {why}", lease.app))
        };
        if app.is_empty() {
            return Err(refuse(
                &codes::LEASE_CANNOT_MOVE,
                "name the caller's app in `outlast-app`".to_owned(),
            ));
        }
        if WorkerAdmission::of(lease, app) == WorkerAdmission::Refused {
            let why = format!("to admit app {app:?}, run `outlast lease other-apps {hub} stand-by`");
            return Err(refuse(&codes::LEASE_CANNOT_MOVE, why));
        }
        authorize(&self.caller, Action::Administer, Resource::Hub(hub))
            .map_err(|denied| refuse(&codes::DENIED, denied.to_string()))?;
        Ok(Some(app.clone()))
    }
}
