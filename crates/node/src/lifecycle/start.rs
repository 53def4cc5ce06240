//! Node startup parameters and errors.
//!
//! All I/O goes through [`Platform`], so tests can supply a simulated disk and clock.

use std::path::Path;
use std::sync::Arc;

use engine::catalog::CLUSTER_VERSION;
use partition::core::Halt;
use partition::messages::Unavailable;
use platform::clock::Clock;
use platform::disk::Disk;
use platform::entropy::Entropy;
use runtime::observe::codes::{self, Code};
use runtime::transport::edition::Agreed;
use storage::log::{Options, check_cluster_version};
use storage::{GroupKey, Recovered, Roster, Wal};

use crate::HubError;

/// A node's interface to the operating system.
#[derive(Debug, Clone)]
pub struct Platform {
    /// The file system, real or simulated.
    pub disk: Arc<dyn Disk>,
    /// The source of wall-clock and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// Random bytes.
    pub entropy: Arc<dyn Entropy>,
    /// Returns the calling thread's freed memory to the system. Called after a short idle period.
    pub calm: fn(),
}

impl Platform {
    /// The real machine. Releasing memory is left to the allocator unless `calm` is set.
    pub fn real() -> Self {
        Self {
            disk: Arc::new(platform::real::RealDisk),
            clock: Arc::new(platform::real::RealClock::new()),
            entropy: Arc::new(platform::real::RealEntropy),
            calm: || {},
        }
    }

    /// 32 random hex digits, for the id of an execution, request or operation.
    pub fn fresh_id(&self) -> String {
        let mut bytes = [0; 16];
        self.entropy.fill(&mut bytes);
        runtime::hex::encode(&bytes)
    }
}

/// Opens the WAL, after checking that it is not of a later cluster version, because opening writes to it.
pub(crate) fn open_log(
    platform: &Platform,
    data_dir: &Path,
    options: Options,
    agreed: &Agreed,
) -> Result<(Wal, Recovered), storage::Error> {
    let (disk, dir) = (&platform.disk, data_dir.join("log"));
    check_log_is_there(&**disk, data_dir)?;
    let noted = check_cluster_version(&**disk, &dir, CLUSTER_VERSION)?;
    let opened = Wal::open(Arc::clone(disk), &dir, options)?;
    agreed.persist_in(Arc::clone(disk), Arc::clone(&platform.clock), dir, noted);
    Ok(opened)
}

/// Fails if tables exist without a WAL. The WAL is created first, so it was lost; a new one would hinder restoring it.
pub fn check_log_is_there(disk: &dyn Disk, data_dir: &Path) -> Result<(), storage::Error> {
    let (path, tables) = (data_dir.join("log"), data_dir.join("tables"));
    if disk.exists(&path).unwrap_or(true) || !disk.list(&tables).is_ok_and(|files| !files.is_empty()) {
        return Ok(());
    }
    Err(storage::Error::Missing { path, why: "table files exist, so a WAL is expected".to_owned() })
}

/// Restricts subdirectories that earlier releases left readable by all users. The data directory itself may hold files
/// that other users need.
pub(crate) fn close_to_others(disk: &dyn Disk, data_dir: &Path) {
    for dir in ["log", "tables"].map(|own| data_dir.join(own)) {
        // A new node has no tables yet.
        if let Err(error) = disk.close_dir(&dir)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            let code = codes::DATA_OPEN.id;
            tracing::warn!(code, dir = %dir.display(), %error, "the data directory is readable by other users of this machine");
        }
    }
}

/// A cluster node salvages what it can of a corrupt WAL and leaves the rest to its peers. A single
/// node leaves its only copy for an operator to inspect.
pub fn meet_damage(log: &mut Wal, found: &mut Recovered, has_others: bool) -> Result<(), StartError> {
    let is_complete = found.roster == Roster::Complete;
    if let Some((group, damage)) = found.quarantined.first_key_value().filter(|_| !has_others || !is_complete)
    {
        return Err(StartError::Damaged { group: format!("group {group}"), damage: damage.clone() });
    }
    if let Some(damage) = found.damage.last().filter(|_| !is_complete) {
        return Err(StartError::Damaged { group: "an unlisted group".to_owned(), damage: damage.clone() });
    }
    for (group, damage) in log.salvage(found)? {
        let code = codes::DAMAGE_HARMLESS.id;
        tracing::warn!(code, %group, %damage, "WAL corruption affects only obsolete records; the replica continues");
    }
    Ok(())
}

/// Removes corrupt groups that have a local successor: corruption hid their destruction, and the table file is the
/// successor's. A corrupt successor counts too, since it is created only after its predecessor has left the group.
pub fn take_replaced(found: &mut Recovered) -> Vec<GroupKey> {
    let is_replaced = |old: &GroupKey| {
        let mut here = found.groups.keys().chain(found.quarantined.keys());
        here.any(|new| new.partition == old.partition && new.replica > old.replica)
    };
    let replaced: Vec<GroupKey> = found.quarantined.keys().copied().filter(is_replaced).collect();
    for group in &replaced {
        found.quarantined.remove(group);
        found.remains.remove(group);
    }
    replaced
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
