//! Executes a link controller's steps in this cluster.

use std::sync::Arc;
use std::time::Duration;

use archive::history::{Histories, History, LINK_CLAIMANT};
use archive::link::{
    Failure, Heartbeat, Host, HubState, Loss, Member, Record, StandbyCut, Transfer, frozen_by,
};
use archive::objects::{Claim, Descriptor};
use archive::skews::Skew;
use archive::{Archive, Error};
use engine::catalog::backup::{CutPoint, LinkRow, LinkStep, Origin, Promotion, REGISTER_SINCE, Takeover};
use engine::catalog::{CreateHub, HubView};
use engine::partition::feed::Lifecycle;
use engine::partition::maintenance::{
    Barrier, FROZEN_RESTORED, FROZEN_SUPERSEDED, Operation, forked_archive,
};
use engine::time::Timestamp;
use node::{Hub, HubError, Node};
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use runtime::observe::codes;

use super::queues::drain_queues;
use super::stager::{Task, best_cut, call_stagers, first_error};
use super::{Link, LinkMover, LinkRecords, LossLister, loss, monitor, observed, pending_fences, refused};
use crate::backup::ObjectStores;
use crate::backup::activation::{DescriptorUpload, Voters, count_under_replicated};
use crate::backup::flush::archive_barrier;
use crate::backup::publish::Publisher;
use crate::backup::restore::fit;

/// A partition without a leader must not delay the abort of a switchover.
const FORK_CHECK_WAIT: Duration = Duration::from_secs(2);

/// Copies of a data directory share their name in the records, so one that has forked must not act for the hub.
pub(super) fn refuse_fork(partitions: &[MaintenanceStatus]) -> Result<(), OperationError> {
    if partitions.iter().flat_map(|it| &it.state.freezes).any(|it| forked_archive(it).is_some()) {
        let why = "another copy of this cluster has written to the hub's archive";
        return Err(OperationError::Coded(&codes::BACKUP_FORKED, why.to_owned()));
    }
    Ok(())
}

/// What a link's controller and its promotion act on.
#[derive(Debug)]
pub(crate) struct LinkDriver {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
    pub(super) mover: LinkMover,
    pub(super) losses: LossLister,
    pub(super) publisher: Publisher,
}

pub(super) struct NodeHost<'a> {
    pub(super) driver: &'a LinkDriver,
    pub(super) link: &'a Link,
}

impl NodeHost<'_> {
    /// The hub that this round began with.
    async fn hub(&self) -> Result<(HubView, Arc<Hub>), OperationError> {
        let (view, hub) = Box::pin(self.driver.node.hubs().current(&self.link.row.hub)).await?;
        if self.link.view.as_ref().is_none_or(|began| began.id != view.id) {
            return Err(HubError::NotFound(view.name).into());
        }
        Ok((view, hub))
    }

    pub(super) async fn check_not_forked(&self) -> Result<(), OperationError> {
        let Some(hub) = self.link.view.as_ref().and_then(|it| self.driver.node.hub_registry().by_id(it.id))
        else {
            return Ok(());
        };
        let partitions = tokio::time::timeout(FORK_CHECK_WAIT, hub.maintenance_of_all()).await;
        refuse_fork(&partitions.ok().and_then(Result::ok).unwrap_or_default())
    }

    async fn step(&self, step: LinkStep) -> Result<(), Failure> {
        Ok(self.driver.links.step_link(&self.link.row, step).await?)
    }

    /// The owner's definition of the hub, adapted to this cluster.
    pub(super) async fn fit(&self, hub: CreateHub) -> Result<CreateHub, OperationError> {
        let layout = Box::pin(self.driver.node.layouts().read()).await?;
        Ok(Box::pin(fit(&self.driver.node, hub, &layout)).await?.0)
    }

    /// Starts the new lineage in the standby's tables, and creates the hub on the nodes that have finished.
    ///
    /// `archive` is `None` in a failover without the store, whose cut names no snapshots.
    async fn promote(
        &self,
        record: &Record,
        transfer: &Transfer,
        source: Descriptor,
        archive: Option<&Archive>,
    ) -> Result<(), OperationError> {
        let (row, task) = (self.link.founders_row(), Task::Promote(transfer.cut.clone()));
        let reports = call_stagers(&self.driver.node, &row, record, task).await;
        let founders: Vec<u64> = reports.iter().filter(|(_, it)| it.is_done).map(|(node, _)| *node).collect();
        if founders.is_empty() {
            return first_error(&reports).map_or(Ok(()), Err);
        }
        let cut = match archive {
            Some(archive) => loss::cut_points(archive, transfer).await?,
            None => {
                transfer.cut.indexes.iter().map(|index| CutPoint { snapshot: 0, index: *index }).collect()
            }
        };
        Box::pin(self.create_hub(source, transfer, cut, founders)).await
    }

    /// The head that the promotion follows in the register. The owner may have started an archive after `followed`.
    async fn predecessor(&self, followed: &str) -> Result<Option<Box<Takeover>>, OperationError> {
        let (LinkRow { hub, url, .. }, catalog) = (&self.link.row, self.driver.node.catalog());
        let histories = self.driver.stores.histories(url, hub).await?;
        let Some(head) = histories.of_archive(followed).map(History::head) else { return Ok(None) };
        if head.cause().is_end() {
            return Err(OperationError::Superseded(hub.clone()));
        }
        let takeover = Takeover { url: url.clone(), archive: head.archive.clone(), ..Takeover::default() };
        Ok(catalog.has_cluster_version(REGISTER_SINCE).await?.then(|| Box::new(takeover)))
    }

    /// Creates the hub from the founders' tables.
    async fn create_hub(
        &self,
        source: Descriptor,
        transfer: &Transfer,
        cut: Vec<CutPoint>,
        founders: Vec<u64>,
    ) -> Result<(), OperationError> {
        let (Link { row, record, .. }, adopted) = (self.link, transfer.cut.adopted.clone());
        let fences = pending_fences::inherited(&source, &self.link.cluster);
        let Descriptor { archive, hub, keep_days, .. } = source;
        let (lineage, attested) = (adopted.lineage, row.offline.is_some());
        let takeover = if attested { None } else { Box::pin(self.predecessor(&archive)).await? };
        let origin = Origin {
            lineage,
            url: row.url.clone(),
            archive,
            cut,
            attested,
            fences,
            takeover,
            ..Origin::default()
        };
        let hub = self.fit(hub).await?;
        let promotion = Promotion { hub, origin, adopted, founders, keep_days, lease_ms: record.lease_ms };
        self.driver.links.step_link(row, LinkStep::Promote(Box::new(promotion))).await?;
        let kind = if transfer.is_failover() { "failover" } else { "switchover" };
        self.driver.node.metrics().links.count_transfer(&row.hub, kind);
        tracing::info!(
            hub = row.hub,
            kind,
            by = transfer.by,
            "this cluster has taken over a linked task hub"
        );
        Ok(())
    }
}

#[async_trait::async_trait]
impl Host for NodeHost<'_> {
    fn now(&self) -> Timestamp {
        self.driver.node.time().time_of_day()
    }

    fn monotonic(&self) -> Duration {
        self.driver.node.platform().clock.monotonic()
    }

    fn member(&self) -> Member {
        self.driver.links.link_member(&self.link.cluster)
    }

    fn lineage(&self) -> Option<u64> {
        self.link.view.as_ref().map(|view| view.lineage().0)
    }

    fn lease_ms(&self) -> u64 {
        self.link.view.as_ref().and_then(|view| view.backup.link.as_ref()).map_or(0, |link| link.lease_ms)
    }

    async fn observe(&self, record: &Record) -> Result<(), Failure> {
        self.step(LinkStep::Observe(observed(record))).await
    }

    async fn leave(&self) -> Result<(), Failure> {
        self.step(LinkStep::Leave(())).await
    }

    async fn inspect(&self) -> Result<HubState, Failure> {
        let ((view, hub), at) = (self.hub().await?, self.now());
        let differs = |log: Timestamp| Skew::between(at, log, self.now()).is_some();
        let (mut partitions, archive) =
            (hub.maintenance_of_all().await.map_err(OperationError::from)?, view.backup.archive.clone());
        // A status has the time of the partition's last step, which the first read renews.
        if partitions.iter().any(|it| differs(it.now.into())) {
            partitions = hub.maintenance_of_all().await.map_err(OperationError::from)?;
        }
        refuse_fork(&partitions)?;
        // The standby must not follow a hub that has lost its register.
        let is_owner = partitions.iter().flat_map(|it| &it.state.freezes).all(|it| it != FROZEN_SUPERSEDED);
        let is_current = is_owner
            && partitions.iter().all(|it| it.state.is_archiving() && it.state.config.archive == archive);
        let has_snapshots = partitions.iter().all(|it| it.state.progress.has_snapshot());
        let mut restorable = None;
        if is_current && has_snapshots && archive != self.link.record.archive {
            let placements =
                self.driver.node.catalog().placements(view.id).await.map_err(OperationError::from)?;
            restorable = Some(
                placements.iter().map(|it| it.lineage(view.lineage()).0).fold(view.lineage().0, u64::max),
            );
        }
        // The indexes of a recovered partition mean nothing in the archive of its earlier lineage.
        let reported = || partitions.iter().filter(|_| is_current);
        let indexes = reported().map(|it| it.last_command).collect();
        let archived = reported().map(|it| it.state.progress.upto).collect();
        let before = |since: Timestamp| since.minus(Duration::from_millis(1)).min(at);
        let exposed = reported().map(|it| it.exposed_by_clock(at).filter(|_| !it.is_ahead_of(self.now())));
        let archived_through = exposed.map(|it| it.map_or(Timestamp::ZERO, before).into()).collect();
        let is_skewed = reported().any(|it| differs(it.now.into()));
        Ok(HubState {
            freezes: partitions.into_iter().flat_map(|it| it.state.freezes).collect(),
            heartbeat: Heartbeat {
                at: at.into(),
                archive,
                indexes,
                archived,
                archived_through,
                is_skewed,
                ..Heartbeat::default()
            },
            restorable,
        })
    }

    async fn maintain(&self, operation: Operation) -> Result<(), Failure> {
        Ok(self.hub().await?.1.maintain_all(&operation).await.map_err(OperationError::from)?)
    }

    async fn prepare_switchover(&self, record: &Record) -> Result<bool, Failure> {
        let ((view, hub), state) = (self.hub().await?, self.inspect().await?);
        if let Some(reason) = state.freezes.iter().find(|reason| frozen_by(reason).is_none()) {
            return Err(refused(format!("the task hub is frozen ({reason}); thaw it first")).into());
        }
        if view.backup.archive != record.archive {
            return Err(
                refused("the task hub has started a new archive; wait for the standby".to_owned()).into()
            );
        }
        let cause = format!("to {}, by {}", record.standby.address, record.request.by);
        monitor::announce(
            &self.driver.node,
            &hub,
            Lifecycle::LinkSwitchoverStarted,
            record.request.id,
            cause,
        )
        .await;
        // The standby takes the hub's policies from the descriptor.
        Box::pin(self.driver.publisher.describe(&view)).await?;
        Ok(drain_queues(&self.driver.node, view.id, record).await?)
    }

    async fn archive_all(&self, within: Duration) -> Result<Vec<u64>, Failure> {
        let (view, hub) = self.hub().await?;
        let barriers =
            tokio::time::timeout(within, Box::pin(archive_barrier(&view, &hub, Barrier::default()))).await;
        Ok(barriers
            .map_err(|_| Error::Unavailable(format!("the last uploads took more than {within:?}")))??)
    }

    async fn list_loss(&self, transfer: &Transfer) -> Result<Loss, Failure> {
        let (view, hub) = self.hub().await?;
        Ok(Box::pin(self.driver.losses.list_loss(&view, &hub, transfer)).await?)
    }

    async fn retire(&self) -> Result<(), Failure> {
        self.step(LinkStep::Retire(self.link.view.as_ref().map_or(0, |view| view.id.0))).await?;
        tracing::info!(hub = self.link.row.hub, "another cluster owns the task hub; this one is its standby");
        Ok(())
    }

    async fn follow(&self, record: &Record, is_final: bool) -> Result<Option<StandbyCut>, Failure> {
        let task = if is_final { Task::Finish(()) } else { Task::Follow(()) };
        let mut reports = call_stagers(&self.driver.node, &self.link.row, record, task).await;
        if !is_final {
            // The heartbeat tells the owner, even while its hub is idle.
            let layout = self.driver.node.catalog().cached();
            self.driver.stores.check_encryption(&layout).map_err(OperationError::from)?;
        }
        let error = first_error(&reports);
        // The owner's first snapshot is still being uploaded.
        let error = error.filter(|error| is_final || error.code() != &codes::NO_RESTORE_POINT);
        // Only a failover uses tables that have stopped at damage.
        let is_failover = is_final && !record.is_switching();
        reports.retain(|_, report| (report.is_done || !is_final) && (is_failover || report.is_following()));
        let Some(mut cut) = best_cut(&reports) else {
            return error.map_or(Ok(None), |error| Err(error.into()));
        };
        if is_final {
            let (_, descriptor) =
                self.driver.stores.bucket(&self.link.row.url)?.open(&record.archive).await?;
            cut.adopted.owner = self.fit(descriptor.hub).await?.owner.unwrap_or_default();
        }
        Ok(Some(cut))
    }

    async fn found(&self, record: &Record, transfer: &Transfer) -> Result<(), Failure> {
        let (driver, row) = (self.driver, &self.link.row);
        if row.offline.is_some() {
            let descriptor = Box::pin(self.stored_descriptor()).await?;
            return Ok(Box::pin(self.promote(record, transfer, descriptor, None)).await?);
        }
        let (archive, descriptor) = driver.stores.bucket(&row.url)?.open(&transfer.archive).await?;
        let descriptor = Box::pin(archive.bucket.with_subscriptions(descriptor)).await?;
        // A restore competes for the same claim, unless it has taken over a later archive. `activate` writes the record.
        let claim = Claim { by: LINK_CLAIMANT.to_owned(), at: self.now().into() };
        let stored = Histories::load_records(&archive.bucket, &row.hub).await?;
        if stored.of_archive(&archive.id).is_some_and(|it| it.is_taken_over_since(&archive.id))
            || archive.supersede(&claim).await?.by != claim.by
        {
            return Err(OperationError::Superseded(row.hub.clone()).into());
        }
        Ok(Box::pin(self.promote(record, transfer, descriptor, Some(&archive))).await?)
    }

    async fn activate(&self) -> Result<bool, Failure> {
        let ((view, hub), row, node) = (self.hub().await?, &self.link.row, &self.driver.node);
        let upload =
            if row.offline.is_some() { DescriptorUpload::Skipped } else { DescriptorUpload::Required };
        Box::pin(self.driver.publisher.start_backup(&view, &hub, upload)).await?;
        // The standby's nodes are the first voters.
        if row.nodes.len() < view.replicas_min as usize
            && count_under_replicated(node, &view, Voters::Placeable).await.map_err(OperationError::from)? > 0
        {
            return Ok(false);
        }
        hub.maintain_all(&Operation::Thaw(FROZEN_RESTORED.to_owned())).await.map_err(OperationError::from)?;
        Ok(true)
    }
}
