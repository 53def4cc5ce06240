//! The error type of backups, restores, recoveries, upgrades, services and drills.

use node::HubError;
use partition::messages::Unavailable;
use runtime::observe::codes::{self, Code};

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// The URL or the store settings are invalid.
    #[error("{0}")]
    Location(String),
    /// The hub of this name has no backup.
    #[error("backup is not enabled for task hub {0:?}")]
    Disabled(String),
    /// A precondition of a restore or thaw does not hold; the text includes the next step.
    #[error("{0}")]
    RestoreRefused(String),
    /// Another cluster has taken over the hub of this name.
    #[error("another cluster has restored task hub {0:?} or was linked to it, and has taken it over")]
    Superseded(String),
    /// Any other failure, with its error code and message.
    #[error("{1}")]
    Coded(&'static Code, String),
    /// The store or the archive failed.
    #[error(transparent)]
    Archive(#[from] archive::Error),
    /// The catalog or a partition refused or did not answer.
    #[error(transparent)]
    Hub(Box<HubError>),
}

impl From<HubError> for OperationError {
    fn from(error: HubError) -> Self {
        Self::Hub(Box::new(error))
    }
}

impl From<Unavailable> for OperationError {
    fn from(error: Unavailable) -> Self {
        HubError::from(error).into()
    }
}

impl OperationError {
    /// The error code. The API maps [`Self::Hub`] more precisely.
    pub fn code(&self) -> &'static Code {
        use archive::Error;
        match self {
            Self::Location(_) => &codes::BACKUP_URL_INVALID,
            Self::Disabled(_) => &codes::BACKUP_DISABLED,
            Self::RestoreRefused(_) => &codes::RESTORE_REFUSED,
            Self::Superseded(_) => &codes::HUB_SUPERSEDED,
            Self::Coded(code, _) => code,
            Self::Archive(Error::Unavailable(_) | Error::WrongStore { .. }) => {
                &codes::BACKUP_STORE_UNAVAILABLE
            }
            Self::Archive(Error::Denied(_)) => &codes::BACKUP_STORE_DENIED,
            Self::Archive(Error::Key(_)) => &codes::BACKUP_KEY,
            Self::Archive(Error::NoCreateOnly | Error::UnorderedListing) => &codes::BACKUP_STORE_UNSUPPORTED,
            Self::Archive(
                Error::Missing(_)
                | Error::ArchiveTier(_)
                | Error::Corrupt { .. }
                | Error::Inconsistent(_)
                | Error::Diverged { .. },
            ) => &codes::BACKUP_DAMAGED,
            Self::Archive(Error::Newer(_)) => &codes::BACKUP_NEWER,
            Self::Archive(Error::Forked(_)) => &codes::BACKUP_FORKED,
            Self::Archive(Error::NoRestorePoint(_)) => &codes::NO_RESTORE_POINT,
            Self::Archive(Error::Local(_)) => &codes::RESTORE_FAILED,
            Self::Hub(_) => &codes::UNAVAILABLE,
        }
    }
}
