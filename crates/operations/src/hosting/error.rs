//! Errors of service operations.

use partition::messages::Unavailable;
use runtime::observe::codes::{self, Code};

use crate::admin::AdminError;

/// Why a service operation failed.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// It was rejected, and nothing was changed.
    #[error("{1}")]
    Rejected(&'static Code, String),
    /// The catalog did not respond.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl ServiceError {
    pub(super) fn not_found(name: &str) -> Self {
        Self::Rejected(&codes::SERVICE_NOT_FOUND, format!("there is no service {name:?}"))
    }

    pub(super) fn conflict(name: &str, condition: &str) -> Self {
        Self::Rejected(&codes::SERVICE_CONFLICT, format!("service {name:?} {condition}"))
    }

    pub(super) fn invalid(name: &str, rule: &str) -> Self {
        Self::Rejected(&codes::BODY_INVALID, format!("service {name:?}: {rule}"))
    }
}

impl From<AdminError> for ServiceError {
    fn from(error: AdminError) -> Self {
        Self::Rejected(error.code(), error.to_string())
    }
}
