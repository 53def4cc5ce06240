//! Writes the small files of the data directory.

use std::path::Path;

use platform::{Disk, Mode};

/// Replaces a file atomically and durably. Only its owner can read it, because the layout contains the keys that sign
/// work items.
pub fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    let new = path.with_extension("new");
    disk.create_dir_all(dir)?;
    if disk.exists(&new)? {
        disk.remove(&new)?;
    }
    let file = disk.open(&new, Mode::CreatePrivate)?;
    file.write_at(bytes, 0)?;
    file.sync_all()?;
    disk.rename(&new, path)?;
    disk.sync_dir(dir)
}
