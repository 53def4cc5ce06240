//! Durable file operations within one data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::objects::ClusterRecovery;
use node::system::files::replace;
use peers::Refusal;
use peers::identity::files::Files;
use platform::{Disk, Lock, LockError, Mode};
use prost::Message as _;
use runtime::observe::codes;

/// The [`ClusterRecovery`] that was last completed in this directory.
pub(super) const RECEIPT: &str = "cluster/recovered";
const COPY_BYTES: usize = 1 << 20;

/// A data directory. File names are relative to it.
#[derive(Clone, Copy)]
pub(super) struct DataDir<'a> {
    pub disk: &'a Arc<dyn Disk>,
    pub path: &'a Path,
}

pub(super) fn failed<'a>(what: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Refusal + 'a {
    move |error| {
        let is_full = error.kind() == io::ErrorKind::StorageFull;
        let code = if is_full { &codes::DISK_FULL } else { node::code_of_system(&error) };
        Refusal::new(code, format!("cannot {what} {}: {error}", path.display()))
    }
}

impl DataDir<'_> {
    pub(super) fn identity(self) -> Files {
        Files::new(Arc::clone(self.disk), self.path)
    }

    /// Keeps servers out. `None` if there is no lock to take, as on a read-only mount.
    pub(super) fn lock(self) -> Result<Option<Box<dyn Lock>>, Refusal> {
        match self.disk.lock(&self.path.join("log/lock")) {
            Ok(lock) => Ok(Some(lock)),
            Err(LockError::Busy { holder }) => {
                Err(storage::Error::InUse { path: self.path.to_owned(), holder }.into())
            }
            Err(LockError::Io(_)) => Ok(None),
        }
    }

    pub(super) fn read(self, name: &str) -> Result<Option<Vec<u8>>, Refusal> {
        let path = self.path.join(name);
        let read = self.disk.open(&path, Mode::Read).and_then(|file| {
            let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
            file.read_at(&mut bytes, 0).map(|()| bytes)
        });
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(failed("read", &path)),
        }
    }

    pub(super) fn receipt(self) -> Result<Option<ClusterRecovery>, Refusal> {
        Ok(self.read(RECEIPT)?.and_then(|bytes| ClusterRecovery::decode(&bytes[..]).ok()))
    }

    pub(super) fn write(self, name: &str, bytes: &[u8]) -> Result<(), Refusal> {
        let path = self.path.join(name);
        replace(&**self.disk, &path, bytes).map_err(failed("write", &path))
    }

    /// Removes a file if it exists, once all other names in its directory are durable.
    pub(super) fn remove(self, name: &str) -> Result<(), Refusal> {
        let path = self.path.join(name);
        let sync = || self.disk.sync_dir(path.parent().unwrap_or(self.path));
        let remove = || {
            sync()?;
            if self.disk.exists(&path)? {
                self.disk.remove(&path)?;
            }
            sync()
        };
        remove().map_err(failed("remove", &path))
    }

    /// Copies the chosen files of a folder to a folder of the same name under `target`, for the owner's eyes only.
    pub(super) fn copy(
        self,
        folder: &str,
        target: &Path,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<(), Refusal> {
        let (from, to) = (self.path.join(folder), target.join(folder));
        let files: Vec<PathBuf> = match self.disk.list(&from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed.map_err(failed("list", &from))?,
        };
        self.disk.create_dir_all(&to).map_err(failed("create", &to))?;
        for name in files.iter().filter_map(|file| file.file_name()?.to_str()).filter(|name| is_chosen(name))
        {
            let source = from.join(name);
            copy_file(&**self.disk, &source, &to.join(name)).map_err(failed("quarantine", &source))?;
        }
        let mut created = to.ancestors().take_while(|dir| dir.starts_with(self.path));
        created.try_for_each(|dir| self.disk.sync_dir(dir)).map_err(failed("sync", &to))
    }
}

/// Skips directories.
fn copy_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let source = match disk.open(from, Mode::ReadWrite) {
        Err(error) if matches!(error.kind(), io::ErrorKind::IsADirectory | io::ErrorKind::NotFound) => {
            return Ok(());
        }
        Err(_) => disk.open(from, Mode::Read)?,
        Ok(file) => file,
    };
    let (copy, length) = (disk.open(to, Mode::CreatePrivate)?, source.len()?);
    copy.set_len(length)?;
    for offset in (0..length).step_by(COPY_BYTES) {
        let mut bytes = vec![0; usize::try_from(length - offset).unwrap_or(COPY_BYTES).min(COPY_BYTES)];
        source.read_at(&mut bytes, offset)?;
        copy.write_at(&bytes, offset)?;
    }
    copy.sync_all()
}
