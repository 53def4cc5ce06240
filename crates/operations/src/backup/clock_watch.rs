//! Notices [skews](archive::skews) on a partition's leader, and keeps them in its log until the store has them.

use archive::Archive;
use archive::skews::Skew;
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{ArchiveProgress, ClockSkew, Operation};
use engine::time::StoredTimestamp;
use node::{Hub, Node};
use partition::maintenance::MaintenanceStatus;
use partition::messages::Unavailable;
use procedures::OperationError;
use tokio::sync::watch;

/// What this node has seen as a partition's leader.
#[derive(Default)]
pub(super) struct ObservedSkews {
    /// Under the current backup configuration.
    pub(super) last: Option<Skew>,
    /// Not in the store yet.
    unsaved: Vec<Skew>,
}

pub(super) struct ClockWatch<'a> {
    pub(super) node: &'a Node,
    pub(super) hub: &'a Hub,
    pub(super) partition: PartitionId,
    pub(super) seen: &'a watch::Sender<ObservedSkews>,
}

impl ClockWatch<'_> {
    /// Notes a difference between log time and the clock, unless it is what remains of the last one.
    async fn check(&self, local: &MaintenanceStatus) -> Result<(), Unavailable> {
        let before = self.node.time().time_of_day();
        let new = |log: StoredTimestamp| {
            let skew = Skew::between(before, log.into(), self.node.time().time_of_day());
            skew.filter(|it| self.seen.borrow().last.is_none_or(|last| !last.explains(*it)))
        };
        if new(local.now).is_some() {
            // A status has the time of the partition's last step, which the first read renews.
            self.hub.maintenance(self.partition).await?;
            if let Some(skew) = new(self.hub.maintenance(self.partition).await?.now) {
                self.seen.send_modify(|it| it.unsaved.push(*it.last.insert(skew)));
            }
        }
        Ok(())
    }

    /// A later call repeats a compare-and-swap that fails.
    async fn propose(&self, progress: &ArchiveProgress, skews: Vec<ClockSkew>) -> Result<(), Unavailable> {
        if skews != progress.skews {
            let seconds = skews.last().map(|it| Skew::from(*it).size().as_secs());
            let operation = Operation::Progress(ArchiveProgress { skews, ..progress.clone() });
            let reply = self.hub.submit_to_partition(self.partition, operation.into()).await?;
            // Wakes the uploader, whose own compare-and-swap may have lost to this one.
            self.seen.send_modify(|_| {});
            if let (Reply::Done, Some(seconds)) = (reply, seconds) {
                let (hub, partition) = (self.hub.name(), self.partition.0);
                tracing::info!(hub, partition, seconds, "the backup's times differ from the clock");
            }
        }
        Ok(())
    }

    /// Those that are in the log or in memory, and perhaps not in the store.
    fn pending(&self, progress: &ArchiveProgress) -> Vec<ClockSkew> {
        let mut skews = progress.skews.clone();
        let seen = self.seen.borrow();
        skews.extend(
            seen.unsaved.iter().map(|it| ClockSkew::from(*it)).filter(|it| !progress.skews.contains(it)),
        );
        skews
    }

    /// Checks the clock, and replicates a skew. It needs no store.
    pub(super) async fn replicate(&self, status: &MaintenanceStatus) -> Result<(), Unavailable> {
        self.check(status).await?;
        self.propose(&status.state.progress, self.pending(&status.state.progress)).await
    }

    /// Checks the clock, and moves the skews of this leader and its predecessors to the archive.
    pub(super) async fn upload(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
    ) -> Result<(), OperationError> {
        if status.state.config.archive != archive.id {
            return Err(Unavailable::NotLeading.into());
        }
        for skew in self.copy(archive, status).await? {
            self.seen.send_modify(|it| it.unsaved.retain(|other| *other != skew.into()));
        }
        Ok(self.propose(&status.state.progress, Vec::new()).await?)
    }

    /// Checks the clock, and copies the pending skews to an archive, which the partition may have left. Returns them.
    pub(super) async fn copy(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
    ) -> Result<Vec<ClockSkew>, OperationError> {
        self.check(status).await?;
        let skews = self.pending(&status.state.progress);
        for skew in &skews {
            Skew::from(*skew).record(archive).await?;
        }
        Ok(skews)
    }
}
