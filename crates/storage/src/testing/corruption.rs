//! Locates the WAL's most vulnerable data: the last append, until a durability marker covers it.

use std::ops::Range;
use std::path::{Path, PathBuf};

use platform::Disk;

/// The segment and byte range of the newest append, if corrupting it would look like a torn write. The log must be
/// closed.
pub fn unmarked_append(disk: &dyn Disk, dir: &Path) -> Option<(PathBuf, Range<usize>)> {
    crate::log::unmarked_append(disk, dir).ok().flatten()
}
