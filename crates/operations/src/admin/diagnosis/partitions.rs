//! Describes a partition and its replicas from their reports.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{DataLossRisk, PartitionDiagnosis, ReplicaDiagnosis, ReplicaLog, ReplicaPanic};
use engine::catalog::{PlacementView, ReplicaView};
use engine::id::{NodeId, WITNESSES_FROM};
use engine::recovery::{Condition, Evidence, Loss, Refusal, Role};
use engine::serving::Group;
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use node::cluster::outages::Quorum;
use node::replicas::evidence::Collected;
use runtime::observe::rfc3339;

use super::{group_of, node_name};
use crate::admin::convert::time;
use crate::admin::lookup::hub_name;

/// Everything that one node has found out.
pub(super) struct Survey<'a> {
    pub(super) layout: &'a Layout,
    pub(super) collected: Collected,
    /// The declared quorum losses.
    pub(super) lost: BTreeMap<Group, Timestamp>,
}

impl Survey<'_> {
    pub(super) fn quorum(&self, placement: &PlacementView) -> Quorum {
        Quorum::of(placement, &self.collected, &self.layout.absent)
    }

    pub(super) fn has_backup(&self, placement: &PlacementView) -> bool {
        self.layout.hubs.iter().any(|hub| hub.id == placement.hub && hub.backup.is_enabled())
    }

    pub(super) fn describe(&self, placement: &PlacementView) -> PartitionDiagnosis {
        let group = group_of(placement);
        let leader = self.layout.leaders.get(&group);
        let (data_loss, explanation) = leader.is_none().then(|| self.judge(placement)).unzip();
        let found = self
            .collected
            .of(group)
            .iter()
            .map(|it| ReplicaView { replica: it.replica, node: NodeId(it.node) });
        let all =
            placement.replicas.iter().copied().chain(found.filter(|it| !placement.replicas.contains(it)));
        PartitionDiagnosis {
            hub: hub_name(self.layout, placement.hub),
            partition: placement.partition.0,
            leader: leader.map(|node| node_name(self.layout, *node)),
            quorum_lost_since: self.lost.get(&group).copied().map(time),
            data_loss: data_loss.flatten(),
            explanation,
            replicas: all.map(|replica| self.replica(group, replica)).collect(),
        }
    }

    /// Forecasts a recovery from the replicas alone. A recovery plan also reads the backup, which may take long.
    fn judge(&self, placement: &PlacementView) -> (Option<DataLossRisk>, String) {
        match self.quorum(placement) {
            Quorum::Reachable => {
                return (None, "A quorum is reachable, but no leader is serving yet.".to_owned());
            }
            Quorum::Unknown => return (None, "Running nodes have not reported all replicas yet.".to_owned()),
            Quorum::Missing => {}
        }
        if placement.replicas.iter().any(|it| self.collected.unanswered.contains(&it.node)) {
            return (Some(DataLossRisk::Unknown), "A running node has not reported its replica.".to_owned());
        }
        let (risk, why) = match self.collected.survivors(placement).plan() {
            Ok(decision) => match decision.verdict.loss() {
                Loss::Impossible => (DataLossRisk::Impossible, decision.verdict.to_string()),
                Loss::Possible => (DataLossRisk::Possible, decision.verdict.to_string()),
                Loss::Certain => (DataLossRisk::Certain, decision.verdict.to_string()),
            },
            Err(why @ (Refusal::NoData | Refusal::OnlyWitness)) => (DataLossRisk::Certain, why.to_string()),
            Err(why @ (Refusal::QuorumExists | Refusal::Forked(..) | Refusal::Superseded(..))) => {
                (DataLossRisk::Unknown, why.to_string())
            }
        };
        let (risk, backup) = if risk == DataLossRisk::Certain && self.has_backup(placement) {
            (DataLossRisk::Possible, " The backup may have what is missing.")
        } else {
            (risk, "")
        };
        (Some(risk), format!("Without the missing replicas, data loss is {risk}: {why}.{backup}"))
    }

    fn replica(&self, group: Group, ReplicaView { replica, node }: ReplicaView) -> ReplicaDiagnosis {
        let evidence = self.collected.of(group).iter().find(|it| (it.replica, it.node) == (replica, node.0));
        let checkpoint = self.collected.checkpoints.get(&(group, node)).copied();
        let state = match evidence {
            Some(evidence) => state_of(evidence, checkpoint),
            None if self.collected.reported.contains(&node) => "missing",
            None if self.collected.unanswered.contains(&node) => "unreported",
            None => "unreachable",
        };
        ReplicaDiagnosis {
            replica,
            node: node_name(self.layout, node),
            witness: replica >= WITNESSES_FROM,
            state: state.to_owned(),
            log: evidence.and_then(|evidence| log_of(evidence, checkpoint)),
            error: evidence.map(|it| it.damage.clone()).filter(|damage| !damage.is_empty()),
            last_panic: self.collected.panics.get(&(group, node)).map(|panic| ReplicaPanic {
                at: rfc3339::since_1970(Duration::from_secs(panic.at)),
                message: panic.message.clone(),
            }),
        }
    }
}

/// Only open replicas report a `checkpoint`.
fn state_of(evidence: &Evidence, checkpoint: Option<u64>) -> &'static str {
    let is_learner = evidence.memberships.last().is_some_and(|it| it.learners.contains(&evidence.replica));
    match evidence.role() {
        _ if evidence.sealed => "sealed",
        _ if evidence.damage == node::replicas::evidence::PAUSED => "closed",
        _ if matches!(evidence.condition(), Condition::Unusable | Condition::RowsDamaged) => "corrupt",
        Role::Stopped if checkpoint.is_some() => "halted",
        Role::Stopped => "closed",
        Role::Follower if is_learner => "learner",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

fn log_of(evidence: &Evidence, checkpoint: Option<u64>) -> Option<ReplicaLog> {
    let members = evidence.memberships.last()?;
    let outgoing = members.outgoing.iter().filter(|voter| !members.voters.contains(voter));
    Some(ReplicaLog {
        lineage: evidence.lineage,
        term: evidence.term,
        first_index: evidence.compacted.index + 1,
        last_index: evidence.last.index,
        last_term: evidence.last.term,
        commit_index: evidence.commit,
        applied_index: evidence.applied.index,
        checkpoint_index: checkpoint.unwrap_or(evidence.applied.index),
        voters: members.voters.iter().chain(outgoing).copied().collect(),
        tail_unverified: evidence.condition() == Condition::Recovering,
    })
}
