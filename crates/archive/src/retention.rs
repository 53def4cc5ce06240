//! Deletes the objects that no retained restore point needs.
//!
//! The pruner publishes a floor and then looks for pins; a reader writes a pin and then reads the floor. So either the
//! pruner sees the pin and deletes nothing, or the reader sees the floor and picks no cut below it.

use std::time::Duration;

use engine::time::{StoredTimestamp, Timestamp};

use crate::layout::parse_index;
use crate::listing::Listing;
use crate::{Archive, Error, Timeline, mutants};

/// The pin of a reader that crashed expires after this.
const PIN_LIFETIME: Duration = Duration::from_secs(48 * 60 * 60);

/// Suspends retention until [`unpin`].
pub async fn pin(archive: &Archive, name: &str, now: Timestamp) -> Result<(), Error> {
    archive
        .bucket
        .put(&archive.path(&format!("pins/{name}")), &StoredTimestamp::from(now.plus(PIN_LIFETIME)))
        .await
}

/// Removes a [`pin`].
pub async fn unpin(archive: &Archive, name: &str) -> Result<(), Error> {
    archive.bucket.store.delete(&archive.path(&format!("pins/{name}"))).await
}

/// Gives up restore points older than `keep`, but never the last verified one. Returns how many objects it deleted.
pub async fn prune(archive: &Archive, keep: Duration, now: Timestamp) -> Result<usize, Error> {
    let Some(verified) = archive.verification().await?.and_then(|it| it.verified) else { return Ok(0) };
    let horizon = now.minus(keep).min(verified.into());
    let mut timeline = Timeline::load(archive).await?;
    let Some(range) = timeline.ranges().await?.into_iter().rfind(|it| it.from <= horizon) else {
        return Ok(0);
    };
    let cut = timeline.cut(Some(horizon.min(range.to))).await?;
    let (mut manifests, mut obsolete, mut logs) = (Vec::new(), Vec::new(), Vec::new());
    for (mut log, point) in timeline.logs.into_iter().zip(&cut.points) {
        let (partition, older) = (log.partition, log.snapshots.partition_point(|it| *it < point.snapshot));
        manifests.extend(log.snapshots[..older].iter().map(|index| archive.manifest_path(partition, *index)));
        let last = log.listing.at_or_before(point.snapshot).await?.map_or(0, |kept| kept - 1);
        // The log's own listing hides corrupt segments.
        let mut listing = Listing::new(archive, partition);
        if listing.first_in(0, last).await?.is_some() {
            logs.push((partition, listing, last));
        }
        for page in archive.bucket.list(&archive.partition_path(partition, "pages")).await? {
            if page.name.split('-').next().and_then(parse_index).is_some_and(|index| index < point.snapshot) {
                obsolete.push(archive.page_path(partition, &page.name));
            }
        }
    }
    if manifests.is_empty() && obsolete.is_empty() && logs.is_empty() {
        return Ok(0);
    }
    archive.add_time("floors", cut.at).await?;
    let pins = archive.times("pins").await?;
    if pins.iter().any(|(expires, _)| *expires > now) && !mutants::active("pins-ignored") {
        return Ok(0);
    }
    let floors = archive.times("floors").await?;
    obsolete
        .extend(floors.into_iter().filter(|(floor, _)| *floor < cut.at).chain(pins).map(|(_, path)| path));
    // Manifests go first, so that an interrupted run leaves no snapshot without its data.
    let (store, mut deleted) = (&archive.bucket.store, manifests.len() + obsolete.len());
    store.delete_many(&manifests).await?;
    store.delete_many(&obsolete).await?;
    for (partition, mut listing, last) in logs {
        let segments = listing.range(0, last).await?;
        let paths: Vec<String> = segments.iter().map(|it| archive.segment_path(partition, it.0)).collect();
        store.delete_many(&paths).await?;
        deleted += paths.len();
    }
    Ok(deleted)
}
