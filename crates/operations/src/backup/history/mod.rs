//! Hub registers and their histories on a running node. The catalog makes the records, and `archive::history` reads them.

mod expiry;
mod fork;
mod lookup;
mod owner;
mod register;
mod takeover;
mod thaw;
pub(super) mod watcher;

use archive::history::{Histories, History, Record, incarnation};
use engine::catalog::HubView;
use engine::catalog::backup::Backups;
use engine::catalog::recovery::RecoveryJob;
use engine::time::Timestamp;
pub(super) use expiry::Retention;
pub(super) use fork::{ForkDetector, fork_error, has_lost_fork};
pub(super) use lookup::HistoryReader;
pub use lookup::HubHistory;
use node::Node;
use procedures::OperationError;
pub(super) use register::Registers;
pub use thaw::{Blocker, Takeover};
pub(super) use thaw::{Takeovers, needs_takeover};

/// What readers of a history need from the catalog.
#[derive(Debug, Clone)]
pub(super) struct LocalCatalog {
    /// Deleted hubs too.
    pub(super) hubs: Vec<HubView>,
    pub(super) backups: Backups,
    /// Running recoveries and receipts.
    pub(super) recoveries: Vec<RecoveryJob>,
    pub(super) now: Timestamp,
}

impl LocalCatalog {
    /// Whether a record describes this very hub, and not an earlier or later one of its name.
    pub(super) fn is_of(&self, record: &Record, hub: &HubView) -> bool {
        record.archive == hub.backup.archive
            || match record.is_derived {
                true => record.cluster == self.backups.cluster && hub.created <= record.time(),
                false => record.incarnation == incarnation(hub),
            }
    }

    /// The history with a hub's archive, or else with its earlier ones, or else the one that it is to continue.
    fn history_of<'a>(&self, hub: &HubView, histories: &'a Histories) -> Option<&'a History> {
        let origin = hub.origin.as_ref().filter(|it| !it.rehearsal);
        histories
            .of_archive(&hub.backup.archive)
            .or_else(|| histories.all.iter().rfind(|it| it.records.iter().any(|it| self.is_of(it, hub))))
            .or_else(|| histories.of_archive(origin?.taken_archive()))
    }

    pub(super) async fn read(node: &Node) -> Result<Self, OperationError> {
        let catalog = node.catalog();
        Ok(Self {
            hubs: catalog.hubs().await?,
            backups: catalog.backups().await?,
            recoveries: catalog.recoveries().await?,
            now: node.time().time_of_day(),
        })
    }
}
