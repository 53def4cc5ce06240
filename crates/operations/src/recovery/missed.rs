//! Finds what the backup stores know and the survivors of a cluster recovery do not.

use std::collections::BTreeMap;

use api::{Omission, shell_word};
use archive::history::{Cause, Histories, History, MOVES_MAX, Record, incarnation};
use archive::objects::CatalogSnapshot;
use archive::{Bucket, Timeline, show_time};
use engine::catalog::backup::{Backups, RestoreJob, RestoreStage};
use engine::catalog::recovery::{RecoveryJob, RecoveryStage, Trigger};
use engine::catalog::{CredentialView, HubView};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use procedures::OperationError;

use crate::backup::{LOCATION_WAIT, ObjectStores};

/// Opens the location with a URL.
type Connect<'a> = &'a (dyn Fn(&str) -> Result<Bucket, OperationError> + Sync);

/// The recovered catalog.
pub(crate) struct RecoveredCatalog {
    pub(crate) plan: String,
    /// When the plan was made. Later records are the recovered cluster's own.
    pub(crate) at: Timestamp,
    /// Its last audit event.
    pub(crate) audit_number: u64,
    pub(crate) hubs: Vec<HubView>,
    pub(crate) backups: Backups,
    pub(crate) credentials: Vec<CredentialView>,
    pub(crate) jobs: Vec<RecoveryJob>,
}

/// What the cluster recovery that began `job` has missed. It is empty while the job needs no operator.
pub fn missed<'a>(
    stores: &'a ObjectStores,
    job: &'a RecoveryJob,
) -> BoxFuture<'a, Result<Vec<Omission>, OperationError>> {
    Box::pin(async move {
        if job.is_running() && job.stage() != RecoveryStage::AwaitingDecision {
            return Ok(Vec::new());
        }
        let catalog = stores.node().catalog();
        let jobs = catalog.recoveries().await?;
        // A new plan may have taken over from the cluster recovery's own job.
        let is_first = |it: &&RecoveryJob| {
            it.trigger() == Trigger::Offline
                && it.hub == job.hub
                && it.id <= job.id
                && it.lineages == job.lineages
        };
        let Some(first) = jobs.iter().rfind(is_first).cloned() else { return Ok(Vec::new()) };
        let recovered = RecoveredCatalog {
            plan: first.plan,
            at: first.began.into(),
            audit_number: catalog.cluster_settings().await?.audit_head.map_or(0, |it| it.number),
            hubs: catalog.hubs().await?,
            backups: catalog.backups().await?,
            credentials: catalog.credentials().await?,
            jobs,
        };
        Ok(recovered.missed(&|url| stores.bucket(url)).await)
    })
}

fn omission(problem: String, remedy: String) -> Omission {
    Omission { problem, remedy: Some(remedy) }
}

/// What the locations have shown so far.
#[derive(Default)]
struct Search {
    /// The locations to read. It grows with the moves that their histories record.
    urls: Vec<String>,
    /// By hub name and the location to which its backup has moved: when the archive before the move began.
    moves: BTreeMap<(String, String), Timestamp>,
    /// The lost catalog's backup id, if only the survivors' archives show it.
    lost_id: Option<String>,
    /// The newest snapshot of the lost catalog that is ahead of the recovered one.
    lost_catalog: Option<CatalogSnapshot>,
}

impl Search {
    fn add(&mut self, url: &str) {
        if !url.is_empty() && self.urls.iter().all(|it| it != url) {
            self.urls.push(url.to_owned());
        }
    }

    /// A location that was read before `current` is read again, now for this hub too.
    fn add_move(&mut self, hub: &str, to: &str, after: Timestamp, current: &str) {
        let is_new = self.moves.insert((hub.to_owned(), to.to_owned()), after).is_none();
        if is_new && self.urls.iter().rev().take_while(|it| *it != current).all(|it| it != to) {
            self.urls.push(to.to_owned());
        }
    }
}

/// The location of a missed record.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct RecordLocation<'a> {
    url: &'a str,
    /// Whether a replay finds it by itself: the hub is backed up there, or has moved there.
    is_joined: bool,
    /// A replay from any other location needs a restore point to start from.
    replay_since: Option<Timestamp>,
    lacks_snapshot: bool,
}

async fn first_restore_point(bucket: &Bucket, archive: &str) -> Result<Option<Timestamp>, archive::Error> {
    let ranges = async { Timeline::load(&bucket.open(archive).await?.0).await?.ranges().await };
    match Box::pin(ranges).await {
        Err(error) if error.is_damage() => Ok(None),
        ranges => Ok(ranges?.first().map(|it| it.from)),
    }
}

impl RecoveredCatalog {
    /// Reads every location that the catalog names or that a backup has moved to, and writes to none.
    pub(crate) async fn missed(&self, connect: Connect<'_>) -> Vec<Omission> {
        let (mut search, mut found, mut read) = (Search::default(), Vec::new(), 0);
        for hub in &self.hubs {
            let last = hub.former_locations.last().filter(|_| !hub.backup.is_enabled());
            search.add(last.unwrap_or(&hub.backup.url));
        }
        self.backups.default.iter().for_each(|it| search.add(&it.url));
        let limit = search.urls.len() + MOVES_MAX;
        while let Some(url) = search.urls.get(read).filter(|_| read < limit).cloned() {
            read += 1;
            let missed = Box::pin(self.missed_at(&url, &mut search, connect));
            let missed = match tokio::time::timeout(LOCATION_WAIT, missed).await {
                Ok(missed) => missed.map_err(|why| why.to_string()),
                Err(_) => Err(format!("no response within {LOCATION_WAIT:?}")),
            };
            found.extend(missed.unwrap_or_else(|why| {
                let problem = format!("it is unknown whether {url} holds newer task hubs or archives: {why}");
                vec![Omission { problem, remedy: None }]
            }));
        }
        found.extend(search.lost_catalog.iter().flat_map(|it| self.of_catalog(it, &search.urls)));
        let mut all = Vec::new();
        for omission in found {
            if !all.contains(&omission) {
                all.push(omission);
            }
        }
        all
    }

    async fn missed_at(
        &self,
        url: &str,
        search: &mut Search,
        connect: Connect<'_>,
    ) -> Result<Vec<Omission>, OperationError> {
        let (bucket, mut found) = (connect(url)?, Vec::new());
        let histories = Histories::load_all(&bucket).await?;
        let is_used =
            self.hubs.iter().any(|it| it.backup.url == url) || search.moves.keys().any(|it| it.1 == url);
        if histories.is_empty() && is_used {
            return Err(archive::Error::Unavailable("it holds no archive".to_owned()).into());
        }
        let all: Vec<&History> = histories.values().flat_map(|it| &it.all).collect();
        search.lost_id = self.lost_id(&all).or(search.lost_id.take());
        let cluster = search.lost_id.clone().unwrap_or_else(|| self.backups.cluster.clone());
        for history in all.into_iter().filter(|it| it.involves(&cluster)) {
            let moved_after = search.moves.get(&(history.hub.clone(), url.to_owned())).copied();
            let records = self.missed_records(history, &cluster, moved_after);
            for moved in records.iter().filter(|it| !it.moved_to.is_empty()) {
                let began = history.founding(&moved.archive).unwrap_or(moved).time();
                search.add_move(&history.hub, &moved.moved_to, began, url);
            }
            // A departure from an archive that the survivors have left too only leads to the next location.
            let is_known = moved_after.is_some()
                || self.known(&history.hub).is_some_and(|it| history.founding(it).is_some());
            let Some(last) = records.last().filter(|it| is_known || !it.cause().is_end()) else { continue };
            let has_moved = |hub: &HubView| {
                moved_after.is_some() && history.records.iter().any(|it| it.incarnation == incarnation(hub))
            };
            let is_joined = self.local(&history.hub).is_none_or(|it| it.backup.url == url || has_moved(it));
            let mut place = RecordLocation { url, is_joined, replay_since: None, lacks_snapshot: false };
            if self.kept(&history.hub).is_some() && !is_joined {
                place.replay_since = first_restore_point(&bucket, &last.archive).await?;
            } else if self.kept(&history.hub).is_none()
                && self.local(&history.hub).is_some()
                && let Some((archive, _)) =
                    histories.get(&history.hub).and_then(|it| it.archives.get(&last.archive))
            {
                place.lacks_snapshot = !archive::stage::salvage::has_snapshots(archive).await?;
            }
            found.extend(self.of_record(&place, history, last, &cluster).into_iter().flatten());
        }
        let catalogs = [self.lost_catalog(&bucket, &cluster).await?, search.lost_catalog.take()];
        search.lost_catalog = catalogs.into_iter().flatten().max_by_key(|it| it.audit_number);
        Ok(found)
    }

    /// The lost catalog's backup id. Survivors that never learned it use the plan's id, but their archives show it.
    fn lost_id(&self, histories: &[&History]) -> Option<String> {
        let mut archives = self.jobs.iter().map(|it| &it.backup).chain(self.hubs.iter().map(|it| &it.backup));
        let record = archives.find_map(|config| histories.iter().find_map(|it| it.founding(&config.archive)));
        record.filter(|_| self.backups.cluster == self.plan).map(|it| it.cluster.clone())
    }

    /// The last snapshot of the lost catalog, if it is ahead. The recovered cluster moves it aside when it starts.
    async fn lost_catalog(
        &self,
        bucket: &Bucket,
        cluster: &str,
    ) -> Result<Option<CatalogSnapshot>, archive::Error> {
        let moved = bucket.list("lost-catalogs").await?;
        let newest = moved.into_iter().map(|it| it.name).filter(|it| it.starts_with(&self.plan)).max();
        if let Some(name) = newest {
            return bucket.find(&format!("lost-catalogs/{name}")).await;
        }
        let newest = bucket.catalogs(Some(cluster)).await?.pop();
        Ok(newest.filter(|it| it.audit_number > self.audit_number && Timestamp::from(it.at) < self.at))
    }

    fn restore(&self, name: &str, url: &str, archive: &str) -> String {
        let (hub, url, archive) = (shell_word(name), shell_word(url), shell_word(archive));
        let target = match self.local(name) {
            None => format!("--as {hub}"),
            Some(local) if local.deleted.is_some() => format!("--as {:.44}-restored", local.name),
            Some(_) => "--replace".to_owned(),
        };
        format!("outlast hub restore {hub} --from {url} --archive {archive} {target}")
    }

    /// A problem whose remedy is a restore, after the step that a linked hub needs first.
    fn offer_restore(&self, problem: String, name: &str, url: &str, archive: &str) -> Vec<Omission> {
        let is_linked = self.local(name).is_some_and(|hub| {
            hub.deleted.is_none()
                && (hub.backup.link.is_some() || self.backups.links.iter().any(|it| it.hub == name))
        });
        let linked = format!("task hub {name:?} is linked, and cannot be replaced until its link has ended");
        let unlink = is_linked.then(|| omission(linked, format!("outlast link delete {}", shell_word(name))));
        unlink.into_iter().chain([omission(problem, self.restore(name, url, archive))]).collect()
    }

    fn local(&self, name: &str) -> Option<&HubView> {
        self.hubs.iter().find(|it| it.name == name)
    }

    /// Whether the hub was restored from this archive. Doing that again would discard its later writes.
    fn has_restored(&self, name: &str, archive: &str) -> bool {
        let is_since =
            |it: &&RestoreJob| it.stage() == RestoreStage::Done && Timestamp::from(it.began) >= self.at;
        let jobs = self.backups.restores.iter().filter(is_since).filter(|it| it.hub.name == name);
        let own = self.local(name).and_then(|it| it.origin.as_ref());
        jobs.map(|it| &it.origin).chain(own).any(|it| it.archive == archive)
    }

    /// The recovery whose data the operator has kept.
    fn kept(&self, name: &str) -> Option<&RecoveryJob> {
        self.jobs.iter().find(|job| {
            self.local(name).is_some_and(|it| it.id.0 == job.hub)
                && Timestamp::from(job.began) >= self.at
                && job.stage() == RecoveryStage::Done
        })
    }

    /// The archive up to which the survivors know the hub.
    fn known(&self, name: &str) -> Option<&String> {
        self.kept(name).map(|job| &job.backup.archive).or(self.local(name).map(|it| &it.backup.archive))
    }

    /// The changes of ownership that the survivors have missed, oldest first.
    fn missed_records<'a>(
        &self,
        history: &'a History,
        cluster: &str,
        moved_after: Option<Timestamp>,
    ) -> Vec<&'a Record> {
        let (name, head) = (&history.hub, history.head());
        // The recovered cluster has not missed its own records.
        let is_missed = |it: &&Record| it.cluster != self.backups.cluster || it.time() < self.at;
        if let Some(founding) = self.known(name).and_then(|it| history.founding(it)) {
            let is_start = |it: &&Record| it.archive == founding.archive && !it.cause().is_end();
            let start = history.owners().filter(is_missed).rfind(is_start).unwrap_or(founding);
            return history.owners().filter(|it| it.number > start.number).filter(is_missed).collect();
        }
        if let Some(since) = moved_after {
            return history.owners().filter(|it| it.time() >= since).filter(is_missed).collect();
        }
        let knows_move =
            |it: &HubView| it.backup.is_enabled() || it.former_locations.contains(&head.moved_to);
        let has_moved = !head.moved_to.is_empty() && !self.local(name).is_some_and(knows_move);
        let is_live = head.cluster == cluster && (has_moved || !head.cause().is_end());
        Vec::from_iter(is_live.then_some(head).filter(is_missed))
    }

    fn of_record(
        &self,
        place: &RecordLocation<'_>,
        history: &History,
        last: &Record,
        cluster: &str,
    ) -> Option<Vec<Omission>> {
        let url = place.url;
        let (name, hub, local) = (&history.hub, shell_word(&history.hub), self.local(&history.hub));
        if self.has_restored(name, &last.archive) {
            return None;
        }
        let (archive, at, cause) = (&last.archive, show_time(last.time()), last.cause().name());
        let list = |url: &str| format!("outlast backup list {hub} --from {}", shell_word(url));
        let missed = if last.cluster != cluster && last.cluster != self.backups.cluster {
            local?;
            omission(
                format!("another cluster has owned task hub {name:?} since {at}, with archive {archive}"),
                list(url),
            )
        } else if last.cause() == Cause::Deleted {
            local.filter(|it| it.deleted.is_none())?;
            omission(
                format!("task hub {name:?} was deleted at {at}, but the survivors still have it"),
                format!("outlast hub delete {hub}"),
            )
        } else if self.known(name) == Some(archive) && last.moved_to.is_empty() {
            omission(
                format!(
                    "the backup of task hub {name:?} was disabled at {at}, but the survivors have it enabled"
                ),
                list(url),
            )
        } else if self.known(name) == Some(archive) {
            let to = &last.moved_to;
            omission(
                format!("the backup of task hub {name:?} moved to {to} at {at}, but the survivors use {url}"),
                list(to),
            )
        } else {
            let problem = format!(
                "task hub {name:?} has a newer archive {archive} ({cause} at {at}), whose writes the survivors lack"
            );
            match (self.kept(name), place.replay_since.map(show_time)) {
                (Some(_), Some(since)) => {
                    let source = format!("--from {} --archive {}", shell_word(url), shell_word(archive));
                    let problem = format!(
                        "{problem}. A replay cannot resubmit those before {since}; `outlast hub restore {hub} {source} \
                         --as {name:.44}-missed` shows them all"
                    );
                    omission(problem, format!("outlast backup replay {hub} {source} --since {since}"))
                }
                (Some(_), None) if place.is_joined => omission(
                    problem,
                    format!("outlast backup replay {hub} --archive {}", shell_word(archive)),
                ),
                (None, _) if place.lacks_snapshot => omission(
                    format!(
                        "{problem}. It has no restore point, so keep the survivors' data or restore an earlier archive, and then replay"
                    ),
                    list(url),
                ),
                // After a move, the archive to restore is in the new location.
                (None, _) if last.moved_to.is_empty() => {
                    return Some(self.offer_restore(problem, name, url, archive));
                }
                (Some(_) | None, _) => omission(problem, list(url)),
            }
        };
        Some(vec![missed])
    }

    /// The histories cover the hubs at `urls`.
    fn of_catalog(&self, lost: &CatalogSnapshot, urls: &[String]) -> Vec<Omission> {
        let mut found = Vec::new();
        for hub in lost.hubs.iter().filter(|it| !urls.contains(&it.url)) {
            // The hub may have left that location since the recovery.
            let is_known =
                self.jobs.iter().any(|it| it.backup.is_enabled() && it.backup.archive == hub.archive);
            if is_known || self.has_restored(&hub.name, &hub.archive) {
                continue;
            }
            if !hub.url.is_empty() {
                let problem = format!("task hub {:?} has a newer backup at {}", hub.name, hub.url);
                found.extend(self.offer_restore(problem, &hub.name, &hub.url, &hub.archive));
            } else if self.hubs.iter().all(|it| it.name != hub.name) {
                let problem =
                    format!("task hub {:?} is lost: no survivor knows it, and it had no backup", hub.name);
                found.push(omission(problem, format!("outlast hub create {}", shell_word(&hub.name))));
            }
        }
        for own in self.credentials.iter().filter(|it| it.created < lost.at.into()) {
            if !lost.credentials.iter().any(|it| it.name == own.name && it.secret_hash == own.secret_hash) {
                let problem = format!("credential {:?} was revoked, and is valid again", own.name);
                found.push(omission(problem, format!("outlast credential revoke {}", shell_word(&own.name))));
            }
        }
        for it in lost.credentials.iter().filter(|it| self.credentials.iter().all(|own| own.name != it.name))
        {
            found.push(Omission {
                problem: format!("credential {:?} is lost; create it again", it.name),
                remedy: None,
            });
        }
        let problem = format!(
            "the lost catalog reached audit event {} at {}; repeat its last changes to settings, policies and services",
            lost.audit_number,
            show_time(lost.at.into())
        );
        found.push(omission(problem, "outlast audit list".to_owned()));
        found
    }
}

#[cfg(test)]
mod tests {
    use archive::objects::CatalogHub;
    use engine::catalog::backup::LinkRow;
    use engine::partition::maintenance::BackupConfig;

    use super::*;

    fn recovered(backups: Backups) -> RecoveredCatalog {
        RecoveredCatalog {
            plan: String::new(),
            at: Timestamp::ZERO,
            audit_number: 0,
            hubs: Vec::new(),
            backups,
            credentials: Vec::new(),
            jobs: Vec::new(),
        }
    }

    #[test]
    fn an_archive_that_was_restored_or_recovered_is_not_offered_again() {
        let hub =
            CatalogHub { name: "a".into(), url: "s3://b".into(), archive: "x".into(), ..Default::default() };
        let lost = CatalogSnapshot { hubs: vec![hub], ..CatalogSnapshot::default() };
        let is_offered =
            |it: &RecoveredCatalog| it.of_catalog(&lost, &[])[0].problem.contains("has a newer backup");
        for (name, stage, expected) in [
            ("a", RestoreStage::Done, false),
            ("a", RestoreStage::Failed, true),
            ("copy", RestoreStage::Done, true),
        ] {
            let mut job = RestoreJob { stage: stage.into(), ..RestoreJob::default() };
            (job.hub.name, job.origin.archive) = (name.into(), "x".into());
            assert_eq!(
                is_offered(&recovered(Backups { restores: vec![job], ..Backups::default() })),
                expected
            );
        }
        let backup = BackupConfig { url: "s3://b".into(), archive: "x".into(), ..BackupConfig::default() };
        let jobs = vec![RecoveryJob { backup, ..RecoveryJob::default() }];
        assert!(!is_offered(&RecoveredCatalog { jobs, ..recovered(Backups::default()) }));
    }

    #[test]
    fn a_linked_hub_leaves_its_link_before_it_is_replaced() {
        let links = vec![LinkRow { hub: "a".to_owned(), ..LinkRow::default() }];
        let hub = node::testing::layout::layout().hubs.remove(0);
        let hubs = ["a", "b"].map(|name| HubView { name: name.to_owned(), ..hub.clone() });
        let recovered =
            RecoveredCatalog { hubs: hubs.into(), ..recovered(Backups { links, ..Backups::default() }) };
        let first = ["a", "b"]
            .map(|hub| recovered.offer_restore(String::new(), hub, "u", "x").remove(0).remedy.unwrap());
        assert_eq!(first, ["outlast link delete a", "outlast hub restore b --from u --archive x --replace"]);
    }
}
