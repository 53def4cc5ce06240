//! Finds the archive and the cut that a request names, and stages it in scratch files.

use std::path::PathBuf;
use std::sync::Arc;

use archive::erasure::Erasures;
use archive::objects::Descriptor;
use archive::{Archive, Cut, Error, show_time};
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use node::Node;
use platform::Disk;
use procedures::OperationError;
use runtime::observe::codes;

use super::ObjectStores;
use super::flush::Flusher;
use super::history::{HistoryReader, HubHistory};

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
    /// Why it may differ from what clients saw at its time.
    pub(super) caveats: super::caveats::Caveats,
}

impl RestorePoint {
    /// The erasures that a reader must apply.
    pub(super) async fn erasures(&self) -> Result<Erasures, Error> {
        Erasures::load(&self.archive.bucket, &self.descriptor.hub.name).await
    }
}

/// A place for one staged table file, which is removed on drop.
#[derive(Debug)]
pub struct Scratch {
    /// The disk that it is on.
    pub disk: Arc<dyn Disk>,
    /// The file does not exist at first.
    pub path: PathBuf,
}

impl Scratch {
    /// A new file name in the node's staging directory.
    pub(super) fn new(node: &Node) -> Self {
        let platform = node.platform();
        let name = format!("{SCRATCH_PREFIX}{:016x}.redb", platform.entropy.next_u64());
        Self { disk: Arc::clone(&platform.disk), path: node.storage().staging_dir().join(name) }
    }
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
    for path in disk.list(&node.storage().staging_dir()).unwrap_or_default() {
        if path.file_name().and_then(|name| name.to_str()).is_some_and(&is_obsolete)
            && let Err(why) = disk.remove(&path)
            && why.kind() != std::io::ErrorKind::NotFound
        {
            let (code, path) = (codes::CLEANUP_FAILED.id, path.display());
            tracing::warn!(code, %path, %why, "cannot remove a staged file yet");
        }
    }
}

/// Finds the cut that a [`Selector`] names.
#[derive(Debug, Clone)]
pub(super) struct RestorePoints {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) histories: HistoryReader,
    pub(super) flusher: Flusher,
}

impl RestorePoints {
    /// Finds a cut. If the time is recent and the hub is running, its pending entries are uploaded first.
    pub(super) async fn restore_point(&self, selector: &Selector) -> Result<RestorePoint, OperationError> {
        let found = self.archived_point(selector).await;
        let is_lacking = matches!(found, Err(OperationError::Archive(Error::NoRestorePoint(_))));
        if is_lacking
            && selector.at.is_none_or(|at| at <= self.node.time().time_of_day())
            && self.flusher.flush(&selector.hub, Barrier::default()).await.is_ok()
        {
            return self.archived_point(selector).await;
        }
        found
    }

    /// Finds a cut in what the store holds now.
    pub(super) async fn archived_point(&self, selector: &Selector) -> Result<RestorePoint, OperationError> {
        let history = self.histories.history(selector).await?;
        let found = history.point(selector.at).await;
        Box::pin(self.stores.report_findings(&history.archives())).await;
        let why = match found {
            Err(Error::NoRestorePoint(why)) => why,
            found => return Ok(found?),
        };
        let time = selector.at.map_or_else(String::new, |at| format!(" at {}", show_time(at)));
        let advice = Box::pin(self.location_advice(selector, &history)).await.unwrap_or_default();
        Err(Error::NoRestorePoint(format!("{:?} has no restore point{time}: {why}{advice}", selector.hub))
            .into())
    }

    /// Names the hub's other locations, unless the selector's time lies within its current archive.
    async fn location_advice(&self, selector: &Selector, history: &HubHistory) -> Option<String> {
        let view = self.node.catalog().hubs().await.ok()?.into_iter().find(|it| it.name == selector.hub)?;
        let started = history.archives().first().map(|it| Timestamp::from(it.1.started));
        let is_current =
            view.backup.url == history.url && started.zip(selector.at).is_some_and(|it| it.0 <= it.1);
        let all = std::iter::once(&view.backup.url).chain(view.former_locations.iter().rev());
        // The error itself names the location to which the history points.
        let others = all
            .filter(|it| !it.is_empty() && **it != history.url && Some(*it) != history.moved_to(selector.at));
        let options = Vec::from_iter(others.map(|it| format!("--from {}", api::shell_word(it))));
        (!options.is_empty() && !is_current && selector.archive.is_none())
            .then(|| format!(". The hub has other backup locations; pass {}", options.join(" or ")))
    }
}
