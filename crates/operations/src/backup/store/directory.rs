//! [`archive::Store`] in a directory, which is often a mount point.
//!
//! An unmounted store leaves an empty directory that accepts writes and reports every object as absent. Each request
//! therefore opens the directory once, checks that it is a store, and resolves all paths from that descriptor. Only
//! [`Client::initialize`] turns a directory into a store.
//!
//! `object_store`'s file backend cannot do this: it creates missing parents, with the permissions of the umask.

#![expect(clippy::disallowed_methods, reason = "a backup directory is not on the node's `platform::Disk`")]

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::{Error, FOLDERS, ListPage, Listed, Store};
use bytes::Bytes;
use procedures::uploader::wrong_store;
use runtime::observe::codes;
use rustix::fs::{self, AtFlags, CWD, Dir, FileType, Mode, OFlags};
use rustix::io::Errno;

use super::Client;
use super::limiter::RequestLimiter;
use crate::backup::blocking::on_temporary_thread;

/// Each concurrent request takes a thread.
const REQUESTS_MAX: usize = 32;
/// Every page reads all names in the folder, but the sizes of only this many.
const PAGE_OBJECTS: usize = 4_096;
/// A store has one of these folders. In 0.1.0 it has only the second until a hub is backed up.
const MARKERS: [&str; 2] = ["archives", "probes"];
const READ: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC);
const FOLDER: OFlags = READ.union(OFlags::DIRECTORY);
const CREATE: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::EXCL).union(OFlags::CLOEXEC);

#[derive(Debug)]
pub(super) struct Directory {
    path: Arc<Path>,
    limiter: RequestLimiter,
    /// Whether this process has restricted the permissions of the folders that already existed.
    is_restricted: AtomicBool,
}

/// What a write does if the object exists.
#[derive(Clone, Copy)]
enum Existing {
    Replace,
    Keep,
}

impl Directory {
    pub(super) fn new(path: &Path, request_timeout: Duration) -> Self {
        let limiter = RequestLimiter::new(REQUESTS_MAX, request_timeout);
        Self { path: path.into(), limiter, is_restricted: AtomicBool::new(false) }
    }

    /// Runs `work` on a thread of its own. `object` is named in errors.
    async fn request<T: Send + 'static>(
        &self,
        object: &str,
        work: impl FnOnce(&Path, &str) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        // This escapes `..`, so a name from a caller or an object cannot leave the directory.
        let (path, escaped) = (Arc::clone(&self.path), object_store::path::Path::from(object));
        let shown = self.path.join(object);
        let request = async move {
            on_temporary_thread(move || work(&path, escaped.as_ref()))
                .await
                .unwrap_or_else(|| Err(io::Error::other("the node is stopping")))
                .map_err(|error| classify(&shown, &error))
        };
        self.limiter.run_detached(request).await
    }

    async fn write(&self, object: &str, bytes: Bytes, existing: Existing) -> Result<bool, Error> {
        if !self.is_restricted.load(Ordering::Relaxed) {
            let exposed = self.request("", |path, _| Ok(Root::open(path)?.restrict())).await?;
            if !self.is_restricted.swap(true, Ordering::Relaxed) && !exposed.is_empty() {
                let code = &codes::BACKUP_READABLE;
                tracing::warn!(code = code.id, folders = ?exposed, "{}", code.title);
            }
        }
        self.request(object, move |path, object| Root::open(path)?.write(object, &bytes, existing)).await
    }
}

#[async_trait::async_trait]
impl Client for Directory {
    async fn initialize(&self) -> Result<(), Error> {
        self.request("", |path, _| {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            Root::open_unchecked(path)?.create_folder(MARKERS[0]).map(drop)
        })
        .await
    }

    async fn delete_all(&self) -> Result<(), Error> {
        self.request("", |path, _| {
            // The path is `STORE/drills/HUB`. It need not exist, but a missing or empty store may be unmounted.
            if let Some(store) = path.ancestors().nth(2).filter(|_| !path.exists())
                && std::fs::read_dir(store)?.next().is_none()
            {
                return Err(io::Error::other(wrong_store(&format!("{} is empty", store.display()))));
            }
            FOLDERS.iter().try_for_each(|it| if_found(std::fs::remove_dir_all(path.join(it))).map(drop))
        })
        .await
    }
}

#[async_trait::async_trait]
impl Store for Directory {
    async fn get(&self, object: &str) -> Result<Option<Bytes>, Error> {
        let size = self.request(object, |path, object| if_found(Root::open(path)?.size(object))).await?;
        let Some(size) = size else { return Ok(None) };
        // Allocated here, because each blocking thread would keep a heap page for every size that it has read.
        let mut buffer = Vec::new();
        let _grows_later = buffer.try_reserve_exact(size);
        self.request(object, move |path, object| if_found(Root::open(path)?.read(object, buffer))).await
    }

    async fn exists(&self, object: &str) -> Result<bool, Error> {
        self.request(object, |path, object| Root::open(path)?.has(object)).await
    }

    async fn put(&self, object: &str, bytes: Bytes) -> Result<(), Error> {
        self.write(object, bytes, Existing::Replace).await.map(drop)
    }

    async fn create(&self, object: &str, bytes: Bytes) -> Result<bool, Error> {
        self.write(object, bytes, Existing::Keep).await
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        let after = after.to_owned();
        self.request(folder, move |path, folder| Root::open(path)?.list(folder, &after)).await
    }

    async fn delete(&self, object: &str) -> Result<(), Error> {
        self.request(object, |path, object| {
            if_found(fs::unlinkat(&Root::open(path)?.fd, object, AtFlags::empty())).map(drop)
        })
        .await
    }
}

/// The store's directory, open for one request.
struct Root<'a> {
    path: &'a Path,
    fd: OwnedFd,
    /// The permissions of new folders.
    mode: Mode,
}

impl<'a> Root<'a> {
    fn open_unchecked(path: &'a Path) -> io::Result<Self> {
        let fd = fs::openat(CWD, path, FOLDER, Mode::empty())?;
        let own = Mode::from_raw_mode(fs::fstat(&fd)?.st_mode);
        // Nodes that run as different users share a store through its group.
        let is_shared = own.contains(Mode::SGID) || own & (Mode::WGRP | Mode::WOTH) == Mode::WGRP;
        Ok(Self { path, fd, mode: if is_shared { Mode::RWXU | (own & Mode::RWXG) } else { Mode::RWXU } })
    }

    fn open(path: &'a Path) -> io::Result<Self> {
        match if_found(Self::open_unchecked(path))? {
            Some(root) if root.has(MARKERS[0])? || root.has(MARKERS[1])? => Ok(root),
            Some(_) | None => {
                Err(io::Error::other(wrong_store(&format!("{} holds no backup", path.display()))))
            }
        }
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        Ok(if_found(fs::statat(&self.fd, name, AtFlags::empty()))?.is_some())
    }

    /// Closes the top folders to other users, which hides everything in them. Returns those that remain open.
    fn restrict(&self) -> Vec<PathBuf> {
        let excess = (Mode::RWXG | Mode::RWXO) - self.mode;
        let mode_of = |folder: &str| {
            fs::statat(&self.fd, folder, AtFlags::empty())
                .map_or(Mode::empty(), |it| Mode::from_raw_mode(it.st_mode))
        };
        let mut exposed = Vec::new();
        for folder in FOLDERS.into_iter().filter(|it| mode_of(it).intersects(excess)) {
            let changed = fs::chmodat(&self.fd, folder, mode_of(folder) - excess, AtFlags::empty());
            // Some file systems accept the change and ignore it.
            if changed.is_err() || mode_of(folder).intersects(excess) {
                exposed.push(self.path.join(folder));
            }
        }
        exposed
    }

    fn size(&self, object: &str) -> io::Result<usize> {
        Ok(usize::try_from(fs::statat(&self.fd, object, AtFlags::empty())?.st_size).unwrap_or_default())
    }

    fn read(&self, object: &str, mut bytes: Vec<u8>) -> io::Result<Bytes> {
        File::from(fs::openat(&self.fd, object, READ, Mode::empty())?).read_to_end(&mut bytes)?;
        Ok(bytes.into())
    }

    fn list(&self, folder: &str, after: &str) -> io::Result<ListPage> {
        let (mut names, mut objects) = (Vec::new(), Vec::new());
        let Some(folder) = if_found(fs::openat(&self.fd, folder, FOLDER, Mode::empty()))? else {
            return Ok(ListPage { objects, is_last: true });
        };
        for entry in Dir::read_from(&folder)? {
            if let Ok(name) = entry?.file_name().to_str()
                && name > after
                && !name.contains('#')
            {
                names.push(name.to_owned());
            }
        }
        names.sort_unstable();
        for name in names {
            if objects.len() == PAGE_OBJECTS {
                return Ok(ListPage { objects, is_last: false });
            }
            if let Some(stat) = if_found(fs::statat(&folder, &name, AtFlags::empty()))?
                && FileType::from_raw_mode(stat.st_mode) != FileType::Directory
            {
                // Only a regular file has a size, and one that is listed too small counts as truncated.
                let is_regular = FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile;
                let bytes = if is_regular {
                    stat.st_size.unsigned_abs()
                } else {
                    archive::objects::PAGE_BYTES as u64
                };
                objects.push(Listed { name, bytes });
            }
        }
        Ok(ListPage { objects, is_last: true })
    }

    /// Opens a folder, after durably creating it and its parents if necessary.
    fn create_folder(&self, folder: &str) -> io::Result<OwnedFd> {
        if let Some(existing) = if_found(fs::openat(&self.fd, folder, FOLDER, Mode::empty()))? {
            return Ok(existing);
        }
        let (parent, name) = self.create_parent(folder)?;
        match fs::mkdirat(&parent, name, self.mode) {
            Ok(()) | Err(Errno::EXIST) => sync_folder(&parent)?,
            Err(error) => return Err(error.into()),
        }
        Ok(fs::openat(&parent, name, FOLDER, Mode::empty())?)
    }

    /// The folder that contains `path`, and the name in it.
    fn create_parent<'p>(&self, path: &'p str) -> io::Result<(OwnedFd, &'p str)> {
        match path.rsplit_once('/') {
            Some((parent, name)) => Ok((self.create_folder(parent)?, name)),
            None => Ok((self.fd.try_clone()?, path)),
        }
    }

    /// Writes an object atomically and durably. Returns `false` if an existing one was kept.
    fn write(&self, object: &str, bytes: &[u8], existing: Existing) -> io::Result<bool> {
        // Another store may be mounted in this one's place. Only the loss of the descriptor itself may be marked.
        if let Some(descriptor) = archive::descriptor_of(object)
            && !self.has(&descriptor)?
            && !archive::damage::is_marker_of(object, &descriptor)
        {
            let path = self.path.display();
            return Err(io::Error::other(wrong_store(&format!("{path} does not hold {descriptor}"))));
        }
        let (folder, name) = self.create_parent(object)?;
        let (mut file, staged) = create_staging_file(&folder, name, self.mode - Mode::XUSR - Mode::XGRP)?;
        let published = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| {
            // Network and FUSE file systems finish a file when it is closed.
            drop(file);
            Ok(match existing {
                Existing::Replace => fs::renameat(&folder, &staged, &folder, name),
                Existing::Keep => fs::linkat(&folder, &staged, &folder, name, AtFlags::empty()),
            }?)
        });
        // After a rename, the staging name may already belong to another writer.
        if published.is_err() || matches!(existing, Existing::Keep) {
            let _ignored_by_listings = fs::unlinkat(&folder, &staged, AtFlags::empty());
        }
        sync_folder(&folder)?;
        match published {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            published => published.map(|()| true),
        }
    }
}

/// Creates `NAME#N` with the first free number. No release lists such files as objects.
fn create_staging_file(folder: &OwnedFd, name: &str, mode: Mode) -> io::Result<(File, String)> {
    let mut number = 1;
    loop {
        let staged = format!("{name}#{number}");
        match fs::openat(folder, &staged, CREATE, mode) {
            Err(Errno::EXIST) => number += 1,
            created => return Ok((created?.into(), staged)),
        }
    }
}

/// Some network file systems cannot sync a directory.
fn sync_folder(folder: &OwnedFd) -> io::Result<()> {
    match fs::fsync(folder) {
        Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
        synced => Ok(synced?),
    }
}

fn if_found<T>(outcome: Result<T, impl Into<io::Error>>) -> io::Result<Option<T>> {
    match outcome.map_err(Into::into) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

fn classify(path: &Path, error: &io::Error) -> Error {
    if let Some(error) = error.get_ref().and_then(|it| it.downcast_ref::<Error>()) {
        return error.clone();
    }
    let text = match error.raw_os_error() {
        Some(_) => format!("{}: {error}", path.display()),
        None => error.to_string(),
    };
    if error.kind() == ErrorKind::PermissionDenied { Error::Denied(text) } else { Error::Unavailable(text) }
}
