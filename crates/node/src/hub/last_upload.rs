//! The step that precedes the end of a hub's uploads: a shutdown, a deletion, or disabling or moving its backup.
//!
//! The partition leaders upload as usual. Barriers make them start now, check the store, and repair what it has lost.

use std::time::Duration;

use engine::catalog::HubView;
use engine::id::PartitionId;
use engine::partition::maintenance::{Barrier, FROZEN_RESTORED, Operation};
use futures_util::future::{BoxFuture, join_all};
use partition::core::Partition;
use partition::maintenance::MaintenanceStatus;
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

use crate::Hub;
use crate::error::IncompleteBackup;

/// How long a quorum read may take. It covers an election.
pub const STATUS_WAIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

/// Why a hub's uploads end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// A deletion, or a change of the backup. Every partition must upload a barrier.
    Command,
    /// This node stops. It may lack a quorum, so it answers only for its own replicas, and writes a barrier only if
    /// they have something to upload. The caller checks that the store still has the rest.
    Stop,
}

fn has_snapshot(view: &HubView, status: &MaintenanceStatus) -> bool {
    status.state.config.archive == view.backup.archive && status.state.progress.has_snapshot()
}

/// Whether the hub's archive can restore a partition's writes through `index`.
fn is_restorable(view: &HubView, status: &MaintenanceStatus, index: u64) -> bool {
    // A restored hub has no writes of its own before its first thaw.
    status.state.freezes.iter().any(|it| it == FROZEN_RESTORED)
        || (has_snapshot(view, status)
            && (status.exposed_since().is_none() || status.state.progress.upto >= index))
}

/// A partition whose archive lacks writes, with its status if that is known.
type Behind = (PartitionId, Option<MaintenanceStatus>);

fn describe(view: &HubView, behind: &[Behind]) -> String {
    let known = || behind.iter().filter_map(|it| it.1.as_ref());
    if known().any(|it| it.state.config.archive != view.backup.archive || it.state.progress.snapshot == 0) {
        return "has no restore point yet".to_owned();
    }
    let (count, all) = (behind.len(), view.partitions);
    match known().filter_map(MaintenanceStatus::exposed_since).min() {
        Some(since) => {
            format!("lacks the writes since {} in {count} of {all} partitions", archive::show_time(since))
        }
        None => format!("may lack writes in {count} of {all} partitions"),
    }
}

impl Hub {
    /// Uploads everything that the hub has acknowledged so far. It takes at most `within` and twice [`STATUS_WAIT`].
    pub fn upload_rest<'a>(
        &'a self,
        view: &'a HubView,
        within: Duration,
        occasion: Occasion,
    ) -> BoxFuture<'a, Result<(), IncompleteBackup>> {
        Box::pin(async move {
            let mut behind =
                self.still_behind(view, self.partition_ids().map(|it| (it, None)), occasion).await;
            if behind.is_empty() && occasion == Occasion::Stop {
                return Ok(());
            }
            let upload = async {
                self.upload_through_barrier(view).await?;
                // Those entries and the snapshots may depend on later entries of other partitions.
                self.upload_through_barrier(view).await
            };
            let cause = match timeout(within, upload).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(cause)) => cause,
                Err(_) => format!("the store or a quorum of its replicas did not respond within {within:?}"),
            };
            behind = self.still_behind(view, behind.into_iter(), occasion).await;
            let incomplete = IncompleteBackup::unconfirmed(view, cause);
            match (behind.is_empty(), occasion) {
                (true, Occasion::Stop) => Ok(()),
                (true, Occasion::Command) => Err(incomplete),
                (false, _) => Err(IncompleteBackup { lacks: describe(view, &behind), ..incomplete }),
            }
        })
    }

    /// The partitions whose archive lacks a command of the given status, or without one, of the current status.
    async fn still_behind(
        &self,
        view: &HubView,
        partitions: impl Iterator<Item = Behind>,
        occasion: Occasion,
    ) -> Vec<Behind> {
        let check = |(partition, earlier): Behind| async move {
            let status = match (timeout(STATUS_WAIT, self.maintenance(partition)).await, occasion) {
                (Ok(Ok(status)), _) => status,
                (_, Occasion::Command) => return Some((partition, None)),
                // A witness, and a replica that has seen no commit since it started, have no configuration.
                (_, Occasion::Stop) => {
                    let local = self.visit(partition, Partition::maintenance_status).await;
                    local.ok().filter(|it| it.state.config.generation > 0)?
                }
            };
            let index = earlier.map_or(status.last_command, |it| it.last_command);
            (!is_restorable(view, &status, index)).then_some((partition, Some(status)))
        };
        let checks = Vec::from_iter(partitions.map(check));
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Waits out changes of leadership. Fails with the cause that a leader has recorded.
    async fn upload_through_barrier(&self, view: &HubView) -> Result<(), String> {
        while self.maintain_all(&Operation::Barrier(Barrier::default())).await.is_err() {
            sleep(POLL).await;
        }
        for partition in self.partition_ids() {
            let mut barrier = None;
            loop {
                if let Ok(status) = self.maintenance(partition).await {
                    let (state, index) = (&status.state, *barrier.get_or_insert(status.state.barrier));
                    if is_restorable(view, &status, index) {
                        break;
                    }
                    if state.progress.is_forked || state.is_contested() {
                        return Err(codes::BACKUP_FORKED.title.to_owned());
                    }
                    if state.progress.failed_barrier >= index && !state.progress.error.is_empty() {
                        return Err(status.state.progress.error);
                    }
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }
}
