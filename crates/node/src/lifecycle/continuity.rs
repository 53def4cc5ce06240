//! Records since when the WAL has provably not been replaced by an older copy.
//!
//! An older copy is a valid WAL, so the evidence comes from outside its contents: see [`Disk::identity`]. Without
//! evidence, as after a reboot, the period starts again. Only claims about data loss depend on it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use engine::partition::command::Moment;
use engine::time::Timestamp;
use platform::{Clock, Disk, Mode};
use prost::Message;
use runtime::tasks::propagate_panic;
use storage::{GroupKey, Recovered, Wal};

use crate::Node;
use crate::catalog::catalog_cache::replace;

/// An empty file that is never written, so that it keeps its identity.
const ANCHOR: &str = "log/anchor";
/// An empty file whose counter follows the WAL's syncs.
const SYNCED: &str = "log/synced";
const RECORD: &str = "log/continuity";
/// A clock that jumps or lags by more may be that of a machine that was resumed from a snapshot of its memory.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);
const CLOCK_POLL: Duration = Duration::from_secs(10);

/// A period in which the WAL has stayed in place.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Continuity {
    /// The identity of the anchor file.
    #[prost(string, tag = "1")]
    anchor: String,
    /// When the period began.
    #[prost(message, required, tag = "2")]
    pub since: Moment,
    /// The last index of each group at that time.
    #[prost(btree_map = "string, uint64", tag = "3")]
    tails: BTreeMap<String, u64>,
    /// [`Clock::boot_time`].
    #[prost(message, required, tag = "4")]
    boot_time: Moment,
    /// Whether the period began while the node ran, and `tails` is not read yet.
    #[prost(bool, tag = "5")]
    lacks_tails: bool,
    /// If a clock jump began the period: the start of the one before, in any part of which the clock may have lagged.
    #[prost(message, optional, tag = "6")]
    pub before_jump: Option<Moment>,
}

/// A recorded period whose files are unchanged.
#[derive(Debug)]
pub struct Recorded {
    period: Continuity,
    synced: u64,
}

impl Recorded {
    /// Call it before anything writes to the WAL.
    pub fn read(disk: &dyn Disk, data_dir: &Path) -> Option<Self> {
        let anchor = disk.identity(&data_dir.join(ANCHOR))?;
        let bytes = disk.open(&data_dir.join(RECORD), Mode::Read).and_then(|it| it.read_all()).ok()?;
        let period = Continuity::decode(&bytes[..]).ok()?;
        let synced = disk.open(&data_dir.join(SYNCED), Mode::Read).ok()?.counter()?;
        // A tool that restores only the changed files leaves the anchor alone.
        let files = disk.list(&data_dir.join("log")).ok()?;
        let newest = files.iter().rfind(|it| it.extension().is_some_and(|it| it == "log"))?;
        (period.anchor == anchor && disk.is_as_written(newest)).then_some(Self { period, synced })
    }

    /// The period, if it still lasts.
    pub fn verify(self, found: &Recovered, clock: &dyn Clock) -> Option<Continuity> {
        (found.tail.sequence >= self.synced && !self.period.has_jumped(clock)).then_some(self.period)
    }
}

fn named(tails: BTreeMap<GroupKey, u64>) -> BTreeMap<String, u64> {
    tails.into_iter().map(|(key, last)| (key.to_string(), last)).collect()
}

impl Continuity {
    /// Continues a verified period, or starts one. If that cannot be stored, it ends with the process.
    pub(crate) fn open(
        verified: Option<Self>,
        (disk, data_dir): (&dyn Disk, &Path),
        wal: &mut Wal,
        clock: &dyn Clock,
    ) -> Self {
        let is_new = verified.is_none();
        let mut period =
            verified.unwrap_or_else(|| Self { tails: named(wal.last_indexes()), ..Self::starting(clock) });
        if disk.identity(data_dir).is_some() {
            let stored = if is_new { period.store(disk, data_dir) } else { Ok(()) };
            match stored.and_then(|()| disk.open(&data_dir.join(SYNCED), Mode::CreatePrivate)) {
                Ok(file) => wal.count_syncs_in(file),
                Err(error) => {
                    drop(disk.remove(&data_dir.join(ANCHOR)));
                    tracing::debug!(%error, "the next start cannot verify the data directory");
                }
            }
        }
        period
    }

    fn starting(clock: &dyn Clock) -> Self {
        let [since, boot_time] = [clock.wall(), clock.boot_time()].map(|it| Timestamp::ZERO.plus(it).into());
        Self { since, boot_time, ..Self::default() }
    }

    fn store(&mut self, disk: &dyn Disk, data_dir: &Path) -> io::Result<()> {
        // A new anchor voids the old record, even if the disk is too full for another.
        let anchor = data_dir.join(ANCHOR);
        if disk.exists(&anchor)? {
            disk.remove(&anchor)?;
        }
        disk.open(&anchor, Mode::CreatePrivate)?;
        self.anchor = disk.identity(&anchor).unwrap_or_default();
        replace(disk, &data_dir.join(RECORD), &self.encode_to_vec())
    }

    fn has_jumped(&self, clock: &dyn Clock) -> bool {
        Timestamp::from(self.boot_time).since(Timestamp::ZERO).abs_diff(clock.boot_time()) > CLOCK_TOLERANCE
    }

    /// Starts a period if the clock has jumped.
    fn follow(&mut self, clock: &dyn Clock) {
        if self.has_jumped(clock) {
            *self = Self { lacks_tails: true, before_jump: Some(self.since), ..Self::starting(clock) };
        }
    }

    /// Whether a replica whose log ends at `last` has received nothing in this period, and so may be an older copy.
    pub fn may_be_old_copy(&self, key: GroupKey, last: u64) -> bool {
        self.lacks_tails || self.tails.get(&key.to_string()).is_some_and(|tail| last <= *tail)
    }
}

impl Node {
    /// The current period.
    pub fn continuity(&self) -> MutexGuard<'_, Continuity> {
        let mut period = self.continuity.lock().unwrap_or_else(PoisonError::into_inner);
        period.follow(&*self.platform.clock);
        period
    }

    /// Reads the tails of a period that a clock jump has begun, and stores it. It blocks.
    fn finish_period(&self) {
        let (mut period, disk) = (self.continuity().clone(), &*self.platform.disk);
        let Some(tails) = self.log.last_indexes() else { return };
        (period.tails, period.lacks_tails) = (named(tails), false);
        let data_dir = &self.config.node.data_dir;
        if disk.identity(&data_dir.join(ANCHOR)).is_some()
            && let Err(error) = period.store(disk, data_dir)
        {
            tracing::debug!(%error, "the next start cannot verify the data directory");
        }
        let mut current = self.continuity();
        if current.since == period.since {
            *current = period;
        }
    }
}

/// Starts a period soon after a clock jump, so that the node has evidence again when it is needed. Never returns.
pub(super) async fn watch_clock(node: Arc<Node>) {
    loop {
        tokio::time::sleep(CLOCK_POLL).await;
        if node.continuity().lacks_tails {
            let node = Arc::clone(&node);
            propagate_panic(tokio::task::spawn_blocking(move || node.finish_period()).await);
        }
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::fs;

    use platform::real::RealDisk;
    use storage::Record;
    use storage::log::Options;

    use super::*;

    const GROUP: GroupKey = GroupKey { partition: 1, lineage: 1, replica: 1 };

    /// The wall time and the boot time, in seconds.
    #[derive(Debug)]
    struct Fixed(u64, u64);

    impl Clock for Fixed {
        fn wall(&self) -> Duration {
            Duration::from_secs(self.0)
        }

        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn boot_time(&self) -> Duration {
            Duration::from_secs(self.1)
        }
    }

    /// Starts, syncs a record and crashes. Returns the second in which the period began.
    fn run(data: &Path, clock: &Fixed) -> i64 {
        let recorded = Recorded::read(&RealDisk, data);
        let (mut wal, found) = Wal::open(Arc::new(RealDisk), &data.join("log"), Options::small()).unwrap();
        let verified = recorded.and_then(|it| it.verify(&found, clock));
        let period = Continuity::open(verified, (&RealDisk, data), &mut wal, clock);
        let record = match found.groups.get(&GROUP) {
            Some(log) => {
                Record::Entries { group: GROUP, first: log.last() + 1, entries: vec!["entry".into()] }
            }
            None => Record::Opened { group: GROUP },
        };
        wal.append(&[record]).and_then(|()| wal.sync()).unwrap();
        Timestamp::from(period.since).seconds()
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "it replaces real files, as a restore tool does")]
    fn a_period_survives_a_restart_but_not_restored_files_or_a_clock_jump() {
        let data = std::env::temp_dir().join(format!("outlast-continuity-{}", std::process::id()));
        let twice = |now, boot_time| [now, now + 1].map(|now| run(&data, &Fixed(now, boot_time)));
        assert_eq!(twice(10, 0), [10, 10]);

        let files = RealDisk.list(&data.join("log")).unwrap();
        let segment = files.iter().find(|it| it.extension().is_some_and(|it| it == "log")).unwrap();
        fs::File::open(segment).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(twice(20, 0), [20, 20], "restored timestamps");

        let older = fs::read(segment).unwrap();
        replace(&RealDisk, &data.join(ANCHOR), &[]).unwrap();
        assert_eq!(twice(30, 0), [30, 30], "another anchor");

        fs::write(segment, older).unwrap();
        assert_eq!(twice(40, 0), [40, 40], "an overwritten segment");

        assert_eq!(twice(50, 1), [40, 40], "a leap second");
        assert_eq!(twice(60, 5), [60, 60], "a resumed machine");
        fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn a_clock_jump_voids_the_evidence_of_a_running_node() {
        let mut period =
            Continuity { tails: named([(GROUP, 3)].into()), ..Continuity::starting(&Fixed(10, 0)) };
        for (clock, since, is_old) in [(Fixed(20, 0), 10, [true, false]), (Fixed(30, 5), 30, [true, true])] {
            period.follow(&clock);
            assert_eq!(Timestamp::from(period.since).seconds(), since);
            assert_eq!([3, 4].map(|last| period.may_be_old_copy(GROUP, last)), is_old);
        }
    }
}
