//! Plans a recovery job for each hub whose partitions have lost their quorum. The jobs run after the restart.

use control::Layout;
use engine::catalog::HubView;
use engine::catalog::force_new_cluster::LINEAGE_LEAP;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob, Selection};
use engine::id::NodeId;
use engine::recovery::{self, Evidence, Loss, Survivors};
use engine::serving::{Group, Lineages};
use peers::Refusal;
use runtime::observe::codes;

use super::inspection::Replica;
use super::{GroupOutcome, Report};

/// Begins the reason of a partition that the backup cannot supply either.
const CLOSED_ARCHIVE: &str = "no replica survives, and its backup ends before an earlier recovery";

/// The surviving replicas of a group.
pub(super) fn replicas(reports: &[Report], group: Group) -> impl Iterator<Item = &Replica> {
    reports.iter().flat_map(|it| &it.replicas).filter(move |it| it.group() == group)
}

pub(super) fn evidence(reports: &[Report], group: Group) -> Vec<Evidence> {
    replicas(reports, group).map(|it| it.evidence.0.clone()).collect()
}

/// Describes a selection for the operator.
pub(super) fn outcome(group: String, selected: &Selection, reports: &[Report]) -> GroupOutcome {
    let node = reports.iter().find(|it| it.node == selected.founder && !selected.from_archive);
    let fallback = if selected.reason.starts_with(CLOSED_ARCHIVE) { "none" } else { "backup" };
    GroupOutcome {
        group,
        source: node.map_or(fallback, |it| &it.name).to_owned(),
        last_index: node.map(|_| selected.last.index),
        data_loss: selected.loss().to_string(),
        reason: selected.reason.clone(),
    }
}

fn closed_archive(HubView { name, deleted, .. }: &HubView) -> String {
    let remedy = match deleted {
        Some(_) => format!("remove {name} --confirm {name}"),
        None => format!("restore {name} --replace"),
    };
    format!("{CLOSED_ARCHIVE}; the hub stays unavailable, so run `outlast hub {remedy}` after the restart")
}

/// The cluster before its dead nodes are expelled.
pub(super) struct JobPlanner<'a> {
    pub reports: &'a [Report],
    pub layout: &'a Layout,
    pub fences: &'a Lineages,
    /// The recoveries in the old catalog.
    pub earlier: Vec<RecoveryJob>,
    /// Stages the partitions that come from a backup.
    pub founder: NodeId,
    /// The fields that all jobs share.
    pub template: RecoveryJob,
}

impl JobPlanner<'_> {
    /// `None` if all partitions of the hub still have a quorum.
    pub(super) fn job(&self, hub: &HubView) -> Result<Option<RecoveryJob>, Refusal> {
        let earlier = || self.earlier.iter().filter(|job| job.hub == hub.id.0);
        let fenced = self.fences.iter().filter(|((of, _), _)| *of == hub.id).map(|(_, lineage)| lineage.0);
        let (mut highest, mut partitions) =
            (earlier().map(|job| job.lineage).chain(fenced).max(), Vec::new());
        for placement in self.layout.placements.iter().filter(|it| it.hub == hub.id) {
            let (group, number) = ((hub.id, placement.partition), placement.partition.0);
            let (lineage, replicas) = (placement.lineage(hub.lineage()), evidence(self.reports, group));
            highest = highest.max(Some(lineage.0));
            let survivors = Survivors::new(lineage, &replicas, None);
            let is_sealed = earlier().any(|job| job.is_founding() && job.partition(number).is_some());
            // A founder that stopped before its first start opens its staged table after the restart.
            let is_staged = lineage.0 > 1
                && replicas.iter().all(|it| it.lineage < lineage.0)
                && matches!(placement.replicas[..], [only]
                    if placement.first == [only.replica] && self.template.survivors.contains(&only.node.0));
            if (survivors.has_quorum() || is_staged) && !is_sealed && self.fences.count(group, lineage) {
                continue;
            }
            let selected = match survivors.assume_sealed().decide() {
                Ok(decision) => Selection::new(&decision, &replicas, self.founder),
                Err(why) if hub.volatile && why.lacks_rows() => Selection::empty(self.founder, lineage),
                Err(why @ (recovery::Refusal::OnlyWitness | recovery::Refusal::NoData))
                    if hub.backup.is_enabled() =>
                {
                    let is_closed = earlier().any(|it| it.has_closed(&hub.backup.archive, number));
                    let reason = if is_closed { closed_archive(hub) } else { why.to_string() };
                    let (founder, loss) = (self.founder.0, Loss::Possible.into());
                    Selection { founder, from_archive: true, loss, reason, ..Selection::default() }
                }
                Err(why) => {
                    let text = format!(
                        "cannot recover partition {number} of {0:?}: {why}; to recover the cluster without this task \
                         hub, add --abandon {0}",
                        hub.name
                    );
                    return Err(Refusal::new(&codes::SURVIVORS_INSUFFICIENT, text));
                }
            };
            partitions.push(PartitionRecovery::planned(number, selected));
        }
        let (name, lineage) = (hub.name.clone(), highest.unwrap_or(1) + LINEAGE_LEAP);
        let job = RecoveryJob { hub: hub.id.0, name, lineage, partitions, ..self.template.clone() };
        Ok((!job.partitions.is_empty()).then_some(job))
    }
}
