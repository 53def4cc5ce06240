//! Finds the archive and the cut that a request names, and stages it in scratch files.

use std::path::PathBuf;
use std::sync::Arc;

use archive::objects::Descriptor;
use archive::{Archive, Cut, Error, Timeline, show_time};
use engine::catalog::HubView;
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use node::Node;
use platform::Disk;
use procedures::OperationError;

use super::{BackupService, Location};

const SCRATCH_PREFIX: &str = "scratch-";

/// Names a backup.
#[derive(Debug, Clone, Default)]
pub struct Selector {
    /// The hub's name when it was backed up.
    pub hub: String,
    /// The location; by default the hub's own, or else the cluster's.
    pub from: Option<String>,
    /// An archive id, for a location with several hubs of this name.
    pub archive: Option<String>,
    /// The time; by default the newest cut.
    pub at: Option<Timestamp>,
}

/// A cut of an archive.
#[derive(Debug, Clone)]
pub struct RestorePoint {
    /// The location.
    pub url: String,
    /// Access to its objects.
    pub archive: Archive,
    /// The hub's definition.
    pub descriptor: Descriptor,
    /// The position in each partition.
    pub cut: Cut,
}

/// A place for one staged table file, which is removed on drop.
#[derive(Debug)]
pub struct Scratch {
    /// The disk that it is on.
    pub disk: Arc<dyn Disk>,
    /// The file does not exist at first.
    pub path: PathBuf,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next start removes what is left.
        drop(storage::tables::snapshot::remove(&*self.disk, &self.path));
    }
}

pub(super) fn is_scratch(name: &str) -> bool {
    name.starts_with(SCRATCH_PREFIX)
}

/// Removes the files in the staging directory whose names match. A later call retries failures.
pub(super) fn remove_staged(node: &Node, is_obsolete: impl Fn(&str) -> bool) {
    let disk = &node.platform().disk;
    for path in disk.list(&node.staging_dir()).unwrap_or_default() {
        if path.file_name().and_then(|name| name.to_str()).is_some_and(&is_obsolete) {
            drop(disk.remove(&path));
        }
    }
}

impl BackupService {
    async fn hub_named(&self, name: &str) -> Result<Option<HubView>, OperationError> {
        Ok(self.node.catalog().hubs().await?.into_iter().find(|hub| hub.name == name))
    }

    /// The location, and the archives there that hold the hub's history, newest first.
    ///
    /// A hub starts a new archive when it is replaced, and when backup is enabled again.
    pub async fn archives(
        &self,
        selector: &Selector,
    ) -> Result<(String, Vec<(Archive, Descriptor)>), OperationError> {
        let (name, view, backups) =
            (&selector.hub, self.hub_named(&selector.hub).await?, self.node.catalog().backups().await?);
        let own = view.as_ref().map(|view| &view.backup).filter(|config| config.is_enabled());
        let url = selector.from.clone().or(own.map(|it| it.url.clone())).or(backups.default.map(|it| it.url));
        let url =
            url.ok_or_else(|| OperationError::Disabled(name.clone()))?.parse::<Location>()?.url().to_owned();
        let is_current = |id: &String| own.is_some_and(|config| config.archive == *id);
        let (bucket, mut found, mut unreadable) = (self.stores.bucket(&url)?, Vec::new(), None);
        let mut ids = bucket.archive_ids().await?;
        ids.retain(|id| selector.archive.as_ref().is_none_or(|wanted| wanted == id));
        for id in ids {
            match bucket.open(&id).await {
                Ok(opened) if opened.1.hub.name == *name || is_current(&id) => found.push(opened),
                Ok(_) => {}
                // Another hub's archive must not block this one, unless it could be the one that is meant.
                Err(error @ (Error::Corrupt { .. } | Error::Newer(_))) => unreadable = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
        if let Some(error) = unreadable.filter(|_| !found.iter().any(|(archive, _)| is_current(&archive.id)))
        {
            return Err(error.into());
        }
        let origin = view.as_ref().and_then(|view| view.origin.as_ref());
        let is_ours = |it: &Descriptor| {
            it.cluster == backups.cluster || origin.is_some_and(|of| of.archive == it.archive)
        };
        if found.iter().any(|(_, descriptor)| is_ours(descriptor)) {
            found.retain(|(_, descriptor)| is_ours(descriptor));
        } else if found.windows(2).any(|pair| pair[0].1.cluster != pair[1].1.cluster) {
            let show = |(_, it): &(Archive, Descriptor)| {
                format!("{} (started {})", it.archive, show_time(it.started.into()))
            };
            let choices = Vec::from_iter(found.iter().map(show)).join(", ");
            return Err(OperationError::RestoreRefused(format!(
                "several clusters back up a hub {name:?} to {url}; pass --archive with one of {choices}"
            )));
        }
        found
            .sort_by_key(|(_, it)| std::cmp::Reverse((is_current(&it.archive), Timestamp::from(it.started))));
        Ok((url, found))
    }

    /// Finds a cut. If the time is recent and the hub is running, its pending entries are uploaded first.
    pub async fn restore_point(&self, selector: &Selector) -> Result<RestorePoint, OperationError> {
        let found = self.archived_point(selector).await;
        let is_lacking = matches!(found, Err(OperationError::Archive(Error::NoRestorePoint(_))));
        if is_lacking
            && selector.at.is_none_or(|at| at <= self.now())
            && Box::pin(self.create(&selector.hub, Barrier::default())).await.is_ok()
        {
            return self.archived_point(selector).await;
        }
        found
    }

    /// Finds a cut in what the store holds now.
    pub async fn archived_point(&self, selector: &Selector) -> Result<RestorePoint, OperationError> {
        let (url, archives) = self.archives(selector).await?;
        let mut why = format!("{url} holds no backup of it");
        for (archive, descriptor) in archives {
            match Timeline::load(&archive).await?.cut(selector.at).await {
                Ok(cut) => return Ok(RestorePoint { url, archive, descriptor, cut }),
                Err(Error::NoRestorePoint(reason)) => why = reason,
                Err(error) => return Err(error.into()),
            }
            // An older archive never stands in for the newest cut.
            if selector.at.is_none_or(|at| at >= descriptor.started.into()) {
                break;
            }
        }
        let time = selector.at.map_or_else(String::new, |at| format!(" to {}", show_time(at)));
        Err(Error::NoRestorePoint(format!("cannot restore {:?}{time}: {why}", selector.hub)).into())
    }

    /// A new scratch file name.
    pub fn scratch(&self) -> Scratch {
        let platform = self.node.platform();
        let name = format!("{SCRATCH_PREFIX}{:016x}.redb", platform.entropy.next_u64());
        Scratch { disk: Arc::clone(&platform.disk), path: self.node.staging_dir().join(name) }
    }
}
