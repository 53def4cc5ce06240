//! Deletes the objects that no retained restore point needs.
//!
//! The pruner publishes a floor and then looks for pins; a reader writes a pin and then reads the floor. So either the
//! pruner sees the pin and deletes nothing, or the reader sees the floor and picks no cut below it.

use std::time::Duration;

use engine::partition::command::Moment;
use engine::time::Timestamp;

use crate::layout::parse_index;
use crate::{Archive, Error, Timeline, mutants};

/// The pin of a reader that crashed expires after this.
const PIN_LIFETIME: Duration = Duration::from_secs(48 * 60 * 60);

/// Suspends retention until [`unpin`].
pub async fn pin(archive: &Archive, name: &str, now: Timestamp) -> Result<(), Error> {
    archive.bucket.put(&archive.path(&format!("pins/{name}")), &Moment::from(now.plus(PIN_LIFETIME))).await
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
    let mut obsolete = Vec::new();
    for ((partition, log), point) in (0..).zip(&timeline.logs).zip(&cut.points) {
        // Manifests go first and segments oldest first, so that an interrupted run leaves no snapshot without its data.
        let manifests = log.snapshots.iter().filter(|index| **index < point.snapshot);
        obsolete.extend(manifests.map(|index| archive.manifest_path(partition, *index)));
        let segments = log.segments.windows(2).filter(|pair| pair[1] <= point.snapshot);
        obsolete.extend(segments.map(|pair| archive.segment_path(partition, pair[0])));
        for page in archive.bucket.list(&archive.partition_path(partition, "pages")).await? {
            if page.name.split('-').next().and_then(parse_index).is_some_and(|index| index < point.snapshot) {
                obsolete.push(archive.page_path(partition, &page.name));
            }
        }
    }
    if obsolete.is_empty() {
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
    for path in &obsolete {
        archive.bucket.store.delete(path).await?;
    }
    Ok(obsolete.len())
}
