//! Keeps a standby's tables on this node, in `DATA_DIR/standby`.
//!
//! They advance only when the catalog leader asks, so they stand still between a final cut and the promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use archive::Error;
use archive::link::{LinkStore, Record, StandbyCut};
use archive::stage::Meter;
use archive::stage::standby::Standby;
use engine::catalog::backup::{LinkRow, Transferred};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use futures_util::future::join_all;
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use prost::Message;
use tokio::time::timeout;

use crate::backup::{BackupService, off_runtime, sources};

const CALL: NodeCall<Call, Report> = NodeCall::protobuf(Service::StandbyStager);
/// A longer task continues, and a later call finds it finished.
const TASK_WAIT: Duration = Duration::from_secs(10);
const STATUS_WAIT: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Message)]
struct Call {
    #[prost(string, tag = "1")]
    hub: String,
    #[prost(string, tag = "2")]
    url: String,
    #[prost(uint32, tag = "3")]
    reserved: u32,
    #[prost(string, tag = "4")]
    archive: String,
    /// The lineage that the tables are named for.
    #[prost(uint64, tag = "5")]
    lineage: u64,
    /// The cluster whose heartbeat to read.
    #[prost(string, tag = "6")]
    owner: String,
    #[prost(oneof = "Task", tags = "7, 8, 9, 10")]
    task: Option<Task>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Task {
    /// Only returns the last report.
    #[prost(message, tag = "7")]
    Status(()),
    #[prost(message, tag = "8")]
    Follow(()),
    /// Follows to the end of the archive, and verifies the cut.
    #[prost(message, tag = "9")]
    Finish(()),
    #[prost(message, tag = "10")]
    Promote(StandbyCut),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Report {
    /// Absent while the node has no tables.
    #[prost(message, optional, tag = "1")]
    cut: Option<StandbyCut>,
    /// Whether this call's task got as far as the archive allows.
    #[prost(bool, tag = "2")]
    pub(super) is_done: bool,
    /// See [`OperationError::record`].
    #[prost(string, tag = "3")]
    pub(super) error: String,
    /// The download of a running task.
    #[prost(message, required, tag = "4")]
    pub(super) transferred: Transferred,
}

/// The furthest cut that any node holds.
pub(super) fn best_cut(reports: &BTreeMap<u64, Report>) -> Option<StandbyCut> {
    let cuts = reports.values().filter_map(|report| report.cut.as_ref());
    cuts.max_by_key(|cut| (cut.indexes.iter().sum::<u64>(), cut.complete_through())).cloned()
}

#[derive(Debug, Default)]
struct Stager {
    /// The tables, with the suffix of their file names.
    tables: Arc<tokio::sync::Mutex<Option<(String, Standby)>>>,
    status: Mutex<Status>,
}

#[derive(Debug, Default)]
struct Status {
    hub: String,
    suffix: String,
    report: Report,
    meter: Arc<Meter>,
}

impl Stager {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_report(&self, call: &Call) -> Report {
        let status = self.status();
        let report = if status.suffix == call.suffix() { status.report.clone() } else { Report::default() };
        Report { is_done: false, transferred: status.meter.read(), ..report }
    }
}

/// By reserved hub id.
#[derive(Debug, Default)]
pub(super) struct Stagers(Mutex<BTreeMap<u32, Arc<Stager>>>);

impl Stagers {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u32, Arc<Stager>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    pub(super) fn clear(&self) {
        self.all().clear();
    }
}

impl Call {
    /// A hash, because the archive id comes from the store and must not shape a path.
    fn suffix(&self) -> String {
        let hash = blake3::hash(format!("{} {}", self.archive, self.lineage).as_bytes());
        format!("{:.16}.redb", hash.to_hex().as_str())
    }
}

impl BackupService {
    /// Runs a task on each of the standby's nodes. Returns the reports that arrive in time, by node.
    pub(super) async fn call_stagers(
        &self,
        row: &LinkRow,
        record: &Record,
        task: Task,
    ) -> BTreeMap<u64, Report> {
        let wait = if task == Task::Status(()) { STATUS_WAIT } else { TASK_WAIT };
        let call = Call {
            hub: row.hub.clone(),
            url: row.url.clone(),
            reserved: row.reserved,
            archive: record.archive.clone(),
            lineage: if let Task::Promote(cut) = &task { cut.adopted.lineage } else { record.next_lineage() },
            owner: record.owner.cluster.clone(),
            task: Some(task),
        };
        let calls = row.nodes.iter().map(|node| CALL.call(self.node.gateway(), NodeId(*node), &call, wait));
        let reports = join_all(calls).await;
        row.nodes.iter().zip(reports).filter_map(|(node, report)| Some((*node, report?))).collect()
    }

    pub(super) async fn serve_stagers(&self) {
        CALL.serve(self.node.gateway(), |call| self.answer_stager_call(call)).await;
    }

    async fn answer_stager_call(&self, call: Call) -> Report {
        let stager = Arc::clone(self.links.stagers.all().entry(call.reserved).or_default());
        match self.run_stager_task(&stager, &call).await {
            Ok(Some(report)) => report,
            Ok(None) => stager.last_report(&call),
            Err(error) => Report { error: error.record(), ..stager.last_report(&call) },
        }
    }

    /// `None` if there is nothing to run, or an earlier task is still running.
    async fn run_stager_task(&self, stager: &Stager, call: &Call) -> Result<Option<Report>, OperationError> {
        let Some(task) = call.task.clone().filter(|task| *task != Task::Status(())) else { return Ok(None) };
        let wait_max = if stager.last_report(call).cut.is_some() { STATUS_WAIT } else { Duration::ZERO };
        let Ok(mut tables) = timeout(wait_max, Arc::clone(&stager.tables).lock_owned()).await else {
            return Ok(None);
        };
        let (bucket, suffix, lineage) = (self.stores.bucket(&call.url)?, call.suffix(), call.lineage);
        if tables.as_ref().is_none_or(|(open, _)| *open != suffix) {
            let (archive, _) = bucket.open(&call.archive).await?;
            let paths = self.standby_paths(call, archive.partitions);
            let standby = Standby::new(archive, Arc::clone(&self.node.platform().disk), paths);
            *tables = Some((suffix.clone(), standby));
            self.remove_standby_files(call.reserved, Some(&suffix));
        }
        let heartbeat = LinkStore::new(bucket.clone(), &call.hub).heartbeat(&call.owner).await?;
        let targets = self.founding_paths(call, tables.as_ref().map_or(0, |(_, it)| it.archive.partitions));
        let (meter, now) = (Arc::clone(&stager.status().meter), self.now());
        let work = async move || {
            // After a panic or a cancellation the tables are opened again, as after a crash.
            let Some((suffix, mut standby)) = tables.take() else { return Report::default() };
            standby.archive.bucket = bucket;
            let outcome = if let Task::Promote(cut) = &task {
                report(standby.promote(cut, &targets, &meter).await.map(|()| None), None)
            } else {
                let is_final = task == Task::Finish(());
                let advanced = standby.advance(heartbeat.as_ref(), is_final, now, &meter).await;
                report(standby.cut(lineage, is_final), advanced.err())
            };
            *tables = Some((suffix, standby));
            outcome
        };
        let report = off_runtime(work).await;
        *stager.status() =
            Status { hub: call.hub.clone(), suffix, report: report.clone(), meter: Arc::default() };
        Ok(Some(report))
    }

    fn standby_dir(&self) -> PathBuf {
        self.node.config().node.data_dir.join("standby")
    }

    fn founding_paths(&self, call: &Call, partitions: u32) -> Vec<PathBuf> {
        let path = |it| self.node.staged_path(HubId(call.reserved), PartitionId(it), Lineage(call.lineage));
        (0..partitions).map(path).collect()
    }

    /// A table file records its name up to the first dot, so that part is already the final one.
    fn standby_paths(&self, call: &Call, partitions: u32) -> Vec<PathBuf> {
        let moved = |path: PathBuf| {
            self.standby_dir().join(path.file_name().unwrap_or_default()).with_extension(call.suffix())
        };
        self.founding_paths(call, partitions).into_iter().map(moved).collect()
    }

    /// Each file in the standby directory, with its reserved hub id.
    fn standby_files(&self) -> Vec<(u32, PathBuf)> {
        let files = self.node.platform().disk.list(&self.standby_dir()).unwrap_or_default();
        let with_id = |path: PathBuf| {
            let id = path.file_name()?.to_str()?.strip_prefix("hub-")?.split('-').next()?.parse().ok()?;
            Some((id, path))
        };
        files.into_iter().filter_map(with_id).collect()
    }

    fn remove_standby_files(&self, reserved: u32, kept_suffix: Option<&str>) {
        for (id, path) in self.standby_files() {
            if id == reserved && kept_suffix.is_none_or(|suffix| !path.to_string_lossy().ends_with(suffix)) {
                // A later survey tries again.
                drop(self.node.platform().disk.remove(&path));
            }
        }
    }

    /// The reserved hub ids for which this node has files or state.
    pub(super) fn standby_copies(&self) -> BTreeSet<u32> {
        let mut ids: BTreeSet<u32> = self.standby_files().into_iter().map(|(id, _)| id).collect();
        ids.extend(self.links.stagers.all().keys().copied());
        ids
    }

    /// `present` must have been read before `links`, or a copy that was just assigned would be removed.
    pub(super) fn remove_obsolete_copies(&self, mut present: BTreeSet<u32>, links: &[LinkRow]) {
        let me = self.node.gateway().me().0;
        present.retain(|id| !links.iter().any(|row| row.reserved == *id && row.nodes.contains(&me)));
        for id in present {
            let stager = self.links.stagers.all().get(&id).cloned().unwrap_or_default();
            let Ok(mut tables) = stager.tables.try_lock() else { continue };
            *tables = None;
            self.links.stagers.all().remove(&id);
            self.remove_standby_files(id, None);
            // This node finished its promotion too late to become a first voter.
            let hub = stager.status().hub.clone();
            if links.iter().any(|row| row.hub == hub && row.reserved == 0 && !row.nodes.contains(&me)) {
                sources::remove_staged(&self.node, |name| name.starts_with(&format!("hub-{id}-")));
            }
        }
    }
}

/// Tables that stopped at damage in the archive are as far as they can get, and a failover may use them.
fn report(cut: Result<Option<StandbyCut>, Error>, stopped: Option<Error>) -> Report {
    let is_final = |error: &Error| error.is_damage() || matches!(error, Error::NoRestorePoint(_));
    let is_done = cut.is_ok() && stopped.as_ref().is_none_or(is_final);
    let error = stopped.or_else(|| cut.as_ref().err().cloned());
    let error = error.map(|error| OperationError::from(error).record()).unwrap_or_default();
    Report { cut: cut.ok().flatten(), is_done, error, transferred: Transferred::default() }
}
