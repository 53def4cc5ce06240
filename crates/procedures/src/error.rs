//! The error type of backups, restores, recoveries, upgrades, services and drills.

use archive::link::Failure;
use node::HubError;
use partition::messages::Unavailable;
use runtime::observe::codes::{self, Code};

/// Longest error text that is replicated or reported. Health reports allow 1,024 bytes.
const BRIEF_BYTES_MAX: usize = 700;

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

impl From<OperationError> for Failure {
    fn from(error: OperationError) -> Self {
        Self::Host(error.record())
    }
}

impl From<Failure> for OperationError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Store(error) => error.into(),
            Failure::Host(text) => Self::recorded(&text).unwrap_or(Self::Coded(&codes::LINK_REFUSED, text)),
        }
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
            Self::Archive(Error::Unavailable(_)) => &codes::BACKUP_STORE_UNAVAILABLE,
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

    /// The code and the message as one bounded line, for replicated state and the store.
    pub fn record(&self) -> String {
        let line = format!("{} {self}", self.code()).replace(char::is_control, " ");
        line.char_indices().take_while(|(at, _)| *at < BRIEF_BYTES_MAX).map(|(_, it)| it).collect()
    }

    /// The inverse of [`Self::record`]; `None` for an empty text.
    pub fn recorded(text: &str) -> Option<Self> {
        let (code, message) = text.split_once(' ')?;
        Some(Self::Coded(codes::find(code).unwrap_or(&codes::RESTORE_FAILED), message.to_owned()))
    }
}
