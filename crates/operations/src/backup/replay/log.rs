//! Finds the archives of a hub in all its locations, and how they descend from each other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::history::{Cause, Histories, History, Record, incarnation};
use archive::stage::salvage::is_continuation;
use archive::{Archive, Error, Meter, Timeline};
use engine::catalog::backup::{Origin, RestoreStage};
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{AdminOp, HubView};
use engine::recovery::Loss;
use engine::time::Timestamp;
use futures_util::future::join_all;
use procedures::OperationError;

use super::ancestry::{Ancestry, Bound, Span, founding_records};
use super::audit::last_event;
use super::moves::{Moves, join_moves};
use super::recoveries::{UncertainEntries, add_missed_recoveries};
use crate::backup::history::LocalCatalog;
use crate::backup::{LOCATION_WAIT, ObjectStores};

/// How long two stores have to show that their logs connect.
const CONTINUATION_WAIT: Duration = Duration::from_secs(30);

/// The archives of one hub.
pub(in crate::backup) struct HubLog<'a> {
    pub(super) stores: &'a ObjectStores,
    pub(super) meter: Arc<Meter>,
    url: String,
    /// All hubs of the cluster, including soft-deleted ones.
    pub(super) hubs: Vec<HubView>,
    /// The ids of the restores and resizes that have replaced a hub.
    pub(super) restores: Vec<u32>,
    pub(super) ancestry: Ancestry,
    /// The hub's own archive. A hub without a backup has a name that no archive has.
    pub(super) current: String,
    /// Whether `current` is no later archive of this history: it does not exist, or an unrelated hub writes it.
    is_current_apart: bool,
    /// Why the location from which the hub was restored cannot be read.
    unread_source: Option<String>,
    /// The last archive of a hub whose backup is disabled.
    disabled: Option<String>,
    pub(super) moves: Moves,
    /// By archive, its [predecessor](Self::predecessor). Only a gap can still change, so none is remembered.
    continuations: Mutex<BTreeMap<String, Archive>>,
    /// The archives that a recovery has closed.
    pub(super) recovered: Vec<String>,
    /// The archived entries that a recovery may or may not have kept.
    pub(super) uncertain: Vec<UncertainEntries>,
}

impl<'a> HubLog<'a> {
    /// Reads a hub's history at `url`, by default its own location. The catalog adds what the records lack.
    ///
    /// A former location may know neither the hub's archive nor its source. Its history with `archive` leads to them.
    pub(in crate::backup) async fn load(
        stores: &'a ObjectStores,
        name: &str,
        (url, archive): (Option<&str>, Option<&str>),
        meter: &Arc<Meter>,
    ) -> Result<Self, OperationError> {
        let catalog = LocalCatalog::read(stores.node()).await?;
        let LocalCatalog { hubs, backups, recoveries, .. } = &catalog;
        let view = hubs.iter().find(|it| it.name == name);
        let (own, origin) =
            (view.map(|it| &it.backup).filter(|it| it.is_enabled()), view.and_then(|it| it.origin.as_ref()));
        let url = match (url, view) {
            (None, Some(view)) => Box::pin(last_location(stores, view, &catalog)).await,
            (url, _) => url.unwrap_or_default().to_owned(),
        };
        let current = own.map_or_else(|| format!("of {name}"), |it| it.archive.clone());
        let (mut records, mut moves, mut is_apart) = (Vec::<Record>::new(), Moves::default(), own.is_none());
        if !url.is_empty() {
            let histories = Histories::load(&stores.bucket(&url)?, name).await?;
            let is_former =
                |it: &&History| view.is_some_and(|view| last_own(&it.records, view, &catalog).is_some());
            let history = histories
                .of_archive(&current)
                .or_else(|| histories.all.iter().rfind(is_former).filter(|_| own.is_none()))
                .or_else(|| histories.of_archive(&origin?.archive));
            is_apart |= history.is_none();
            // The store may have missed the record of the last recovery.
            let mut own_jobs =
                recoveries.iter().rev().filter(|it| view.is_some_and(|view| it.hub == view.id.0));
            let closed = || own_jobs.find_map(|it| histories.of_archive(&it.backup.archive));
            if let Some(history) = history.or_else(|| histories.of_archive(archive?)).or_else(closed) {
                records = founding_records(&history.records);
                moves = Box::pin(join_moves(stores, (&url, &histories), history, &mut records)).await;
            }
        }
        let is_unrecorded = records.iter().all(|it| it.archive != current);
        let former = view.filter(|_| own.is_none()).and_then(|it| continue_former(&records, it, &catalog));
        let disabled = former.as_ref().map(|it| it.parent.clone());
        if is_unrecorded {
            records.push(Record { archive: current.clone(), ..former.unwrap_or_default() });
        }
        let writer = |archive: &str| {
            let mut moved = std::iter::successors(Some(&current), |it| moves.arrivals.get(*it));
            let is_own = moved.any(|it| it == archive) || disabled.as_deref() == Some(archive);
            hubs.iter().find(|it| it.backup.archive == archive).or(view.filter(|_| is_own))
        };
        complete_records(&mut records, &catalog, writer);
        for hub in hubs {
            add_missed_recoveries(&mut records, (hub.id.0, &incarnation(hub)), recoveries);
        }
        let done = backups.restores.iter().filter(|it| it.stage() == RestoreStage::Done).map(|it| it.id);
        let restores = done.chain(records.iter().map(|it| it.hub_id)).collect();
        let (meter, mut ancestry) = (Arc::clone(meter), Ancestry::new(records));
        let connection = Box::pin(connect_source(stores, name, (&ancestry, &moves), &current, hubs)).await;
        let unread_source = connection.map(|record| ancestry.0.extend(record)).err();
        let closing = recoveries.iter().filter(|it| it.has_founded());
        let mut log = Self {
            stores,
            meter,
            url,
            hubs: hubs.clone(),
            restores,
            ancestry,
            current,
            is_current_apart: is_apart && is_unrecorded,
            unread_source,
            disabled,
            moves,
            continuations: Mutex::default(),
            recovered: closing.map(|it| it.backup.archive.clone()).collect(),
            uncertain: Vec::new(),
        };
        Box::pin(log.refine_recoveries(recoveries)).await?;
        Ok(log)
    }
}

/// Where a hub is backed up, or the last location that still shows its backup, or else where it was restored from.
async fn last_location(stores: &ObjectStores, hub: &HubView, catalog: &LocalCatalog) -> String {
    if hub.backup.is_enabled() {
        return hub.backup.url.clone();
    }
    let read = |url| tokio::time::timeout(LOCATION_WAIT, Box::pin(stores.histories(url, &hub.name)));
    let reads: Vec<_> = hub.former_locations.iter().map(String::as_str).map(read).collect();
    let has_own = |it: &Histories| it.all.iter().any(|it| last_own(&it.records, hub, catalog).is_some());
    let last = join_all(reads).await.iter().rposition(|it| matches!(it, Ok(Ok(it)) if has_own(it)));
    let own = last.map(|at| &hub.former_locations[at]);
    own.or(hub.origin.as_ref().map(|it| &it.url)).cloned().unwrap_or_default()
}

/// Finds how much of these archives a hub contains that was restored from another location, which may be gone.
async fn connect_source(
    stores: &ObjectStores,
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
        let histories = stores.histories(url, name).await?;
        let Some(history) = histories.of_archive(&root) else {
            // The source had another name, unless the store has lost it.
            stores.bucket(url)?.open(&root).await?;
            return Ok::<_, OperationError>(None);
        };
        Ok(ancestry.connect(&root, &Ancestry::new(founding_records(&history.records))))
    };
    match tokio::time::timeout(LOCATION_WAIT, Box::pin(connect)).await {
        Ok(connection) => connection.map_err(|why| format!("{url} cannot be read: {why}")),
        Err(_) => Err(format!("{url} did not respond within {LOCATION_WAIT:?}")),
    }
}

/// Adds the archives and parents that only the catalog knows. `writer` is the hub that has written an archive.
fn complete_records<'a>(
    records: &mut Vec<Record>,
    LocalCatalog { hubs, backups, recoveries, .. }: &LocalCatalog,
    writer: impl Fn(&str) -> Option<&'a HubView>,
) {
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
    for record in records {
        if let Some(hub) = writer(&record.archive).filter(|_| record.parent.is_empty()) {
            add_parent(record, hub, recoveries);
        }
    }
}

/// The last archive of a hub whose backup is disabled. Only a copy of its cluster writes a later generation, or the
/// archive of another fork.
fn last_own<'a>(records: &'a [Record], hub: &HubView, catalog: &LocalCatalog) -> Option<&'a Record> {
    let is_of_copy = |it: &Record| {
        (1..=it.generation).contains(&hub.backup.generation)
            || (!it.last_commands.is_empty() && !catalog.backups.branches.contains(&it.archive))
    };
    records.iter().rfind(|it| catalog.is_of(it, hub) && !is_of_copy(it))
}

/// A hub whose backup is disabled has all of its last archive, unless a recovery has lost some.
fn continue_former(earlier: &[Record], hub: &HubView, catalog: &LocalCatalog) -> Option<Record> {
    let (former, mut record) = (last_own(earlier, hub, catalog)?, Record::default());
    let is_later = |it: &&RecoveryJob| it.hub == hub.id.0 && it.has_founded() && it.lineage > former.lineage;
    catalog.recoveries.iter().rev().filter(is_later).for_each(|job| record.add_recovery(job));
    Some(Record { parent: former.archive.clone(), ..record })
}

/// The restore that has read this archive.
pub(super) fn origin_with<'a>(hubs: &'a [HubView], archive: &str) -> Option<&'a Origin> {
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
pub(super) async fn cut(archive: &Archive, at: Option<Timestamp>) -> Result<Option<archive::Cut>, Error> {
    match async { Timeline::load(archive).await?.cut(at).await }.await {
        Err(error) if error.is_damage() || matches!(error, Error::NoRestorePoint(_)) => Ok(None),
        found => found.map(Some),
    }
}

impl HubLog<'_> {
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

    /// The same for an archive that the hub may have left by a move whose record is missing.
    pub(super) fn unrecorded_overlap(&self, archive: &str) -> Option<String> {
        let advice = ". Choose a window with --since, or add --again to risk repeating requests";
        self.unrecorded(archive).map(|why| why + advice)
    }

    /// Why the hub may contain any part of an archive, if its history does not rule that out.
    pub(super) fn unrecorded(&self, archive: &str) -> Option<String> {
        let why = format!("no readable record shows how much of archive {archive} the hub contains");
        (!self.ancestry.is_relation_known(archive, &self.current)).then(|| why + &self.unread_locations())
    }

    /// A clause for each of the hub's locations that cannot be read.
    pub(in crate::backup) fn unread_locations(&self) -> String {
        self.moves.unread.iter().map(|(url, why)| format!("; {url} cannot be read: {why}")).collect()
    }

    /// The last archive of a hub whose backup is disabled, and since when only a copy of its cluster can write to it.
    pub(super) async fn disabled_since(
        &self,
        hub: &str,
    ) -> Result<Option<(&str, Timestamp)>, OperationError> {
        let Some(archive) = &self.disabled else { return Ok(None) };
        Ok(last_event(self.stores.node(), AdminOp::DisableBackup, hub, None)
            .await?
            .map(|at| (&**archive, at)))
    }

    pub(super) fn location(&self, archive: &str) -> &str {
        self.moves.locations.get(archive).unwrap_or(&self.url)
    }

    /// An archive and its start time. The inner error says that it has expired or is damaged.
    pub(super) async fn open_in(
        &self,
        url: &str,
        id: &str,
    ) -> Result<Result<(Archive, Timestamp), Error>, OperationError> {
        match self.stores.bucket(url)?.open(id).await {
            Err(error) if !error.is_damage() => Err(error.into()),
            opened => Ok(opened.map(|(archive, descriptor)| (archive, descriptor.started.into()))),
        }
    }

    /// The same in the archive's own location, or else in that from which it was restored.
    pub(super) async fn open(&self, id: &str) -> Result<Result<(Archive, Timestamp), Error>, OperationError> {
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

    /// The span from the last restore point up to `since`, if moves have put that into another archive or location.
    pub(super) async fn span_across_move(
        &self,
        since: Timestamp,
        from: Option<&str>,
    ) -> Result<Option<Span>, OperationError> {
        let is_known = |url: &str| url == self.url || self.moves.locations.values().any(|it| it == url);
        let mut records = self.ancestry.0.iter().filter(|_| from.is_none_or(is_known));
        let live = records.rfind(|it| it.cause() != Cause::Abandoned && it.time() <= since);
        for id in std::iter::successors(live.map(|it| &it.archive), |it| self.moves.arrivals.get(*it)) {
            let Ok((archive, _)) = self.open(id).await? else { break };
            let last = cut(&archive, None).await?.filter(|_| self.successor(id).is_some());
            if let Some(cut) = cut(&archive, Some(last.map_or(since, |it| it.at.min(since)))).await? {
                return Ok(Some(Span::rest(id, Bound::at(&cut.points))));
            }
        }
        Ok(None)
    }

    /// The archive from which the backup has moved to `arrival`, if the stores show that no entry is missing between them.
    pub(super) async fn predecessor(&self, arrival: &str) -> Option<Archive> {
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

    /// Where to start reading a span, and the archives that supply the state there, newest first.
    pub(super) async fn start_of(&self, span: &Span) -> Result<(Bound, Vec<Archive>), OperationError> {
        let Some(fork) = self.ancestry.fork(&span.archive) else {
            return Ok((span.after.clone(), self.predecessors(&span.archive).await?));
        };
        let (start, mut earlier) = (span.after.merge(&Bound::at(&fork.cut), u64::max), Vec::new());
        if start == Bound::at(&fork.cut)
            && fork.cut.iter().all(|it| it.index > 0)
            && let Ok((parent, _)) = self.open(&fork.parent).await?
        {
            earlier = [vec![parent], self.predecessors(&fork.parent).await?].concat();
        }
        Ok((start, earlier))
    }

    /// The archives after the first of a window, without what it or `kept` reaches.
    pub(super) fn later_than(&self, window: &[Span], kept: &[Span]) -> Vec<Span> {
        let mut later = self.ancestry.beyond(&window[0].archive, &[window, kept].concat());
        later.retain(|it| !(self.is_current_apart && it.archive == self.current));
        // A copy that has lost a fork may have been a test.
        let own = self.ancestry.leading_to(&self.current);
        later.retain(|it| {
            self.ancestry.fork(&it.archive).is_none_or(|it| it.cause() != Cause::Abandoned)
                || own.iter().any(|own| own.archive == it.archive)
        });
        later.retain(|it| self.ancestry.is_relation_known(&it.archive, &self.current));
        later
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
}
