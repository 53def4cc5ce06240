//! Holds a table file's writes until its next sync, then writes each page once and neighbours together.
//!
//! When a transaction exceeds its page cache, redb writes pages out, reads them back to change them, and writes them
//! again. It also writes in no order, and ext4 takes adjacent pages in less than half the time as one piece.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use platform::File;

/// Pages of this size gain nothing from being joined.
pub(super) const LONG_BYTES: usize = 64 << 10;
/// Bytes that are joined into one write.
const RUN_BYTES_MAX: usize = 256 << 10;
/// More is written without waiting for the sync. It covers a checkpoint of the default size.
const HELD_BYTES_MAX: usize = 32 << 20;

/// The unwritten bytes of one file. A failed write may be reported by a later call.
#[derive(Debug, Default)]
pub(super) struct WriteBack {
    held: Mutex<Held>,
    /// Orders flushes. Readers never wait for it.
    flushing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Held {
    /// By offset. Invariant: none is empty, and none overlap.
    writes: BTreeMap<u64, Bytes>,
    bytes: usize,
}

fn end(offset: u64, bytes: &[u8]) -> u64 {
    offset.saturating_add(bytes.len() as u64)
}

fn distance(from: u64, to: u64) -> usize {
    usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX)
}

impl Held {
    fn overlapping(&self, from: u64, to: u64) -> Vec<(u64, Bytes)> {
        let before = self.writes.range(..to).rev().take_while(|(offset, bytes)| end(**offset, bytes) > from);
        before.map(|(offset, bytes)| (*offset, bytes.clone())).collect()
    }

    fn insert(&mut self, offset: u64, bytes: Bytes) {
        if !bytes.is_empty() {
            self.bytes += bytes.len();
            self.writes.insert(offset, bytes);
        }
    }

    fn remove(&mut self, offset: u64) {
        self.bytes -= self.writes.remove(&offset).map_or(0, |bytes| bytes.len());
    }
}

impl WriteBack {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn read(&self, file: &dyn File, out: &mut [u8], from: u64) -> io::Result<()> {
        let to = end(from, out);
        let newer = self.held().overlapping(from, to);
        if !matches!(&newer[..], [(offset, bytes)] if *offset <= from && to <= end(*offset, bytes)) {
            file.read_at(out, from)?;
        }
        for (offset, bytes) in newer {
            let (first, last) = (offset.max(from), end(offset, &bytes).min(to));
            out[distance(from, first)..distance(from, last)]
                .copy_from_slice(&bytes[distance(offset, first)..distance(offset, last)]);
        }
        Ok(())
    }

    pub(super) fn write(&self, file: &dyn File, bytes: &[u8], from: u64) -> io::Result<()> {
        let (to, bytes) = (end(from, bytes), Bytes::copy_from_slice(bytes));
        let mut held = self.held();
        for (offset, old) in held.overlapping(from, to) {
            held.remove(offset);
            held.insert(offset, old.slice(..distance(offset, from)));
            held.insert(to, old.slice(distance(offset, to).min(old.len())..));
        }
        held.insert(from, bytes);
        let is_full = held.bytes > HELD_BYTES_MAX;
        drop(held);
        if is_full { self.flush(file) } else { Ok(()) }
    }

    /// Writes everything. After an error it is still held, because redb ignores the failure of some writes.
    pub(super) fn flush(&self, file: &dyn File) -> io::Result<()> {
        let _flushing = self.flushing.lock().unwrap_or_else(PoisonError::into_inner);
        let writes =
            Vec::from_iter(self.held().writes.iter().map(|(offset, bytes)| (*offset, bytes.clone())));
        let joins = |(offset, bytes): &(u64, Bytes), (next, more): &(u64, Bytes)| {
            let is_short = bytes.len().max(more.len()) < LONG_BYTES;
            is_short && end(*offset, bytes) == *next && !next.is_multiple_of(RUN_BYTES_MAX as u64)
        };
        let mut joined = Vec::new();
        for run in writes.chunk_by(joins) {
            if let [(offset, bytes)] = run {
                file.write_at(bytes, *offset)?;
            } else {
                joined.clear();
                run.iter().for_each(|(_, bytes)| joined.extend_from_slice(bytes));
                file.write_at(&joined, run[0].0)?;
            }
        }
        let mut held = self.held();
        for (offset, written) in writes {
            // Another thread may have replaced it meanwhile.
            if held
                .writes
                .get(&offset)
                .is_some_and(|bytes| std::ptr::eq(&raw const **bytes, &raw const *written))
            {
                held.remove(offset);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use platform::fault::SimDisk;
    use platform::{Disk as _, Mode};

    use super::*;

    #[test]
    fn last_write_wins_for_any_overlap_of_three_writes() {
        let places = [(0, 4), (4, 4), (2, 4), (4, 2), (4, 0), (9, 1), (3, LONG_BYTES)];
        let pairs = places.iter().flat_map(|first| places.map(|second| (*first, second)));
        for writes in pairs.flat_map(|(first, second)| places.map(|third| [first, second, third])) {
            let file = SimDisk::new(1).open(Path::new("/file"), Mode::CreateNew).unwrap();
            let (buffer, mut wanted, mut found) = (WriteBack::default(), vec![0; 2 * LONG_BYTES], [0; 16]);
            file.write_at(&wanted, 0).unwrap();
            for (mark, (offset, len)) in (1..).zip(writes) {
                wanted[offset..][..len].fill(mark);
                buffer.write(&*file, &wanted[offset..][..len], offset as u64).unwrap();
            }
            for (from, to) in [(0, 16), (4, 6), (5, 12)] {
                buffer.read(&*file, &mut found[from..to], from as u64).unwrap();
                assert_eq!(found[from..to], wanted[from..to], "{writes:?}");
            }
            buffer.flush(&*file).unwrap();
            file.read_at(&mut found, 0).unwrap();
            assert_eq!((&found[..], buffer.held().bytes), (&wanted[..16], 0), "{writes:?}");
        }
    }

    #[test]
    fn held_writes_survive_a_flush_that_finds_the_disk_full() {
        let (disk, path, buffer) = (SimDisk::new(1), Path::new("/file"), WriteBack::default());
        let file = disk.open(path, Mode::CreateNew).unwrap();
        disk.leave_free(0);
        file.set_len(4).unwrap();
        buffer.write(&*file, b"kept", 0).unwrap();
        buffer.flush(&*file).unwrap_err();
        disk.set_capacity(None);
        buffer.flush(&*file).unwrap();
        assert_eq!(disk.contents(path).unwrap(), b"kept");
    }
}
