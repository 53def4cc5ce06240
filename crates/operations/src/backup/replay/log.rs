//! Reads spans of a hub's archives, and reports the parts that the store does not hold.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::Omission;
use archive::history::{Cause, Histories, Record};
use archive::restarts::Restart;
use archive::stage::Meter;
use archive::stage::salvage::{LogScan, is_continuation, kept_through};
use archive::{Archive, Error, Timeline, link, show_time};
use engine::catalog::HubView;
use engine::catalog::backup::{Origin, RestoreJob, RestoreStage};
use engine::catalog::recovery::RecoveryJob;
use engine::id::LogId;
use engine::partition::command::Entry;
use engine::partition::maintenance::{Barrier, FROZEN_RESTORED, FROZEN_SUPERSEDED};
use engine::recovery::Loss;
use engine::time::Timestamp;
use futures_util::future::LocalBoxFuture;
use procedures::OperationError;

use super::ancestry::{Ancestry, Bound, Span, founding_records};
use super::moves::Moves;
use super::span_reader::{Ends, SpanReader};
use crate::backup::caveats::Caveats;
use crate::backup::{BackupService, LOCATION_WAIT, manage};

/// How long a running hub has to upload its pending entries.
const FLUSH_WAIT: Duration = Duration::from_secs(30);
/// How long two stores have to show that their logs connect.
const CONTINUATION_WAIT: Duration = Duration::from_secs(30);

/// An archived command that is not applied yet.
pub(in crate::backup) struct Logged<'a> {
    pub(in crate::backup) archive: &'a str,
    pub(in crate::backup) partition: u32,
    pub(in crate::backup) id: LogId,
    pub(in crate::backup) entry: Entry,
}

/// Receives the commands of each partition in order, on a thread that may block.
pub(in crate::backup) trait Visitor: Send + 'static {
    /// Must apply the command to `scan`.
    fn visit<'a>(
        &'a mut self,
        logged: Logged<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>>;
}

/// What a read has learned about its spans.
#[derive(Debug, Default)]
pub(in crate::backup) struct Coverage {
    pub(in crate::backup) unknown: Vec<Omission>,
    /// The last archive is complete through this time.
    pub(super) through: Timestamp,
    /// The archives of restored hubs that were replaced before their first thaw.
    pub(super) unused: Vec<String>,
    /// The archives that an older disk may have continued within their span.
    pub(super) restarted: Vec<Restarted>,
    /// Those of each archive.
    pub(super) caveats: Vec<Caveats>,
}

/// An archive that an older disk may have continued.
#[derive(Debug)]
pub(super) struct Restarted {
    pub(super) archive: String,
    /// A time before that.
    pub(super) exact_through: Timestamp,
    /// The first restart after that time that its leaders have recorded.
    pub(super) recorded: Option<Restart>,
}

/// The archives of one hub.
pub(in crate::backup) struct HubLog<'a> {
    service: &'a BackupService,
    meter: Arc<Meter>,
    url: String,
    /// All hubs of the cluster, including soft-deleted ones.
    hubs: Vec<HubView>,
    /// The ids of the restores that have replaced a hub.
    restores: Vec<u32>,
    pub(super) ancestry: Ancestry,
    /// The hub's own archive. A hub without a backup has a name that no archive has.
    pub(super) current: String,
    /// Why the location from which the hub was restored cannot be read.
    unread_source: Option<String>,
    moves: Moves,
    /// By archive, its [predecessor](Self::predecessor). Only a gap can still change, so none is remembered.
    continuations: Mutex<BTreeMap<String, Archive>>,
    /// The archives that a recovery has closed.
    recovered: Vec<String>,
    /// The archived entries that a recovery may or may not have kept.
    pub(super) uncertain: Vec<Uncertain>,
}

/// Entries of one partition in an archive.
#[derive(Clone)]
pub(super) struct Uncertain {
    pub(super) archive: String,
    /// The archive that the recovery has started.
    pub(super) child: String,
    pub(super) partition: u32,
    pub(super) indexes: RangeInclusive<u64>,
}

impl BackupService {
    /// Reads a hub's history at `url`, by default its own location. The catalog adds what the records lack.
    pub(in crate::backup) async fn hub_log(
        &self,
        name: &str,
        url: Option<&str>,
        meter: &Arc<Meter>,
    ) -> Result<HubLog<'_>, OperationError> {
        let catalog = self.node.catalog();
        let (hubs, backups, recoveries) =
            (catalog.hubs().await?, catalog.backups().await?, catalog.recoveries().await?);
        let view = hubs.iter().find(|it| it.name == name);
        let (own, origin) =
            (view.map(|it| &it.backup).filter(|it| it.is_enabled()), view.and_then(|it| it.origin.as_ref()));
        let url = url.or(own.map(|it| &*it.url)).or(origin.map(|it| &*it.url)).unwrap_or_default().to_owned();
        let current = own.map_or_else(|| format!("of {name}"), |it| it.archive.clone());
        let (mut records, mut moves) = (Vec::<Record>::new(), Moves::default());
        if !url.is_empty() {
            let histories = Histories::load(&self.stores.bucket(&url)?, name).await?;
            let history = histories.of_archive(&current).or_else(|| histories.of_archive(&origin?.archive));
            if let Some(history) = history {
                records = founding_records(&history.records);
                moves = Box::pin(self.stores.join_moves(&url, history, &mut records)).await;
            }
        }
        if records.iter().all(|it| it.archive != current) {
            records.push(Record { archive: current.clone(), ..Record::default() });
        }
        let writer = |archive: &str| {
            hubs.iter().find(|it| it.backup.archive == archive).or(view.filter(|_| archive == current))
        };
        // A hub that was replaced while the store was down may have no record. Nor has a takeover that never ran.
        for job in backups.restores.iter().rev().filter(|it| it.stage() == RestoreStage::Done) {
            if let Some(old) = hubs.iter().find(|it| it.id.0 == job.replaces && it.backup.is_enabled())
                && !(job.unarchived.is_empty() && old.origin.as_ref().is_some_and(|it| it.supersedes))
                && records.iter().all(|it| it.archive != old.backup.archive)
                && let Some(at) =
                    records.iter().position(|it| writer(&it.archive).is_some_and(|it| it.id.0 == job.id))
            {
                records.insert(at, Record { archive: old.backup.archive.clone(), ..Record::default() });
            }
        }
        for record in &mut records {
            if let Some(hub) = writer(&record.archive).filter(|_| record.parent.is_empty()) {
                add_parent(record, hub, &recoveries);
            }
        }
        let done = backups.restores.iter().filter(|it| it.stage() == RestoreStage::Done).map(|it| it.id);
        let restores = done.chain(records.iter().map(|it| it.hub_id)).collect();
        let (meter, mut ancestry) = (Arc::clone(meter), Ancestry(records));
        let connection = Box::pin(self.connect_source(name, (&ancestry, &moves), &current, &hubs)).await;
        let unread_source = connection.map(|record| ancestry.0.extend(record)).err();
        let closing = recoveries.iter().filter(|it| it.has_founded());
        let mut log = HubLog {
            service: self,
            meter,
            url,
            hubs,
            restores,
            ancestry,
            current,
            unread_source,
            moves,
            continuations: Mutex::default(),
            recovered: closing.map(|it| it.backup.archive.clone()).collect(),
            uncertain: Vec::new(),
        };
        Box::pin(log.refine_recoveries(&recoveries)).await?;
        Ok(log)
    }

    /// Finds how much of these archives a hub contains that was restored from another location, which may be gone.
    async fn connect_source(
        &self,
        name: &str,
        (ancestry, moves): (&Ancestry, &Moves),
        current: &str,
        hubs: &[HubView],
    ) -> Result<Option<Record>, String> {
        let root = ancestry.root(current);
        let is_elsewhere = ancestry.0.len() > 1 && ancestry.0.iter().all(|it| it.archive != root);
        let origin = origin_with(hubs, &root);
        let Some(Origin { url, .. }) = origin.filter(|_| is_elsewhere) else { return Ok(None) };
        if let Some(why) = moves.unread.get(url) {
            return Err(format!("{url} cannot be read: {why}"));
        }
        let connect = async {
            let histories = self.stores.histories(url, name).await?;
            let Some(history) = histories.of_archive(&root) else {
                // The source had another name, unless the store has lost it.
                self.stores.bucket(url)?.open(&root).await?;
                return Ok::<_, OperationError>(None);
            };
            Ok(ancestry.connect(&root, &Ancestry(founding_records(&history.records))))
        };
        match tokio::time::timeout(LOCATION_WAIT, Box::pin(connect)).await {
            Ok(connection) => connection.map_err(|why| format!("{url} cannot be read: {why}")),
            Err(_) => Err(format!("{url} did not respond within {LOCATION_WAIT:?}")),
        }
    }
}

/// The restore that has read this archive.
fn origin_with<'a>(hubs: &'a [HubView], archive: &str) -> Option<&'a Origin> {
    hubs.iter().find_map(|it| it.origin.as_ref().filter(|it| it.archive == archive))
}

/// Completes a derived or unwritten record from the hub's last lossy recovery, or else from its restore.
fn add_parent(record: &mut Record, hub: &HubView, recoveries: &[RecoveryJob]) {
    let mut jobs = recoveries
        .iter()
        .filter(|it| it.hub == hub.id.0 && it.has_founded() && it.loss() != Loss::Impossible);
    if let Some(job) = jobs.rfind(|it| it.backup.is_enabled() && it.backup.archive != record.archive) {
        record.add_recovery(job);
    } else if let Some(origin) = hub.origin.clone() {
        (record.parent, record.cut) = (origin.archive, origin.cut);
    }
}

/// `None` if the archive has no such cut.
async fn cut(archive: &Archive, at: Option<Timestamp>) -> Result<Option<archive::Cut>, Error> {
    match async { Timeline::load(archive).await?.cut(at).await }.await {
        Err(error) if error.is_damage() || matches!(error, Error::NoRestorePoint(_)) => Ok(None),
        found => found.map(Some),
    }
}

impl HubLog<'_> {
    /// Sets what each recovery has really kept of its parent archive, and notes what is unknown.
    async fn refine_recoveries(&mut self, recoveries: &[RecoveryJob]) -> Result<(), OperationError> {
        for at in 0..self.ancestry.0.len() {
            let Record { archive: child, parent, mut recovered, mut tails, .. } = self.ancestry.0[at].clone();
            let jobs = recoveries.iter().filter(|it| it.has_founded() && it.backup.archive == parent);
            if jobs.map(RecoveryJob::loss).max() == Some(Loss::Impossible) {
                recovered.clear();
            }
            tails.retain(|partition, last| recovered.get(partition).is_some_and(|it| *it < last.index));
            if !tails.is_empty()
                && let Ok((archive, _)) = self.open_in(self.location(&parent), &parent).await?
            {
                for (partition, last) in tails {
                    let kept = kept_through(&archive, partition, recovered[&partition], last);
                    let (certain, possible) = Box::pin(kept).await?;
                    recovered.insert(partition, certain);
                    let (archive, child, indexes) = (parent.clone(), child.clone(), certain + 1..=possible);
                    self.uncertain.push(Uncertain { archive, child, partition, indexes });
                }
            }
            self.ancestry.0[at].recovered = recovered;
        }
        Ok(())
    }

    /// Why the hub may contain requests of an archive although no record says so. A replay would repeat them.
    pub(super) fn unknown_overlap(&self, archive: &str) -> Option<String> {
        let why = self.unread_source.as_ref()?;
        (self.ancestry.root(archive) != self.ancestry.root(&self.current)).then(|| {
            format!(
                "it is unknown how much of archive {archive} the hub contains, because its source {why}. Retry later, \
                 or add --again to risk repeating requests"
            )
        })
    }

    fn location(&self, archive: &str) -> &str {
        self.moves.locations.get(archive).unwrap_or(&self.url)
    }

    /// An archive and its start time. The inner error says that it has expired or is damaged.
    async fn open_in(
        &self,
        url: &str,
        id: &str,
    ) -> Result<Result<(Archive, Timestamp), Error>, OperationError> {
        match self.service.stores.bucket(url)?.open(id).await {
            Err(error) if !error.is_damage() => Err(error.into()),
            opened => Ok(opened.map(|(archive, descriptor)| (archive, descriptor.started.into()))),
        }
    }

    /// The same in the archive's own location, or else in that from which it was restored.
    async fn open(&self, id: &str) -> Result<Result<(Archive, Timestamp), Error>, OperationError> {
        match (self.open_in(self.location(id), id).await?, origin_with(&self.hubs, id)) {
            (Err(Error::Missing(_)), Some(origin)) => self.open_in(&origin.url, id).await,
            (opened, _) => Ok(opened),
        }
    }

    /// The hub's own past since a time. Also returns when its backup began, if that was later.
    pub(in crate::backup) async fn kept_since(
        &self,
        since: Timestamp,
    ) -> Result<(Vec<Span>, Option<Timestamp>), OperationError> {
        let (mut spans, mut began) = (self.ancestry.leading_to(&self.current), None);
        for at in (0..spans.len()).rev() {
            let Ok((archive, started)) = self.open(&spans[at].archive).await? else { continue };
            began = Some(started);
            if started <= since {
                let newest = cut(&archive, None).await?.map_or(since, |it| it.at);
                if let Some(cut) = cut(&archive, Some(since.min(newest))).await? {
                    spans[at].after = Bound::at(&cut.points);
                } else if at > 0 && Box::pin(self.predecessor(&archive.id)).await.is_some() {
                    // The partitions move after the new archive has started.
                    continue;
                }
                return Ok((spans.split_off(at), None));
            }
        }
        Ok((spans, began))
    }

    /// Visits the commands of `spans` through `until`, after their hubs have uploaded what they can.
    pub(in crate::backup) async fn read<V: Visitor>(
        &self,
        spans: &[Span],
        until: Option<Timestamp>,
        visitor: V,
    ) -> Result<(V, Coverage), OperationError> {
        let (mut visitor, mut coverage) = (visitor, Coverage::default());
        for span in spans {
            let is_flushed = Box::pin(self.flush(span)).await;
            // Before the read, because the last entries may still be on their way.
            let is_continued = Box::pin(self.is_continued(&span.archive)).await;
            let archive = match self.open(&span.archive).await? {
                Ok((archive, _)) => archive,
                Err(why) => {
                    let problem = format!("archive {} has expired or is damaged: {why}", span.archive);
                    coverage.unknown.push(Omission { problem, remedy: None });
                    continue;
                }
            };
            coverage.unknown.extend(self.unread_history(&span.archive));
            coverage.through = Box::pin(cut(&archive, None)).await?.map_or(Timestamp::ZERO, |it| it.at);
            let caveats = Caveats::load(&archive).await?;
            coverage.caveats.push(caveats.clone());
            let earlier = Box::pin(self.predecessors(&span.archive)).await?;
            let follows_gap = self.moves.arrivals.contains_key(&span.archive) && earlier.is_empty();
            let moved = (is_continued && span.through == Bound::END).then(|| self.service.now());
            let times = |at| self.ancestry.restore_times(&span.archive, at);
            let reader = SpanReader {
                archive: archive.clone(),
                earlier,
                span: span.clone(),
                restarts: caveats.restarts.clone(),
                is_handed_over: self.is_handed_over(&span.archive),
                until,
                start: times(&span.after).min(),
                end: [until, times(&span.through).max(), moved].into_iter().flatten().min(),
                expects_thaw: self.ancestry.may_start_late(&span.archive, &self.current) || follows_gap,
                scratch: self.service.scratch(),
                meter: Arc::clone(&self.meter),
            };
            let work = async move || reader.read(&mut visitor).await.map(|ends| (visitor, ends));
            let (returned, Ends { gaps, freezes, before_restart }) =
                self.service.stores.staging(&archive, work).await?;
            visitor = returned;
            coverage.unknown.extend(gaps.into_iter().map(|problem| Omission { problem, remedy: None }));
            coverage.restarted.extend(before_restart.into_iter().min().map(|at| Restarted {
                archive: span.archive.clone(),
                exact_through: at,
                recorded: caveats.restarts.into_iter().find(|it| it.to > at),
            }));
            let is_final = freezes.iter().all(|reasons| reasons.iter().any(|it| self.is_final(it)));
            if !is_final && !is_continued {
                let is_covered = is_flushed || until.is_some_and(|until| until <= coverage.through);
                coverage
                    .unknown
                    .extend((!is_covered).then(|| self.open_end(&span.archive, coverage.through)));
            } else if !freezes.is_empty()
                && freezes.iter().all(|it| it.iter().any(|it| it == FROZEN_RESTORED))
            {
                coverage.unused.push(span.archive.clone());
            }
        }
        Ok((visitor, coverage))
    }

    /// The archive from which the backup has moved to `arrival`, if the stores show that no entry is missing between them.
    async fn predecessor(&self, arrival: &str) -> Option<Archive> {
        let known = || self.continuations.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(earlier) = known().get(arrival) {
            return Some(earlier.clone());
        }
        let check = async {
            let (earlier, _) = self.open(self.moves.arrivals.get(arrival)?).await.ok()?.ok()?;
            let (later, _) = self.open(arrival).await.ok()?.ok()?;
            is_continuation(&earlier, &later).await.ok()?.then_some(earlier)
        };
        let earlier = tokio::time::timeout(CONTINUATION_WAIT, Box::pin(check)).await.ok()??;
        known().insert(arrival.to_owned(), earlier.clone());
        Some(earlier)
    }

    /// The [predecessors](Self::predecessor) of an archive, newest first, as far as one that has a restore point.
    async fn predecessors(&self, archive: &str) -> Result<Vec<Archive>, Error> {
        let mut found = Vec::<Archive>::new();
        while let Some(earlier) = self.predecessor(found.last().map_or(archive, |it| &it.id)).await {
            let is_restorable = cut(&earlier, None).await?.is_some();
            found.push(earlier);
            if is_restorable {
                break;
            }
        }
        Ok(found)
    }

    /// The archive that a move has started after this one.
    pub(super) fn successor(&self, archive: &str) -> Option<&String> {
        self.moves.arrivals.iter().find(|(_, left)| *left == archive).map(|(arrival, _)| arrival)
    }

    /// See [`Ancestry::rolled_back`]. A branch that was rolled back includes its moves.
    pub(super) fn rolled_back(&self, unused: &[String]) -> Option<Vec<Span>> {
        self.ancestry.rolled_back(&self.current, unused).map(|it| self.with_successors(it))
    }

    /// Adds the archives in which the spans that reach their end continue, unless the hub descends from them.
    pub(super) fn with_successors(&self, mut spans: Vec<Span>) -> Vec<Span> {
        let (kept, mut at) = (self.ancestry.leading_to(&self.current), 0);
        while let Some(span) = spans.get(at) {
            at += 1;
            if let Some(next) = self.successor(&span.archive).filter(|_| span.through == Bound::END)
                && spans.iter().chain(&kept).all(|it| it.archive != *next)
            {
                spans.insert(at, Span::rest(next, Bound::START));
            }
        }
        spans
    }

    /// Whether a move has ended an archive, and the next one begins where it ends.
    async fn is_continued(&self, archive: &str) -> bool {
        match self.successor(archive) {
            Some(arrival) => self.predecessor(arrival).await.is_some(),
            None => false,
        }
    }

    /// Whether a partition accepts no request after a freeze with this reason.
    fn is_final(&self, reason: &str) -> bool {
        reason == FROZEN_SUPERSEDED
            || link::frozen_by(reason).is_some()
            || RestoreJob::frozen_by(reason).is_some_and(|id| self.restores.contains(&id))
    }

    /// Whether another cluster has taken the hub over from this archive's.
    fn is_handed_over(&self, archive: &str) -> bool {
        let mut later = self.ancestry.0.iter().skip_while(|it| it.archive != archive).skip(1);
        later.find(|it| it.cause() != Cause::Abandoned).is_some_and(|it| it.cause().is_transfer())
    }

    fn writer(&self, archive: &str) -> Option<&HubView> {
        self.hubs.iter().find(|it| it.backup.is_enabled() && it.backup.archive == archive)
    }

    /// Whether a hub of this cluster writes the archive, and has now uploaded everything.
    async fn flush(&self, span: &Span) -> bool {
        let Some(writer) = self.writer(&span.archive).filter(|it| it.deleted.is_none()) else { return false };
        let Ok((view, hub)) = self.service.node.current_hub(&writer.name).await else { return false };
        let upload = manage::archive_barrier(&view, &hub, Barrier::default());
        matches!(tokio::time::timeout(FLUSH_WAIT, Box::pin(upload)).await, Ok(Ok(_)))
    }

    /// Reports a source archive whose history, which names the archives after it, could not be read.
    fn unread_history(&self, archive: &str) -> Option<Omission> {
        let (url, why) = self.moves.unread.get_key_value(&origin_with(&self.hubs, archive)?.url)?;
        let problem = format!("{url} may hold more archives, but its history cannot be read: {why}");
        Some(Omission { problem, remedy: None })
    }

    fn open_end(&self, archive: &str, through: Timestamp) -> Omission {
        let after = if through == Timestamp::ZERO { "its last entry".to_owned() } else { show_time(through) };
        let mut problem =
            format!("archive {archive} may lack requests that its hub acknowledged after {after}");
        problem.extend(self.moves.describe_end(archive).map(|it| format!("; {it}")));
        let is_closed = self.recovered.iter().any(|it| it == archive);
        problem.extend(is_closed.then_some("; a recovery then closed it"));
        let remedy = self.writer(archive).and_then(|HubView { name, deleted, .. }| {
            problem += &match is_closed {
                true => {
                    format!(", so no replay can list them. Task hub {name:?} has the state that survived")
                }
                false => {
                    format!("; task hub {name:?} still has them, so repeat this command once it can upload")
                }
            };
            match deleted {
                Some(_) => Some(format!("outlast hub undelete {name}")),
                None => (!is_closed).then(|| format!("outlast backup status {name}")),
            }
        });
        Omission { problem, remedy }
    }
}
