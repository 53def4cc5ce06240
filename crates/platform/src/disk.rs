//! File and directory traits, with their durability contract.
//!
//! Written data is durable only after its file is synced. A name is durable only after its directory is
//! synced. Formats, checksums and retries are in `storage`.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::io::Errno;

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// A file for reading and writing, created empty where there is none.
    Create,
    /// Like `Create`, but only the owner can read or write a new file.
    CreatePrivate,
    /// A new file for reading and writing; an existing one is an error.
    CreateNew,
}

/// Whether this is a device failure (`EIO`) rather than a shortage of memory or descriptors.
pub fn is_device_error(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// Whether this process or the system has no descriptor left (`EMFILE`, `ENFILE`).
pub fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// One open file. Positions are absolute; there is no cursor to share.
pub trait File: Send + Sync + fmt::Debug {
    /// Fills `bytes` from `offset`; reading past the end is `UnexpectedEof`.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// The whole contents.
    fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.len()?).map_err(io::Error::other)?];
        self.read_at(&mut bytes, 0).map(|()| bytes)
    }
    /// Writes all of `bytes` at `offset`, growing the file if need be. Until the next successful
    /// sync, a crash may keep all of it, none, or any of its sectors.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes the written data and the length durable. After an error the contents on disk are unknown, and a successful
    /// retry proves nothing.
    fn sync_data(&self) -> io::Result<()>;
    /// As `sync_data`, all metadata included.
    fn sync_all(&self) -> io::Result<()>;
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Disk space that the contents take: the length without any holes.
    fn allocated_bytes(&self) -> io::Result<u64> {
        self.len()
    }
    /// Truncates or extends the file; new bytes read as zero. It reserves no space, so writing them may find the disk full.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves disk space for `offset..offset + len` and extends the file to it, so that writes
    /// there neither run out of space nor change the file's length. Existing bytes stay.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Whether `path` still refers to this file; `true` if that cannot be determined.
    ///
    /// Writes to a file that was removed, moved or replaced succeed, but are lost at the next start.
    fn is_at(&self, _path: &Path) -> bool {
        true
    }
    /// Whether the file holds no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A lock on a path, held until it is dropped or the process ends.
pub trait Lock: Send + Sync + fmt::Debug {}

/// Why a lock could not be acquired.
#[derive(Debug)]
pub enum LockError {
    /// Another process holds the lock; `holder` is the process id that it recorded.
    Busy {
        /// The holding process, if known.
        holder: String,
    },
    /// The lock's file could not be opened or written.
    Io(io::Error),
}

impl fmt::Display for LockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy { holder } => write!(f, "held by {holder}"),
            Self::Io(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for LockError {}

/// A file system.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a file. A created file's name is durable only after `sync_dir` of its directory.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>>;
    /// The files and directories directly in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;
    /// Renames a file, replacing any file at `to`. Durable after `sync_dir`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after `sync_dir`.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its ancestors if missing. Only the owner can access new ones.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Restricts a world-accessible directory to its owner, if that is the current user. Does nothing on a file system
    /// without users.
    fn close_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether there is a file or directory of this name.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Bytes that may still be written in the file system of `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Acquires the lock file `path` without waiting, creating it if necessary. A directory has only one lock.
    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError>;
}
