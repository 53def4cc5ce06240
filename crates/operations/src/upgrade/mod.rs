//! Runs the rolling upgrades of [`control::upgrade`].
//!
//! - `start`, `requests`, `gate`: the admin operations; `view`: their results
//! - `driver`: steps the state machine on the catalog leader, with input from `observe`, `health` and `workload`
//! - [`agent`]: restarts this node when its turn comes; [`binaries`]: the files that it shares with the launcher

pub mod agent;
pub mod binaries;
mod driver;
mod gate;
mod health;
mod observe;
mod requests;
mod start;
mod view;
mod workload;

use node::HubError;
use partition::messages::Unavailable;
use runtime::observe::codes::Code;

pub use self::driver::spawn;
pub use self::gate::next_step;
pub use self::requests::{finalize, intervene, show, status};
pub use self::start::{upgrade_cluster, upgrade_service};
use crate::admin::AdminError;

/// Why an operation on an upgrade failed.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// A precondition does not hold, and nothing was changed.
    #[error("{1}")]
    Refused(&'static Code, String),
    /// The catalog refused or did not answer.
    #[error(transparent)]
    Catalog(Box<HubError>),
}

impl From<HubError> for UpgradeError {
    fn from(error: HubError) -> Self {
        Self::Catalog(Box::new(error))
    }
}

impl From<Unavailable> for UpgradeError {
    fn from(error: Unavailable) -> Self {
        HubError::from(error).into()
    }
}

impl From<AdminError> for UpgradeError {
    fn from(error: AdminError) -> Self {
        Self::Refused(error.code(), error.to_string())
    }
}
