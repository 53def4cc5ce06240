//! Markers for objects that were found missing or corrupt, so that readers find them without reading everything.
//!
//! A marker only says where to look. Readers check the object itself, so one that is put back counts again at once.
//! The exception is a replay that diverged, which only another replay could check. Its marker removes times from the
//! list of restore points, but prevents no restore.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::layout::parse_index;
use crate::{Archive, Error};

const CONCURRENT_WRITES: usize = 16;
/// Ends the name of a reader's marker, which has not failed a verification yet.
const PENDING: &str = "-pending";
const DIVERGED: &str = "-diverged";

/// The marked objects of one partition.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// By first index.
    pub(crate) segments: BTreeSet<u64>,
    /// Snapshots with a marked manifest or page.
    pub(crate) snapshots: BTreeSet<u64>,
    /// By name.
    pub(crate) pages: BTreeSet<String>,
    /// The index of each snapshot with a wrong state, and of each entry from which a replay gives one.
    pub(crate) diverged: BTreeSet<u64>,
}

/// A marker is named after the path of its object.
fn marker(path: &str) -> String {
    path.replace('/', "_")
}

/// Whether `path` is that of a marker for an object.
pub fn is_marker_of(path: &str, object: &str) -> bool {
    path.ends_with(&format!("/damage/{}", marker(object)))
}

fn marker_of(damage: &Error) -> Option<String> {
    if let Error::Diverged { log, from, .. } = damage {
        return Some(marker(&format!("{log}/{from:020}{DIVERGED}")));
    }
    damage.object().map(marker)
}

/// The markers of an archive.
#[derive(Debug)]
pub struct Markers(BTreeSet<String>);

impl Markers {
    /// Lists them.
    pub async fn load(archive: &Archive) -> Result<Self, Error> {
        Ok(Self(archive.bucket.list(&archive.path("damage")).await?.into_iter().map(|it| it.name).collect()))
    }

    /// Whether `damage` has already failed a verification.
    pub fn has(&self, damage: &Error) -> bool {
        marker_of(damage).is_some_and(|name| self.0.contains(&name))
    }

    /// The names of the markers that only a [`report`] has written.
    pub fn pending(&self) -> BTreeSet<String> {
        let names = self.0.iter().filter_map(|it| it.strip_suffix(PENDING));
        names.filter(|it| !self.0.contains(*it)).map(str::to_owned).collect()
    }

    pub(crate) fn suspects(&self, archive: &Archive, partition: u32) -> Suspects {
        let (prefix, mut suspects) = (marker(&archive.partition_path(partition, "")), Suspects::default());
        for (folder, name) in self.0.iter().filter_map(|it| it.strip_prefix(&prefix)?.split_once('_')) {
            let name = name.trim_end_matches(PENDING);
            let index = name.split('-').next().and_then(parse_index);
            if name.ends_with(DIVERGED) {
                suspects.diverged.extend(index);
            } else if folder == "log" {
                suspects.segments.extend(index);
            } else {
                suspects.snapshots.extend(index);
                suspects.pages.extend((folder == "pages").then(|| name.to_owned()));
            }
        }
        suspects
    }

    /// Deletes the markers of objects that are not in `damage`, because they were put back or have expired.
    pub async fn retain(mut self, archive: &Archive, damage: &[Error]) -> Result<(), Error> {
        for name in damage.iter().filter_map(marker_of) {
            self.0.remove(&name);
        }
        let paths: Vec<String> = self.0.iter().map(|name| archive.path(&format!("damage/{name}"))).collect();
        archive.bucket.store.delete_many(&paths).await
    }
}

/// Marks damage for which the caller records a failed verification.
pub async fn mark(archive: &Archive, damage: &[Error]) -> Result<(), Error> {
    write(archive, damage.iter().filter_map(marker_of).collect()).await
}

/// Marks the archive's [findings](Archive::findings), so that its owner checks, reports and heals them.
pub async fn report(archive: &Archive) -> Result<(), Error> {
    let mut names: Vec<String> = archive.findings.take().iter().filter_map(marker_of).collect();
    if names.is_empty() {
        return Ok(());
    }
    let Markers(known) = Markers::load(archive).await?;
    names.retain(|name| !known.contains(name));
    names = names.into_iter().map(|name| name + PENDING).filter(|name| !known.contains(name)).collect();
    write(archive, names).await
}

async fn write(archive: &Archive, names: Vec<String>) -> Result<(), Error> {
    let paths: Vec<String> = names.iter().map(|name| archive.path(&format!("damage/{name}"))).collect();
    for some in paths.chunks(CONCURRENT_WRITES) {
        let writes: Vec<_> =
            some.iter().map(|path| archive.bucket.store.put(path, Bytes::from_static(b"damaged"))).collect();
        try_join_all(writes).await?;
    }
    Ok(())
}
