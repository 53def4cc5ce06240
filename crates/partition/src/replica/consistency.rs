//! Checks that replicas at the same log index have the same rows.
//!
//! At regular indexes each replica reports its state digest. A replica that
//! differs from a quorum halts. `replication` exchanges and compares the digests.

use engine::id::LogId;
use replication::{Input, Sum};

use crate::core::{Halt, Partition};

impl Partition {
    /// Called after applying an entry. Its digest is not reported until it commits.
    pub(crate) fn sum_up(&mut self, id: LogId) -> Result<(), Halt> {
        if !id.index.is_multiple_of(self.tuning.compared_every) || self.group.is_lone_voter() {
            return Ok(());
        }
        let value = self.digest()?;
        self.sums.push_back(Sum { upto: id.index, value });
        Ok(())
    }

    /// The state digest, including uncommitted entries.
    pub fn digest(&mut self) -> Result<u64, Halt> {
        let machine = self.machine;
        self.overlay.digest().map_or_else(|| self.see(|rows| machine.digest(rows)), Ok)
    }

    /// Reports the digests of committed entries.
    pub(crate) fn report_digests(&mut self) -> Result<(), Halt> {
        while self.sums.front().is_some_and(|sum| sum.upto <= self.committed.index) {
            self.sums.pop_front().map_or(Ok(()), |sum| self.feed(Input::Applied(sum)))?;
        }
        Ok(())
    }

    /// Discards the digests of uncommitted entries.
    pub(crate) fn forget_sums(&mut self) {
        let committed = self.committed.index;
        self.sums.retain(|sum| sum.upto <= committed);
    }
}
