//! What restores and recoveries both need from the node that runs them.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use archive::erasure::Erasures;
use archive::{Archive, Bucket};
use engine::catalog::{Command, HubView, Reply};
use engine::id::{Lineage, NodeId};
use engine::serving::Group;
use futures_util::future::{Either, LocalBoxFuture, select};
use partition::messages::Unavailable;
use platform::Disk;

use crate::OperationError;

/// How long a search through a hub's backup locations waits for a store. A former one may be gone permanently.
pub const LOCATION_WAIT: Duration = Duration::from_secs(8);

/// The node on which a job runs. It may crash at any await point.
#[expect(async_fn_in_trait, reason = "the simulator's futures are not `Send`")]
pub trait Host {
    /// The node's id.
    fn id(&self) -> NodeId;
    /// Reads all hubs from the catalog, including soft-deleted ones.
    async fn hubs(&self) -> Result<Vec<HubView>, Unavailable>;
    /// Commits a catalog command. After an error it may still commit later.
    async fn change_catalog(&self, command: Command) -> Result<Reply, Unavailable>;
    /// Connects to a backup location.
    fn bucket(&self, url: &str) -> Result<Bucket, OperationError>;
    /// The table file from which the node founds a lineage.
    fn staged_path(&self, group: Group, lineage: Lineage) -> PathBuf;
    /// Runs `work`, which blocks on the disk and may read `source`.
    ///
    /// It starts only after earlier work on the same `group` has ended, even if that was cancelled.
    async fn write_staged<T: Send + 'static>(
        &self,
        group: Group,
        source: Option<Archive>,
        work: Work<T>,
    ) -> Result<T, OperationError>;
    /// The erasures of a hub name: those that the catalog has not finished, and those that a store records.
    async fn erasures(&self, hub: &str, store: Option<&Bucket>) -> Result<Erasures, OperationError>;
    /// Waits on the monotonic clock.
    async fn sleep(&self, duration: Duration);
}

/// Blocking work. It can move to another thread until it starts.
#[expect(missing_debug_implementations, reason = "it holds only a closure")]
pub struct Work<T>(Box<dyn FnOnce() -> Running<T> + Send>);

type Running<T> = LocalBoxFuture<'static, Result<T, OperationError>>;

impl<T: 'static> Work<T> {
    pub(crate) fn new(work: impl AsyncFnOnce() -> Result<T, OperationError> + Send + 'static) -> Self {
        Self(Box::new(move || Box::pin(work())))
    }

    /// Starts it on this thread.
    pub fn run(self) -> Running<T> {
        (self.0)()
    }
}

/// The outcome of one round of a job on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The job has changed, so the next round can start at once.
    Advanced,
    /// The job waits for another node or for an operator.
    Waiting,
    /// The job has ended, and this node has removed its obsolete files.
    Ended,
}

/// Runs `work`, but drops it if `cancel` ends first.
pub(crate) async fn unless<T>(cancel: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    match select(pin!(work), pin!(cancel)).await {
        Either::Left((outcome, _)) => Some(outcome),
        Either::Right(_) => None,
    }
}

/// The existing files that belong to one of these staged tables, whatever their extensions.
pub(crate) fn staged_files(disk: &dyn Disk, tables: &[PathBuf]) -> Vec<PathBuf> {
    fn table_name(path: &Path) -> Option<&str> {
        path.file_name()?.to_str()?.split('.').next()
    }
    let mut files = tables.first().and_then(|it| disk.list(it.parent()?).ok()).unwrap_or_default();
    files.retain(|file| tables.iter().any(|table| table_name(table) == table_name(file)));
    files
}
