//! Durable directory creation.
//!
//! A new directory survives a power cut only once its parent is synced, and so on up the chain.

use std::path::Path;

use platform::Disk;

use crate::error::Error;
use crate::mutants;

/// Durably creates a directory and its ancestors.
pub(crate) fn create(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let mut created = Vec::new();
    for path in dir.ancestors() {
        if path.as_os_str().is_empty() || disk.exists(path).map_err(Error::io("look for", path))? {
            break;
        }
        created.push(path);
    }
    if created.is_empty() {
        // It may exist only in the page cache, if the process that created it died before syncing.
        return dir.parent().map_or(Ok(()), |parent| sync(disk, parent));
    }
    disk.create_dir_all(dir).map_err(Error::io("create", dir))?;
    created.into_iter().filter_map(Path::parent).try_for_each(|parent| sync(disk, parent))
}

/// Makes the names in a directory durable.
pub(crate) fn sync(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    if mutants::active("skip-directory-fsync") {
        return Ok(());
    }
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    disk.sync_dir(dir).map_err(Error::io("sync directory", dir))
}
