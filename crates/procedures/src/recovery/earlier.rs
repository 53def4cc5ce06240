//! Finds the archives that a hub's current one continues. Until its first snapshot, only they can restore a partition.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use archive::history::{Cause, Histories, Record, incarnation};
use archive::stage::Route;
use archive::stage::salvage::{IntactEnd, LOG_END};
use archive::{Archive, Bucket, Error, Timeline};
use engine::catalog::HubView;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob};
use futures_util::future::join_all;
use runtime::observe::codes::Code;

use crate::host::unless;
use crate::{Host, LOCATION_WAIT, OperationError};

/// The archives that a hub has written before its current one.
#[derive(Debug, Clone, Default)]
pub struct EarlierArchives {
    /// Newest first, each with its first record.
    archives: Vec<(Record, Archive)>,
    /// Why a location that may hold more cannot be read.
    unread: Option<(&'static Code, String)>,
}

impl EarlierArchives {
    /// Reads the hub's history in all its locations.
    pub(super) async fn find(host: &impl Host, hub: &HubView) -> Self {
        let urls = BTreeSet::from_iter(hub.former_locations.iter().chain([&hub.backup.url]));
        let reads: Vec<_> = urls.into_iter().map(|url| Box::pin(read_location(host, hub, url))).collect();
        let (mut found, mut since, mut unread) = (Vec::new(), 0, None);
        for read in join_all(reads).await {
            match read {
                Ok(Listing { archives, taken_over }) => {
                    found.extend(archives);
                    since = since.max(taken_over);
                }
                Err(error) => unread = Some((error.code(), error.to_string())),
            }
        }
        found.retain(|it| it.0.generation >= since);
        found.sort_by_key(|it| Reverse(it.0.generation));
        Self { archives: found, unread }
    }

    /// Why there may be more.
    pub(super) fn unread(&self) -> Option<OperationError> {
        self.unread.clone().map(|(code, why)| OperationError::Coded(code, why))
    }

    /// How far they and the `current` archive restore a partition. Only `reads_all` finds all damage.
    pub(super) async fn end(
        &self,
        current: &Archive,
        (job, part): (&RecoveryJob, &PartitionRecovery),
        reads_all: bool,
    ) -> Result<IntactEnd, Error> {
        let archives = self.of(job, part.partition);
        let index = part.diverged_from.map_or(LOG_END, |from| from.saturating_sub(1));
        match Route::find((current, part.partition), &archives, index).await {
            Ok(Some(route)) => Box::pin(route.intact_end(reads_all)).await,
            Err(error) if !error.is_damage() => Err(error),
            found => Ok(IntactEnd { damage: found.err(), ..IntactEnd::default() }),
        }
    }

    /// Those that hold a partition's lineage from before `job`, newest first.
    pub(super) fn of(&self, job: &RecoveryJob, partition: u32) -> Vec<Archive> {
        let since = self.archives.iter().filter(|it| it.0.lineage >= job.old_lineage(partition).0);
        since.map(|it| it.1.clone()).collect()
    }
}

/// A hub's earlier archives in one location.
struct Listing {
    /// Each with its first record.
    archives: Vec<(Record, Archive)>,
    /// The generation of the hub's last takeover. An archive before that may hold another owner's entries.
    taken_over: u64,
}

async fn read_location(host: &impl Host, hub: &HubView, url: &str) -> Result<Listing, OperationError> {
    let read = async { Ok::<_, OperationError>(own_archives(&host.bucket(url)?, hub).await?) };
    let read = unless(host.sleep(LOCATION_WAIT), Box::pin(read)).await;
    read.unwrap_or_else(|| Err(Error::Unavailable(format!("no response within {LOCATION_WAIT:?}")).into()))
        .map_err(|why| OperationError::Coded(why.code(), format!("{url} cannot be read: {why}")))
}

/// Those of a copy of the hub's cluster are left out.
async fn own_archives(bucket: &Bucket, hub: &HubView) -> Result<Listing, Error> {
    let histories = Histories::load_records(bucket, &hub.name).await?;
    let records = Vec::from_iter(histories.all.iter().flat_map(|it| &it.records));
    let given_up = records.iter().filter(|it| matches!(it.cause(), Cause::Abandoned | Cause::Expired));
    let mut skipped = BTreeSet::from_iter(given_up.map(|it| &it.archive).chain([&hub.backup.archive]));
    let is_own = |it: &&&Record| it.incarnation == incarnation(hub) && it.generation < hub.backup.generation;
    let (own, mut found) = (Vec::from_iter(records.iter().filter(is_own)), Vec::new());
    for record in own {
        if skipped.insert(&record.archive) {
            match Box::pin(open_unforked(bucket, &record.archive)).await {
                Ok(archive) => found.extend(archive.map(|it| (Record::clone(record), it))),
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
    }
    let takeovers =
        records.iter().filter(|it| it.incarnation == incarnation(hub) && it.cause().is_takeover());
    Ok(Listing { archives: found, taken_over: takeovers.map(|it| it.generation).max().unwrap_or(0) })
}

/// `None` if two copies of a cluster have written to the archive.
async fn open_unforked(bucket: &Bucket, id: &str) -> Result<Option<Archive>, Error> {
    let (archive, _) = bucket.open(id).await?;
    let is_forked = archive::fork::mixed_from(&archive).await?.is_some()
        || Timeline::load(&archive).await?.unconfirmed().is_some_and(|it| it.is_fork);
    Ok((!is_forked).then_some(archive))
}
