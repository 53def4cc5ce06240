//! Reads a hub's other locations before a change of ownership, because any one store may have missed a departure.

use std::collections::BTreeMap;

use api::shell_word;
use archive::history::{Cause, Histories, History, LocalCatalog, LocationSearch, Record, activity};
use engine::catalog::HubView;
use engine::catalog::backup::Activity;
use engine::time::Timestamp;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use procedures::OperationError;

use crate::backup::{LOCATION_WAIT, ObjectStores, without_advice};

/// A history of the hub in another location.
#[derive(Debug)]
pub(super) struct Sighting {
    pub(super) url: String,
    history: History,
    /// Without those of other hubs of the name.
    records: Vec<Record>,
    pub(super) last: Record,
    /// The newest of their archives that is stored there. A takeover may back up elsewhere, or not at all.
    stored: String,
    /// When the hub last uploaded there.
    pub(super) uploaded: Timestamp,
}

impl Sighting {
    /// The options with which a restore reads its newest archive, even if other clusters use the name there.
    pub(super) fn source(&self) -> String {
        format!("--from {} --archive {}", shell_word(&self.url), shell_word(&self.stored))
    }

    fn is_local(&self, catalog: &LocalCatalog) -> bool {
        catalog.owns(&self.history) || catalog.hubs.iter().any(|it| it.backup.archive == self.last.archive)
    }
}

/// What the other locations show about the hub of one history.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// When the hub last uploaded in that history.
    uploaded: Timestamp,
    sightings: Vec<Sighting>,
    /// The cause, by URL.
    unread: BTreeMap<String, String>,
}

impl Survey {
    /// The history in which another cluster has continued the hub last, unless it is the surveyed one.
    pub(super) fn later(&self, catalog: &LocalCatalog) -> Option<&Sighting> {
        // An outranked copy may have uploaded last, and then points to the owner.
        let is_last = |it: &Record| it.moved_to.is_empty() || self.unread.contains_key(&it.moved_to);
        let foreign = self.sightings.iter().filter(|it| is_last(&it.last) && !it.is_local(catalog));
        foreign.filter(|it| it.uploaded > self.uploaded).max_by_key(|it| it.uploaded)
    }

    /// Whether an archive is in a history from which the hub has gone on to the surveyed one.
    pub(super) fn has_left(&self, archive: &str) -> bool {
        self.sightings.iter().any(|it| it.history.founding(archive).is_some() && it.uploaded < self.uploaded)
    }

    pub(super) fn highest_lineage(&self) -> u64 {
        self.sightings.iter().flat_map(|it| &it.records).map(|it| it.lineage).max().unwrap_or(0)
    }

    /// Whether an archive is one of this hub's.
    pub(super) fn includes(&self, archive: &str) -> bool {
        self.sightings.iter().flat_map(|it| &it.records).any(|it| it.archive == archive)
    }

    /// The history in which another cluster has taken the hub over with at least this lineage.
    pub(super) fn takeover(&self, lineage: u64, catalog: &LocalCatalog) -> Option<&Sighting> {
        let mut live =
            self.sightings.iter().filter(|it| it.last.cause() != Cause::Deleted && !it.is_local(catalog));
        live.find(|it| it.records.iter().any(|it| it.cause().is_transfer() && it.lineage >= lineage))
    }

    /// The histories whose last archive none of `hubs` writes.
    pub(super) fn into_foreign(self, hubs: &[HubView]) -> impl Iterator<Item = Sighting> {
        self.sightings.into_iter().filter(|it| hubs.iter().all(|hub| hub.backup.archive != it.last.archive))
    }

    /// Whether every location has answered.
    pub(super) fn is_complete(&self) -> bool {
        self.unread.is_empty()
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.unread.iter().map(|(url, why)| {
            format!(
                "It is unknown whether the source has later writes in {url}, which it may have used too: {why}"
            )
        })
    }
}

pub(super) async fn owner_activity(
    histories: &Histories,
    history: &History,
) -> Result<Activity, archive::Error> {
    match histories.archives.get(&history.head().archive) {
        Some((archive, _)) => activity(archive).await,
        None => Ok(Activity::default()),
    }
}

/// When the hub last started to write in a history. The record of its end may have been written much later.
fn last_start<'a>(mut records: impl DoubleEndedIterator<Item = &'a Record>) -> Timestamp {
    records.rfind(|it| !it.cause().is_end()).map_or(Timestamp::ZERO, Record::time)
}

/// When the owner of a history, whose activity is `seen`, last uploaded. Heads may lag by a minute.
pub(super) fn last_upload(history: &History, seen: &Activity) -> Timestamp {
    last_start(history.owners()).max(seen.at.into())
}

impl ObjectStores {
    /// Surveys the hub of `history`, which is among `histories` at `url` and has the activity `seen`.
    ///
    /// It also reads the locations in `more`.
    pub(super) async fn survey(
        &self,
        (url, histories, history): (&str, &Histories, &History),
        seen: &Activity,
        more: &[&str],
    ) -> Survey {
        let mut search = LocationSearch::new(url);
        more.iter().for_each(|url| search.add(url));
        search.follow(history);
        let mut survey = self.read_locations(&mut search, &history.hub).await;
        survey.uploaded = last_upload(history, seen);
        // A hub that returns to a location which has missed its departure starts a second history there.
        for other in search.find(url, histories).into_iter().filter(|it| it.id != history.id) {
            let at = owner_activity(histories, other).await.unwrap_or_default().at.into();
            survey.sightings.push(sighting(
                &search,
                url,
                (histories, other),
                &[(other.head().archive.clone(), at)].into(),
            ));
        }
        survey
    }

    /// The history that an earlier owner has left in the hub's own location, and that the hub is to continue.
    pub(super) async fn left_history<'a>(
        &self,
        hub: &HubView,
        histories: &'a Histories,
        cluster: &str,
    ) -> Option<&'a History> {
        let mut search = LocationSearch::of_hub(hub, cluster);
        hub.origin.iter().filter(|it| it.supersedes).for_each(|it| search.add(it.taken_url()));
        let has_departures = histories.all.iter().any(|it| !it.head().moved_to.is_empty());
        if has_departures && search.left_history(histories).is_none() {
            self.read_locations(&mut search, &hub.name).await;
        }
        search.left_history(histories)
    }

    /// Like [`Self::survey`], with a sighting of `history` itself.
    pub(super) async fn survey_inclusive(
        &self,
        url: &str,
        histories: &Histories,
        history: &History,
    ) -> Survey {
        let seen = owner_activity(histories, history).await.unwrap_or_default();
        let mut survey = self.survey((url, histories, history), &seen, &[]).await;
        let uploads = [(history.head().archive.clone(), seen.at.into())].into();
        survey.sightings.push(sighting(&LocationSearch::new(url), url, (histories, history), &uploads));
        survey
    }

    async fn read_locations(&self, search: &mut LocationSearch, hub: &str) -> Survey {
        let (mut survey, mut reads) = (Survey::default(), FuturesUnordered::new());
        let walk = async {
            loop {
                while let Some(url) = search.next_url() {
                    survey.unread.insert(url.clone(), format!("no response within {LOCATION_WAIT:?}"));
                    reads.push(async move { (self.read_location(&url, hub).await, url) });
                }
                match reads.next().await {
                    Some((Ok((histories, uploads)), url)) => {
                        survey.unread.remove(&url);
                        for history in search.find(&url, &histories) {
                            survey.sightings.push(sighting(search, &url, (&histories, history), &uploads));
                            search.follow(history);
                        }
                    }
                    Some((Err(why), url)) => drop(survey.unread.insert(url, without_advice(&why))),
                    None => break,
                }
            }
        };
        drop(tokio::time::timeout(LOCATION_WAIT, Box::pin(walk)).await);
        survey
    }

    /// Also returns the time of the last upload to each history's newest archive, by archive id.
    async fn read_location(
        &self,
        url: &str,
        hub: &str,
    ) -> Result<(Histories, BTreeMap<String, Timestamp>), OperationError> {
        let histories = self.histories(url, hub).await?;
        let reads: Vec<_> = histories.all.iter().map(|it| owner_activity(&histories, it)).collect();
        let times = try_join_all(reads).await?.into_iter().map(|it| it.at.into());
        let uploads = histories.all.iter().map(|it| it.head().archive.clone()).zip(times).collect();
        Ok((histories, uploads))
    }
}

fn sighting(
    search: &LocationSearch,
    url: &str,
    (histories, history): (&Histories, &History),
    uploads: &BTreeMap<String, Timestamp>,
) -> Sighting {
    let records = Vec::from_iter(search.records(history).into_iter().cloned());
    let last = records.last().unwrap_or_else(|| history.head()).clone();
    let uploaded = last_start(records.iter()).max(uploads.get(&last.archive).copied().unwrap_or_default());
    let stored = records.iter().rfind(|it| histories.archives.contains_key(&it.archive)).unwrap_or(&last);
    let stored = stored.archive.clone();
    Sighting { url: url.to_owned(), history: history.clone(), records, last, stored, uploaded }
}
