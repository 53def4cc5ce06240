//! A bounded file system in this process's memory, for volatile task hubs. Nothing survives the process.
//!
//! A file counts towards the capacity with its length, until it has neither a name nor a handle. Only written blocks
//! take memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use platform::{Disk, File, Lock, LockError, Mode};

use crate::node_storage::volatile::lock;

const BLOCK_BYTES: usize = 16 << 10;

/// An in-memory [`Disk`] with a fixed capacity.
#[derive(Debug)]
pub(super) struct MemoryDisk {
    capacity: u64,
    free: Arc<Mutex<u64>>,
    names: Arc<Mutex<Names>>,
}

#[derive(Debug, Default)]
struct Names {
    files: BTreeMap<PathBuf, Arc<Mutex<Contents>>>,
    directories: BTreeSet<PathBuf>,
    locks: BTreeMap<PathBuf, Weak<()>>,
}

impl Names {
    fn require_directory(&self, path: Option<&Path>) -> io::Result<()> {
        if path.is_some_and(|it| self.directories.contains(it)) {
            Ok(())
        } else {
            Err(ErrorKind::NotFound.into())
        }
    }
}

impl MemoryDisk {
    /// An empty disk whose files may total `capacity` bytes.
    pub(super) fn new(capacity: u64) -> Self {
        Self { capacity, free: Arc::new(Mutex::new(capacity)), names: Arc::default() }
    }

    /// The total length of its files.
    pub(super) fn used_bytes(&self) -> u64 {
        self.capacity - *lock(&self.free)
    }
}

impl Disk for MemoryDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        let mut names = lock(&self.names);
        names.require_directory(path.parent())?;
        match (names.files.contains_key(path), mode) {
            (true, Mode::CreateNew) => return Err(ErrorKind::AlreadyExists.into()),
            (false, Mode::Read | Mode::ReadWrite) => return Err(ErrorKind::NotFound.into()),
            _ => {}
        }
        let empty = || {
            Arc::new(Mutex::new(Contents { len: 0, blocks: BTreeMap::new(), free: Arc::clone(&self.free) }))
        };
        let contents = Arc::clone(names.files.entry(path.to_owned()).or_insert_with(empty));
        Ok(Arc::new(MemoryFile { contents, mode, names: Arc::clone(&self.names) }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let names = lock(&self.names);
        names.require_directory(Some(dir))?;
        let all = names.files.keys().chain(&names.directories);
        let mut found: Vec<PathBuf> = all.filter(|it| it.parent() == Some(dir)).cloned().collect();
        found.sort();
        Ok(found)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut names = lock(&self.names);
        names.require_directory(to.parent())?;
        let contents = names.files.remove(from).ok_or(ErrorKind::NotFound)?;
        names.files.insert(to.to_owned(), contents);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let removed = lock(&self.names).files.remove(path);
        removed.map(drop).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        lock(&self.names).directories.extend(dir.ancestors().map(Path::to_path_buf));
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let names = lock(&self.names);
        Ok(names.files.contains_key(path) || names.directories.contains(path))
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(*lock(&self.free))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let mut names = lock(&self.names);
        if names.locks.get(path).is_some_and(|it| it.strong_count() > 0) {
            return Err(LockError::Busy { holder: "this process".to_owned() });
        }
        let token = Arc::new(());
        names.locks.insert(path.to_owned(), Arc::downgrade(&token));
        Ok(Box::new(MemoryLock { _token: token }))
    }
}

#[derive(Debug)]
struct MemoryLock {
    _token: Arc<()>,
}

impl Lock for MemoryLock {}

struct Contents {
    len: usize,
    /// By block number. Missing blocks and bytes beyond `len` are zero.
    blocks: BTreeMap<usize, Vec<u8>>,
    free: Arc<Mutex<u64>>,
}

impl Contents {
    fn resize(&mut self, len: usize) -> io::Result<()> {
        let mut free = lock(&self.free);
        *free = (*free + self.len as u64).checked_sub(len as u64).ok_or(ErrorKind::StorageFull)?;
        drop(free);
        if len < self.len {
            drop(self.blocks.split_off(&len.div_ceil(BLOCK_BYTES)));
            if let Some(last) = self.blocks.get_mut(&(len / BLOCK_BYTES)) {
                last[len % BLOCK_BYTES..].fill(0);
            }
        }
        self.len = len;
        Ok(())
    }

    fn extend_to(&mut self, end: usize) -> io::Result<()> {
        if end > self.len { self.resize(end) } else { Ok(()) }
    }
}

impl Drop for Contents {
    fn drop(&mut self) {
        *lock(&self.free) += self.len as u64;
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len)
    }
}

#[derive(Debug)]
struct MemoryFile {
    contents: Arc<Mutex<Contents>>,
    mode: Mode,
    names: Arc<Mutex<Names>>,
}

impl MemoryFile {
    fn writable(&self) -> io::Result<MutexGuard<'_, Contents>> {
        if self.mode == Mode::Read {
            Err(ErrorKind::PermissionDenied.into())
        } else {
            Ok(lock(&self.contents))
        }
    }
}

/// A position that does not fit is beyond every file and every capacity.
fn position(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}

impl File for MemoryFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let (contents, start) = (lock(&self.contents), position(offset));
        if !bytes.is_empty() && start.saturating_add(bytes.len()) > contents.len {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let mut done = 0;
        while done < bytes.len() {
            let (number, within) = ((start + done) / BLOCK_BYTES, (start + done) % BLOCK_BYTES);
            let count = (BLOCK_BYTES - within).min(bytes.len() - done);
            match contents.blocks.get(&number) {
                Some(block) => bytes[done..done + count].copy_from_slice(&block[within..within + count]),
                None => bytes[done..done + count].fill(0),
            }
            done += count;
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (mut contents, start) = (self.writable()?, position(offset));
        contents.extend_to(start.saturating_add(bytes.len()))?;
        let mut done = 0;
        while done < bytes.len() {
            let (number, within) = ((start + done) / BLOCK_BYTES, (start + done) % BLOCK_BYTES);
            let count = (BLOCK_BYTES - within).min(bytes.len() - done);
            let block = contents.blocks.entry(number).or_insert_with(|| vec![0; BLOCK_BYTES]);
            block[within..within + count].copy_from_slice(&bytes[done..done + count]);
            done += count;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.contents).len as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.writable()?.resize(position(len))
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.writable()?.extend_to(position(offset.saturating_add(len)))
    }

    fn is_at(&self, path: &Path) -> bool {
        lock(&self.names).files.get(path).is_some_and(|it| Arc::ptr_eq(it, &self.contents))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(capacity: u64) -> MemoryDisk {
        let disk = MemoryDisk::new(capacity);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk
    }

    #[test]
    fn it_keeps_the_disk_contract() {
        platform::testing::suite(&disk(1 << 20), Path::new("/data"));
    }

    #[test]
    fn space_is_bounded_and_returns_with_the_last_handle() {
        let (disk, path) = (disk(50_000), Path::new("/data/file"));
        let file = disk.open(path, Mode::Create).unwrap();
        let (written, mut read) = (Vec::from_iter((0..251_u8).cycle().take(40_000)), vec![0; 40_000]);
        file.write_at(&written, 10_000).unwrap();
        assert_eq!(file.write_at(b"xx", 49_999).unwrap_err().kind(), ErrorKind::StorageFull);
        disk.remove(path).unwrap();
        file.read_at(&mut read, 10_000).unwrap();
        assert_eq!((read, disk.used_bytes()), (written, 50_000));
        drop(file);
        assert_eq!(disk.used_bytes(), 0);
    }
}
