//! When an archive that its hub no longer writes may be deleted, and what it consists of.

use std::time::Duration;

use engine::catalog::TOMBSTONE_SECONDS;
use engine::time::Timestamp;
use futures_util::future::try_join_all;

use super::{History, Record};
use crate::{Archive, Error};

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The time at which both the retention period and the undelete period have passed since `ended`.
pub fn expiry_time(ended: Timestamp, keep_days: u32) -> Timestamp {
    ended.plus(Duration::from_secs(TOMBSTONE_SECONDS.max(u64::from(keep_days) * DAY_SECONDS)))
}

impl History {
    /// The record since which an archive is not the hub's current one.
    pub fn end_of(&self, archive: &str) -> Option<&Record> {
        match self.owners().any(|it| it.archive == archive) {
            true => self.after(archive).next(),
            false => self.founding(archive),
        }
    }

    /// Whether retention deletes an archive without an operator: never a hub's last one, nor one that a release
    /// without expiry has superseded.
    pub fn expires_automatically(&self, archive: &str) -> bool {
        self.head().archive != archive && self.end_of(archive).is_some_and(|it| !it.is_derived)
    }
}

/// The paths and sizes of an archive's objects, without its descriptor and its claim.
///
/// The claim is kept, because it is the only fence against a node of release 0.1.0.
pub async fn objects_of(archive: &Archive) -> Result<Vec<(String, u64)>, Error> {
    let mut objects = vec![(archive.path("verified"), 0)];
    let mut folders = ["floors", "pins", "forks", "gaps", "restarts", "skews", "damage"]
        .map(|it| archive.path(it))
        .to_vec();
    for partition in 0..archive.partitions {
        objects.push((archive.partition_path(partition, "head"), 0));
        folders.extend(["snapshots", "pages", "log"].map(|it| archive.partition_path(partition, it)));
    }
    let listings: Vec<_> = folders.iter().map(|it| archive.bucket.list(it)).collect();
    let listings = try_join_all(listings).await?;
    for (folder, listed) in folders.iter().zip(listings) {
        objects.extend(listed.into_iter().map(|it| (format!("{folder}/{}", it.name), it.bytes)));
    }
    Ok(objects)
}

/// Whether a reader has [pinned](crate::retention::pin) an archive.
pub async fn is_pinned(archive: &Archive, now: Timestamp) -> Result<bool, Error> {
    Ok(archive.times("pins").await?.iter().any(|(expires, _)| *expires > now))
}
