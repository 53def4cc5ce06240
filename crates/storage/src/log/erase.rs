//! Removes the bytes of compacted entries and destroyed groups from the WAL's files.
//!
//! Recycling alone keeps them: in a segment that is not due, in the spare, and in the unwritten rest of a reused file.

use std::collections::BTreeMap;

use super::segment;
use super::types::GroupKey;
use super::wal::Wal;
use crate::error::Error;

/// Space for the framing of each group's carried records.
const GROUP_BYTES: u64 = 256;

impl Wal {
    /// The index up to which each group is compacted.
    pub fn compacted(&self) -> BTreeMap<GroupKey, u64> {
        self.index.groups.iter().map(|(key, group)| (*key, group.head.compacted)).collect()
    }

    /// Carries the live records to new files, and deletes all others. Returns `false` if a segment has to stay, because
    /// it holds a corrupt record.
    pub fn erase(&mut self) -> Result<bool, Error> {
        self.check_alive()?;
        if self.index.is_damaged() {
            return Ok(false);
        }
        (self.spare, self.erase_before) = (None, self.segment()?.ordinal + 1);
        let forgotten = segment::forget_spare(&*self.disk, &self.dir);
        self.fatal("delete the spare segment", forgotten)?;
        while self.oldest < self.erase_before {
            let (oldest, (groups, bytes)) = (self.oldest, self.index.live(self.oldest));
            // An entry's framing is shorter than the entry.
            self.roll(2 * bytes + GROUP_BYTES * groups.len() as u64)?;
            let recycled = self.recycle(0);
            self.fatal("recycle", recycled)?;
            if self.oldest == oldest {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
