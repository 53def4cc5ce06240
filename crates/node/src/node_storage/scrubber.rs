//! Reads all local tables in small steps, to find corruption while other replicas are still healthy.
//!
//! It holds only a key between steps, so it neither makes a file grow nor keeps it in memory. It never halts a
//! replica; [`control::repair`] acts on its findings.

use std::sync::Arc;
use std::time::Duration;

use partition::registry::ReplicaRegistry;
use partition::replica::ReplicaHandle;
use platform::Clock;
use runtime::observe::codes;
use runtime::observe::metrics::LogMetrics;
use storage::Tables;

/// Bytes read per step. A checkpoint may have to wait for one step.
const STEP_BYTES: usize = 512 << 10;
/// The pause between steps, or a hundredth of the interval if that is less.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest delay before the first pass, so that a node restarted daily is scrubbed too.
const FIRST_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// The progress of the current pass.
#[derive(Debug)]
pub(crate) struct Scrubber {
    registry: ReplicaRegistry,
    metrics: LogMetrics,
    interval: Duration,
    /// The replicas still to scrub. The last one is in progress.
    left: Vec<Arc<ReplicaHandle>>,
    from: Vec<u8>,
    /// When the next step is due, by the monotonic clock.
    due_at: Duration,
}

impl Scrubber {
    /// `interval` is the time between passes; zero disables scrubbing.
    pub(crate) fn new(
        registry: ReplicaRegistry,
        metrics: LogMetrics,
        interval: Duration,
        now: Duration,
    ) -> Self {
        let due_at = if interval.is_zero() { Duration::MAX } else { now + interval.min(FIRST_AFTER_MAX) };
        Self { registry, metrics, interval, left: Vec::new(), from: Vec::new(), due_at }
    }

    /// Takes a step if one is due, and returns when the next one is.
    pub(crate) fn step(&mut self, clock: &dyn Clock) -> Duration {
        if clock.monotonic() < self.due_at {
            return self.due_at;
        }
        if self.left.is_empty() {
            self.left = self.registry.all().into_iter().map(|(replica_handle, _)| replica_handle).collect();
            // A restart ends a pass. If each began with the same replica, the last ones might never be read.
            let any = usize::try_from(clock.wall().subsec_micros()).unwrap_or(0);
            let first = any.checked_rem(self.left.len()).unwrap_or(0);
            self.left.rotate_left(first);
        }
        if let Some(replica_handle) = self.left.pop() {
            let from = std::mem::take(&mut self.from);
            if let Some(next) = self.read(&replica_handle, from) {
                self.from = next;
                self.left.push(replica_handle);
            }
        }
        let pause = if self.left.is_empty() {
            self.metrics.scrubbed_at.set(i64::try_from(clock.wall().as_secs()).unwrap_or(i64::MAX));
            self.interval
        } else {
            PAUSE_MAX.min(self.interval / 100)
        };
        self.due_at = clock.monotonic() + pause;
        self.due_at
    }

    /// Returns the key to continue from. Stops at the first corruption, because later keys cannot be trusted.
    fn read(&self, replica_handle: &ReplicaHandle, from: Vec<u8>) -> Option<Vec<u8>> {
        let tables = replica_handle.tables().filter(|_| !replica_handle.has_halted())?;
        let (hub, partition) = (replica_handle.hub.0, replica_handle.partition.0);
        match scrub(&tables, from) {
            Found::More(next) => return Some(next),
            Found::Whole => replica_handle.scrubbed(false),
            Found::Unread(error) => {
                tracing::warn!(code = error.code(), hub, partition, %error, "scrub postponed to the next pass");
            }
            Found::Corruption(error) => {
                let code = codes::ROWS_ROTTED.id;
                tracing::warn!(code, hub, partition, %error, "background scrub found corrupt rows");
                replica_handle.scrubbed(true);
                self.count();
            }
        }
        None
    }

    /// Updates the gauge of corrupt replicas. Call it periodically: replicas are removed without notice.
    pub(crate) fn count(&self) {
        let corrupted =
            self.registry.all().iter().filter(|(replica_handle, _)| replica_handle.has_corruption()).count();
        self.metrics.corrupted.set(i64::try_from(corrupted).unwrap_or(i64::MAX));
    }
}

/// What one step has found in a replica's rows.
#[derive(Debug)]
pub enum Found {
    /// No corruption so far. Continue from this key.
    More(Vec<u8>),
    /// No corruption, and no rows left.
    Whole,
    /// The tables are corrupt.
    Corruption(storage::Error),
    /// The tables cannot be read now, but may be intact.
    Unread(storage::Error),
}

/// Reads one step's worth of rows, starting at `from`.
pub fn scrub(tables: &Tables, from: Vec<u8>) -> Found {
    match tables.scrub_from(&from, STEP_BYTES) {
        Ok(next) => next.map_or(Found::Whole, Found::More),
        // Reopening an idle file writes to it.
        Err(storage::Error::Full { .. }) => Found::More(from),
        Err(error) if error.is_damage() => Found::Corruption(error),
        Err(error) => Found::Unread(error),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;
    use engine::id::{HubId, PartitionId};
    use partition::address::Address;
    use partition::runner::handle::RunnerHandle;
    use platform::fault::{SimClock, SimDisk};
    use runtime::transport::links::Links;
    use storage::tables::Options;
    use storage::{Batch, Durability, GroupKey};

    use super::*;

    /// Registers a replica with one row, no cached pages, and an unreadable byte range in its file.
    fn register_replica(
        registry: &ReplicaRegistry,
        partition: u32,
        bad: std::ops::Range<u64>,
    ) -> (Arc<ReplicaHandle>, Arc<Tables>) {
        let (disk, path) = (Arc::new(SimDisk::new(1)), Path::new("/data/p.redb"));
        let options = Options { cache_bytes: 0, ..Options::default() };
        let tables = Arc::new(Tables::open(disk.clone(), path, options.clone()).expect("a new file"));
        let writes = vec![(Bytes::from_static(b"key"), Some(Bytes::from_static(b"value")))];
        tables.store(Batch { writes, ..Batch::default() }, Durability::Checkpoint).expect("there is room");
        assert!(disk.fail_reads(path, bad));
        let key = GroupKey { partition: (1 << 32) + u64::from(partition), lineage: 1, replica: 1 };
        let (place, disk): (_, Arc<dyn platform::Disk>) = ((HubId(1), PartitionId(partition)), disk);
        let replica_handle =
            Arc::new(ReplicaHandle::new(place, key, (path.to_owned(), options), (disk, Links::none())));
        replica_handle.holds(&tables);
        registry.put(Arc::clone(&replica_handle), Address::new(RunnerHandle::default(), 1));
        (replica_handle, tables)
    }

    /// The first step of a node that is started at this time.
    fn first_step(registry: &ReplicaRegistry, wall: Duration) {
        let (clock, interval) = (SimClock::new(wall), Duration::from_secs(1));
        let mut scrubber = Scrubber::new(registry.clone(), LogMetrics::default(), interval, Duration::ZERO);
        clock.advance(interval);
        scrubber.step(&clock);
    }

    #[test]
    fn bad_sector_counts_as_corruption_but_an_unreadable_disk_does_not() {
        for (first_bad, is_corrupt) in [(1, true), (0, false)] {
            let registry = ReplicaRegistry::default();
            let (replica_handle, _tables) = register_replica(&registry, 0, first_bad..u64::MAX);
            first_step(&registry, Duration::ZERO);
            assert_eq!(replica_handle.has_corruption(), is_corrupt, "from byte {first_bad} on");
        }
    }

    #[test]
    fn passes_that_restarts_cut_short_do_not_all_read_the_same_replica() {
        let registry = ReplicaRegistry::default();
        let both = [0, 1].map(|partition| register_replica(&registry, partition, 1..u64::MAX));
        first_step(&registry, Duration::ZERO);
        first_step(&registry, Duration::from_micros(1));
        assert!(both.iter().all(|(replica_handle, _)| replica_handle.has_corruption()));
    }
}
