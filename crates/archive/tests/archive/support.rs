//! A store in memory, and partitions that write archives into it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use archive::objects::{Descriptor, Frontier, Head, LogEntry, Mark};
use archive::stage::stage_hub;
use archive::{Archive, Bucket, Error, ListPage, Listed, Meter, Store, Timeline, writer};
use bytes::Bytes;
use engine::catalog::CreateHub;
use engine::catalog::backup::BACKUP_SINCE;
use engine::id::{InstanceId, LogId};
use engine::partition::command::{Command, Entry, RaiseEpoch, ReceiveMessages, StartOrchestration};
use engine::partition::maintenance::{ArchiveProgress, Barrier, Maintain, Operation};
use engine::partition::view;
use engine::rows::{Needs, WorkingSet};
use engine::time::{StoredTimestamp, Timestamp};
use futures_util::FutureExt;
use platform::Disk;
use platform::fault::SimDisk;
use prost::Message;
use storage::tables::snapshot::Rows;
use storage::tables::{Applied, Batch, Durability, Options, Tables};

/// A reader that needs more requests is in an endless loop.
const REQUESTS_MAX: u64 = 5_000;
const PAGE_OBJECTS: usize = 3;

pub(crate) type Objects = BTreeMap<String, Bytes>;

#[derive(Debug, Default)]
pub(crate) struct MemoryStore {
    objects: Mutex<Objects>,
    pub(crate) requests: AtomicU64,
    ignores_create_only: bool,
}

impl MemoryStore {
    pub(crate) fn with(objects: Objects) -> Arc<Self> {
        Arc::new(Self { objects: Mutex::new(objects), ..Self::default() })
    }

    pub(crate) fn without_create_only() -> Arc<Self> {
        Arc::new(Self { ignores_create_only: true, ..Self::default() })
    }

    pub(crate) fn objects(&self) -> MutexGuard<'_, Objects> {
        assert!(self.requests.fetch_add(1, Ordering::Relaxed) < REQUESTS_MAX, "the reader does not end");
        self.objects.lock().unwrap()
    }

    pub(crate) fn bucket(self: &Arc<Self>) -> Bucket {
        Bucket { store: self.clone(), cluster_version: BACKUP_SINCE }
    }

    /// Stages the cut at a second, or the newest. Returns each partition's log index and state digest.
    pub(crate) fn restore(self: &Arc<Self>, second: Option<i64>) -> Result<Vec<(u64, u64)>, Error> {
        let (archive, _) = wait(self.bucket().open("a"))?;
        restore(&archive, second)
    }

    /// The restorable ranges in seconds, rounded down.
    pub(crate) fn ranges(self: &Arc<Self>) -> Result<Vec<(i64, i64)>, Error> {
        let ranges = wait(wait(Timeline::load(&wait(self.bucket().open("a"))?.0))?.ranges())?;
        Ok(ranges.iter().map(|range| (range.from.seconds(), range.to.seconds())).collect())
    }
}

#[async_trait::async_trait]
impl Store for MemoryStore {
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        Ok(self.objects().get(path).cloned())
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.objects().insert(path.to_owned(), bytes);
        Ok(())
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        let is_refused = self.objects().contains_key(path) && !self.ignores_create_only;
        if is_refused { Ok(false) } else { self.put(path, bytes).await.map(|()| true) }
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        let (prefix, objects) = (format!("{folder}/"), self.objects());
        let listed = objects.range(format!("{prefix}{after}\0")..).map_while(|(path, bytes)| {
            Some(Listed { name: path.strip_prefix(&prefix)?.to_owned(), bytes: bytes.len() as u64 })
        });
        Ok(ListPage::first(PAGE_OBJECTS, listed))
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.objects().remove(path);
        Ok(())
    }
}

/// [`MemoryStore::restore`] with an archive whose findings the caller can see.
pub(crate) fn restore(archive: &Archive, second: Option<i64>) -> Result<Vec<(u64, u64)>, Error> {
    let cut = wait(wait(Timeline::load(archive))?.cut(second.map(time)))?;
    let (paths, mut states) = (vec![PathBuf::from("/staged/table.redb"); cut.points.len()], Vec::new());
    wait(stage_hub(
        (archive, &cut.points),
        (&disk(), &paths),
        &Meter::default(),
        async |partition, table| {
            states.push((cut.points[partition.0 as usize].index, table.view(view::meta)?.digest));
            Ok(())
        },
    ))?;
    Ok(states)
}

pub(crate) fn wait<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("the store answers at once")
}

pub(crate) fn time(second: i64) -> Timestamp {
    Timestamp::new(second, 0)
}

pub(crate) fn segment_path(partition: u32, first: u64) -> String {
    format!("data/a/1/{partition}/log/{first:020}")
}

pub(crate) fn disk() -> Arc<dyn Disk> {
    Arc::new(SimDisk::new(1))
}

/// Runs a view or applies an entry on a working set that is the whole state, so that whatever it lacks is absent.
pub(crate) fn in_memory<T>(rows: &mut WorkingSet, run: impl Fn(&mut WorkingSet) -> Result<T, Needs>) -> T {
    loop {
        let needs = match run(rows) {
            Ok(value) => return value,
            Err(needs) => needs,
        };
        needs.keys.iter().for_each(|key| rows.load(key.clone(), None).expect("nothing is decoded"));
        needs.ranges.iter().for_each(|range| rows.load_range(range, Vec::new()).expect("nothing is decoded"));
    }
}

/// A partition's only replica.
pub(crate) struct Leader {
    pub(crate) archive: Archive,
    partition: u32,
    rows: WorkingSet,
    pub(crate) pending: Vec<LogEntry>,
    pub(crate) progress: ArchiveProgress,
    pub(crate) tail: Option<archive::objects::Extent>,
    /// Shared by the leaders of one copy of the cluster. `None` writes the objects of release 0.1.0.
    frontier: Option<Arc<Mutex<Frontier>>>,
    /// The state digest by log index.
    pub(crate) digests: BTreeMap<u64, u64>,
}

impl Leader {
    /// The last log index and its state digest.
    pub(crate) fn state(&self) -> (u64, u64) {
        view::meta(&self.rows).map_or((0, 0), |meta| (meta.applied.index, meta.digest))
    }

    pub(crate) fn commit(&mut self, second: i64, command: Command) -> &mut Self {
        let entry = Entry { at: time(second).into(), cluster_version: BACKUP_SINCE, command: Some(command) };
        let id = LogId { term: 1, index: self.state().0 + 1 };
        in_memory(&mut self.rows, |rows| engine::partition::try_apply(rows, id, &entry));
        self.pending.push(LogEntry { term: 1, data: entry.encode_to_vec().into() });
        self.digests.insert(id.index, self.state().1);
        self
    }

    /// Commits two entries: the start of an orchestration, and a barrier with the state digest.
    pub(crate) fn work(&mut self, second: i64) -> &mut Self {
        let index = self.state().0;
        let is_local = |id: &String| {
            InstanceId::parse(id).unwrap().partition(self.archive.partitions).0 == self.partition
        };
        let instance = (0..100).map(|number| format!("order-{index}-{number}")).find(is_local).unwrap();
        let (execution, name) = (format!("{index:032x}"), "order".to_owned());
        self.commit(
            second,
            Command::StartOrchestration(StartOrchestration {
                instance,
                execution,
                name,
                ..StartOrchestration::default()
            }),
        );
        let barrier = Maintain {
            digest: Some(self.state().1),
            operation: Some(Operation::Barrier(Barrier::default())),
        };
        self.commit(second, Command::Maintain(barrier))
    }

    /// Commits an entry that depends on `from_index` in the other of two partitions.
    pub(crate) fn receive(&mut self, second: i64, from_index: u64) -> &mut Self {
        let messages = ReceiveMessages {
            from: 1 - self.partition,
            from_lineage: 1,
            to_lineage: 1,
            from_index,
            first: 1,
            messages: Vec::new(),
        };
        self.commit(second, Command::ReceiveMessages(messages))
    }

    /// Drops the pending entries and starts a run of segments after them.
    pub(crate) fn start_run(&mut self, second: i64) -> &mut Self {
        let depends = vec![0; self.archive.partitions as usize];
        self.progress = writer::start_run(&self.progress, self.state().0 + 1, time(second), depends);
        self.pending.clear();
        self
    }

    pub(crate) fn exchange(&self, mark: &Mark) -> Option<Frontier> {
        let mut frontier = self.frontier.as_ref()?.lock().unwrap();
        frontier.marks[self.partition as usize].absorb(mark);
        Some(frontier.clone())
    }

    pub(crate) fn upload(&mut self) -> &mut Self {
        let entries = std::mem::take(&mut self.pending);
        let frontier = self.exchange(&Mark::new(&self.progress, &entries));
        let (progress, tail) = wait(writer::append(
            &self.archive,
            self.partition,
            &self.progress,
            self.tail,
            (entries, frontier),
        ))
        .unwrap();
        (self.progress, self.tail) = (progress, Some(tail));
        self
    }

    pub(crate) fn heartbeat(&mut self, second: i64) -> &mut Self {
        let through = time(second).into();
        let frontier = self.exchange(&Mark { through, ..Mark::new(&self.progress, &[]) });
        let head = Head { index: self.progress.upto, through, frontier };
        wait(writer::put_head(&self.archive, self.partition, head)).unwrap();
        self
    }

    pub(crate) fn snapshot(&mut self) -> &mut Self {
        let tables =
            Arc::new(Tables::open(disk(), Path::new("/live/table.redb"), Options::default()).unwrap());
        let writes =
            self.rows.iter().map(|(key, value)| (key.clone().into_bytes(), Some(value.clone()))).collect();
        let applied = Applied { term: 1, index: self.state().0, ..Applied::default() };
        tables.store(Batch { writes, applied }, Durability::Checkpoint).unwrap();
        let pages = wait(writer::snapshot(&self.archive, self.partition, Rows::of(&tables).unwrap(), 200));
        wait(pages.unwrap().publish(&self.archive, self.partition)).unwrap();
        self
    }
}

/// A hub whose partitions each have entries 1 to 3 and a snapshot in the archive, as of second 10.
pub(crate) fn hub<const N: usize>() -> (Arc<MemoryStore>, [Leader; N]) {
    let (store, partitions) = (MemoryStore::with(Objects::new()), u32::try_from(N).unwrap());
    let hub = CreateHub { name: "orders".to_owned(), partitions, ..CreateHub::default() };
    let descriptor = Descriptor {
        archive: "a".to_owned(),
        cluster: "c".to_owned(),
        lineage: 1,
        hub,
        started: time(10).into(),
        keep_days: 7,
        recovered_lineage: 0,
        founding: None,
        fences: Vec::new(),
        interval_ms: 0,
        subscriptions: None,
    };
    wait(archive::history::describe(&store.bucket(), descriptor)).unwrap();
    let leaders = std::array::from_fn(|partition| {
        let (archive, partition) =
            (wait(store.bucket().open("a")).unwrap().0, u32::try_from(partition).unwrap());
        let mut leader = Leader {
            archive,
            partition,
            rows: WorkingSet::new(),
            pending: Vec::new(),
            progress: ArchiveProgress::default(),
            tail: None,
            frontier: None,
            digests: BTreeMap::new(),
        };
        let epoch = RaiseEpoch { lineage: 1, lease: 1, partition, partitions, ..RaiseEpoch::default() };
        leader.start_run(10).commit(10, Command::RaiseEpoch(epoch)).work(10).upload().snapshot();
        leader
    });
    (store, leaders)
}

/// Two partitions that depend on each other, with segments at 1, 4, 6 and 9, restorable from second 10 to 50.
pub(crate) fn sample() -> (Arc<MemoryStore>, [Leader; 2]) {
    let (store, mut leaders) = hub();
    for leader in &mut leaders {
        leader.work(20).upload().receive(30, 5).work(30).upload().work(40).upload().heartbeat(50);
    }
    (store, leaders)
}

/// Starts a process with these leaders, which knows only their recorded progress.
pub(crate) fn restart(leaders: &mut [Leader; 2], second: i64) {
    let marks = leaders.iter().map(|it| Mark::new(&it.progress, &[])).collect();
    let frontier = Arc::new(Mutex::new(Frontier { marks, origin: time(second).into() }));
    for leader in leaders {
        leader.frontier = Some(Arc::clone(&frontier));
    }
}

/// Two copies of a [`hub`] on one archive.
pub(crate) fn copies() -> (Arc<MemoryStore>, [Leader; 2], [Leader; 2]) {
    let ((store, mut original), (_, mut clone)) = (hub::<2>(), hub::<2>());
    for leader in &mut clone {
        leader.archive = original[0].archive.clone();
    }
    restart(&mut original, 11);
    restart(&mut clone, 12);
    (store, original, clone)
}

/// Writes the marker with which cluster versions 5 and 6 record that two clusters may have written since `at`.
pub(crate) fn mark_forked(archive: &Archive, at: Timestamp) {
    let path = format!("data/{}/forks/{}-{}", archive.id, at.seconds(), at.nanos());
    wait(archive.bucket.put(&path, &StoredTimestamp::from(at))).unwrap();
}
