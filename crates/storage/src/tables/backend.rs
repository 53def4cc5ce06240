//! A redb storage backend on `platform::Disk`.
//!
//! The file is sparse: redb doubles its length, so reserving that space would waste up to half of it. A store
//! checks for free space first, and can be retried if a write still finds none.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use platform::File;
use platform::disk::is_device_error;
use redb::BackendError;

use super::write_back::WriteBack;

/// An open file for redb. Clones share the file.
#[derive(Clone)]
pub(super) struct Backend {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    /// Lost with this handle, as in a crash.
    unwritten: Arc<WriteBack>,
    pub(super) syncs: Arc<AtomicU64>,
    /// The file has a temporary name that is never read after a crash, so write order does not matter.
    is_draft: Arc<AtomicBool>,
    /// The file is an unfinished snapshot, which is discarded after any error.
    pub(super) is_disposable: bool,
    /// The error from the first read that hit a bad sector.
    pub(super) bad_sector: Arc<OnceLock<String>>,
    /// Counts invalidations of the open file. Locked while redb uses the file.
    invalidations: Arc<RwLock<u64>>,
    /// The count when this handle was created. The handle is invalid once they differ.
    made_at: u64,
}

impl Backend {
    /// `is_draft`: nothing is durable before [`Self::finish_draft`], whatever redb asks for.
    pub(super) fn new(path: PathBuf, file: Arc<dyn File>, is_draft: bool) -> Self {
        let (syncs, bad_sector, is_draft) = (Arc::default(), Arc::default(), Arc::new(is_draft.into()));
        Self {
            path,
            file,
            unwritten: Arc::default(),
            syncs,
            is_draft,
            is_disposable: false,
            bad_sector,
            invalidations: Arc::default(),
            made_at: 0,
        }
    }

    /// Syncs all writes, and stops ignoring sync requests.
    pub(super) fn finish_draft(&self) -> io::Result<()> {
        self.is_draft.store(false, Ordering::Release);
        Ok(redb::StorageBackend::sync_data(self)?)
    }

    /// A valid handle with which redb can reopen the file.
    pub(super) fn again(&self) -> Self {
        let made_at = *self.invalidations.read().unwrap_or_else(PoisonError::into_inner);
        Self { made_at, unwritten: Arc::default(), ..self.clone() }
    }

    /// Invalidates current users of the file, whose pages are about to be reused.
    pub(super) fn give_up(&self) {
        *self.invalidations.write().unwrap_or_else(PoisonError::into_inner) += 1;
    }

    /// Whether either end of the file is readable. If neither is, the disk is unavailable rather than the file corrupt:
    /// rebuilding would not help, and the file may be intact when the disk returns.
    fn answers(&self) -> bool {
        let reads = |at: u64| self.file.read_at(&mut [0], at).is_ok();
        reads(0) || self.file.len().is_ok_and(|len| reads(len.saturating_sub(1)))
    }

    fn in_use(&self) -> io::Result<RwLockReadGuard<'_, u64>> {
        let is_closed = self.invalidations.read().unwrap_or_else(PoisonError::into_inner);
        let is_over = *is_closed != self.made_at;
        if is_over { Err(io::Error::other("the file was reopened")) } else { Ok(is_closed) }
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Backend({})", self.path.display())
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let _in_use = self.in_use()?;
        self.unwritten.read(&*self.file, out, offset).map_err(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                let why = format!("the file ends before byte {}", offset.saturating_add(len_u64(out.len())));
                io::Error::new(io::ErrorKind::UnexpectedEof, why)
            } else if is_device_error(&error) && self.answers() {
                let why = format!("{} bytes at {offset} cannot be read: {error}", out.len());
                self.bad_sector.get_or_init(|| why.clone());
                io::Error::new(io::ErrorKind::InvalidData, why)
            } else {
                error
            }
        })?;
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _in_use = self.in_use()?;
        if len < self.file.len()? {
            self.unwritten.flush(&*self.file)?;
        }
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.in_use().and_then(|_in_use| self.unwritten.flush(&*self.file))?;
        if self.is_draft.load(Ordering::Acquire) {
            return Ok(());
        }
        self.syncs.fetch_add(1, Ordering::Relaxed);
        if self.is_disposable {
            return Ok(self.file.sync_data()?);
        }
        // Fatal even for a full disk, because the contents after a failed sync are unknown.
        self.file.sync_data().map_err(|error| io::Error::other(error.to_string()).into())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let _in_use = self.in_use()?;
        Ok(self.unwritten.write(&*self.file, data, offset)?)
    }
}

fn len_u64(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}
