//! WAL segment files: naming, preallocation and the spare segment.
//!
//! A segment's name contains its ordinal, which is also the generation in each of its frames. Ordinals are
//! never reused, so stale frames in a recycled file are ignored. The first ordinal is secret, so a user
//! payload cannot imitate a frame. A name is durable only after its directory is synced.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::{Disk, File, Mode};

use super::open::len_u64;
use crate::directory;
use crate::error::Error;

/// Bytes read with one call.
const PIECE: usize = 256 << 10;
/// Bytes checked for zero per comparison.
pub(super) const PAGE: usize = 4 << 10;

/// The segment that is written to.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) ordinal: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    /// Where the next frame goes.
    pub(super) offset: u64,
    /// Size of the file.
    pub(super) size: u64,
}

/// A preallocated file for the next segment, with arbitrary contents.
#[derive(Debug)]
pub(super) struct Spare {
    file: Arc<dyn File>,
    size: u64,
}

pub(super) fn path(dir: &Path, ordinal: u64) -> PathBuf {
    dir.join(format!("{ordinal:020}.log"))
}

fn spare_path(dir: &Path) -> PathBuf {
    dir.join("spare")
}

/// The ordinals of the segments in a directory, ascending.
pub(super) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, Error> {
    let paths = disk.list(dir).map_err(Error::io("list", dir))?;
    let ordinal = |path: &PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".log")?;
        name.parse::<u64>().ok().filter(|_| name.len() == 20)
    };
    let mut ordinals: Vec<u64> = paths.iter().filter_map(ordinal).collect();
    ordinals.sort_unstable();
    Ok(ordinals)
}

/// Opens an existing segment.
pub(super) fn open(disk: &dyn Disk, dir: &Path, ordinal: u64, mode: Mode) -> Result<Segment, Error> {
    let path = path(dir, ordinal);
    let file = disk.open(&path, mode).map_err(Error::io("open", &path))?;
    let size = file.len().map_err(Error::io("measure", &path))?;
    Ok(Segment { ordinal, path, file, offset: 0, size })
}

/// All bytes of a segment.
pub(super) fn read(segment: &Segment) -> Result<Vec<u8>, Error> {
    read_range(segment, 0..segment.size)
}

/// The bytes in `range`, as far as the file reaches.
pub(super) fn read_range(segment: &Segment, range: Range<u64>) -> Result<Vec<u8>, Error> {
    let size = range.end.min(segment.size).saturating_sub(range.start);
    let size = usize::try_from(size).map_err(|_| Error::CorruptLog {
        file: segment.path.clone(),
        offset: 0,
        why: format!("invalid size of {} bytes", segment.size),
    })?;
    let mut bytes = vec![0; size];
    // A new segment is mostly zeros, and pages that are not copied use no memory.
    let mut piece = vec![0; PIECE.min(size)];
    for start in (0..size).step_by(PIECE) {
        let piece = &mut piece[..PIECE.min(size - start)];
        segment
            .file
            .read_at(piece, range.start + len_u64(start))
            .map_err(Error::io("read", &segment.path))?;
        if !is_zero(piece) {
            bytes[start..start + piece.len()].copy_from_slice(piece);
        }
    }
    Ok(bytes)
}

/// Whether all bytes are zero. Slice comparison is vectorised, unlike a loop with an early exit.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; PAGE] = [0; PAGE];
    bytes.chunks(PAGE).all(|page| *page == ZEROS[..page.len()])
}

/// Opens or creates the spare file. `Full` leaves the log usable.
pub(super) fn spare(disk: &dyn Disk, dir: &Path, size: u64) -> Result<Spare, Error> {
    let path = spare_path(dir);
    let file = disk.open(&path, Mode::Create).map_err(full("create", &path, size))?;
    let found = file.len().map_err(Error::io("measure", &path))?;
    if found > size {
        file.set_len(size).map_err(Error::io("cut", &path))?;
    }
    if let Err(error) = file.allocate(0, size) {
        // Remove the partial file: ext4 gave it all remaining space, which checkpoints need, and a retired segment
        // becomes the spare only if there is none. The original error is more useful than one from this cleanup.
        let _stays = file.set_len(0).and_then(|()| disk.remove(&path));
        return Err(full("reserve", &path, size)(error));
    }
    file.sync_all().map_err(Error::io("sync", &path))?;
    Ok(Spare { file, size })
}

/// Reserves the holes that copying a data directory leaves in a segment, because a failed write poisons the log.
/// Without space for that the log still opens, so that its data can be read.
pub(super) fn reserve_holes(disk: &dyn Disk, dir: &Path, segment: &Segment) {
    let holes = segment.file.allocated_bytes().map_or(0, |bytes| segment.size.saturating_sub(bytes));
    if holes > 0 && disk.free_bytes(dir).is_ok_and(|free| free >= holes) {
        let _stays_sparse = segment.file.allocate(0, segment.size);
    }
}

fn full(operation: &'static str, path: &Path, bytes: u64) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    move |error| match Error::io(operation, &path)(error) {
        Error::Full { path, .. } => Error::Full { path, bytes },
        other => other,
    }
}

impl Spare {
    /// Makes room for at least `size` bytes; for appends larger than a usual segment.
    pub(super) fn grow(&mut self, dir: &Path, size: u64) -> Result<(), Error> {
        if size > self.size {
            let path = spare_path(dir);
            if let Err(error) = self.file.allocate(0, size) {
                // Release the partial allocation, because checkpoints need the space.
                let _stays = self.file.set_len(self.size);
                return Err(full("reserve", &path, size)(error));
            }
            self.file.sync_all().map_err(Error::io("sync", &path))?;
            self.size = size;
        }
        Ok(())
    }

    /// Turns the spare into the segment `ordinal`, with a durable name.
    pub(super) fn become_segment(self, disk: &dyn Disk, dir: &Path, ordinal: u64) -> Result<Segment, Error> {
        let path = path(dir, ordinal);
        disk.rename(&spare_path(dir), &path).map_err(Error::io("rename to", &path))?;
        directory::sync(disk, dir)?;
        Ok(Segment { ordinal, path, file: self.file, offset: 0, size: self.size })
    }
}

/// Removes an obsolete segment from the log. It becomes the spare if there is none, unless it is erased.
pub(super) fn retire(disk: &dyn Disk, dir: &Path, ordinal: u64, is_erased: bool) -> Result<(), Error> {
    let (path, spare) = (path(dir, ordinal), spare_path(dir));
    if is_erased || disk.exists(&spare).map_err(Error::io("look for", &spare))? {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    } else {
        disk.rename(&path, &spare).map_err(Error::io("rename", &path))?;
    }
    // Before the spare gets its next name, so that no crash can leave one file under two names.
    directory::sync(disk, dir)
}

/// Deletes a segment instead of recycling it, for files whose contents may not match their name.
pub(super) fn discard(disk: &dyn Disk, dir: &Path, ordinal: u64) -> Result<(), Error> {
    let path = path(dir, ordinal);
    disk.remove(&path).map_err(Error::io("remove", &path))
}

/// Drops the previous process's spare. After a partly persisted rename it could even be a second name of a
/// live segment.
pub(super) fn forget_spare(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let path = spare_path(dir);
    if disk.exists(&path).map_err(Error::io("look for", &path))? {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
        directory::sync(disk, dir)?;
    }
    Ok(())
}
