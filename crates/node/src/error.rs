//! Why a node did not start, and why a hub lookup or change failed.

use engine::catalog::placement::NotPlaced;
use engine::catalog::{self, HubView};
use partition::core::Halt;
use partition::messages::Unavailable;
use runtime::observe::codes::{self, Code};

/// Why a hub lookup or change failed.
#[derive(Debug, thiserror::Error)]
pub enum HubError {
    /// Never created, or removed permanently.
    #[error("task hub {0:?} does not exist")]
    NotFound(String),
    /// The hub is deleted, but can be undeleted.
    #[error("task hub {0:?} is deleted; it can be undeleted until it is removed")]
    Deleted(String),
    /// Another cluster owns it, at this address.
    #[error("this cluster is the standby of task hub {0:?}, whose owner is at {1}; nothing was changed")]
    Standby(String, String),
    /// It is linked, and this node cannot read its ownership record.
    #[error("cannot confirm in the backup store that this cluster owns task hub {0:?}; nothing was changed")]
    Unconfirmed(String),
    /// A hub with this name already exists.
    #[error("task hub {0:?} already exists")]
    Exists(String),
    /// The operation requires a deleted hub.
    #[error("task hub {0:?} is not deleted; delete it before removing it permanently")]
    NotDeleted(String),
    /// The hub name is invalid.
    #[error("invalid task hub name {0:?}: use 1 to 64 letters, digits, '-' or '_', beginning with a letter")]
    InvalidName(String),
    /// The partition count is outside the range 1 to 1,024.
    #[error("invalid partition count {0}: must be 1 to 1,024")]
    InvalidPartitions(u32),
    /// The catalog refused the planned placement.
    #[error("the replicas of task hub {0:?} cannot be placed: {1}")]
    NotPlaced(String, catalog::Refusal),
    /// Too few nodes are eligible for its replicas.
    #[error("task hub {0:?} cannot be placed: {1}")]
    Unplaceable(String, NotPlaced),
    /// This node could not open a file for each of its replicas.
    #[error("this node would hold {0} replicas, but its file descriptor limit allows {1}")]
    Descriptors(u64, u64),
    /// This node's memory for volatile hubs could not hold the empty tables.
    #[error("this node would hold {0} volatile replicas, but its storage.volatile_bytes_max allows {1}")]
    VolatileMemory(u64, u64),
    /// The catalog refused the change for a reason unrelated to the hub.
    #[error("{0}")]
    Barred(catalog::Refusal),
    /// The change would leave the hub with after-backup activities and without a backup.
    #[error("{}", .1.to_string().replace("HUB", .0))]
    AfterBackup(String, catalog::Refusal),
    /// The change would end uploads while the backup lacks acknowledged writes.
    #[error(transparent)]
    BackupIncomplete(#[from] IncompleteBackup),
    /// The change would end uploads to a store that has yet to learn when erased data must leave it.
    #[error(
        "an erasure has not reached the backup yet; `outlast instance erasures --hub {0}` shows what it waits for"
    )]
    Erasing(String),
    /// The catalog or a partition is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// A partition failed to open.
    #[error("open task hub: {0}: {1}")]
    Open(String, Halt),
}

impl HubError {
    /// Whether a partition failed to open only for lack of disk space.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Open(_, Halt::Tables(storage::Error::Full { .. })))
    }
}

/// What a backup lacks after a failed last upload, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the backup of task hub {hub:?} in {url} {lacks}: {cause}")]
pub struct IncompleteBackup {
    pub(crate) hub: String,
    pub(crate) url: String,
    pub(crate) lacks: String,
    pub(crate) cause: String,
}

impl IncompleteBackup {
    /// Everything was uploaded once, but the store does not show that it still has it.
    pub fn unconfirmed(view: &HubView, cause: String) -> Self {
        Self {
            hub: view.name.clone(),
            url: view.backup.url.clone(),
            lacks: "may lack writes".to_owned(),
            cause,
        }
    }
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory or the WAL is unusable.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// Acknowledged records of a group are corrupt.
    #[error(
        "the WAL is corrupt: {} at {}: {}; records of {group} may be lost; nothing was changed",
        damage.file.display(), damage.offset, damage.why
    )]
    Damaged {
        /// The affected group.
        group: String,
        /// The location of the corruption.
        damage: storage::Damage,
    },
    /// A task hub in the catalog failed to open.
    #[error(transparent)]
    Hub(#[from] HubError),
    /// A partition could not be opened.
    #[error("open partition {partition} of hub {hub}: {halt}")]
    Partition {
        /// The hub's name, or `catalog`.
        hub: String,
        /// The partition's number within its hub.
        partition: u32,
        /// Why the replica halted.
        halt: Halt,
    },
    /// The operating system failed to provide a thread or a directory.
    #[error("{what}: {error}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The underlying error.
        error: std::io::Error,
    },
    /// The WAL belongs to a cluster node whose identity is missing.
    #[error(
        "the WAL holds replicas of a cluster, but `cluster/identity.json` is missing or belongs to another \
         node; nothing was changed"
    )]
    IdentityGone,
    /// The catalog did not answer.
    #[error("read the catalog: {0}")]
    Catalog(Unavailable),
}

impl StartError {
    /// The stable error code.
    pub fn code(&self) -> &'static Code {
        let halted = |halt: &Halt| halt.storage().map_or(&codes::PARTITION_HALTED, of_storage);
        match self {
            Self::Storage(error) => of_storage(error),
            Self::Damaged { .. } => &codes::LOG_CORRUPT,
            Self::Partition { halt, .. } | Self::Hub(HubError::Open(_, halt)) => halted(halt),
            Self::IdentityGone => &codes::IDENTITY_UNUSABLE,
            Self::System { error, .. } => code_of_system(error),
            Self::Hub(_) | Self::Catalog(_) => &codes::NOT_READY,
        }
    }
}

/// The code for an I/O error. Only files in `cluster` report corruption this way.
pub fn code_of_system(error: &std::io::Error) -> &'static Code {
    match error.kind() {
        std::io::ErrorKind::InvalidData => &codes::IDENTITY_UNUSABLE,
        _ => &codes::DATA_DIR_UNUSABLE,
    }
}

fn of_storage(error: &storage::Error) -> &'static Code {
    codes::find(error.code()).unwrap_or(&codes::DATA_DIR_UNUSABLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_failure_has_the_error_code_of_its_file() {
        let missing = || {
            Halt::Tables(storage::Error::Missing { path: "/d/tables/a.redb".into(), why: "gone".to_owned() })
        };
        let catalog = StartError::Partition { hub: "catalog".to_owned(), partition: 0, halt: missing() };
        let hub = StartError::Hub(HubError::Open("partition 0".to_owned(), missing()));
        for error in [catalog, hub] {
            assert_eq!(error.code().id, "OL-S007");
            assert!(error.to_string().contains("/d/tables/a.redb"), "{error}");
        }
    }
}
