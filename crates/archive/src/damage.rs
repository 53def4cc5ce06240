//! Markers for objects that were found missing or corrupt, so that readers find them without reading everything.
//!
//! A marker only says where to look. Readers check the object itself, so one that is put back counts again at once.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::layout::parse_index;
use crate::{Archive, Error};

const CONCURRENT_WRITES: usize = 16;

/// The marked objects of one partition.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// By first index.
    pub(crate) segments: BTreeSet<u64>,
    /// Snapshots with a marked manifest or page.
    pub(crate) snapshots: BTreeSet<u64>,
    /// By name.
    pub(crate) pages: BTreeSet<String>,
}

/// A marker is named after the path of its object.
fn marker(path: &str) -> String {
    path.replace('/', "_")
}

/// The markers of an archive.
#[derive(Debug)]
pub struct Markers(BTreeSet<String>);

impl Markers {
    /// Lists them.
    pub async fn load(archive: &Archive) -> Result<Self, Error> {
        Ok(Self(archive.bucket.list(&archive.path("damage")).await?.into_iter().map(|it| it.name).collect()))
    }

    /// Whether the object that `damage` names is marked.
    pub fn has(&self, damage: &Error) -> bool {
        damage.object().is_some_and(|path| self.0.contains(&marker(path)))
    }

    pub(crate) fn suspects(&self, archive: &Archive, partition: u32) -> Suspects {
        let (prefix, mut suspects) = (marker(&archive.partition_path(partition, "")), Suspects::default());
        for (folder, name) in self.0.iter().filter_map(|it| it.strip_prefix(&prefix)?.split_once('_')) {
            let index = name.split('-').next().and_then(parse_index);
            if folder == "log" {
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
        for path in damage.iter().filter_map(Error::object) {
            self.0.remove(&marker(path));
        }
        let paths: Vec<String> = self.0.iter().map(|name| archive.path(&format!("damage/{name}"))).collect();
        archive.bucket.store.delete_many(&paths).await
    }
}

/// Marks the objects that `damage` names.
pub async fn mark(archive: &Archive, damage: &[Error]) -> Result<(), Error> {
    let paths: Vec<String> = damage
        .iter()
        .filter_map(|it| Some(archive.path(&format!("damage/{}", marker(it.object()?)))))
        .collect();
    for some in paths.chunks(CONCURRENT_WRITES) {
        let writes: Vec<_> =
            some.iter().map(|path| archive.bucket.store.put(path, Bytes::from_static(b"damaged"))).collect();
        try_join_all(writes).await?;
    }
    Ok(())
}
