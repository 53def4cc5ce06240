//! `Disk` on the operating system's file system.
//!
//! Each method is one or two system calls and returns their errors unchanged. A lock file contains the id of
//! the process that holds it.

use std::fs::{self, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::{Disk, File, Lock, LockError, Mode};

/// Permission bits for the owner and for others.
const OWNER: u32 = 0o700;
const EVERYBODY: u32 = 0o007;
/// Reported as the holder if the lock file names no process.
const UNNAMED: &str = "another process";

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    /// As of opening. `None` on network file systems that give one file several inode numbers.
    id: Option<FileId>,
}

/// Device and inode. No other file gets them while this one is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FileId(u64, u64);

/// Keeps the locked files open; dropping it releases the lock.
#[derive(Debug)]
struct RealLock {
    directory: Option<fs::File>,
    file: fs::File,
}

impl Lock for RealLock {}

impl Drop for RealLock {
    /// Closing is not enough: a child process that is being started shares the files until its exec.
    fn drop(&mut self) {
        for file in self.directory.iter().chain([&self.file]) {
            drop(file.unlock());
        }
    }
}

impl File for RealFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        let metadata = self.file.metadata()?;
        Ok(metadata.blocks().saturating_mul(512).min(metadata.len()))
    }

    fn is_at(&self, path: &Path) -> bool {
        let is_gone =
            |error: io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
        // Some file systems renumber an open file, so a mismatch needs a second look.
        let is_same = |named| {
            self.id.is_none_or(|id| id == named) || !FileId::of(&self.file).is_ok_and(|id| id != named)
        };
        FileId::at(path).map_or_else(|error| !is_gone(error), is_same)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), offset, len) {
            Ok(()) => Ok(()),
            // Some network and overlay file systems cannot reserve; a longer file is the next best.
            Err(rustix::io::Errno::OPNOTSUPP) => {
                let end = offset.checked_add(len).ok_or(io::ErrorKind::InvalidInput)?;
                if self.len()? < end { self.file.set_len(end) } else { Ok(()) }
            }
            Err(errno) => Err(errno.into()),
        }
    }
}

impl FileId {
    fn of(file: &fs::File) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if let Some(id) = Self::query(file, Path::new("")) {
            return Ok(id);
        }
        file.metadata().map(|found| Self(found.dev(), found.ino()))
    }

    fn at(path: &Path) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if let Some(id) = Self::query(rustix::fs::CWD, path) {
            return Ok(id);
        }
        fs::metadata(path).map(|found| Self(found.dev(), found.ino()))
    }

    /// Leaves out the timestamps: querying them would make Linux update them on the next write.
    #[cfg(target_os = "linux")]
    fn query(base: impl std::os::fd::AsFd, path: &Path) -> Option<Self> {
        use rustix::fs::{AtFlags, StatxFlags, makedev, statx};
        let found = statx(base, path, AtFlags::EMPTY_PATH, StatxFlags::INO).ok()?;
        Some(Self(makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino))
    }
}

/// Also locks the directory where possible, because operators delete lock files that look stale.
fn lock_directory_of(path: &Path) -> Result<Option<fs::File>, LockError> {
    let Some(Ok(directory)) = path.parent().map(fs::File::open) else { return Ok(None) };
    match directory.try_lock() {
        Ok(()) => Ok(Some(directory)),
        Err(TryLockError::WouldBlock) => Err(LockError::Busy { holder: UNNAMED.to_owned() }),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            Mode::Read => &mut options,
            Mode::ReadWrite => options.write(true),
            Mode::Create => options.write(true).create(true).truncate(false),
            Mode::CreatePrivate => options.write(true).create(true).truncate(false).mode(0o600),
            Mode::CreateNew => options.write(true).create_new(true),
        };
        let file = options.open(path)?;
        let id = FileId::of(&file).ok().filter(|id| FileId::at(path).is_ok_and(|named| named == *id));
        Ok(Arc::new(RealFile { file, id }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut paths =
            fs::read_dir(dir)?.map(|entry| entry.map(|e| e.path())).collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        Ok(paths)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
    }

    fn close_dir(&self, dir: &Path) -> io::Result<()> {
        let found = fs::metadata(dir)?;
        let (mode, is_own) = (found.mode(), found.uid() == rustix::process::geteuid().as_raw());
        // Access for the group alone is assumed to be deliberate.
        if !is_own || mode & EVERYBODY == 0 {
            return Ok(());
        }
        fs::set_permissions(dir, fs::Permissions::from_mode(mode & OWNER))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(LockError::Io)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The holder may be between locking and writing: then it stays unnamed.
                let named = (&file).take(128).read_to_string(&mut holder).is_ok_and(|_| !holder.is_empty());
                let holder = if named { holder.trim().to_owned() } else { UNNAMED.to_owned() };
                return Err(LockError::Busy { holder });
            }
            Err(TryLockError::Error(error)) => return Err(LockError::Io(error)),
        }
        let directory = lock_directory_of(path)?;
        let line = format!("process {}\n", std::process::id());
        file.set_len(0).and_then(|()| file.write_all(line.as_bytes())).map_err(LockError::Io)?;
        Ok(Box::new(RealLock { directory, file }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_its_file_is_still_shared() {
        let directory = std::env::temp_dir().join(format!("outlast-shared-lock-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let path = directory.join("lock");
        let file = fs::File::create(&path).unwrap();
        file.try_lock().unwrap();
        let lock = RealLock { directory: lock_directory_of(&path).unwrap(), file };
        let inherited = [lock.directory.as_ref().unwrap(), &lock.file].map(|it| it.try_clone().unwrap());
        assert!(matches!(RealDisk.lock(&path), Err(LockError::Busy { .. })));
        drop(lock);
        assert!(RealDisk.lock(&path).is_ok());
        drop(inherited);
        fs::remove_dir_all(directory).unwrap();
    }
}
