//! The transitions of a recovery. Field numbers are never reused.

use std::collections::BTreeMap;

use super::{CursorReport, DataLossDecision, RecoveryJob, RecoveryStage, Resolution, Selection, Trigger};
use crate::catalog::{AdminOp, AuditText};
use crate::id::PartitionId;
use crate::partition::maintenance::{ChannelRepair, Cursors};
use crate::recovery::{Evidence, Loss, Verdict};
use crate::time::Timestamp;

/// Advances a recovery.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateRecovery {
    /// [`RecoveryJob::id`].
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Must equal [`RecoveryJob::attempt`], except in a report of sealed replicas.
    #[prost(uint64, tag = "2")]
    pub attempt: u64,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "RecoveryStep", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 20")]
    pub step: Option<RecoveryStep>,
}

/// The result of a [`Task`](super::Task), or an operator's decision.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum RecoveryStep {
    /// A node has durably sealed its replicas.
    #[prost(message, tag = "3")]
    Sealed(SealReport),
    /// The data to continue from.
    #[prost(message, tag = "4")]
    Selected(Selections),
    /// No node can serve the old lineages any more.
    #[prost(message, tag = "5")]
    Fenced(()),
    /// The cursors of a durably staged table, or of a healthy partition that has committed `PeerRecovered`.
    #[prost(message, tag = "6")]
    Cursors(CursorReport),
    /// A founder durably holds a table of the new lineage. The last such report commits the placements.
    #[prost(message, tag = "7")]
    Adopted(AdoptedTable),
    /// Keeps the recovered data, or announces a restore.
    #[prost(message, tag = "8")]
    Decide(DataLossDecision),
    /// The partitions have enough voters.
    #[prost(message, tag = "9")]
    Replicated(()),
    /// The partitions are thawed.
    #[prost(message, tag = "10")]
    Thawed(()),
    /// The hub was replaced or removed.
    #[prost(message, tag = "11")]
    Abandon(()),
    /// A task failed for this reason, and will be retried.
    #[prost(string, tag = "12")]
    Blocked(String),
    /// The selected part of the archive replays to a wrong state, so the selection starts over.
    #[prost(message, tag = "20")]
    Diverged(Divergence),
}

/// The part of an archive that a founder could not use.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Divergence {
    /// Its partition.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// The first index whose state no digest confirms.
    #[prost(uint64, tag = "2")]
    pub from: u64,
}

/// The sealed replicas of one node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SealReport {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// By partition.
    #[prost(btree_map = "uint32, message", tag = "2")]
    pub replicas: BTreeMap<u32, Evidence>,
}

/// One selection for each of [`RecoveryJob::partitions`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Selections {
    /// In the job's order.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<Selection>,
}

/// A staged table whose last entry starts the new lineage.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AdoptedTable {
    /// Its partition.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Its state digest.
    #[prost(fixed64, tag = "2")]
    pub digest: u64,
}

impl UpdateRecovery {
    /// The cluster version that introduced the step.
    pub fn since(&self) -> u32 {
        const DIVERGED_SINCE: u32 = 6;
        if matches!(self.step, Some(RecoveryStep::Diverged(_))) {
            DIVERGED_SINCE
        } else {
            super::RECOVERY_SINCE
        }
    }

    /// The audit event of a step that decides the outcome. The words never change.
    pub fn audit_text(&self) -> Option<AuditText> {
        let (operation, detail) = match self.step.as_ref()? {
            RecoveryStep::Decide(decision) => match decision.resolution() {
                Resolution::Keep => (AdminOp::DecideRecovery, "keep"),
                Resolution::Restore => (AdminOp::DecideRecovery, "restore"),
            },
            RecoveryStep::Thawed(()) => (AdminOp::FinishRecovery, ""),
            RecoveryStep::Abandon(()) => (AdminOp::AbandonRecovery, ""),
            RecoveryStep::Sealed(_)
            | RecoveryStep::Selected(_)
            | RecoveryStep::Fenced(())
            | RecoveryStep::Cursors(_)
            | RecoveryStep::Adopted(_)
            | RecoveryStep::Replicated(())
            | RecoveryStep::Diverged(_)
            | RecoveryStep::Blocked(_) => return None,
        };
        Some((operation, self.id.to_string(), detail.to_owned()))
    }
}

impl RecoveryJob {
    /// An update that the catalog accepts only during the current attempt.
    pub fn update(&self, step: RecoveryStep) -> UpdateRecovery {
        UpdateRecovery { id: self.id, attempt: self.attempt, step: Some(step) }
    }

    /// The job after an update; `None` if the update is stale.
    pub(super) fn advanced(mut self, update: &UpdateRecovery, at: Timestamp) -> Option<Self> {
        use {RecoveryStage as Stage, RecoveryStep as Step};
        self.blocked.clear();
        let next = match (self.stage(), update.step.as_ref()?) {
            (_, Step::Sealed(report)) if self.is_founding() => self.on_sealed(report)?,
            _ if update.attempt != self.attempt || !self.is_running() => return None,
            (Stage::Sealing, Step::Selected(selected)) => self.on_selected(&selected.partitions)?,
            (Stage::Fencing, Step::Fenced(())) => {
                self.fenced.get_or_insert(at.into());
                Stage::Staging
            }
            (Stage::Staging, Step::Cursors(report)) => self.on_cursors(report)?,
            (Stage::Staging, Step::Diverged(found)) => self.on_diverged(*found)?,
            (Stage::Adopting, Step::Adopted(table)) => self.on_adopted(*table)?,
            (_, Step::Decide(decision)) if decision.is_automatic && self.decision.is_some() => return None,
            (Stage::AwaitingDecision | Stage::Replicating, Step::Decide(decision)) => {
                self.accept_single_copy |= decision.accept_single_copy;
                self.decision = Some(DataLossDecision { at: at.into(), ..decision.clone() });
                match decision.resolution() {
                    Resolution::Keep => Stage::Replicating,
                    Resolution::Restore => Stage::AwaitingDecision,
                }
            }
            (Stage::Replicating, Step::Replicated(())) => Stage::Thawing,
            (Stage::Thawing, Step::Thawed(())) => Stage::Done,
            (_, Step::Abandon(())) => Stage::Superseded,
            (stage, Step::Blocked(why)) => {
                self.blocked.clone_from(why);
                stage
            }
            _ => return None,
        };
        self.set_stage(next);
        self.updated = at.into();
        Some(self)
    }

    /// A node that returns before the founding may hold more than the others, so the selection starts over.
    fn on_sealed(&mut self, report: &SealReport) -> Option<RecoveryStage> {
        if self.sealed.contains(&report.node) {
            return None;
        }
        self.sealed.push(report.node);
        if report.replicas.is_empty() {
            return Some(self.stage());
        }
        for part in &mut self.partitions {
            part.replicas.extend(report.replicas.get(&part.partition).cloned());
        }
        Some(self.select_again())
    }

    /// Each report shortens the usable archive, so the selections come to an end.
    fn on_diverged(&mut self, Divergence { partition, from }: Divergence) -> Option<RecoveryStage> {
        let part = self.partitions.iter_mut().find(|it| it.partition == partition)?;
        if part.diverged_from.is_some_and(|known| known <= from) {
            return None;
        }
        part.diverged_from = Some(from);
        Some(self.select_again())
    }

    fn select_again(&mut self) -> RecoveryStage {
        for part in &mut self.partitions {
            (part.complete_until, part.digest, part.repairs) = (None, None, Vec::new());
        }
        self.cursors.clear();
        self.attempt += 1;
        RecoveryStage::Sealing
    }

    fn on_selected(&mut self, selected: &[Selection]) -> Option<RecoveryStage> {
        if selected.len() != self.partitions.len() || self.unsealed().next().is_some() {
            return None;
        }
        for (part, selection) in self.partitions.iter_mut().zip(selected) {
            part.selected = selection.clone();
        }
        // Without an operator to approve again, the data-loss freeze is the remaining safeguard.
        let needs_approval = self.trigger() == Trigger::Operator
            && self.partitions.iter().any(|it| it.selected.is_worse_than(&it.approved));
        Some(if needs_approval { RecoveryStage::AwaitingApproval } else { RecoveryStage::Fencing })
    }

    fn on_cursors(&mut self, report: &CursorReport) -> Option<RecoveryStage> {
        self.unreported().find(|partition| *partition == report.partition)?;
        self.cursors.push(report.clone());
        if self.unreported().next().is_some() {
            return Some(RecoveryStage::Staging);
        }
        let reports = std::mem::take(&mut self.cursors);
        let towards = |report: &CursorReport, peer| {
            let found = report.cursors.iter().find(|it| it.peer == peer);
            found.copied().unwrap_or(Cursors { peer, ..Cursors::default() })
        };
        for part in &mut self.partitions {
            let own = reports.iter().find(|it| it.partition == part.partition)?;
            part.complete_until = own.complete_until;
            let (peers, loss) =
                (reports.iter().filter(|it| it.partition != own.partition), part.selected.loss());
            let repair = |peer: &CursorReport| {
                ChannelRepair::between(towards(own, peer.partition), towards(peer, own.partition), loss)
            };
            part.repairs = peers.filter_map(repair).collect();
            if let Some(proof) = part.repairs.iter().find(|it| it.proves_loss() && loss != Loss::Certain) {
                part.selected.set_loss(Loss::Certain);
                part.selected.peer_ahead = Some(proof.peer);
            }
        }
        Some(RecoveryStage::Adopting)
    }

    fn on_adopted(&mut self, table: AdoptedTable) -> Option<RecoveryStage> {
        self.partitions.iter_mut().find(|it| it.partition == table.partition)?.digest = Some(table.digest);
        Some(if self.partitions.iter().any(|it| it.digest.is_none()) {
            RecoveryStage::Adopting
        } else if self.loss() == Loss::Impossible {
            RecoveryStage::Replicating
        } else {
            RecoveryStage::AwaitingDecision
        })
    }
}

impl Selection {
    /// Why data loss is impossible, possible or certain.
    pub fn explanation(&self) -> String {
        let ahead = self.peer_ahead.map(|peer| Verdict::PeerAhead(PartitionId(peer)).to_string());
        ahead.unwrap_or_else(|| self.reason.clone())
    }
}
