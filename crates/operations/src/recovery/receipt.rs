//! Describes plans, running recoveries and receipts for the admin API.

use api::{AffectedMessages, DataLossRisk, MessageFate, RecoveredPartition, RecoveryStage as Stage, SCHEMA};
use archive::show_time;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob, RecoveryStage, Resolution, Trigger};
use engine::id::NodeId;
use engine::partition::maintenance::Sequences;
use engine::recovery::Loss;
use engine::time::StoredTimestamp;
use node::catalog::layout::Layout;

use super::Plan;
use crate::admin::diagnosis::plan_again;

impl Plan {
    /// The plan as the operator reviews it.
    pub fn describe(&self) -> api::RecoveryPlan {
        let api::Recovery { schema, hub, plan, lineage, data_loss, lost_nodes, partitions, .. } =
            receipt(&self.job, &self.layout);
        api::RecoveryPlan {
            schema,
            hub,
            plan,
            lineage,
            data_loss,
            lost_nodes,
            partitions,
            warnings: self.warnings.clone(),
        }
    }
}

/// Describes a job. `layout` supplies node names and liveness.
pub fn receipt(job: &RecoveryJob, layout: &Layout) -> api::Recovery {
    let decision = job.decision.as_ref();
    let trigger = match job.trigger() {
        Trigger::Operator => "partition recover",
        Trigger::Offline => "cluster recover",
        Trigger::Automatic if job.by == super::automatic::VOLATILE_CALLER => "volatile_hub",
        Trigger::Automatic => "quorum_loss_wait",
    };
    let blocked = Some(job.blocked.clone()).filter(|it| !it.is_empty()).or_else(|| missing_node(job, layout));
    api::Recovery {
        schema: SCHEMA,
        id: job.id,
        hub: job.name.clone(),
        stage: stage(job.stage()),
        plan: job.plan.clone(),
        lineage: job.lineage,
        data_loss: risk(job.loss()),
        scope: Some(api::DISK_ASSUMPTION.to_owned()),
        lost_nodes: job.lost_nodes.clone(),
        partitions: job.partitions.iter().map(|part| partition(job, part, layout)).collect(),
        archive: job.backup.is_enabled().then(|| job.backup.archive.clone()),
        trigger: trigger.to_owned(),
        by: job.by.clone(),
        started_at: time(job.began),
        updated_at: time(job.updated),
        decision: decision
            .map(|it| if it.resolution() == Resolution::Keep { "keep" } else { "restore" }.to_owned()),
        decided_by: decision.map(|it| it.by.clone()),
        decided_at: decision.map(|it| time(it.at)),
        next: next_step(job, blocked.is_some()),
        blocked,
        missed: Vec::new(),
    }
}

fn time(moment: StoredTimestamp) -> String {
    show_time(moment.into())
}

fn node_name(layout: &Layout, id: u64) -> String {
    layout.node(NodeId(id)).map_or_else(|| format!("node {id}"), |node| node.name.clone())
}

fn stage(stage: RecoveryStage) -> Stage {
    match stage {
        RecoveryStage::Sealing => Stage::Sealing,
        RecoveryStage::AwaitingApproval => Stage::AwaitingApproval,
        RecoveryStage::Fencing => Stage::Fencing,
        RecoveryStage::Staging | RecoveryStage::Adopting => Stage::Staging,
        RecoveryStage::AwaitingDecision => Stage::AwaitingDecision,
        RecoveryStage::Replicating => Stage::Replicating,
        RecoveryStage::Thawing => Stage::Thawing,
        RecoveryStage::Done => Stage::Done,
        RecoveryStage::Superseded => Stage::Superseded,
    }
}

fn risk(loss: Loss) -> DataLossRisk {
    match loss {
        Loss::Impossible => DataLossRisk::Impossible,
        Loss::Possible => DataLossRisk::Possible,
        Loss::Certain => DataLossRisk::Certain,
    }
}

/// Names a node that has a task due but is down, and so cannot report that itself.
fn missing_node(job: &RecoveryJob, layout: &Layout) -> Option<String> {
    let founders =
        job.partitions.iter().filter(|it| it.digest.is_none()).map(|it| NodeId(it.selected.founder));
    let down =
        job.unsealed().chain(founders).find(|node| job.is_founding() && layout.absent.is_silent(*node))?;
    Some(format!("waiting for {}, which is unreachable", node_name(layout, down.0)))
}

fn next_step(job: &RecoveryJob, is_blocked: bool) -> Option<String> {
    let (name, again) = (&job.name, plan_again(job));
    match job.stage() {
        RecoveryStage::AwaitingApproval => Some(format!("review the new plan: {again}")),
        RecoveryStage::AwaitingDecision if job.decision.is_some() => {
            Some(format!("outlast recovery decide {name} restore"))
        }
        RecoveryStage::AwaitingDecision if job.backup.is_enabled() => Some(format!(
            "run `outlast recovery decide {name} keep` or `outlast recovery decide {name} restore`"
        )),
        RecoveryStage::AwaitingDecision => Some(format!("outlast recovery decide {name} keep")),
        RecoveryStage::Done if job.backup.is_enabled() && job.loss() != Loss::Impossible => Some(format!(
            "list the lost requests that the backup holds: outlast backup replay {name} --archive {} --dry-run",
            job.backup.archive
        )),
        RecoveryStage::Replicating => Some(format!(
            "if `outlast cluster plan` cannot place more replicas, add nodes or run: outlast recovery decide {name} keep --accept-single-copy"
        )),
        _ => (is_blocked && job.is_founding()).then(|| format!("fix the cause, or plan again: {again}")),
    }
}

fn partition(job: &RecoveryJob, part: &PartitionRecovery, layout: &Layout) -> RecoveredPartition {
    let (selected, mut messages) = (&part.selected, Vec::new());
    for repair in &part.repairs {
        let (inward, outward) = ((repair.peer, part.partition), (part.partition, repair.peer));
        let lost = "repeat the events and signals among them; terminate or restart instances that wait for a lost child or reply";
        let repeatable =
            "their senders run again; check the receivers for duplicate events and entity operations";
        let parked = format!("resend or drop each: outlast recovery parked {}", job.name);
        for (sequences, (from, to), fate, remedy) in [
            (repair.lost, inward, MessageFate::Lost, lost),
            (repair.repeatable, outward, MessageFate::MayRepeat, repeatable),
            (repair.parked, outward, MessageFate::Parked, parked.as_str()),
        ] {
            let affected = |Sequences { first, last }| AffectedMessages {
                from,
                to,
                first,
                last,
                fate,
                remedy: remedy.to_owned(),
            };
            messages.extend(sequences.map(affected));
        }
    }
    let window = part.complete_until.zip(job.fenced).filter(|_| selected.loss() != Loss::Impossible);
    RecoveredPartition {
        partition: part.partition,
        node: node_name(layout, selected.founder),
        from_backup: selected.from_archive,
        log_from: selected.tail_node.map(|node| node_name(layout, node)),
        last_term: selected.last.term,
        last_index: selected.last.index,
        commit_index: selected.commit,
        data_loss: risk(selected.loss()),
        reason: selected.explanation(),
        lost_from: window.map(|(from, _)| time(from)),
        lost_until: window.map(|(_, until)| time(until)),
        messages,
        digest: part.digest.map(|digest| format!("{digest:016x}")),
    }
}
