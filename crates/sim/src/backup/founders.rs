//! Runs the production restore procedure on founders that crash at any I/O or await point.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::erasure::Erasures;
use archive::{Archive, Bucket};
use engine::catalog::backup::RestoreJob;
use engine::catalog::{self, Command, HubView, Lease, Reply};
use engine::id::{HubId, Lineage, NodeId};
use engine::partition::maintenance::Operation;
use engine::serving::Group;
use partition::messages::Unavailable;
use platform::Disk;
use platform::fault::{Restart, SimDisk};
use procedures::restore::{self, RestoreHost};
use procedures::{Host, OperationError, Work};

use super::catalog::{Catalog, FOUNDERS};
use super::tasks::{Run, unless};
use crate::checkers::backup::Violation::AdvertisedCutsRestore;
use crate::cluster::process::staged_path;
use crate::cluster::queue::MS;
use crate::violation::Violation;

/// Simulated staging is short, so timers run this many times faster in order to fire during it.
const TIMER_SPEED: u32 = 20;

pub(super) struct Founder<'a> {
    pub(super) run: &'a Run,
    pub(super) catalog: &'a Catalog<'a>,
    pub(super) node: u64,
    pub(super) disk: &'a SimDisk,
}

impl Founder<'_> {
    pub(super) async fn serve(self) -> Result<(), Violation> {
        let Self { run, catalog, disk, .. } = self;
        loop {
            run.pause(40 * MS).await;
            let Some(job) = catalog.job() else { continue };
            let crash = (job.is_running() && job.node == self.node).then(|| run.random.below(6));
            disk.crash_at_io(if crash == Some(0) {
                disk.counters().ios + run.random.below(400)
            } else {
                u64::MAX
            });
            let has_crashed = || {
                if crash == Some(1) && run.random.chance(60) {
                    disk.halt();
                }
                disk.is_halted()
            };
            if let Some(Err(error)) = unless(has_crashed, Box::pin(restore::round(&self, &job))).await {
                run.trace(format_args!("founder {} retries: {error}", self.node));
            }
            if disk.is_halted() {
                run.world().marks.reach("founder crashed during a restore");
                disk.restart(if run.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled });
            }
        }
    }
}

impl Host for Founder<'_> {
    fn id(&self) -> NodeId {
        NodeId(self.node)
    }

    async fn hubs(&self) -> Result<Vec<HubView>, Unavailable> {
        Ok(self.catalog.hubs())
    }

    async fn change_catalog(&self, command: Command) -> Result<Reply, Unavailable> {
        self.catalog.send(command).await
    }

    fn bucket(&self, _url: &str) -> Result<Bucket, OperationError> {
        Ok(self.run.archive.bucket.clone())
    }

    fn staged_path(&self, (_, partition): Group, _lineage: Lineage) -> PathBuf {
        staged_path(partition)
    }

    async fn write_staged<T: Send + 'static>(
        &self,
        (hub, _): Group,
        source: Option<Archive>,
        work: Work<T>,
    ) -> Result<T, OperationError> {
        self.run.reach_if("restore moved to another founder", source.is_some() && self.node != FOUNDERS[0]);
        let outcome = work.run().await;
        // If the job has ended on another node, retention may have deleted its objects.
        let is_pinned = self.catalog.job().is_some_and(|job| job.id == hub.0 && job.is_running());
        if let Err(error) = &outcome
            && !matches!(&error, OperationError::Archive(it) if it.is_unavailable())
            && is_pinned
            && !self.disk.is_halted()
        {
            return self.run.fail(AdvertisedCutsRestore.because(error)).await;
        }
        outcome
    }

    async fn erasures(&self, _: &str, _: Option<&Bucket>) -> Result<Erasures, OperationError> {
        Ok(Erasures::default())
    }

    async fn sleep(&self, duration: Duration) {
        self.run.sleep(duration / TIMER_SPEED).await;
    }
}

impl RestoreHost for Founder<'_> {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    async fn lease(&self, hub: HubId) -> Result<Option<Lease>, Unavailable> {
        Ok(self.catalog.view(|rows| catalog::lease(rows, hub)))
    }

    /// Sometimes the hub has no quorum at first, and regains it during staging.
    async fn freeze_replaced(&self, job: &RestoreJob) -> Result<bool, OperationError> {
        let has_quorum = self.run.random.chance(800);
        if has_quorum {
            self.run.maintain_all(Operation::Freeze(job.freeze_reason())).await;
        }
        Ok(has_quorum)
    }

    async fn fence_replaced(&self, job: &RestoreJob) -> Result<(), OperationError> {
        self.run.maintain_all(Operation::Freeze(job.freeze_reason())).await;
        Ok(())
    }

    async fn thaw_replaced(&self, job: &RestoreJob) -> Result<(), OperationError> {
        self.run.maintain_all(Operation::Thaw(job.freeze_reason())).await;
        self.run.world().marks.reach("aborted replacement thawed its hub");
        Ok(())
    }
}
