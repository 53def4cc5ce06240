//! Durable directory creation.
//!
//! A new directory survives a power cut only once its parent is synced, and so on up the chain.

use std::io::ErrorKind;
use std::path::Path;

use platform::Disk;

use crate::error::Error;
use crate::mutants;

/// How a sync fails in a directory in which this user cannot have created anything.
const FOREIGN: [ErrorKind; 3] =
    [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::InvalidInput];

/// Durably creates a directory and its ancestors.
///
/// It goes level by level, so a process that dies leaves at most the deepest one in the page cache alone.
pub(crate) fn create(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let mut missing = Vec::new();
    for path in dir.ancestors().filter(|it| !it.as_os_str().is_empty()) {
        if disk.exists(path).map_err(Error::io("look for", path))? {
            match path.parent().map(|parent| sync(disk, parent)) {
                Some(Err(Error::Io { source, .. })) if path != dir && FOREIGN.contains(&source.kind()) => {}
                synced => synced.unwrap_or(Ok(()))?,
            }
            break;
        }
        missing.push(path);
    }
    for path in missing.into_iter().rev() {
        disk.create_dir_all(path).map_err(Error::io("create", path))?;
        path.parent().map_or(Ok(()), |parent| sync(disk, parent))?;
    }
    Ok(())
}

/// Makes the names in a directory durable.
pub(crate) fn sync(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    if mutants::active("skip-directory-fsync") {
        return Ok(());
    }
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    disk.sync_dir(dir).map_err(Error::io("sync directory", dir))
}

#[cfg(test)]
mod tests {
    use platform::fault::{Restart, SimDisk};

    use super::*;

    #[test]
    fn a_second_attempt_makes_every_level_durable() {
        let dir = Path::new("/a/b/c");
        for (seed, crash) in (0..16).flat_map(|seed| (0..12).map(move |crash| (seed, crash))) {
            let disk = SimDisk::new(seed);
            disk.crash_at_io(disk.counters().ios + crash);
            drop(create(&disk, dir));
            disk.restart(Restart::ProcessKilled);
            disk.crash_at_io(u64::MAX);
            create(&disk, dir).expect("the disk works");
            disk.restart(Restart::PowerCut);
            assert!(disk.exists(dir).expect("the disk works"), "seed {seed}, crash at {crash}");
        }
    }
}
