//! Keeps a standby's tables on this node, in `DATA_DIR/standby`.
//!
//! They advance only when the catalog leader asks, so they stand still between a final cut and the promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use archive::link::{Heartbeat, LinkStore, Record, StandbyCut};
use archive::objects::Descriptor;
use archive::stage::standby::{Standby, TableSet, Upstream, has_passed};
use archive::{Archive, Bucket, Error, Meter};
use engine::catalog::backup::{LinkRow, Transferred};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::time::Timestamp;
use futures_util::future::join_all;
use node::Node;
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use prost::Message;
use runtime::observe::codes;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::backup::{ObjectStores, off_runtime, sources};

const CALL: NodeCall<Call, Report> = NodeCall::protobuf(Service::StandbyStager);
/// A longer task continues, and a later call finds it finished.
const TASK_WAIT: Duration = Duration::from_secs(10);
const STATUS_WAIT: Duration = Duration::from_secs(2);
const INTERRUPT_EVERY: Duration = Duration::from_millis(50);
/// How often the hub's definition is read, which a promotion without the store needs.
const DESCRIBE_EVERY: Duration = Duration::from_secs(20);
/// A heartbeat of this age has probably been replaced.
const HEARTBEAT_DUE: Duration = Duration::from_millis(1_050);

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
    #[prost(oneof = "Task", tags = "7, 8, 9, 10, 11")]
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
    /// Stops following, and verifies the cut without the store.
    #[prost(message, tag = "11")]
    Inspect(()),
}

#[derive(Clone, PartialEq, Message)]
#[expect(clippy::struct_excessive_bools, reason = "a wire format")]
pub(super) struct Report {
    /// Absent while the node has no tables of the call's archive.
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
    /// The archive of the node's tables. It is an earlier one while they are being replaced.
    #[prost(message, optional, tag = "5")]
    pub(super) descriptor: Option<Descriptor>,
    /// Their cut in that archive.
    #[prost(message, optional, tag = "6")]
    pub(super) held: Option<StandbyCut>,
    /// Whether the last task has not compared them with the archive, as after a restart.
    #[prost(bool, tag = "7")]
    is_unchecked: bool,
    /// See [`Standby::is_owner_ahead`].
    #[prost(bool, tag = "8")]
    is_owner_ahead: bool,
}

impl Report {
    /// Whether the node has tables of the call's archive, and nothing stops them.
    pub(super) fn is_following(&self) -> bool {
        self.cut.is_some() && self.error.is_empty() && !self.is_unchecked
    }
}

/// The newest tables that any node holds, even if their archive was replaced.
pub(super) fn best_copy(reports: &BTreeMap<u64, Report>) -> Option<(Descriptor, StandbyCut)> {
    let copies = reports.values().filter_map(|it| it.descriptor.clone().zip(it.held.clone()));
    copies.max_by_key(|(archive, cut)| {
        let started = Timestamp::from(archive.started);
        (cut.adopted.lineage, started, cut.indexes.iter().sum::<u64>(), cut.complete_through())
    })
}

/// The error of the first node that reports one.
pub(super) fn first_error(reports: &BTreeMap<u64, Report>) -> Option<OperationError> {
    reports.values().find_map(|it| OperationError::recorded(&it.error))
}

/// The furthest cut that any node holds.
pub(super) fn best_cut(reports: &BTreeMap<u64, Report>) -> Option<StandbyCut> {
    let cuts = reports.values().filter_map(|report| report.cut.as_ref());
    cuts.max_by_key(|cut| (cut.indexes.iter().sum::<u64>(), cut.complete_through())).cloned()
}

/// A node that was down may not have seen that the owner's clock is ahead, so those that have seen it limit its times.
///
/// One that has stopped following cannot see a correction, and does not limit one that follows.
fn cap_times(mut reports: BTreeMap<u64, Report>) -> BTreeMap<u64, Report> {
    let is_any_following = reports.values().any(Report::is_following);
    let warned = reports.values().filter(|it| it.is_owner_ahead && (it.is_following() || !is_any_following));
    if let Some(limit) = warned.filter_map(|it| it.held.as_ref()).map(StandbyCut::complete_through).max() {
        let others = reports.values_mut().filter(|it| !it.is_owner_ahead);
        for at in others.flat_map(|it| it.cut.iter_mut().chain(&mut it.held)).flat_map(|it| &mut it.through) {
            *at = limit.min((*at).into()).into();
        }
    }
    reports
}

#[derive(Debug, Default)]
struct Stager {
    tables: Arc<tokio::sync::Mutex<Option<Tables>>>,
    status: Mutex<Status>,
    /// Cancels a task that follows the archive, and may be waiting for a store that is gone.
    interrupt: Notify,
}

#[derive(Debug)]
struct Tables {
    standby: Standby,
    /// The last descriptor and the last heartbeat in the store, each with the time at which it was read.
    descriptor: (Descriptor, Timestamp),
    heartbeat: (Heartbeat, Timestamp),
    /// See [`Upstream::arrived_after`].
    arrived_after: Timestamp,
    /// The files that were kept when all others were last removed.
    kept: Vec<String>,
}

#[derive(Debug, Default)]
struct Status {
    /// Empty before the first task.
    hub: String,
    report: Report,
    meter: Arc<Meter>,
}

impl Stager {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_report(&self) -> Report {
        let status = self.status();
        Report { is_done: false, transferred: status.meter.read(), ..status.report.clone() }
    }

    fn publish(&self, call: &Call, report: Report) -> Report {
        *self.status() = Status { hub: call.hub.clone(), report: report.clone(), meter: Arc::default() };
        report
    }
}

impl Call {
    /// A hash, because the archive id comes from the store and must not shape a path.
    fn suffix(&self) -> String {
        let hash = blake3::hash(format!("{} {}", self.archive, self.lineage).as_bytes());
        format!("{:.16}.redb", hash.to_hex().as_str())
    }
}

/// Runs a task on each of the standby's nodes. Returns the reports that arrive in time, by node.
pub(super) async fn call_stagers(
    node: &Node,
    row: &LinkRow,
    record: &Record,
    task: Task,
) -> BTreeMap<u64, Report> {
    let wait = if task == Task::Status(()) { STATUS_WAIT } else { TASK_WAIT };
    call_stagers_within(node, row, record, task, wait).await
}

pub(super) async fn call_stagers_within(
    node: &Node,
    row: &LinkRow,
    record: &Record,
    task: Task,
    wait: Duration,
) -> BTreeMap<u64, Report> {
    let call = Call {
        hub: row.hub.clone(),
        url: row.url.clone(),
        reserved: row.reserved,
        archive: record.archive.clone(),
        lineage: if let Task::Promote(cut) = &task { cut.adopted.lineage } else { record.next_lineage() },
        owner: record.owner.cluster.clone(),
        task: Some(task),
    };
    let calls = row.nodes.iter().map(|id| CALL.call(node.gateway(), NodeId(*id), &call, wait));
    let reports = join_all(calls).await;
    cap_times(row.nodes.iter().zip(reports).filter_map(|(node, report)| Some((*node, report?))).collect())
}

/// The standby tables on this node.
#[derive(Debug)]
pub(in crate::backup) struct Stagers {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    /// By reserved hub id.
    all: Mutex<BTreeMap<u32, Arc<Stager>>>,
}

impl Stagers {
    pub(super) fn new(stores: &Arc<ObjectStores>) -> Self {
        Self { node: Arc::clone(stores.node()), stores: Arc::clone(stores), all: Mutex::default() }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<u32, Arc<Stager>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    pub(in crate::backup) fn close_tables(&self) {
        self.all().clear();
    }

    pub(super) async fn serve_stagers(self: &Arc<Self>) {
        CALL.serve(self.node.gateway(), |call| self.answer_stager_call(call)).await;
    }

    async fn answer_stager_call(self: &Arc<Self>, call: Call) -> Report {
        let stager = Arc::clone(self.all().entry(call.reserved).or_default());
        let report = self.run_stager_task(&stager, &call).await.unwrap_or_else(|| stager.last_report());
        let is_current = report.descriptor.as_ref().is_some_and(|it| it.archive == call.archive);
        let cut = report.held.clone().filter(|cut| is_current && cut.adopted.lineage == call.lineage);
        Report { cut, ..report }
    }

    /// `None` if there is nothing to run, or an earlier task is still running.
    async fn run_stager_task(self: &Arc<Self>, stager: &Arc<Stager>, call: &Call) -> Option<Report> {
        let is_first = stager.status().hub.is_empty();
        let wait_max = match call.task.as_ref()? {
            Task::Status(()) if is_first => STATUS_WAIT / 2,
            Task::Status(()) => return None,
            Task::Follow(()) | Task::Finish(()) if stager.last_report().held.is_none() => Duration::ZERO,
            Task::Follow(()) | Task::Finish(()) => STATUS_WAIT,
            Task::Inspect(()) | Task::Promote(_) => TASK_WAIT / 2,
        };
        let interrupt = async {
            // Repeatedly, because other tasks may be ahead in the queue.
            loop {
                stager.interrupt.notify_waiters();
                tokio::time::sleep(INTERRUPT_EVERY).await;
            }
        };
        let is_urgent = matches!(call.task, Some(Task::Inspect(()) | Task::Promote(_)));
        let mut slot = tokio::select! {
            biased;
            slot = timeout(wait_max, Arc::clone(&stager.tables).lock_owned()) => slot.ok()?,
            () = interrupt, if is_urgent => return None,
        };
        let (stagers, stager, call) = (Arc::clone(self), Arc::clone(stager), call.clone());
        let work = async move || {
            // After a panic or a cancellation the tables are opened again, as after a crash.
            let mut tables = slot.take().unwrap_or_else(|| stagers.open_tables(&stager, &call));
            let report = Box::pin(stagers.run_on_tables(&stager, &mut tables, &call)).await;
            *slot = Some(tables);
            report.map(|report| stager.publish(&call, report))
        };
        off_runtime(work).await
    }

    /// Publishes the tables' cut before any request to the store, which may hang.
    fn open_tables(&self, stager: &Stager, call: &Call) -> Tables {
        let mut standby = Standby::new(Arc::clone(&self.node.platform().disk), self.wal_path(call));
        stager.publish(call, self.inspect_tables(&mut standby, false));
        Tables {
            standby,
            descriptor: Default::default(),
            heartbeat: Default::default(),
            arrived_after: Timestamp::ZERO,
            kept: Vec::new(),
        }
    }

    fn inspect_tables(&self, standby: &mut Standby, is_final: bool) -> Report {
        let opened = standby.open(self.node.gateway().cluster_version().get());
        Report { is_unchecked: true, ..report(standby, is_final, opened.map_err(Into::into)) }
    }

    async fn run_on_tables(&self, stager: &Stager, tables: &mut Tables, call: &Call) -> Option<Report> {
        let meter = Arc::clone(&stager.status().meter);
        let is_final = match call.task.as_ref()? {
            Task::Status(()) => return None,
            Task::Inspect(()) => return Some(self.inspect_tables(&mut tables.standby, true)),
            Task::Promote(cut) => {
                let outcome = Box::pin(self.promote_tables(&mut tables.standby, call, cut, &meter)).await;
                return Some(Report {
                    is_done: outcome.is_ok(),
                    ..report(&mut tables.standby, false, outcome)
                });
            }
            Task::Follow(()) => false,
            Task::Finish(()) => true,
        };
        let follow = async {
            let upstream = self.upstream(tables, call).await?;
            let outcome =
                tables.standby.advance(&upstream, is_final, &|| self.node.time().time_of_day(), &meter).await;
            // The standby's heartbeat reports what stops it, so a lost report costs nothing.
            drop(archive::damage::report(&upstream.archive).await);
            outcome.map_err(OperationError::from)
        };
        let outcome = tokio::select! {
            biased;
            () = stager.interrupt.notified() => return None,
            outcome = Box::pin(follow) => outcome,
        };
        if let Some(set) = tables.standby.set().filter(|set| set.files != tables.kept) {
            let mut kept = Vec::from_iter(set.files.iter().map(|name| self.standby_dir().join(name)));
            kept.push(self.wal_path(call));
            self.remove_standby_files(call.reserved, &kept);
            tables.kept.clone_from(&set.files);
        }
        Some(report(&mut tables.standby, is_final, outcome))
    }

    async fn upstream(&self, tables: &mut Tables, call: &Call) -> Result<Upstream, OperationError> {
        let (bucket, now) = (self.stores.bucket(&call.url)?, self.node.time().time_of_day());
        let is_known = tables.descriptor.0.archive == call.archive;
        if !is_known || has_passed(tables.descriptor.1, now, DESCRIBE_EVERY) {
            tables.descriptor = match bucket.open(&call.archive).await {
                Ok((_, descriptor)) => (Box::pin(bucket.with_subscriptions(descriptor)).await?, now),
                // The segments may still be there, and a final cut must include them.
                Err(error) if error.is_damage() => {
                    (held_descriptor(&tables.standby, call).ok_or(error)?, now)
                }
                Err(error) => return Err(error.into()),
            };
        }
        // Reads follow the owner's rhythm. The second condition covers an owner whose clock is ahead.
        let (age, read_at) = (now.since(tables.heartbeat.0.at.into()), tables.heartbeat.1);
        if (HEARTBEAT_DUE..HEARTBEAT_DUE * 3).contains(&age) || has_passed(read_at, now, HEARTBEAT_DUE) {
            let read = LinkStore::new(bucket.clone(), &call.hub).heartbeat(&call.owner).await?;
            let read = read.unwrap_or_default();
            // One that was missing, or is older than the last, may have been written long ago.
            let last = Timestamp::from(tables.heartbeat.0.at);
            if last > Timestamp::ZERO && Timestamp::from(read.at) > last {
                tables.arrived_after = read_at;
            }
            tables.heartbeat = (read, now);
        }
        let heartbeat = Some(tables.heartbeat.0.clone()).filter(|it| it.archive == call.archive);
        let set = self.table_set(call, tables.descriptor.0.clone());
        Ok(Upstream {
            archive: archive_of(&set, bucket),
            set,
            heartbeat: heartbeat.unwrap_or_default(),
            arrived_after: tables.arrived_after,
        })
    }

    async fn promote_tables(
        &self,
        standby: &mut Standby,
        call: &Call,
        cut: &StandbyCut,
        meter: &Meter,
    ) -> Result<(), OperationError> {
        let descriptor = match held_descriptor(standby, call) {
            Some(descriptor) => descriptor,
            None => self.stores.bucket(&call.url)?.open(&call.archive).await?.1,
        };
        let (targets, set) =
            (self.founding_paths(call, descriptor.hub.partitions), self.table_set(call, descriptor));
        let bucket = self.stores.bucket(&call.url).map_err(|why| Error::Unavailable(why.to_string()));
        Ok(standby.promote((&set, bucket.map(|it| archive_of(&set, it))), cut, &targets, meter).await?)
    }

    fn wal_path(&self, call: &Call) -> PathBuf {
        self.standby_dir().join(format!("hub-{}-wal", call.reserved))
    }

    fn standby_dir(&self) -> PathBuf {
        self.node.config().node.data_dir.join("standby")
    }

    fn founding_paths(&self, call: &Call, partitions: u32) -> Vec<PathBuf> {
        let path = |it| {
            self.node.storage().staged_path(HubId(call.reserved), PartitionId(it), Lineage(call.lineage))
        };
        (0..partitions).map(path).collect()
    }

    /// A table file records its name up to the first dot, so that part is already the final one.
    fn table_set(&self, call: &Call, descriptor: Descriptor) -> TableSet {
        let name = |path: PathBuf| {
            path.with_extension(call.suffix()).file_name().unwrap_or_default().to_string_lossy().into_owned()
        };
        let files = self.founding_paths(call, descriptor.hub.partitions).into_iter().map(name).collect();
        TableSet { descriptor, lineage: call.lineage, files }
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

    fn remove_standby_files(&self, reserved: u32, kept: &[PathBuf]) {
        for (id, path) in self.standby_files() {
            if id == reserved && !kept.contains(&path) {
                // A later survey tries again.
                drop(self.node.platform().disk.remove(&path));
            }
        }
    }

    /// The reserved hub ids for which this node has files or state.
    pub(super) fn standby_copies(&self) -> BTreeSet<u32> {
        let mut ids: BTreeSet<u32> = self.standby_files().into_iter().map(|(id, _)| id).collect();
        ids.extend(self.all().keys().copied());
        ids
    }

    /// `present` must have been read before `links`, or a copy that was just assigned would be removed.
    pub(super) fn remove_obsolete_copies(&self, mut present: BTreeSet<u32>, links: &[LinkRow]) {
        let me = self.node.gateway().me().0;
        present.retain(|id| !links.iter().any(|row| row.reserved == *id && row.nodes.contains(&me)));
        for id in present {
            let stager = self.all().get(&id).cloned().unwrap_or_default();
            let Ok(mut tables) = stager.tables.try_lock() else { continue };
            *tables = None;
            self.all().remove(&id);
            self.remove_standby_files(id, &[]);
            // This node finished its promotion too late to become a first voter.
            let hub = stager.status().hub.clone();
            if links.iter().any(|row| row.hub == hub && row.reserved == 0 && !row.nodes.contains(&me)) {
                sources::remove_staged(&self.node, |name| name.starts_with(&format!("hub-{id}-")));
            }
        }
    }
}

/// Tables that stopped at damage in the archive are as far as they can get, and a failover may use them.
fn report(standby: &mut Standby, is_final: bool, outcome: Result<(), OperationError>) -> Report {
    let (cut, stopped) = (standby.cut(is_final), outcome.err());
    let is_done = cut.is_ok() && stopped.as_ref().is_none_or(needs_snapshot);
    let error = stopped.or_else(|| cut.clone().err().map(Into::into)).map(|error| error.record());
    let descriptor = standby.set().map(|set| set.descriptor.clone());
    Report {
        held: cut.ok().flatten(),
        descriptor,
        is_done,
        is_owner_ahead: standby.is_owner_ahead(),
        error: error.unwrap_or_default(),
        ..Report::default()
    }
}

/// Whether only a later snapshot lets a standby continue.
pub(super) fn needs_snapshot(error: &OperationError) -> bool {
    [&codes::BACKUP_DAMAGED, &codes::NO_RESTORE_POINT].contains(&error.code())
}

fn held_descriptor(standby: &Standby, call: &Call) -> Option<Descriptor> {
    standby.set().map(|set| set.descriptor.clone()).filter(|it| it.archive == call.archive)
}

fn archive_of(TableSet { descriptor, .. }: &TableSet, bucket: Bucket) -> Archive {
    Archive::new(bucket, descriptor.archive.clone(), descriptor.lineage, descriptor.hub.partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_seen_the_owners_clock_ahead_limits_the_others_while_it_follows() {
        let at = |second| {
            let cut =
                Some(StandbyCut { through: vec![Timestamp::new(second, 0).into()], ..StandbyCut::default() });
            Report { held: cut.clone(), cut, ..Report::default() }
        };
        for (is_owner_ahead, error, expected) in [(true, "", 20), (false, "", 60), (true, "stopped", 60)] {
            let other = Report { is_owner_ahead, error: error.to_owned(), ..at(20) };
            let cut = best_cut(&cap_times([(1, other), (2, at(60))].into())).unwrap();
            assert_eq!(cut.complete_through().seconds(), expected);
        }
    }
}
