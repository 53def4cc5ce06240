//! Errors of admin operations and their stable codes.

use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::nodes::{DrainBlocker, RemovalBlocker};

/// Why an admin operation was rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// No node, or more than one, matches.
    #[error("{0}")]
    NodeNotFound(String),
    /// The task hub does not exist.
    #[error("{0}")]
    HubNotFound(String),
    /// The partition does not exist.
    #[error("{0}")]
    PartitionNotFound(String),
    /// A field of the request is invalid.
    #[error("{0}")]
    InvalidRequest(String),
    /// A time or duration cannot be parsed.
    #[error("{0}")]
    InvalidParameter(String),
    /// Placement constraints are invalid or unsafe.
    #[error("{0}")]
    PlacementRejected(String),
    /// A specification changes a value that is fixed at creation.
    #[error("{0}")]
    ImmutableField(String),
    /// A manual replica change is unsafe.
    #[error("{0}")]
    ReplicaChangeRejected(String),
    /// A precondition of a lease move does not hold.
    #[error("{0}")]
    LeaseMoveRejected(String),
    /// This node cannot read a secret of a webhook subscription.
    #[error("{0}")]
    WebhookSecret(String),
    /// Draining the node is unsafe.
    #[error(transparent)]
    Drain(#[from] DrainBlocker),
    /// Removing the node is unsafe.
    #[error(transparent)]
    Removal(#[from] RemovalBlocker),
}

impl AdminError {
    /// The stable error code.
    pub fn code(&self) -> &'static Code {
        match self {
            Self::NodeNotFound(_) => &codes::NODE_NOT_FOUND,
            Self::HubNotFound(_) => &codes::HUB_NOT_FOUND,
            Self::PartitionNotFound(_) => &codes::PARTITION_NOT_FOUND,
            Self::InvalidRequest(_) => &codes::BODY_INVALID,
            Self::InvalidParameter(_) => &codes::PARAMETER_INVALID,
            Self::PlacementRejected(_) => &codes::PLACEMENT_POLICY_REFUSED,
            Self::ImmutableField(_) => &codes::SPECIFICATION_CONTRADICTED,
            Self::ReplicaChangeRejected(_) => &codes::REPLICAS_STAY,
            Self::LeaseMoveRejected(_) => &codes::LEASE_CANNOT_MOVE,
            Self::WebhookSecret(_) => &codes::WEBHOOK_SECRET,

            Self::Drain(_) => &codes::NODE_CANNOT_DRAIN,
            Self::Removal(_) => &codes::NODE_IN_USE,
        }
    }
}

impl From<AdminError> for OperationError {
    fn from(error: AdminError) -> Self {
        Self::Coded(error.code(), error.to_string())
    }
}
