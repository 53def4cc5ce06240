//! Recoveries of partitions that have lost their quorum, and their receipts. Needs cluster version 5.
//!
//! One entry moves all partitions of a job to the new lineage, so a crash leaves either all or none of them there.

mod job;
mod policy;
mod steps;
mod tasks;

pub use job::{
    CursorReport, DataLossDecision, LineageStart, PartitionRecovery, RecoveryJob, RecoveryStage, Resolution,
    Selection, Trigger,
};
pub use policy::{DataLossHandler, RecoveryPolicy, SetRecoveryPolicy};
pub use steps::{AdoptedTable, Divergence, RecoveryStep, SealReport, Selections, UpdateRecovery};
pub use tasks::Task;

use super::backup::Origin;
use super::replicas::{find_hub, placements_of};
use super::{Command, NodeState, Refusal, Reply, SetNodeState, State, rows};
use crate::id::{HubId, PartitionId};
use crate::recovery::RECOVERY_SINCE;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// Receipts of finished recoveries that are kept.
const RECEIPTS_MAX: usize = 100;

fn key(id: u32) -> Key {
    KeyBuilder::table(rows::RECOVERY).small(id).key()
}

pub(super) fn jobs(tx: &Transaction<'_>) -> Loaded<Vec<RecoveryJob>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::RECOVERY), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

/// Running recoveries and the receipts of recent ones, oldest first.
pub fn recoveries(rows: &WorkingSet) -> Result<Vec<RecoveryJob>, Needs> {
    jobs(&Transaction::new(rows))
}

impl State<'_> {
    /// Records a job. It takes over from one that has not founded its lineage, and must cover that one's partitions.
    pub(super) fn begin_recovery(&mut self, proposed: &RecoveryJob) -> Loaded<Reply> {
        let Some(hub) = find_hub(&self.tx, HubId(proposed.hub))? else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let is_ordered = proposed.partitions.is_sorted_by(|one, next| one.partition < next.partition);
        if !is_ordered || proposed.partitions.last().is_none_or(|it| it.partition >= hub.partitions) {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        let (jobs, base) = (jobs(&self.tx)?, Origin::lineage_of(hub.origin.as_ref()));
        let placements = placements_of(&self.tx, HubId(hub.number), hub.partitions)?;
        let lineages: Vec<u64> = placements.iter().map(|it| it.lineage(base).0).collect();
        let earlier = || jobs.iter().filter(|it| it.hub == hub.number);
        let next = earlier().map(|it| it.lineage).chain(lineages.iter().copied()).max().unwrap_or(1) + 1;
        let unfinished = earlier().find(|it| it.is_founding());
        let mut sealed = unfinished.iter().flat_map(|it| &it.partitions);
        // An online plan is stale if another recovery began, or founded its lineage, after the plan was made.
        let is_stale = proposed.trigger() != Trigger::Offline
            && (proposed.lineage < next || !(proposed.lineages.is_empty() || proposed.lineages == lineages));
        if is_stale || sealed.any(|it| proposed.partition(it.partition).is_none()) {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        let now = self.at.into();
        if let Some(old) = unfinished {
            self.store_recovery(&RecoveryJob {
                stage: RecoveryStage::Superseded.into(),
                updated: now,
                ..old.clone()
            })?;
        }
        for old in jobs.iter().rev().filter(|it| !it.is_running()).skip(RECEIPTS_MAX) {
            self.tx.remove(key(old.id))?;
        }
        for node in proposed.dead.iter().copied() {
            self.set_node_state(&SetNodeState { node, state: NodeState::Draining.into(), version: None })?;
        }
        self.store_recovery(&RecoveryJob {
            id: proposed.id.max(jobs.last().map_or(0, |it| it.id) + 1),
            lineage: proposed.lineage.max(next),
            stage: RecoveryStage::Sealing.into(),
            lineages,
            name: hub.name,
            volatile: hub.volatile,
            backup: hub.backup.unwrap_or_default(),
            began: now,
            updated: now,
            ..proposed.clone()
        })
    }

    pub(super) fn update_recovery(&mut self, update: &UpdateRecovery) -> Loaded<Reply> {
        let Some(before) = self.tx.get::<RecoveryJob>(&key(update.id))? else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let (was_founding, hub) = (before.is_founding(), HubId(before.hub));
        let Some(job) = before.advanced(update, self.at) else {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        };
        if was_founding && !job.is_founding() && job.is_running() {
            if find_hub(&self.tx, hub)?.is_none() {
                return Ok(Reply::Refused(Refusal::NotFound));
            }
            for part in &job.partitions {
                if let Err(refusal) = self.known(part.selected.founder)? {
                    return Ok(Reply::Refused(refusal));
                }
            }
            for PartitionRecovery { partition, selected, .. } in &job.partitions {
                let founded = LineageStart { lineage: job.lineage, index: selected.last.index + 1 };
                self.place_founder((hub, PartitionId(*partition)), selected.founder, founded)?;
            }
        }
        if update.step == Some(RecoveryStep::Replicated(())) {
            self.start_new_archive(&job)?;
        }
        self.store_recovery(&job)
    }

    fn store_recovery(&mut self, job: &RecoveryJob) -> Loaded<Reply> {
        self.meta.cluster_settings.get_or_insert_default().recovery_version += 1;
        self.tx.put(key(job.id), job).map(|()| Reply::Noted)
    }

    /// Whether a recovery forbids placement changes of this partition.
    pub(super) fn is_recovering(&self, hub: HubId, partition: PartitionId) -> Loaded<bool> {
        let covers =
            |it: &RecoveryJob| it.hub == hub.0 && it.is_founding() && it.partition(partition.0).is_some();
        Ok(self.cluster_settings().recovery_version > 0 && jobs(&self.tx)?.iter().any(covers))
    }
}

impl From<UpdateRecovery> for Command {
    fn from(update: UpdateRecovery) -> Self {
        Self::UpdateRecovery(update)
    }
}
