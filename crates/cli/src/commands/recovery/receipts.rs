//! Lists, shows and follows recoveries. They are stored in the catalog, so waiting survives a restart of the node.

use api::{AffectedMessages, MessageFate, RecoveredPartition, RecoveryStage};

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::omissions;
use crate::commands::backup::progress::follow_job;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

const COLUMNS: &[Column<api::Recovery>] = &[
    column("RECOVERY", |it, _| cell::plain(&it.id)),
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("PARTITIONS", |it, _| cell::list(it.partitions.iter().map(|it| it.partition))),
    column("STAGE", |it, _| cell::plain(&it.stage)),
    column("DATA LOSS", |it, _| cell::plain(&it.data_loss)),
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("DECISION", |it, _| cell::plain(&it.decision)),
    wide("DECIDED BY", |it, _| cell::plain(&it.decided_by)),
    wide("LOST NODES", |it, _| cell::list(&it.lost_nodes)),
    wide("LINEAGE", |it, _| cell::plain(&it.lineage)),
    wide("PLAN", |it, _| cell::plain(&it.plan)),
    wide("OLD ARCHIVE", |it, _| cell::plain(&it.archive)),
    wide("BLOCKED", |it, _| cell::plain(&it.blocked)),
];

pub(super) async fn list(global: &Global) -> Result<Exit, Failed> {
    let list = Client::of(global).send(api::list_recoveries()).await?;
    output::show_hub_list(&list, "recoveries", &list.recoveries, COLUMNS, global)
}

pub(super) async fn show(id: u32, global: &Global) -> Result<Exit, Failed> {
    print(&Client::of(global).send(api::show_recovery_receipt(id)).await?, global).await
}

pub(super) async fn print(receipt: &Document<api::Recovery>, global: &Global) -> Result<Exit, Failed> {
    let (mut receipt, relations) = (receipt.clone(), broken_relations(receipt, global).await);
    if let Some(relations) = &relations {
        receipt.annotate("broken_relations", relations.json.clone());
    }
    output::show(&receipt, &Vec::from_iter(COLUMNS.iter().map(|it| column(it.title, it.cell))), global)?;
    if global.is_table() {
        output::print(&partitions_text(&receipt.partitions))?;
        relations.iter().try_for_each(|it| output::print(&relations_text(it)))?;
    }
    omissions::print(omissions::MISSED, &receipt.missed, global)?;
    receipt.scope.iter().for_each(|it| global.hint(&cell::plain(it)));
    if let Some(next) = &receipt.next {
        global.hint(&format!("next: {}", cell::plain(next)));
    }
    Ok(Exit::Done)
}

/// Scans the hub if the recovered partitions run and may have lost data. A failed scan does not hide the receipt.
async fn broken_relations(
    receipt: &api::Recovery,
    global: &Global,
) -> Option<Document<api::BrokenRelations>> {
    use RecoveryStage::{AwaitingDecision, Done, Replicating, Thawing};
    let is_running = matches!(receipt.stage, AwaitingDecision | Replicating | Thawing | Done);
    if !is_running || receipt.data_loss == api::DataLossRisk::Impossible {
        return None;
    }
    global.hint("checking parent, child and lock relations");
    let scan = Client::of(global).send(api::list_broken_relations(&receipt.hub)).await;
    let explain = |failed: &Failed| {
        global.hint(&format!(
            "the check failed: {}; repeat it with `outlast recovery show {}`",
            failed.happened(),
            receipt.id
        ));
    };
    scan.inspect_err(explain).ok()
}

fn relations_text(broken: &api::BrokenRelations) -> String {
    let entry =
        |it: &api::BrokenRelation| format!("  {}\n    {}", cell::plain(&it.problem), cell::plain(&it.remedy));
    let mut lines = vec![format!("\nBroken relations: {}", broken.count)];
    lines.extend(broken.relations.iter().map(entry));
    if !broken.unknown.is_empty() {
        lines.push(match broken.lost_effect_count {
            0 => "\nLost effects: unknown".to_owned(),
            count => format!("\nLost effects: {count} to check"),
        });
        lines.extend(broken.lost_effects.iter().map(entry));
        lines.extend(broken.unknown.iter().map(|it| format!("  {}", cell::plain(it))));
    }
    lines.join("\n") + "\n"
}

/// One paragraph for each partition of a plan or receipt.
pub(super) fn partitions_text(partitions: &[RecoveredPartition]) -> String {
    let mut lines = Vec::new();
    for it in partitions {
        let source = if it.from_backup { "the backup, staged on" } else { "the replica on" };
        let log = it.log_from.as_ref().map(|node| format!(", and the log on {}", cell::plain(node)));
        lines.extend([
            format!("\nPartition {}: data loss is {}", it.partition, cell::plain(&it.data_loss)),
            format!("  Why:     {}", cell::plain(&it.reason)),
            format!("  Source:  {source} {}{}", cell::plain(&it.node), log.unwrap_or_default()),
            format!(
                "  Keeps:   entries through {}, of which {} are known to be committed",
                it.last_index, it.commit_index
            ),
        ]);
        if it.lost_from.is_some() {
            let (from, until) = (cell::plain(&it.lost_from), cell::plain(&it.lost_until));
            lines.push(format!("  At risk: writes from {from} to {until}\n           have clients repeat them, or restore the hub"));
        }
        for AffectedMessages { from, to, first, last, fate, remedy } in &it.messages {
            let label = match fate {
                MessageFate::Lost => "Lost:",
                MessageFate::MayRepeat => "Repeats:",
                MessageFate::Parked => "Parked:",
                MessageFate::Unknown => "Check:",
            };
            lines.push(format!(
                "  {label:8} messages {first} to {last} from partition {from} to partition {to}"
            ));
            lines.push(format!("           {}", cell::plain(remedy)));
        }
    }
    lines.join("\n") + "\n"
}

/// Shows progress until the recovery has ended or needs the operator.
pub(super) async fn wait(
    client: &Client,
    id: u32,
    global: &Global,
) -> Result<Document<api::Recovery>, Failed> {
    let describe = |job: &api::Recovery| {
        let notes = job.blocked.iter().chain(&job.next).map(cell::plain);
        Some(Vec::from_iter([activity(job)?].into_iter().chain(notes)).join("; "))
    };
    follow_job(client, || api::show_recovery_receipt(id), describe, global).await.map_err(|failed| {
        failed
            .after_change(format!("recovery {id} is recorded, and the cluster continues it"))
            .next(format!("outlast recovery show {id}"))
    })
}

/// What the cluster is doing; `None` if it waits for nothing but the operator.
fn activity(job: &api::Recovery) -> Option<String> {
    let description = match job.stage {
        RecoveryStage::Sealing => "step 1 of 5: sealing the surviving replicas",
        RecoveryStage::Fencing => "step 2 of 5: waiting for the lost nodes' leases to expire",
        RecoveryStage::Staging => "step 3 of 5: building the new tables",
        RecoveryStage::Replicating => "step 4 of 5: adding replicas",
        RecoveryStage::Thawing => "step 5 of 5: thawing",
        RecoveryStage::Unknown => "recovering",
        RecoveryStage::AwaitingApproval
        | RecoveryStage::AwaitingDecision
        | RecoveryStage::Done
        | RecoveryStage::Superseded => return None,
    };
    Some(description.to_owned())
}
