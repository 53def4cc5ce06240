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
use engine::partition::command::{Command, Entry, Moment, RequestId};
use platform::{Clock, Disk};
use prost::Message as _;
use storage::tables::Options;
use storage::{Applied, Batch, Durability, Tables};

use crate::observe::codes;
use crate::partition::mutants;

/// In the data directory.
pub(crate) const FILE: &str = "queued.redb";
/// How long after its first attempt a write is sure to be known again.
const KNOWN_MS: u64 = REQUEST_WINDOW_SECONDS * 1_000 / 2;
/// How many ended writes are remembered, so that their callers can look what came of them.
const ENDED_MAX: usize = 1_000;

/// What may wait at most.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) writes: usize,
    pub(super) bytes: u64,
}

pub(super) const LIMITS: Limits = Limits { writes: 10_000, bytes: 64 << 20 };

/// A queued write without its command. Times are milliseconds since 1970 by this node's clock.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Write {
    /// The hub's number in the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    #[prost(string, tag = "2")]
    pub hub_name: String,
    /// Where the instance is.
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The instance or entity.
    #[prost(string, tag = "4")]
    pub instance: String,
    /// What is to be done, as one word.
    #[prost(string, tag = "5")]
    pub verb: String,
    /// The command's size.
    #[prost(uint64, tag = "6")]
    pub bytes: u64,
    /// When it was queued.
    #[prost(uint64, tag = "7")]
    pub queued_ms: u64,
    /// When the first attempt began that may have succeeded; absent: it was surely not carried out.
    /// 0: too long ago, or nobody knows when.
    #[prost(uint64, optional, tag = "8")]
    pub unsure_ms: Option<u64>,
    /// What came of it.
    #[prost(enumeration = "Ended", optional, tag = "9")]
    pub ended: Option<i32>,
    /// Why it was refused.
    #[prost(string, tag = "10")]
    pub refused: String,
    /// Of a start: by which its instance is known.
    #[prost(string, tag = "11")]
    pub execution: String,
    /// By which a caller's repeat of it is known.
    #[prost(message, optional, tag = "12")]
    pub request: Option<RequestId>,
    /// And by which another write with the same key is not.
    #[prost(fixed64, optional, tag = "13")]
    pub fingerprint: Option<u64>,
}

/// How a write has ended. Numbers are never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum Ended {
    /// Applied by its partition.
    Done = 0,
    /// The partition said no.
    Refused = 1,
    /// Dropped by an operator.
    Dropped = 2,
}

/// What a write waits for, or what came of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteStatus {
    /// It waits for its partition.
    Waiting,
    /// It may have been carried out, and nobody but a person can find out.
    Undecided,
    /// It waits for nothing.
    Ended(Ended),
}

impl Write {
    fn standing(&self, now_ms: u64) -> WriteStatus {
        if self.ended.is_some() {
            return WriteStatus::Ended(self.ended());
        }
        // An attempt that is yet to come was made by a clock that has been set back since: of any age.
        let is_known = |at: u64| at <= now_ms && now_ms - at < KNOWN_MS;
        if self.unsure_ms.is_none_or(is_known) { WriteStatus::Waiting } else { WriteStatus::Undecided }
    }
}

/// Why a write is not queued, or not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    /// As much waits as may.
    #[error("this node's write queue is full ({writes} writes, {bytes} bytes)")]
    Full { writes: usize, bytes: u64 },
    /// The file cannot be read or written.
    #[error("cannot access this node's write queue: {0}")]
    File(String),
    /// No other node speaks with this one any more.
    #[error("this node was removed from the cluster and would never send the write: it is not queued")]
    Removed,
}

#[expect(clippy::needless_pass_by_value, reason = "fits `map_err` as it is")]
fn file(error: storage::Error) -> Trouble {
    Trouble::File(error.to_string())
}

/// A write that is being sent.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) number: u64,
    pub(super) instance: String,
    pub(super) command: Command,
    /// No earlier attempt may have succeeded.
    pub(super) is_first: bool,
}

/// The durable write queue. Its methods block on disk I/O.
#[derive(Debug)]
pub(super) struct Store {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    clock: Arc<dyn Clock>,
    /// What the clocks said when it was opened, or when they were first trusted.
    opened: (Duration, Duration),
    limits: Limits,
    /// `None`: nothing was ever queued, and there is no file.
    tables: Option<Tables>,
    trouble: Option<Trouble>,
    last: u64,
    writes: BTreeMap<u64, Write>,
    /// Attempted before the node started. Its clock may have stood still since, so nobody knows yet how long ago.
    unmeasured: BTreeSet<u64>,
}

impl Store {
    /// Reads what is there. A file that cannot be read is left as it is, and nothing is queued.
    pub(super) fn open(disk: Arc<dyn Disk>, data_dir: &Path, clock: Arc<dyn Clock>, limits: Limits) -> Self {
        let (path, opened) = (data_dir.join(FILE), (clock.wall(), clock.monotonic()));
        let (tables, trouble, writes, unmeasured) = (None, None, BTreeMap::new(), BTreeSet::new());
        let mut store =
            Self { disk, path, clock, opened, limits, tables, trouble, last: 0, writes, unmeasured };
        // If the existence check fails, opening the file will tell.
        if store.disk.exists(&store.path).unwrap_or(true) {
            store.trouble = store.read().err();
        }
        let attempted = store.open_writes().filter(|(_, write)| write.unsure_ms.is_some());
        store.unmeasured = attempted.map(|(number, _)| number).collect();
        store
    }

    /// The clock shows the time by which partitions forget requests: attempts of before the start have an age.
    pub(super) fn trust_clock(&mut self) {
        if !std::mem::take(&mut self.unmeasured).is_empty() {
            // It shows its own time again when the seeds fall silent.
            self.opened = (Duration::from_millis(self.now_ms()), self.clock.monotonic());
        }
    }

    fn read(&mut self) -> Result<(), Trouble> {
        let tables = Tables::open(Arc::clone(&self.disk), &self.path, Options::default()).map_err(file)?;
        self.last = tables.applied().map_err(file)?.index;
        for (key, value) in tables.scan(b"w", b"x", usize::MAX).map_err(file)? {
            let number = key[1..].try_into().map(u64::from_be_bytes);
            let write = Write::decode(value);
            let (Ok(number), Ok(write)) = (number, write) else {
                return Err(Trouble::File("a row is not a valid queued write".to_owned()));
            };
            self.writes.insert(number, write);
        }
        self.tables = Some(tables);
        Ok(())
    }

    /// What is undecided now stays so, whatever the clock does: it may catch up with an attempt that was ahead of it.
    pub(super) fn keep_doubts(&mut self) -> Result<(), Trouble> {
        let now = self.now_ms();
        let is_new =
            |write: &Write| write.unsure_ms != Some(0) && write.standing(now) == WriteStatus::Undecided;
        let new: Vec<u64> =
            self.open_writes().filter(|(_, it)| is_new(it)).map(|(number, _)| number).collect();
        new.into_iter()
            .try_for_each(|number| self.change(number, |write| write.unsure_ms = Some(0)).map(drop))
    }

    /// The time of day, which is never behind what it would be had the clock not been set since the node started.
    pub(super) fn now_ms(&self) -> u64 {
        let (wall, monotonic) = self.opened;
        let steady = wall + self.clock.monotonic().saturating_sub(monotonic);
        u64::try_from(self.clock.wall().max(steady).as_millis()).unwrap_or(u64::MAX)
    }

    /// Why nothing can be queued or sent, if that is so.
    pub(super) fn trouble(&self) -> Option<&Trouble> {
        self.trouble.as_ref()
    }

    /// All that is known, by number.
    pub(super) fn list(&self) -> Vec<(u64, Write, WriteStatus)> {
        let now = self.now_ms();
        self.writes.iter().map(|(number, write)| (*number, write.clone(), write.standing(now))).collect()
    }

    /// The numbers of those that stand so.
    pub(super) fn numbers(&self, so: impl Fn(WriteStatus) -> bool) -> impl Iterator<Item = u64> {
        let now = self.now_ms();
        self.writes.iter().filter(move |(_, write)| so(write.standing(now))).map(|(number, _)| *number)
    }

    fn open_writes(&self) -> impl Iterator<Item = (u64, &Write)> {
        self.writes.iter().filter(|(_, write)| write.ended.is_none()).map(|(number, write)| (*number, write))
    }

    /// Whether a new write has to wait behind others: those of its instance, so that their order stays; and
    /// those of its partition while nobody leads that, since they have tried in vain.
    pub(super) fn is_behind(&self, new: &Write, is_led: bool) -> bool {
        let is_before = |write: &Write| {
            write.hub == new.hub
                && (write.instance == new.instance || (!is_led && write.partition == new.partition))
        };
        self.open_writes().any(|(_, write)| is_before(write))
    }

    /// The write that a new one repeats. Queued again, it might be sent when its partition has forgotten the first.
    fn repeated(&self, new: &Write) -> Option<u64> {
        let (request, now) = (new.request.as_ref()?, self.now_ms());
        let stands_for_it = |write: &Write| match write.standing(now) {
            // An attempt of the new one has to be remembered.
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

    /// Queues a write durably, and gives it a number; a repeat has that of its first time.
    pub(super) fn push(&mut self, mut write: Write, mut command: Command) -> Result<u64, Trouble> {
        write.request = command.request_mut().and_then(|request| request.clone());
        write.fingerprint = command.fingerprint();
        if let Some(number) = self.repeated(&write) {
            return Ok(number);
        }
        let moment = Moment { seconds: 0, nanos: 0 };
        let command = Bytes::from(Entry { at: moment, edition: 0, command: Some(command) }.encode_to_vec());
        write.bytes = u64::try_from(command.len()).unwrap_or(u64::MAX);
        write.queued_ms = self.now_ms();
        let (writes, bytes) = (self.open_writes().count(), self.open_writes().map(|(_, it)| it.bytes).sum());
        if writes >= self.limits.writes || write.bytes > self.limits.bytes.saturating_sub(bytes) {
            return Err(Trouble::Full { writes, bytes });
        }
        let number = self.last + 1;
        self.put(number, write, vec![(key(b'c', number), Some(command))])?;
        Ok(number)
    }

    /// Partitions for which something waits.
    pub(super) fn places(&self) -> BTreeSet<(u32, u32)> {
        self.open_writes().map(|(_, write)| (write.hub, write.partition)).collect()
    }

    /// Starts of a partition that may have been carried out.
    pub(super) fn undecided_starts(&self, place: (u32, u32)) -> Vec<(u64, Write)> {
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

    /// The next write of a partition, of another instance than those that are `begun`. From now on it may have been
    /// carried out.
    pub(super) fn begin(&mut self, place: (u32, u32), begun: &[Attempt]) -> Result<Option<Attempt>, Trouble> {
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
        let lost = || Trouble::File(format!("the command of write {number} is missing"));
        let tables = self.tables.as_ref().ok_or_else(lost)?;
        let stored = tables.get(&key(b'c', number)).map_err(file)?.ok_or_else(lost)?;
        let command = Entry::decode(stored).ok().and_then(|entry| entry.command).ok_or_else(lost)?;
        Ok(Some(Attempt { number, instance, command, is_first }))
    }

    /// A write was surely not carried out, and is sent when its partition is led. `false`: there is none.
    pub(super) fn retry(&mut self, number: u64) -> Result<bool, Trouble> {
        let is_there = self.change(number, |write| write.unsure_ms = None)?;
        self.unmeasured.remove(&number);
        Ok(is_there)
    }

    /// An attempt may have succeeded, also if a person has decided otherwise while it was under way.
    pub(super) fn doubt(&mut self, number: u64) -> Result<(), Trouble> {
        if self.writes.get(&number).is_some_and(|write| write.unsure_ms.is_none()) {
            // It was too old to be repeated when the person was asked.
            self.change(number, |write| write.unsure_ms = Some(0))?;
        }
        Ok(())
    }

    /// A person has found that out. It is not said of an attempt that may still be under way.
    pub(super) fn decide(&mut self, number: u64) -> Result<bool, Trouble> {
        match self.writes.get(&number).map(|write| write.standing(self.now_ms())) {
            Some(WriteStatus::Undecided) => self.retry(number),
            Some(WriteStatus::Waiting) => Ok(true),
            Some(WriteStatus::Ended(_)) | None => Ok(false),
        }
    }

    /// A write waits no more. `false`: there is none that does.
    pub(super) fn end(&mut self, number: u64, ended: Ended, refused: String) -> Result<bool, Trouble> {
        self.change(number, |write| {
            if ended == Ended::Refused {
                // Only so many are kept, and their callers have gone away content.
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

    /// No write of a partition waits any more.
    pub(super) fn refuse_all(&mut self, place: (u32, u32), why: &str) -> Result<(), Trouble> {
        let of_place = self.open_writes().filter(|(_, write)| (write.hub, write.partition) == place);
        let numbers: Vec<u64> = of_place.map(|(number, _)| number).collect();
        numbers.into_iter().try_for_each(|number| self.end(number, Ended::Refused, why.to_owned()).map(drop))
    }

    fn change(&mut self, number: u64, how: impl FnOnce(&mut Write)) -> Result<bool, Trouble> {
        let open = self.writes.get(&number).filter(|write| write.ended.is_none());
        let Some(mut write) = open.cloned() else { return Ok(false) };
        how(&mut write);
        let (mut more, mut oldest) = (Vec::new(), None);
        if write.ended.is_some() {
            more.push((key(b'c', number), None));
            let ended = || self.writes.iter().filter(|(_, write)| write.ended.is_some());
            // Refusals last: their callers were told that the write is queued, and have yet to hear of it.
            // But they have no more than half of the room for themselves, or nothing else could be looked up.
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

    /// Writes a row and others with it, durably. After a failure the file is not touched again.
    fn put(&mut self, number: u64, write: Write, more: Vec<(Bytes, Option<Bytes>)>) -> Result<(), Trouble> {
        if let Some(trouble) = &self.trouble {
            return Err(trouble.clone());
        }
        if self.tables.is_none() {
            self.read()?;
        }
        let lost = || Trouble::File("the queue is not open".to_owned());
        let tables = self.tables.as_ref().ok_or_else(lost)?;
        if number > self.last {
            // No start would find a new write. Those that wait are still sent, for as long as this process lives.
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
            Err(error) => return Err(self.trouble.insert(file(error)).clone()),
        }
        self.last = last;
        self.writes.insert(number, write);
        Ok(())
    }
}

/// `c` and a number: a command; `w` and a number: the rest of that write.
fn key(room: u8, number: u64) -> Bytes {
    [&[room][..], &number.to_be_bytes()].concat().into()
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

        /// The process is killed and starts again.
        fn reopen(&self, store: Store) -> Store {
            let mut store = self.reopen_unheard(store);
            store.trust_clock();
            store
        }

        /// The same, and no seed has said yet what time it is.
        fn reopen_unheard(&self, store: Store) -> Store {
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

    /// The next write, as `instance name`; it is left as if the process died while it was sent.
    fn next(store: &mut Store) -> Option<String> {
        let Attempt { instance, command, .. } = store.begin(PLACE, &[]).expect("the disk works")?;
        let Command::RaiseEvent(event) = command else { panic!("an event") };
        Some(format!("{instance} {}", event.name))
    }

    fn standings(store: &Store) -> Vec<WriteStatus> {
        store.list().into_iter().map(|(.., standing)| standing).collect()
    }

    #[test]
    fn a_file_that_was_moved_away_takes_no_new_write_and_what_waits_is_sent() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        world.disk.rename(&store.path, Path::new("data/old")).expect("it is there");
        assert!(matches!(store.push(write("b"), event("two")), Err(Trouble::File(_))));
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
    }

    #[test]
    fn a_file_that_falls_back_by_a_commit_has_the_last_write() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        world.disk.halt();
        drop(store);
        world.disk.restart(Restart::PowerCut);
        // Which of redb's two commit slots counts.
        assert!(world.disk.flip_bit(&Path::new("data").join(FILE), 9, 0));
        assert_eq!(next(&mut world.open(9)).as_deref(), Some("a one"));
    }

    #[test]
    fn what_was_queued_is_there_after_a_power_cut_and_goes_out_in_order() {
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
    fn a_repeat_with_the_same_key_is_not_queued_again() {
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
        assert_eq!(store.push(write("a"), keyed("two")), Ok(3), "it was not carried out");
        world.clock.advance(Duration::from_secs(REQUEST_WINDOW_SECONDS));
        assert_eq!(store.push(write("a"), keyed("one")), Ok(4), "the key is free again");
        let Command::RaiseEvent(same) = keyed("one") else { panic!("it is an event") };
        let other = Command::RaiseEvent(RaiseEvent { input: Some("2".to_owned()), ..same });
        assert_eq!(store.push(write("a"), other), Ok(5), "its partition will refuse it, for all to see");
    }

    #[test]
    fn a_full_queue_refuses_and_takes_more_when_something_has_left() {
        let world = World::new();
        let mut store = world.open(2);
        let large = event(&"x".repeat(1_000));
        assert!(matches!(store.push(write("a"), large), Err(Trouble::Full { writes: 0, .. })));
        for _ in 0..2 {
            store.push(write("a"), event("one")).expect("there is room");
        }
        assert!(matches!(store.push(write("a"), event("one")), Err(Trouble::Full { writes: 2, .. })));
        assert_eq!(store.end(1, Ended::Dropped, String::new()), Ok(true));
        assert_eq!(store.push(write("a"), event("one")), Ok(3));
    }

    #[test]
    fn what_may_have_happened_too_long_ago_waits_for_a_person_and_holds_up_its_instance_alone() {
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
    fn an_attempt_that_was_in_vain_does_not_count_and_one_before_it_does() {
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
    fn a_clock_that_is_set_back_makes_no_attempt_younger() {
        let world = World::new();
        let mut store = world.open(9);
        store.push(write("a"), event("one")).expect("there is room");
        assert!(next(&mut store).is_some());
        world.clock.jump_wall(Duration::from_secs(900_000));
        world.clock.advance(Duration::from_millis(KNOWN_MS));
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
        let mut store = world.reopen(store);
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
        store.keep_doubts().expect("the disk works");
        world.clock.jump_wall(Duration::from_secs(1_000_001));
        assert_eq!(standings(&store), [WriteStatus::Undecided], "the clock has reached the attempt");
    }

    #[test]
    fn a_clock_that_stood_still_while_the_node_was_off_makes_no_attempt_younger() {
        let world = World::new();
        let mut store = world.open(9);
        for (instance, name) in [("a", "one"), ("a", "two"), ("b", "three")] {
            store.push(write(instance), event(name)).expect("there is room");
        }
        assert_eq!(next(&mut store).as_deref(), Some("a one"));
        let mut store = world.reopen_unheard(store);
        assert_eq!(next(&mut store).as_deref(), Some("b three"));
        // The seeds say that an hour has passed, and fall silent.
        world.clock.jump_wall(Duration::from_secs(1_003_600));
        store.trust_clock();
        world.clock.jump_wall(Duration::from_secs(1_000_000));
        assert_eq!(standings(&store)[0], WriteStatus::Undecided);
    }

    #[test]
    fn nobody_can_say_of_an_attempt_under_way_that_it_was_in_vain() {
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
    fn a_refusal_is_remembered_however_many_writes_are_done_before_and_after() {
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
        let unknown = Err(crate::partition::messages::Unavailable::Unknown);
        assert_eq!(crate::node::queued::sending::settle(&mut store, 1, false, unknown), Ok(false));
        assert_eq!(standings(&store), [WriteStatus::Undecided]);
    }

    #[test]
    fn old_refusals_leave_room_for_what_came_of_new_writes() {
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
