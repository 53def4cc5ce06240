//! Executes this node's tasks of every recovery, and reports their results to the catalog.
//!
//! Each job has one task on a node. It reads the job, finishes all due work, and only then reads again, so two attempts
//! never write the same staged file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::recovery::{CursorReport, RecoveryJob, RecoveryStep, SealReport, Selections, Task};
use engine::catalog::{Command, HubView, NodeState, RemoveNode, Reply};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::partition::maintenance::{FROZEN_MANUALLY, FROZEN_SUPERSEDED, Operation};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, stream};
use node::access::audited;
use node::layout::VotersOf;
use node::{Hub, Node};
use partition::messages::Unavailable;
use runtime::observe::codes;
use tokio::task::JoinSet;

use super::staging;
use crate::admin::nodes::check_removal_safe;
use crate::backup::{BackupError, ObjectStores, awaits_takeover};

/// How often a job is read, and a failed task retried, while the catalog announces no change.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Tasks of one job that run at once. Each staged table caches about 50 MiB.
const TASKS_MAX: usize = 4;
/// How long a leader has to report its voters.
const VOTERS_WAIT: Duration = Duration::from_secs(3);

pub(super) fn blocked(why: impl std::fmt::Display) -> BackupError {
    BackupError::Recorded(&codes::RECOVERY_BLOCKED, why.to_string())
}

/// Runs this node's share of all recoveries until `stop`. It sends no request while there are none.
pub async fn run(stores: Arc<ObjectStores>, stop: impl Future<Output = ()>) {
    let (node, mut drivers) = (stores.node(), JoinSet::new());
    let discover = async {
        let (mut known, mut seen, mut started) = (node.known(), 0, BTreeSet::new());
        while let Ok(version) = known
            .wait_for(|it| it.cluster_settings.recovery_version != seen)
            .await
            .map(|it| it.cluster_settings.recovery_version)
        {
            let Ok(jobs) = node.recoveries().await else {
                tokio::time::sleep(POLL_EVERY).await;
                continue;
            };
            for job in jobs.into_iter().filter(|job| started.insert(job.id)) {
                drivers.spawn(drive(Arc::clone(&stores), job));
            }
            seen = version;
        }
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = staging::serve_logs(node) => {}
        () = Box::pin(super::automatic::run(&stores)) => {}
        () = discover => {}
    }
    drivers.shutdown().await;
}

/// Follows one job until it has ended and its dead nodes are removed.
async fn drive(stores: Arc<ObjectStores>, mut job: RecoveryJob) {
    let (node, mut known) = (stores.node(), stores.node().known());
    while job.is_running() {
        let version = known.borrow().cluster_settings.recovery_version;
        match Box::pin(round(&stores, &mut job)).await {
            Ok(true) => node.catalog_moved(),
            Ok(false) => {
                let moved = known.wait_for(|it| it.cluster_settings.recovery_version != version);
                let _either = tokio::time::timeout(POLL_EVERY, moved).await.is_ok();
            }
            Err(why) => {
                tracing::debug!(recovery = job.id, %why, "a recovery is postponed");
                tokio::time::sleep(POLL_EVERY).await;
            }
        }
    }
    staging::clean_up(node, &job);
    while Box::pin(remove_dead_nodes(node, &job)).await != Ok(true) && known.changed().await.is_ok() {}
}

/// Refreshes `job` and executes its due tasks. Returns whether the catalog accepted a result.
async fn round(stores: &ObjectStores, job: &mut RecoveryJob) -> Result<bool, BackupError> {
    let node = stores.node();
    let jobs = node.recoveries().await?;
    job.clone_from(jobs.iter().find(|it| it.id == job.id).ok_or_else(|| blocked("its receipt has expired"))?);
    let (job, leads) = (&*job, node.leads_catalog());
    let tasks = job.tasks(node.gateway().me(), leads);
    if !job.is_running() || (tasks.is_empty() && !leads) {
        return Ok(false);
    }
    // A replaced hub keeps its id under another name.
    let Some(view) = node.hubs().await?.into_iter().find(|hub| hub.id.0 == job.hub && hub.name == job.name)
    else {
        return report(node, job, RecoveryStep::Abandon(())).await;
    };
    let executor = Executor { stores, job, jobs: &jobs, view };
    let running: Vec<_> = tasks.into_iter().map(|task| Box::pin(executor.execute(task))).collect();
    let outcomes: Vec<_> = stream::iter(running).buffer_unordered(TASKS_MAX).collect().await;
    let advanced = outcomes.iter().any(|outcome| matches!(outcome, Ok(true)));
    let Some(error) = outcomes.into_iter().find_map(Result::err).filter(|_| !advanced) else {
        return Ok(advanced);
    };
    // One cause at a time, or two failing nodes would overwrite each other for ever.
    if job.blocked.is_empty() {
        let code = codes::RECOVERY_BLOCKED.id;
        tracing::warn!(code, hub = job.name, recovery = job.id, %error, "a recovery step failed; retrying");
        let why = format!("{} (on node {})", error.record(), node.gateway().me());
        report(node, job, RecoveryStep::Blocked(why)).await?;
    }
    Err(error)
}

/// Returns whether the catalog accepted the step. It refuses one that another node or attempt has overtaken.
async fn report(node: &Node, job: &RecoveryJob, step: RecoveryStep) -> Result<bool, BackupError> {
    let update = job.update(step);
    let command = if update.audit_text().is_some() { audited(&job.by, update.into()) } else { update.into() };
    match node.change_layout(command).await? {
        Reply::Refused(engine::catalog::Refusal::PlanOutdated) => Ok(false),
        Reply::Refused(why) => Err(blocked(format!("the catalog refused the step: {why}"))),
        _ => Ok(true),
    }
}

/// One round of one job.
struct Executor<'a> {
    stores: &'a ObjectStores,
    job: &'a RecoveryJob,
    jobs: &'a [RecoveryJob],
    view: HubView,
}

impl Executor<'_> {
    async fn execute(&self, task: Task<'_>) -> Result<bool, BackupError> {
        let Self { stores, job, .. } = *self;
        let step = match task {
            Task::Seal => RecoveryStep::Sealed(self.seal().await?),
            Task::Select => RecoveryStep::Selected(self.select().await?),
            Task::Fence => self.fence().await.map(RecoveryStep::Fenced)?,
            Task::Stage(part) => RecoveryStep::Cursors(staging::stage(stores, job, part).await?),
            Task::Announce(partition) => {
                let failed =
                    |why| blocked(format!("partition {partition} did not report its message cursors: {why}"));
                RecoveryStep::Cursors(self.announce(partition).await.map_err(failed)?)
            }
            Task::Adopt(part) => RecoveryStep::Adopted(staging::adopt(stores, job, part).await?),
            Task::AwaitReplicas if self.is_replicated().await? => RecoveryStep::Replicated(()),
            Task::AwaitReplicas => return Ok(false),
            Task::Thaw => self.thaw().await.map(RecoveryStep::Thawed)?,
        };
        report(stores.node(), job, step).await
    }

    fn groups(&self) -> Vec<(HubId, PartitionId)> {
        self.job.partitions.iter().map(|it| (self.view.id, PartitionId(it.partition))).collect()
    }

    /// Soft-deleted hubs are recovered too.
    fn hub(&self) -> Result<Arc<Hub>, Unavailable> {
        self.stores.node().hub_here(self.view.id).ok_or(Unavailable::NotLeading)
    }

    async fn seal(&self) -> Result<SealReport, BackupError> {
        let (node, mut replicas) = (self.stores.node(), BTreeMap::new());
        for group in self.groups() {
            let failed = |why| blocked(format!("cannot seal the replica of partition {}: {why}", group.1));
            let sealed = node.seal_replica(group, Lineage(self.job.lineage)).await.map_err(failed)?;
            replicas.extend(sealed.map(|evidence| (group.1.0, evidence)));
        }
        Ok(SealReport { node: node.gateway().me().0, replicas })
    }

    async fn select(&self) -> Result<Selections, BackupError> {
        let (job, hub) = (self.job, HubView { backup: self.job.backup.clone(), ..self.view.clone() });
        let numbers: BTreeSet<u32> = job.partitions.iter().map(|it| it.partition).collect();
        let ends = match staging::archived(self.stores, &hub, self.jobs, &numbers).await {
            Err(error) if job.partitions.iter().any(|it| it.approved.from_archive) => return Err(error),
            ends => ends.ok(),
        };
        let mut partitions = Vec::new();
        for part in &job.partitions {
            let end = ends.as_ref().and_then(|ends| ends.get(&part.partition).copied());
            let mut selection = job.select(part, end).map_err(|why| {
                BackupError::Recorded(
                    &codes::RECOVERY_NO_SOURCE,
                    format!("partition {}: {why}", part.partition),
                )
            })?;
            selection.reason.extend(ends.is_none().then_some("; the backup could not be read"));
            partitions.push(selection);
        }
        Ok(Selections { partitions })
    }

    async fn fence(&self) -> Result<(), BackupError> {
        let job = self.job;
        let lineages = self.groups().into_iter().map(|group| (group, Lineage(job.lineage))).collect();
        let lost = job.lost.iter().filter(|node| !job.sealed.contains(node)).copied().map(NodeId).collect();
        let attested = job.dead.iter().copied().map(NodeId).collect();
        self.stores.node().fence(&lineages, &lost, &attested).await.map_err(blocked)
    }

    async fn announce(&self, partition: u32) -> Result<CursorReport, Unavailable> {
        let hub = self.hub()?;
        hub.ask_partition(PartitionId(partition), self.job.announcement().into()).await?;
        let mut cursors = hub.cursors(PartitionId(partition)).await?;
        cursors.retain(|it| self.job.partition(it.peer).is_some());
        Ok(CursorReport { partition, cursors, complete_until: None })
    }

    async fn is_replicated(&self) -> Result<bool, Unavailable> {
        let needed = if self.job.accept_single_copy { 1 } else { self.view.replicas_min as usize };
        let asked: Vec<_> =
            self.groups().into_iter().map(|it| self.stores.node().members_following(it)).collect();
        Ok(try_join_all(asked).await?.iter().all(|(members, _)| members.voters.len() >= needed))
    }

    async fn thaw(&self) -> Result<(), BackupError> {
        let (hub, backup) = (self.hub()?, &self.view.backup);
        // Before the first message of the new lineage, which no cut of the old archive could contain.
        if backup.is_enabled() && !awaits_takeover(&self.view, &hub).await? {
            // A store outage must not block writes, and the backup coordinator uploads the descriptor later.
            drop(tokio::time::timeout(VOTERS_WAIT, Box::pin(self.stores.describe(&self.view))).await);
            hub.maintain_all(&Operation::Configure(backup.clone())).await?;
        }
        // A lagging survivor may have missed a freeze of the whole hub, or the thaw of an earlier recovery.
        let mut of_hub = Vec::new();
        if let Some(healthy) = (0..hub.partitions()).find(|it| self.job.partition(*it).is_none()) {
            of_hub = hub.maintenance(PartitionId(healthy)).await?.state.freezes;
            of_hub.retain(|reason| [FROZEN_MANUALLY, FROZEN_SUPERSEDED].contains(&reason.as_str()));
        }
        for (_, partition) in self.groups() {
            for reason in &of_hub {
                hub.ask_partition(partition, Operation::Freeze(reason.clone()).into()).await?;
            }
            for reason in hub.maintenance(partition).await?.state.freezes {
                if reason == self.job.freeze_reason() || RecoveryJob::has_released(self.jobs, &reason) {
                    hub.ask_partition(partition, Operation::Thaw(reason).into()).await?;
                }
            }
        }
        tracing::info!(hub = self.job.name, recovery = self.job.id, "recovered partitions are thawed");
        Ok(())
    }
}

/// On the catalog leader, removes the attested nodes that placement has emptied. Returns whether none is left.
async fn remove_dead_nodes(node: &Node, job: &RecoveryJob) -> Result<bool, Unavailable> {
    let mut layout = node.layout_heard_last();
    let mut dead = layout.nodes.clone();
    dead.retain(|it| job.dead.contains(&it.id.0) && it.state == NodeState::Draining);
    if dead.is_empty() || !node.leads_catalog() {
        return Ok(dead.is_empty());
    }
    dead.retain(|view| layout.placements.iter().flat_map(|it| &it.replicas).all(|it| it.node != view.id));
    for view in dead {
        layout = node.layout_with_voters(&VotersOf::All, VOTERS_WAIT).await?;
        if layout.absent.is_silent(view.id) && check_removal_safe(&layout, &view, true).is_ok() {
            node.change_layout(audited(&job.by, Command::RemoveNode(RemoveNode { node: view.id.0 }))).await?;
        }
    }
    Ok(false)
}
