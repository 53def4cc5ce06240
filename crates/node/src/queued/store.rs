//! Persists queued writes and their outcomes in `DATA_DIR/queued.redb`.
//!
//! A write is never applied twice. The time of the first attempt that may succeed is made durable before that
//! attempt, and partitions deduplicate requests for [`REQUEST_WINDOW_SECONDS`]. After half of that window, a
//! margin for clock skew between nodes, the write waits for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::limits::REQUEST_WINDOW_SECONDS;
use engine::partition::command::{Command, Entry, RequestId};
use engine::time::StoredTimestamp;
use partition::mutants;
use platform::{Clock, Disk};
use prost::Message as _;
use runtime::observe::codes;
use storage::tables::Options;
use storage::tables::Rewritten;
use storage::tables::snapshot::Rows;
use storage::{Applied, Batch, Durability, Tables};

/// The queue's file, relative to the data directory.
pub const FILE: &str = "queued.redb";
/// How long after its first attempt a write is certain to be deduplicated.
const KNOWN_MS: u64 = REQUEST_WINDOW_SECONDS * 1_000 / 2;
/// Finished writes to retain, so that callers can look up their outcome.
const ENDED_MAX: usize = 1_000;

/// The queue's capacity.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) writes: usize,
    pub(crate) bytes: u64,
}

pub(crate) const LIMITS: Limits = Limits { writes: 10_000, bytes: 64 << 20 };

/// A queued write without its command. Times are milliseconds since 1970 by this node's clock.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Write {
    /// The hub's id in the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub hub_name: String,
    /// The instance's partition.
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The instance or entity.
    #[prost(string, tag = "4")]
    pub instance: String,
    /// The operation, as one word.
    #[prost(string, tag = "5")]
    pub verb: String,
    /// The command's size.
    #[prost(uint64, tag = "6")]
    pub bytes: u64,
    /// When it was queued.
    #[prost(uint64, tag = "7")]
    pub queued_ms: u64,
    /// The start of the first attempt that may have succeeded, or 0 if that is unknown or too long ago. `None` if the
    /// write was certainly not applied.
    #[prost(uint64, optional, tag = "8")]
    pub unsure_ms: Option<u64>,
    /// The outcome, once the write has finished.
    #[prost(enumeration = "Ended", optional, tag = "9")]
    pub ended: Option<i32>,
    /// Why it was refused.
    #[prost(string, tag = "10")]
    pub refused: String,
    /// For a start: the execution id that identifies its instance.
    #[prost(string, tag = "11")]
    pub execution: String,
    /// Identifies a caller's retry of this write.
    #[prost(message, optional, tag = "12")]
    pub request: Option<RequestId>,
    /// Distinguishes a retry from a different write with the same key.
    #[prost(fixed64, optional, tag = "13")]
    pub fingerprint: Option<u64>,
}

/// The outcome of a write. Discriminants are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum Ended {
    /// Applied by its partition.
    Done = 0,
    /// Refused by its partition.
    Refused = 1,
    /// Dropped by an operator.
    Dropped = 2,
}

/// The state of a queued write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteStatus {
    /// Waiting to be sent to its partition.
    Waiting,
    /// The outcome is unknown, and only an operator can determine it.
    Undecided,
    /// Finished, with this outcome.
    Ended(Ended),
}

impl Write {
    fn standing(&self, now_ms: u64) -> WriteStatus {
        if self.ended.is_some() {
            return WriteStatus::Ended(self.ended());
        }
        // An attempt time in the future means that the clock was set back, so the attempt's age is unknown.
        let is_known = |at: u64| at <= now_ms && now_ms - at < KNOWN_MS;
        if self.unsure_ms.is_none_or(is_known) { WriteStatus::Waiting } else { WriteStatus::Undecided }
    }
}

/// Why a write could not be queued or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    /// The queue is at capacity.
    #[error("this node's write queue is full ({writes} writes, {bytes} bytes)")]
    Full { writes: usize, bytes: u64 },
    /// The file cannot be read or written.
    #[error("cannot access this node's write queue: {0}")]
    File(String),
    /// This node was removed from the cluster.
    #[error("this node was removed from the cluster and would never send the write: it is not queued")]
    Removed,
}

#[expect(clippy::needless_pass_by_value, reason = "fits `map_err` as it is")]
fn file(error: storage::Error) -> QueueError {
    QueueError::File(error.to_string())
}

/// A write that is being sent.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) number: u64,
    pub(crate) instance: String,
    pub(crate) command: Command,
    /// Whether all earlier attempts, if any, certainly failed.
    pub(crate) is_first: bool,
}

/// The durable write queue. Its methods block on disk I/O.
#[derive(Debug)]
pub(crate) struct Store {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    clock: Arc<dyn Clock>,
    /// Wall-clock and monotonic time when the store was opened, or when the clock was first trusted.
    opened: (Duration, Duration),
    limits: Limits,
    /// `None` until the first queued write creates the file.
    tables: Option<Tables>,
    fault: Option<QueueError>,
    last: u64,
    writes: BTreeMap<u64, Write>,
    /// Writes attempted before this start. Their age is not known yet, as the clock may have stopped meanwhile.
    unmeasured: BTreeSet<u64>,
}

impl Store {
    /// Loads the queue. An unreadable file is left untouched and disables queueing.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path, clock: Arc<dyn Clock>, limits: Limits) -> Self {
        let (path, opened) = (data_dir.join(FILE), (clock.wall(), clock.monotonic()));
        let (tables, error, writes, unmeasured) = (None, None, BTreeMap::new(), BTreeSet::new());
        let mut store =
            Self { disk, path, clock, opened, limits, tables, fault: error, last: 0, writes, unmeasured };
        // If the existence check fails, opening the file will tell.
        if store.disk.exists(&store.path).unwrap_or(true) {
            store.fault = store.read().err();
        }
        let attempted = store.open_writes().filter(|(_, write)| write.unsure_ms.is_some());
        store.unmeasured = attempted.map(|(number, _)| number).collect();
        store
    }

    /// Call once the clock shows cluster time, by which deduplication expires. Earlier attempts then have a known age.
    pub(crate) fn trust_clock(&mut self) {
        if !std::mem::take(&mut self.unmeasured).is_empty() {
            // The clock falls back to local time if the seed nodes become unreachable.
            self.opened = (Duration::from_millis(self.now_ms()), self.clock.monotonic());
        }
    }

    fn read(&mut self) -> Result<(), QueueError> {
        let tables = Tables::open(Arc::clone(&self.disk), &self.path, Options::default()).map_err(file)?;
        self.last = tables.applied().map_err(file)?.index;
        for (key, value) in tables.scan(b"w", b"x", usize::MAX).map_err(file)? {
            let number = key[1..].try_into().map(u64::from_be_bytes);
            let write = Write::decode(value);
            let (Ok(number), Ok(write)) = (number, write) else {
                return Err(QueueError::File("a row is not a valid queued write".to_owned()));
            };
            self.writes.insert(number, write);
        }
        self.tables = Some(tables);
        Ok(())
    }

    /// Persists unknown outcomes, so that they stay unknown if the clock catches up with a future attempt time.
    pub(crate) fn persist_unknown_outcomes(&mut self) -> Result<(), QueueError> {
        let now = self.now_ms();
        let is_new =
            |write: &Write| write.unsure_ms != Some(0) && write.standing(now) == WriteStatus::Undecided;
        let new: Vec<u64> =
            self.open_writes().filter(|(_, it)| is_new(it)).map(|(number, _)| number).collect();
        new.into_iter()
            .try_for_each(|number| self.change(number, |write| write.unsure_ms = Some(0)).map(drop))
    }

    /// Wall-clock time that ignores backward adjustments since the node started.
    pub(crate) fn now_ms(&self) -> u64 {
        let (wall, monotonic) = self.opened;
        let steady = wall + self.clock.monotonic().saturating_sub(monotonic);
        u64::try_from(self.clock.wall().max(steady).as_millis()).unwrap_or(u64::MAX)
    }

    /// The fault that prevents queueing and sending, if any.
    pub(crate) fn fault(&self) -> Option<&QueueError> {
        self.fault.as_ref()
    }

    /// All stored writes, by number.
    pub(crate) fn list(&self) -> Vec<(u64, Write, WriteStatus)> {
        let now = self.now_ms();
        self.writes.iter().map(|(number, write)| (*number, write.clone(), write.standing(now))).collect()
    }

    /// The numbers of the writes whose status matches `so`.
    pub(crate) fn numbers(&self, so: impl Fn(WriteStatus) -> bool) -> impl Iterator<Item = u64> {
        let now = self.now_ms();
        self.writes.iter().filter(move |(_, write)| so(write.standing(now))).map(|(number, _)| *number)
    }

    fn open_writes(&self) -> impl Iterator<Item = (u64, &Write)> {
        self.writes.iter().filter(|(_, write)| write.ended.is_none()).map(|(number, write)| (*number, write))
    }

    /// Whether a new write must queue behind others: those of its instance, to preserve order, or those of its
    /// partition while that has no leader, since they have already failed to reach one.
    pub(crate) fn is_behind(&self, new: &Write, is_led: bool) -> bool {
        let is_before = |write: &Write| {
            write.hub == new.hub
                && (write.instance == new.instance || (!is_led && write.partition == new.partition))
        };
        self.open_writes().any(|(_, write)| is_before(write))
    }

    /// The write that `new` retries. A second copy might be sent after the partition's deduplication has expired.
    fn repeated(&self, new: &Write) -> Option<u64> {
        let (request, now) = (new.request.as_ref()?, self.now_ms());
        let stands_for_it = |write: &Write| match write.standing(now) {
            // If `new` may have been applied, its attempt must be recorded.
            WriteStatus::Waiting | WriteStatus::Undecided => new.unsure_ms.is_none(),
            WriteStatus::Ended(Ended::Done) => {
                let sent = write.unsure_ms.unwrap_or(0).max(write.queued_ms);
                now.saturating_sub(sent) < REQUEST_WINDOW_SECONDS * 1_000
            }
            WriteStatus::Ended(Ended::Refused | Ended::Dropped) => false,
        };
        let is_same = |write: &Write| {
            write.hub == new.hub
                && write.request.as_ref() == Some(request)
                && write.fingerprint.is_none_or(|it| new.fingerprint == Some(it))
        };
        self.writes
            .iter()
            .find(|(_, write)| is_same(write) && stands_for_it(write))
            .map(|(number, _)| *number)
    }

    /// Queues a write durably and returns its number. A retry gets the original's number.
    pub(crate) fn push(&mut self, mut write: Write, mut command: Command) -> Result<u64, QueueError> {
        write.request = command.request_mut().and_then(|request| request.clone());
        write.fingerprint = command.fingerprint();
        if let Some(number) = self.repeated(&write) {
            return Ok(number);
        }
        let moment = StoredTimestamp { seconds: 0, nanos: 0 };
        let command =
            Bytes::from(Entry { at: moment, cluster_version: 0, command: Some(command) }.encode_to_vec());
        write.bytes = u64::try_from(command.len()).unwrap_or(u64::MAX);
        write.queued_ms = self.now_ms();
        let (writes, bytes) = (self.open_writes().count(), self.open_writes().map(|(_, it)| it.bytes).sum());
        if writes >= self.limits.writes || write.bytes > self.limits.bytes.saturating_sub(bytes) {
            return Err(QueueError::Full { writes, bytes });
        }
        let number = self.last + 1;
        self.put(number, write, vec![(key(b'c', number), Some(command))])?;
        Ok(number)
    }

    /// Partitions with pending writes.
    pub(crate) fn places(&self) -> BTreeSet<(u32, u32)> {
        self.open_writes().map(|(_, write)| (write.hub, write.partition)).collect()
    }

    /// A partition's starts whose outcome is unknown.
    pub(crate) fn undecided_starts(&self, place: (u32, u32)) -> Vec<(u64, Write)> {
        let now = self.now_ms();
        let starts = self.open_writes().filter(|(_, write)| {
            (write.hub, write.partition) == place
                && !write.execution.is_empty()
                && write.standing(now) == WriteStatus::Undecided
        });
        starts.map(|(number, write)| (number, write.clone())).collect()
    }

    /// In queue order. No write overtakes an earlier one of its instance that needs, or may need, an
    /// operator's decision.
    fn sendable(&self) -> impl Iterator<Item = (u64, &Write)> {
        let (now, mut held) = (self.now_ms(), BTreeSet::new());
        self.open_writes().filter(move |(number, write)| {
            let instance = (write.hub, write.instance.as_str());
            if write.standing(now) == WriteStatus::Undecided || self.unmeasured.contains(number) {
                held.insert(instance);
            }
            !held.contains(&instance)
        })
    }

    /// Begins an attempt at a partition's next write, skipping the instances in `begun`. From then on the write counts
    /// as possibly applied.
    pub(crate) fn begin(
        &mut self,
        place: (u32, u32),
        begun: &[Attempt],
    ) -> Result<Option<Attempt>, QueueError> {
        let is_free = |write: &Write| begun.iter().all(|it| it.instance != write.instance);
        let next = self.sendable().find(|(_, write)| (write.hub, write.partition) == place && is_free(write));
        let Some((number, mut write)) = next.map(|(number, write)| (number, write.clone())) else {
            return Ok(None);
        };
        let (is_first, instance) = (write.unsure_ms.is_none(), write.instance.clone());
        if is_first && !mutants::active("queued-write-sent-unmarked") {
            write.unsure_ms = Some(self.now_ms());
            self.put(number, write, Vec::new())?;
        }
        Ok(Some(Attempt { number, instance, command: self.command(number)?, is_first }))
    }

    pub(crate) fn command(&self, number: u64) -> Result<Command, QueueError> {
        let lost = || QueueError::File(format!("the command of write {number} is missing"));
        let tables = self.tables.as_ref().ok_or_else(lost)?;
        let stored = tables.get(&key(b'c', number)).map_err(file)?.ok_or_else(lost)?;
        Entry::decode(stored).ok().and_then(|entry| entry.command).ok_or_else(lost)
    }

    /// Marks a write as not applied, to be sent once its partition has a leader. `false` if it is not pending.
    pub(crate) fn retry(&mut self, number: u64) -> Result<bool, QueueError> {
        let exists = self.change(number, |write| write.unsure_ms = None)?;
        self.unmeasured.remove(&number);
        Ok(exists)
    }

    /// Records that an attempt may have succeeded, even if an operator decided otherwise while it was in flight.
    pub(crate) fn mark_outcome_unknown(&mut self, number: u64) -> Result<(), QueueError> {
        if self.writes.get(&number).is_some_and(|write| write.unsure_ms.is_none()) {
            // It was already too old to retry when the operator decided.
            self.change(number, |write| write.unsure_ms = Some(0))?;
        }
        Ok(())
    }

    /// Records an operator's finding that a write was not applied. Ignored while an attempt may be in flight.
    pub(crate) fn decide(&mut self, number: u64) -> Result<bool, QueueError> {
        match self.writes.get(&number).map(|write| write.standing(self.now_ms())) {
            Some(WriteStatus::Undecided) => self.retry(number),
            Some(WriteStatus::Waiting) => Ok(true),
            Some(WriteStatus::Ended(_)) | None => Ok(false),
        }
    }

    /// Finishes a write. `false` if no such write is pending.
    pub(crate) fn end(&mut self, number: u64, ended: Ended, refused: String) -> Result<bool, QueueError> {
        self.change(number, |write| {
            if ended == Ended::Refused {
                // Log it: only recent outcomes are retained, and the caller assumes success.
                let (code, hub, Write { instance, verb, .. }) =
                    (codes::QUEUED_REFUSED.id, &write.hub_name, &*write);
                tracing::warn!(
                    code,
                    number,
                    hub,
                    instance,
                    verb,
                    why = refused,
                    "a queued write was rejected"
                );
            }
            write.set_ended(ended);
            write.refused = refused;
        })
    }

    /// Refuses all pending writes of a partition.
    pub(crate) fn refuse_all(&mut self, place: (u32, u32), why: &str) -> Result<(), QueueError> {
        let of_place = self.open_writes().filter(|(_, write)| (write.hub, write.partition) == place);
        let numbers: Vec<u64> = of_place.map(|(number, _)| number).collect();
        numbers.into_iter().try_for_each(|number| self.end(number, Ended::Refused, why.to_owned()).map(drop))
    }

    /// Forgets the matching writes, finished or not, and rewrites the file, which keeps the bytes of sent commands.
    pub(crate) fn erase(&mut self, is_erased: impl Fn(&Write) -> bool) -> Result<(), QueueError> {
        if let Some(cause) = &self.fault {
            return Err(cause.clone());
        }
        let Some(tables) = self.tables.take().map(Arc::new) else { return Ok(()) };
        let numbers = self.writes.iter().filter(|(_, write)| is_erased(write)).map(|(number, _)| *number);
        let writes = numbers.flat_map(|it| [(key(b'c', it), None), (key(b'w', it), None)]).collect();
        let applied = Applied { index: self.last, ..Applied::default() };
        let rewritten = tables
            .store(Batch { writes, applied }, Durability::Checkpoint)
            .and_then(|()| Rewritten::of(Rows::of(&tables)?)?.adopt().map(drop));
        drop(tables);
        self.writes.clear();
        self.fault = self.read().err();
        rewritten.map_err(file)
    }

    fn change(&mut self, number: u64, how: impl FnOnce(&mut Write)) -> Result<bool, QueueError> {
        let open = self.writes.get(&number).filter(|write| write.ended.is_none());
        let Some(mut write) = open.cloned() else { return Ok(false) };
        how(&mut write);
        let (mut more, mut oldest) = (Vec::new(), None);
        if write.ended.is_some() {
            more.push((key(b'c', number), None));
            let ended = || self.writes.iter().filter(|(_, write)| write.ended.is_some());
            // Evict refusals last, because their callers know only that the write was queued. This applies to at most
            // half of the capacity, or refusals would crowd out all other outcomes.
            let is_refusal = |write: &Write| write.ended() == Ended::Refused;
            let are_few = ended().filter(|(_, write)| is_refusal(write)).count() <= ENDED_MAX / 2;
            let first = ended().min_by_key(|(_, write)| is_refusal(write) == are_few);
            oldest = first.map(|(number, _)| *number).filter(|_| ended().count() >= ENDED_MAX);
            more.extend(oldest.map(|number| (key(b'w', number), None)));
        }
        self.put(number, write, more)?;
        oldest.and_then(|oldest| self.writes.remove(&oldest));
        Ok(true)
    }

    /// Durably stores a write together with `more` rows. After a failure the file is not touched again.
    fn put(
        &mut self,
        number: u64,
        write: Write,
        more: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<(), QueueError> {
        if let Some(cause) = &self.fault {
            return Err(cause.clone());
        }
        if self.tables.is_none() {
            self.read()?;
        }
        let lost = || QueueError::File("the queue is not open".to_owned());
        let tables = self.tables.as_ref().ok_or_else(lost)?;
        if number > self.last {
            // A new write to a moved file would be lost at restart. This process still sends the pending ones.
            tables.check_named().map_err(file)?;
        }
        let last = self.last.max(number);
        let mut writes = more;
        writes.push((key(b'w', number), Some(write.encode_to_vec().into())));
        let applied = Applied { index: last, ..Applied::default() };
        let again = Batch { writes: Vec::new(), applied: applied.clone() };
        match tables.store(Batch { writes, applied }, Durability::Checkpoint) {
            // Commit twice: one unchecksummed bit selects between the file's last two commits, and no log
            // would reveal a rollback. The write is already durable, so an error here is left to the next
            // operation.
            Ok(()) => drop(tables.store(again, Durability::Checkpoint)),
            Err(full @ storage::Error::Full { .. }) => return Err(file(full)),
            Err(error) => return Err(self.fault.insert(file(error)).clone()),
        }
        self.last = last;
        self.writes.insert(number, write);
        Ok(())
    }
}

/// The prefix `c` keys a write's command, and `w` its metadata. The write's number follows.
fn key(table: u8, number: u64) -> Bytes {
    [&[table][..], &number.to_be_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use engine::partition::command::RaiseEvent;
    use platform::fault::{Restart, SimClock, SimDisk};

    use super::*;

    const PLACE: (u32, u32) = (1, 0);

    struct World {
        disk: SimDisk,
        clock: Arc<SimClock>,
    }

    impl World {
        fn new() -> Self {
            Self { disk: SimDisk::new(7), clock: Arc::new(SimClock::new(Duration::from_secs(1_000_000))) }
        }

        fn open(&self, writes: usize) -> Store {
            let limits = Limits { writes, bytes: 1_000 };
            Store::open(Arc::new(self.disk.clone()), Path::new("data"), self.clock.clone(), limits)
        }

        /// Simulates a crash and restart.
        fn reopen(&self, store: Store) -> Store {
            let mut store = self.reopen_unconfirmed(store);
            store.trust_clock();
            store
        }

        /// Like `reopen`, but no seed node has confirmed the time yet.
        fn reopen_unconfirmed(&self, store: Store) -> Store {
            self.disk.halt();
            drop(store);
            self.disk.restart(Restart::PowerCut);
            self.open(9)
        }
    }

    fn write(instance: &str) -> Write {
        Write { hub: PLACE.0, partition: PLACE.1, instance: instance.to_owned(), ..Write::default() }
    }

    fn event(name: &str) -> Command {
        Command::RaiseEvent(RaiseEvent { name: name.to_owned(), ..RaiseEvent::default() })
    }

    /// Begins the next write and returns it as `instance name`. It stays in flight, as if the process had died.
    fn next(store: &mut Store) -> Option<String> {
        let Attempt { instance, command, .. } = store.begin(PLACE, &[]).expect("the disk works")?;
        let Command::RaiseEvent(event) = command else { panic!("an event") };
        Some(format!("{instance} {}", event.name))
    }

    fn standings(store: &Store) -> Vec<WriteStatus> {
        store.list().into_iter().map(|(.., status)| status).collect()
    }

    #[test]
    fn moved_file_rejects_new_writes_but_pending_ones_are_sent() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        world.disk.rename(&store.path, Path::new("data/old")).expect("it is there");
        assert!(matches!(store.push(write("b"), event("two")), Err(QueueError::File(_))));
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
    }

    #[test]
    fn last_write_survives_a_rollback_by_one_commit() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        world.disk.halt();
        drop(store);
        world.disk.restart(Restart::PowerCut);
        // This bit selects between redb's two commit slots.
        assert!(world.disk.flip_bit(&Path::new("data").join(FILE), 9, 0));
        assert_eq!(next(&mut world.open(9)).as_deref(), Some("a one"));
    }

    #[test]
    fn queued_writes_survive_a_power_cut_and_are_sent_in_order() {
        let world = World::new();
        let mut store = world.open(9);
        for (instance, name) in [("a", "one"), ("b", "two"), ("a", "three")] {
            store.push(write(instance), event(name)).expect("there is room");
        }
        let mut begun = Vec::new();
        while let Some(attempt) = store.begin(PLACE, &begun).expect("the disk works") {
            begun.push(attempt);
        }
        assert_eq!(
            begun.iter().map(|it| it.number).collect::<Vec<_>>(),
            [1, 2],
            "one of each instance at once"
        );
        let mut store = world.reopen(store);
        for (number, expected) in [(1, "a one"), (2, "b two"), (3, "a three")] {
            assert_eq!(next(&mut store).as_deref(), Some(expected));
            store = world.reopen(store);
            assert_eq!(next(&mut store).as_deref(), Some(expected), "it is known again");
            assert_eq!(store.end(number, Ended::Done, String::new()), Ok(true));
            assert_eq!(store.end(number, Ended::Dropped, String::new()), Ok(false));
        }
        let mut store = world.reopen(store);
        assert_eq!(next(&mut store), None);
        assert_eq!(standings(&store), [WriteStatus::Ended(Ended::Done); 3]);
        assert_eq!(store.push(write("a"), event("four")), Ok(4), "no number is given twice");
    }

    #[test]
    fn retry_with_the_same_key_is_not_queued_again() {
        let world = World::new();
        let keyed = |key: &str| {
            let request = Some(RequestId { source: key.to_owned(), counter: 0 });
            Command::RaiseEvent(RaiseEvent { request, ..RaiseEvent::default() })
        };
        let mut store = world.open(9);
        assert_eq!(store.push(write("a"), keyed("one")), Ok(1));
        let mut store = world.reopen(store);
        assert_eq!(store.push(write("a"), keyed("one")), Ok(1));
        assert_eq!(store.push(write("a"), keyed("two")), Ok(2));
        assert_eq!(store.end(1, Ended::Done, String::new()), Ok(true));
        assert_eq!(store.push(write("a"), keyed("one")), Ok(1));
        assert_eq!(store.end(2, Ended::Dropped, String::new()), Ok(true));
        assert_eq!(store.push(write("a"), keyed("two")), Ok(3), "it was not executed");
        world.clock.advance(Duration::from_secs(REQUEST_WINDOW_SECONDS));
        assert_eq!(store.push(write("a"), keyed("one")), Ok(4), "the key is free again");
        let Command::RaiseEvent(same) = keyed("one") else { panic!("it is an event") };
        let other = Command::RaiseEvent(RaiseEvent { input: Some("2".to_owned()), ..same });
        assert_eq!(store.push(write("a"), other), Ok(5), "its partition will refuse it, for all to see");
    }

    #[test]
    fn full_queue_rejects_writes_until_one_finishes() {
        let world = World::new();
        let mut store = world.open(2);
        let large = event(&"x".repeat(1_000));
        assert!(matches!(store.push(write("a"), large), Err(QueueError::Full { writes: 0, .. })));
        for _ in 0..2 {
            store.push(write("a"), event("one")).expect("there is room");
        }
        assert!(matches!(store.push(write("a"), event("one")), Err(QueueError::Full { writes: 2, .. })));
        assert_eq!(store.end(1, Ended::Dropped, String::new()), Ok(true));
        assert_eq!(store.push(write("a"), event("one")), Ok(3));
    }

    #[test]
    fn old_unknown_outcome_awaits_an_operator_and_blocks_only_its_instance() {
        let world = World::new();
        let mut store = world.open(9);
        for (instance, name) in [("a", "one"), ("a", "two"), ("b", "three")] {
            store.push(write(instance), event(name)).expect("there is room");
        }
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        let mut store = world.reopen(store);
        assert_eq!(standings(&store), [WriteStatus::Undecided, WriteStatus::Waiting, WriteStatus::Waiting]);
        assert_eq!(next(&mut store).as_deref(), Some("b three"));
        assert_eq!(store.retry(1), Ok(true));
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
    }

    #[test]
    fn failed_attempt_is_discounted_but_an_earlier_uncertain_one_is_not() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        for is_first in [true, false] {
            let attempt = store.begin(PLACE, &[]).expect("the disk works").expect("a write");
            assert_eq!(attempt.is_first, is_first);
        }
        assert_eq!(store.retry(1), Ok(true));
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        assert_eq!(standings(&store), [WriteStatus::Waiting]);
        assert!(store.begin(PLACE, &[]).expect("the disk works").expect("a write").is_first);
    }

    #[test]
    fn setting_the_clock_back_does_not_reduce_an_attempts_age() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        assert!(next(&mut store).is_some());
        world.clock.jump_wall(Duration::from_secs(900_000));
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
        let mut store = world.reopen(store);
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
        store.persist_unknown_outcomes().expect("the disk works");
        world.clock.jump_wall(Duration::from_secs(1_000_001));
        assert_eq!(standings(&store), [WriteStatus::Undecided], "the clock has reached the attempt");
    }

    #[test]
    fn clock_stopped_during_downtime_does_not_reduce_an_attempts_age() {
        let world = World::new();
        let mut store = world.open(9);
        for (instance, name) in [("a", "one"), ("a", "two"), ("b", "three")] {
            store.push(write(instance), event(name)).expect("there is room");
        }
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
        let mut store = world.reopen_unconfirmed(store);
        assert_eq!(next(&mut store).as_deref(), Some("b three"));
        // The seed nodes report that an hour has passed, then become unreachable.
        world.clock.jump_wall(Duration::from_secs(1_003_600));
        store.trust_clock();
        world.clock.jump_wall(Duration::from_secs(1_000_000));
        assert_eq!(standings(&store)[0], WriteStatus::Undecided);
    }

    #[test]
    fn attempt_in_flight_cannot_be_declared_not_applied() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        assert!(next(&mut store).is_some());
        assert_eq!(store.decide(1), Ok(true));
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
        assert_eq!(store.decide(1), Ok(true));
        assert_eq!(standings(&store), [WriteStatus::Waiting]);
    }

    #[test]
    fn refusal_is_retained_however_many_writes_succeed_around_it() {
        let mut store = World::new().open(9);
        let done = Write { ended: Some(Ended::Done.into()), ..write("b") };
        store.push(write("a"), event("one")).expect("there is room");
        store.push(write("b"), event("two")).expect("there is room");
        store.writes.extend((3..).zip(vec![done; ENDED_MAX]));
        assert_eq!(store.end(1, Ended::Refused, String::new()), Ok(true));
        assert_eq!(store.end(2, Ended::Done, String::new()), Ok(true));
        assert_eq!(
            (standings(&store)[0], store.list().len()),
            (WriteStatus::Ended(Ended::Refused), ENDED_MAX)
        );
    }

    #[test]
    fn an_attempt_that_outlasts_a_decision_still_counts() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        assert!(next(&mut store).is_some());
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        assert_eq!(store.decide(1), Ok(true));
        let unknown = Err(partition::messages::Unavailable::Unknown);
        assert_eq!(crate::queued::outcome::settle(&mut store, 1, false, unknown), Ok(false));
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
    }

    #[test]
    fn old_refusals_do_not_crowd_out_new_outcomes() {
        let mut store = World::new().open(9);
        store.push(write("a"), event("one")).expect("there is room");
        store.push(write("b"), event("two")).expect("there is room");
        let refused = Write { ended: Some(Ended::Refused.into()), ..write("c") };
        store.writes.extend((3..).zip(vec![refused; ENDED_MAX]));
        (1..=2).for_each(|number| assert_eq!(store.end(number, Ended::Done, String::new()), Ok(true)));
        assert_eq!(standings(&store)[..2], [WriteStatus::Ended(Ended::Done); 2]);
    }

    #[test]
    fn new_writes_wait_behind_those_of_their_instance_and_of_a_partition_without_leader() {
        let world = World::new();
        let mut store = world.open(9);
        assert!(!store.is_behind(&write("a"), false));
        store.push(write("a"), event("one")).expect("there is room");
        assert!(store.is_behind(&write("a"), true));
        assert!(store.is_behind(&write("b"), false));
        assert!(!store.is_behind(&write("b"), true));
        assert!(!store.is_behind(&Write { hub: 2, ..write("a") }, false));
    }
}
