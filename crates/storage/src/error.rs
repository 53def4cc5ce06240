//! Storage errors and their stable codes, grouped by how the caller reacts.
//!
//! `Full` is the only disk fault that leaves the WAL or table usable. The others stop its owner.

use std::io;
use std::path::{Path, PathBuf};

use crate::log::GroupKey;

/// A failed storage operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A write or sync failed, now or earlier, so the disk's contents are unknown. Stop the node.
    #[error("stopped after a failed write or sync: {why}")]
    Poisoned {
        /// The first failure.
        why: String,
    },
    /// Durable WAL data is corrupt. Stop and repair.
    #[error("log is corrupt: {} at {offset}: {why}", file.display())]
    CorruptLog {
        file: PathBuf,
        /// Position in the segment.
        offset: u64,
        /// The inconsistency.
        why: String,
    },
    /// A table file or value is corrupt. Stop this replica and rebuild it.
    #[error("table is corrupt: {}, key {}: {why}", file.display(), key.as_deref().unwrap_or("unknown"))]
    CorruptTable {
        /// The table's file.
        file: PathBuf,
        /// The key in hexadecimal, where known.
        key: Option<String>,
        /// The inconsistency.
        why: String,
    },
    /// The disk is full; nothing was acknowledged. Free some space and retry.
    #[error("disk is full: {} needs {bytes} bytes", path.display())]
    Full {
        /// The file that could not grow.
        path: PathBuf,
        /// The space requested.
        bytes: u64,
    },
    /// The data was written in another format. Use the version that wrote it.
    #[error("{} has format {found}, but this version supports {known}", path.display())]
    Format {
        /// The file that declares the format.
        path: PathBuf,
        /// The format found.
        found: String,
        /// The supported formats.
        known: String,
    },
    /// A file is missing although other files prove that it should exist.
    #[error("{} is missing: {why}", path.display())]
    Missing {
        path: PathBuf,
        /// How its absence is known.
        why: String,
    },
    /// Another process has locked the data directory. Stop it or choose another directory.
    #[error("data directory {} is in use by {holder}", path.display())]
    InUse {
        path: PathBuf,
        /// The process that holds the lock.
        holder: String,
    },
    /// The group's log is corrupt and accepts no records until it is repaired or destroyed.
    #[error("group {group} is quarantined")]
    Quarantined { group: GroupKey },
    /// The records contradict the group's log: a bug of the caller. Nothing was written.
    #[error("records for group {group} were rejected: {why}")]
    Refused {
        group: GroupKey,
        /// The inconsistency.
        why: String,
    },
    /// A system call failed with no acknowledgement at stake, for example during opening.
    #[error("{doing} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory involved.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl Error {
    /// Whether a table file is corrupt or missing, so that a restart would not help.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::CorruptTable { .. } | Self::Missing { .. })
    }

    /// Whether disk space or file descriptors ran out, so that a retry may succeed.
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Io { source, .. } if platform::disk::lacks_descriptors(source))
            || matches!(self, Self::Full { .. })
    }

    /// The stable code of this kind of error.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Poisoned { .. } => "OL-S001",
            Self::CorruptLog { .. } | Self::Quarantined { .. } => "OL-S002",
            Self::CorruptTable { .. } => "OL-S003",
            Self::Full { .. } => "OL-S004",
            Self::Format { .. } => "OL-S005",
            Self::Missing { .. } => "OL-S007",
            Self::Refused { .. } => "OL-S009",
            Self::InUse { .. } => "OL-1003",
            Self::Io { .. } => "OL-1004",
        }
    }

    /// Adds the operation and path to an I/O error; lack of space becomes `Full`.
    pub(crate) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { path, bytes: 0 },
            io::ErrorKind::NotFound => Self::Missing { path, why: format!("{operation}: {source}") },
            // `io::ErrorKind` is a foreign, non-exhaustive enum.
            _other => Self::Io { doing: operation, path, source },
        }
    }
}
