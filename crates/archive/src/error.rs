//! Why an archive cannot be written or restored.

use engine::time::Timestamp;

/// A failure of an archive operation. Variants differ in what the operator must do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The store is unreachable, slow or full. A retry may succeed.
    #[error("the backup store is unavailable: {0}")]
    Unavailable(String),
    /// The store lacks what this cluster has written there, so another may be in its place. A retry may succeed.
    #[error("the backup store is unavailable: {why}. If the store is lost, {remedy}")]
    WrongStore {
        /// What it lacks, and what to check.
        why: String,
        /// How to continue without it.
        remedy: String,
    },
    /// The store rejected the node's credentials.
    #[error("the backup store denied access: {0}")]
    Denied(String),
    /// The node lacks the key of an intact object, or the one with which the location is written. This is not damage.
    #[error("wrong or missing backup encryption key: {0}")]
    Key(String),
    /// The store overwrites objects despite a create-only put.
    #[error(
        "the backup store does not support create-only puts (If-None-Match), so it cannot detect a second writer"
    )]
    NoCreateOnly,
    /// The store's listings are not sorted by name, or lack objects that were just written.
    #[error(
        "the backup store does not list new objects completely and in order, so a restore could miss some"
    )]
    UnorderedListing,
    /// An object that the restore point needs does not exist.
    #[error("backup object {0} is missing")]
    Missing(String),
    /// The store lists an object, but returns it only after an operator has retrieved it.
    #[error(
        "backup object {0} is in an archive tier; retrieve it, and exclude the backup from lifecycle rules"
    )]
    ArchiveTier(String),
    /// An object was truncated, altered or moved.
    #[error("backup object {path} is corrupt: {why}")]
    Corrupt {
        /// Relative to the store's URL.
        path: String,
        /// The check that failed.
        why: String,
    },
    /// The archive needs a newer reader.
    #[error("backup object {0} was written by a newer version of Outlast")]
    Newer(String),
    /// The archive contains entries that this cluster did not commit.
    #[error("another cluster has written different log entries to {0}")]
    Forked(String),
    /// No consistent cut exists for the requested time.
    #[error("{0}")]
    NoRestorePoint(String),
    /// The objects are intact, but replaying them gave a wrong state.
    #[error("the restored state failed verification: {0}")]
    Inconsistent(String),
    /// One partition's objects are intact, but replaying them does not give the state that its leader had.
    #[error("the restored state failed verification: {log} is unusable from entry {from} on: {why}")]
    Diverged {
        /// The folder of its segments.
        log: String,
        /// The first index whose state no digest confirms.
        from: u64,
        /// The check that failed.
        why: String,
    },
    /// A table file on this node could not be read or written.
    #[error("a local table file failed: {0}")]
    Local(String),
}

impl Error {
    pub(crate) fn corrupt(path: &str, why: impl std::fmt::Display) -> Self {
        Self::Corrupt { path: path.to_owned(), why: why.to_string() }
    }

    /// The path of the object that is missing, corrupt or in an archive tier.
    pub fn object(&self) -> Option<&str> {
        if let Self::Missing(path) | Self::ArchiveTier(path) | Self::Corrupt { path, .. } = self {
            Some(path)
        } else {
            None
        }
    }

    /// Whether the store, or the right one, cannot be reached now.
    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::WrongStore { .. })
    }

    /// Whether the archive itself is damaged, so that only a new snapshot makes the hub restorable again.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Missing(_)
                | Self::ArchiveTier(_)
                | Self::Corrupt { .. }
                | Self::Inconsistent(_)
                | Self::Diverged { .. }
        )
    }
}

// A row's key may hold an instance id, and a standby reports its errors in unencrypted link records.

impl From<storage::Error> for Error {
    fn from(mut error: storage::Error) -> Self {
        if let storage::Error::CorruptTable { key, .. } = &mut error {
            *key = None;
        }
        Self::Local(error.to_string())
    }
}

impl From<engine::rows::Corrupt> for Error {
    fn from(error: engine::rows::Corrupt) -> Self {
        Self::Inconsistent(format!("a row is corrupt: {}", error.reason))
    }
}

/// RFC 3339 without rounding, so that a printed restore point can be passed back.
pub fn show_time(time: Timestamp) -> String {
    jiff::Timestamp::new(time.seconds(), time.nanos()).unwrap_or(jiff::Timestamp::MAX).to_string()
}
