//! Finds the history that a request names, and the archive that holds a time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::history::{Histories, History, Record};
use archive::objects::Descriptor;
use archive::{Archive, Bucket, Error, RestoreRange, Timeline, show_time};
use engine::catalog::backup::RegisterHead;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join_all};
use node::Node;
use procedures::OperationError;

use super::{LocalCatalog, Registers};
use crate::backup::caveats::Caveats;
use crate::backup::{Location, ObjectStores, RestorePoint, Selector};

/// What one location knows about a hub.
#[derive(Debug, Clone)]
pub struct HubHistory {
    /// The location.
    pub url: String,
    /// The hub's own history comes last. Any others are those of earlier hubs with its name.
    pub histories: Histories,
    /// Restricts lookups to this archive.
    pub(in crate::backup) only: Option<String>,
    /// The archive that holds the newest restore point, unless that is the head's.
    pub(in crate::backup) newest: Option<String>,
}

/// Reads what a location knows about a hub.
#[derive(Debug, Clone)]
pub struct HistoryReader {
    pub(in crate::backup) node: Arc<Node>,
    pub(in crate::backup) stores: Arc<ObjectStores>,
    pub(in crate::backup) registers: Registers,
}

impl HistoryReader {
    /// Reads the history of the hub that a selector names.
    pub fn history<'a>(
        &'a self,
        selector: &'a Selector,
    ) -> BoxFuture<'a, Result<HubHistory, OperationError>> {
        Box::pin(async move {
            let (name, catalog) = (&selector.hub, LocalCatalog::read(&self.node).await?);
            let view = catalog.hubs.iter().find(|hub| hub.name == *name);
            let origin = view.and_then(|it| it.origin.as_ref());
            let mut found = Box::pin(self.all_histories(selector, &catalog)).await?;
            if let Some(own) = view.map(|it| &it.backup).filter(|it| it.is_enabled()) {
                let bucket = self.stores.bucket(&found.url)?;
                found.include(&bucket, name, &own.archive).await?;
                let is_starting = view.is_some_and(|it| it.deleted.is_none())
                    && !origin.is_some_and(|it| it.supersedes)
                    && found.histories.of_archive(&own.archive).is_none();
                found.newest = (is_starting && selector.from.is_none()).then(|| own.archive.clone());
            }
            let current =
                view.and_then(|it| catalog.history_of(it, &found.histories)).map(|it| it.id.clone());
            let all =
                (found.histories.all.len() > 1 && found.only.is_none()).then(|| found.histories.all.clone());
            found.narrow(
                &catalog.backups.cluster,
                origin.map_or("", |it| it.archive.as_str()),
                current.as_deref(),
            )?;
            if let Some(all) = all {
                Box::pin(self.follow_return(&mut found, all)).await;
            }
            Ok(found)
        })
    }

    /// A hub that has left a store and returned to it continues in another of its histories, which then comes last.
    async fn follow_return(&self, found: &mut HubHistory, all: Vec<History>) {
        let Some(left) = found.histories.all.last().filter(|it| !it.head().moved_to.is_empty()) else {
            return;
        };
        let start = RegisterHead::writing(&found.url, &left.head().archive);
        let owner = self.registers.find_owner(&left.hub, &start, "").await;
        let owner = owner.filter(|it| it.unread.is_none() && it.head.url == found.url);
        if let Some(next) =
            owner.and_then(|it| all.into_iter().find(|next| next.founding(&it.record.archive).is_some()))
        {
            found.histories.all.retain(|it| it.id != next.id);
            found.histories.all.push(next);
        }
    }

    /// Chooses the location, and reads the histories of all hubs there that have the selector's name.
    pub(super) async fn all_histories(
        &self,
        selector: &Selector,
        catalog: &LocalCatalog,
    ) -> Result<HubHistory, OperationError> {
        let name = &selector.hub;
        let view = catalog.hubs.iter().find(|hub| hub.name == *name);
        let own = view.map(|it| &it.backup).filter(|it| it.is_enabled());
        let origin = view.and_then(|it| it.origin.as_ref());
        let link = catalog.backups.links.iter().find(|it| it.hub == *name);
        let url = (selector.from.as_ref())
            .or(own.map(|it| &it.url))
            .or(link.map(|it| &it.url))
            .or(origin.filter(|it| it.rehearsal).map(|it| &it.url))
            .or(catalog.backups.default.as_ref().map(|it| &it.url))
            .ok_or_else(|| OperationError::Disabled(name.clone()))?;
        let mut url = url.parse::<Location>()?.url().to_owned();
        let mut histories = self.stores.histories(&url, name).await?;
        // Until its takeover, a hub has nothing in its own location.
        if let Some(origin) = origin.filter(|it| it.supersedes && selector.from.is_none())
            && let Some(view) = view.filter(|it| it.deleted.is_none() && origin.taken_url() != url)
            && histories.of_archive(&view.backup.archive).is_none()
            && crate::backup::awaits_takeover(view, &self.node.hubs().current(name).await?.1).await?
        {
            origin.taken_url().clone_into(&mut url);
            histories = self.stores.histories(&url, name).await?;
        }
        self.stores.client(&url)?.forget_key_records();
        Ok(HubHistory { url, histories, only: selector.archive.clone(), newest: None })
    }

    /// See [`Histories::find_lost`]. It checks only the archives that lookups can return.
    pub(in crate::backup) fn find_lost<'a>(
        &'a self,
        found: &'a mut HubHistory,
    ) -> BoxFuture<'a, Result<BTreeMap<String, Error>, OperationError>> {
        Box::pin(async move {
            let (bucket, only) = (self.stores.bucket(&found.url)?, found.only.as_deref());
            let is_wanted = |it: &History, id: &str| !it.is_expired(id) && only.is_none_or(|only| only == id);
            Ok(found.histories.find_lost(&bucket, is_wanted).await?)
        })
    }
}

impl HubHistory {
    /// Adds the archive of a hub that a replacement has renamed, whose descriptor has the former name.
    pub(in crate::backup) async fn include(
        &mut self,
        bucket: &Bucket,
        hub: &str,
        id: &str,
    ) -> Result<(), Error> {
        if self.histories.of_archive(id).is_some() {
            return Ok(());
        }
        let (archive, descriptor) = match bucket.open(id).await {
            Err(Error::Missing(_)) => return Ok(()),
            opened => opened?,
        };
        let (at, cluster) = (descriptor.started, descriptor.cluster.clone());
        let record = Record { at, cluster, archive: id.to_owned(), is_derived: true, ..Record::default() };
        self.histories.all.push(History::new(hub, record));
        self.histories.archives.insert(id.to_owned(), (archive, descriptor));
        Ok(())
    }

    /// Keeps the histories that involve `cluster` or contain `archive`, or else the only one. `current` moves last.
    pub(in crate::backup) fn narrow(
        &mut self,
        cluster: &str,
        archive: &str,
        current: Option<&str>,
    ) -> Result<(), OperationError> {
        let Histories { all, archives, unreadable } = &mut self.histories;
        let is_ours = |it: &History| it.involves(cluster) || it.founding(archive).is_some();
        // A register that points elsewhere may continue in another one here.
        let is_final = |it: &&Record| it.moved_to.is_empty();
        if let Some(only) = &self.only {
            all.retain(|it| it.founding(only).is_some());
            unreadable.retain(|id, _| id == only);
        } else if all.iter().any(is_ours) {
            keep_with_predecessors(all, &is_ours);
        } else if BTreeSet::from_iter(all.iter().map(History::head).filter(is_final).map(|it| &it.cluster))
            .len()
            > 1
        {
            let show = |it: &Record| {
                format!("{} (cluster {}, started {})", it.archive, it.cluster, show_time(it.time()))
            };
            // A takeover records its archive here even if it backs up elsewhere.
            let stored =
                all.iter().flat_map(History::archives).filter(|it| archives.contains_key(&it.archive));
            let choices = Vec::from_iter(stored.map(show)).join(", ");
            return Err(OperationError::RestoreRefused(format!(
                "several clusters back up a hub {:?} to {}; pass --archive with one of {choices}",
                all[0].hub, self.url
            )));
        }
        all.sort_by_key(|it| Some(it.id.as_str()) == current);
        // Without a record, an unreadable descriptor may be that of the hub's newest archive.
        let is_certain = current.is_some() || all.last().is_some_and(|it| !it.head().is_derived);
        let head = all.last().map(|it| &it.head().archive);
        let matters = |id: &String, error: &Error| {
            !is_certain || (Some(id) == head && !error.is_damage()) || self.only.is_some()
        };
        match unreadable.iter().find(|(id, error)| matters(id, error)) {
            Some((_, error)) => Err(error.clone().into()),
            None => Ok(()),
        }
    }

    /// The archives that have not expired: the current one, and then the others, newest first.
    pub fn archives(&self) -> Vec<(Archive, Descriptor)> {
        let mut records = Vec::from_iter(self.histories.all.iter().flat_map(History::archives));
        records.retain(|it| self.only.as_ref().is_none_or(|only| *only == it.archive));
        records.sort_by_key(|it| Reverse((Some(&it.archive) == self.live_at(None), it.time())));
        records.iter().filter_map(|it| self.histories.archives.get(&it.archive).cloned()).collect()
    }

    /// The records in the types of the admin API, oldest first.
    pub fn report(&self) -> Vec<api::BackupHistoryRecord> {
        let records = self.histories.all.iter().flat_map(|it| &it.records).map(|it| {
            let is_branch = !it.parent.is_empty() && it.parent != it.archive;
            api::BackupHistoryRecord {
                at: show_time(it.time()),
                cause: it.cause().name().to_owned(),
                archive: it.archive.clone(),
                cluster: it.cluster.clone(),
                parent: is_branch.then(|| it.parent.clone()),
                restored_to: it.cut_at.map(|at| show_time(at.into())),
                moved_to: Some(it.moved_to.clone()).filter(|it| !it.is_empty()),
            }
        });
        records.collect()
    }

    /// The archive that the hub was writing at a time, or wrote last.
    fn live_at(&self, at: Option<Timestamp>) -> Option<&String> {
        self.only.as_ref().or(match at {
            Some(at) => self.head_at(at).map(|it| &it.archive),
            None => self.newest.as_ref().or(self.histories.all.last().map(|it| &it.head().archive)),
        })
    }

    fn head_at(&self, at: Timestamp) -> Option<&Record> {
        self.histories.all.iter().rev().find_map(|it| it.at(at))
    }

    /// The time from which only its id selects an archive; see [`History::replaced_at`].
    pub(in crate::backup) fn replaced_at(&self, archive: &str) -> Option<Timestamp> {
        self.histories.of_archive(archive).filter(|_| self.only.is_none())?.replaced_at(archive)
    }

    /// The cut at a time, from the archive that was live then, or else from any that covers the time.
    ///
    /// An older archive never stands in for the newest cut, nor for a damaged one. It stands in for its successor only
    /// before that has its first restore point.
    pub fn point(&self, at: Option<Timestamp>) -> BoxFuture<'_, Result<RestorePoint, Error>> {
        Box::pin(async move {
            let (archives, live) = (self.archives(), self.live_at(at));
            if let Some(error) = live.and_then(|id| self.histories.unreadable.get(id)) {
                return Err(error.clone());
            }
            if let Some(opened) = archives.iter().find(|it| Some(&it.0.id) == live) {
                match self.point_in(opened, at).await {
                    Err(Error::NoRestorePoint(_)) if archives.len() > 1 || self.moved_to(at).is_some() => {}
                    found => return found,
                }
            }
            if archives.is_empty() {
                let what =
                    self.only.as_ref().map_or_else(|| "backup".to_owned(), |id| format!("archive {id:?}"));
                return Err(Error::NoRestorePoint(format!("{} holds no {what} of it", self.url)));
            }
            let reads: Vec<_> = archives.iter().map(|it| intact_ranges(&it.0)).collect();
            let mut listed = Vec::from_iter(archives.iter().zip(try_join_all(reads).await?));
            let mut own = listed.iter().filter(|it| Some(&it.0.0.id) == live).flat_map(|it| &it.1);
            let has_begun = own.any(|it| Some(it.from) <= at)
                || at.and_then(|at| self.head_at(at)).is_some_and(|it| it.cause().is_end());
            let covers =
                |ranges: &[RestoreRange]| ranges.iter().any(|it| Some(it.from) <= at && at <= Some(it.to));
            let mut hint = String::new();
            for ((Archive { id, .. }, _), ranges) in &mut listed {
                let Some(end) = self.replaced_at(id).filter(|_| has_begun) else { continue };
                if Some(end) < at && covers(ranges) {
                    hint =
                        format!("; a replaced copy of the hub has that time, and --archive {id} selects it");
                }
                ranges.retain(|it| it.from <= end);
                ranges.iter_mut().for_each(|it| it.to = it.to.min(end));
            }
            if let Some((opened, _)) = listed.iter().find(|it| covers(&it.1)) {
                return self.point_in(opened, at).await;
            }
            let ranges = Vec::from_iter(listed.into_iter().flat_map(|it| it.1));
            Err(Error::NoRestorePoint(self.explain(at, &ranges) + &hint))
        })
    }

    async fn point_in(
        &self,
        opened: &(Archive, Descriptor),
        at: Option<Timestamp>,
    ) -> Result<RestorePoint, Error> {
        let (archive, descriptor) = opened.clone();
        let cut = Timeline::load(&archive).await?.cut(at).await?;
        let mut caveats = Caveats::load(&archive).await?.at(cut.at, at.is_none());
        caveats.replaced = self.replaced_at(&archive.id).filter(|it| Some(*it) < at);
        caveats.moved_to = self.moved_to(None).filter(|_| at.is_none()).cloned();
        Ok(RestorePoint { url: self.url.clone(), archive, descriptor, cut, caveats })
    }

    /// The location in which the hub had continued at a time, or has since.
    pub(in crate::backup) fn moved_to(&self, at: Option<Timestamp>) -> Option<&String> {
        let last = self.histories.all.last().map(|it| &it.head().moved_to);
        self.moved_at(at).or(last.filter(|it| !it.is_empty()))
    }

    fn moved_at(&self, at: Option<Timestamp>) -> Option<&String> {
        Some(&self.head_at(at?)?.moved_to).filter(|it| !it.is_empty())
    }

    fn explain(&self, at: Option<Timestamp>, ranges: &[RestoreRange]) -> String {
        let before = ranges.iter().map(|it| it.to).filter(|to| at.is_none_or(|at| *to < at)).max();
        let after = ranges.iter().map(|it| it.from).filter(|from| at.is_some_and(|at| at < *from)).min();
        // A move after later restore points does not explain this time.
        let moved = if after.is_none() { self.moved_to(at) } else { self.moved_at(at) };
        if let Some(url) = moved {
            let last = before
                .filter(|_| after.is_none())
                .map(|it| format!("its latest restore point here is {}, and ", show_time(it)));
            return format!(
                "{}its backup has moved; pass --from {}",
                last.unwrap_or_default(),
                api::shell_word(url)
            );
        }
        match (before.map(show_time), after.map(show_time)) {
            (Some(before), _) if at.is_none() => {
                let branch = self.histories.all.last().and_then(|it| it.head().cut_at);
                let time = branch.filter(|_| self.newest.is_none()).map_or(before, |it| show_time(it.into()));
                format!(
                    "its newest archive has no restore point; for the state before that archive, pass --at {time}"
                )
            }
            (Some(before), Some(after)) => format!("the backup has a gap from {before} to {after}"),
            (Some(before), None) => format!("the latest restore point is {before}"),
            (None, Some(after)) => format!("the earliest restore point is {after}"),
            (None, None) => "none of its archives has a restore point".to_owned(),
        }
    }
}

/// Keeps our histories, and before them those of the hubs that their founders had under the name until then.
fn keep_with_predecessors(all: &mut Vec<History>, is_ours: &dyn Fn(&History) -> bool) {
    let mut others: Vec<History>;
    (*all, others) = std::mem::take(all).into_iter().partition(|it| is_ours(it));
    let precedes = |earlier: &History, later: &History| {
        let first = &later.records[0];
        earlier.head().cluster == first.cluster && earlier.records[0].time() <= first.time()
    };
    while let Some(index) = others.iter().rposition(|it| all.iter().any(|later| precedes(it, later))) {
        all.insert(0, others.remove(index));
    }
}

async fn intact_ranges(archive: &Archive) -> Result<Vec<RestoreRange>, Error> {
    match async { Timeline::load(archive).await?.ranges().await }.await {
        Err(error) if error.is_damage() => Ok(Vec::new()),
        ranges => ranges,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_new_owner_keeps_the_earlier_hubs_of_the_old_one() {
        let record = |archive: &str, cluster: &str, seconds: u64| Record {
            archive: archive.to_owned(),
            cluster: cluster.to_owned(),
            at: Timestamp::ZERO.plus(Duration::from_secs(seconds)).into(),
            ..Record::default()
        };
        let firsts = [
            record("moved", "east", 2),
            record("earlier", "east", 1),
            record("later", "east", 4),
            record("unrelated", "north", 1),
        ];
        let mut all = Vec::from(firsts.map(|it| History::new("orders", it)));
        all[0].push(record("promoted", "west", 3));
        keep_with_predecessors(&mut all, &|it| it.involves("west"));
        assert_eq!(Vec::from_iter(all.iter().map(|it| it.id.as_str())), ["earlier", "moved"]);
    }
}
