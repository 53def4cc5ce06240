//! Quorum loss: the next commands and the evidence behind them. It needs no quorum.

use api::{BackupStatus, DataLossRisk, PartitionDiagnosis, Recovery, RecoveryStage, RecoveryState};
use maud::{Markup, html};

use super::{backups, purges, replay};
use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, exact, label, number, sentence};
use crate::view::{self, Page, Tone, fact};

const PARTITIONS_MAX: usize = 64;

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let status = ctx.api.call(api::show_recovery()).await?;
    let (tone, summary) = match status.state {
        RecoveryState::Ok => (Tone::Good, "Every partition has a leader, and no task hub is frozen."),
        RecoveryState::NoLeader => {
            (Tone::Warning, "A partition has no leader. This is normal during an election.")
        }
        RecoveryState::QuorumLost => (Tone::Bad, "Quorum is lost. The partitions below accept no writes."),
        RecoveryState::Recovering => (Tone::Active, "A recovery is running."),
        RecoveryState::DecisionPending => {
            (Tone::Warning, "A recovered partition awaits a decision about data loss.")
        }
        RecoveryState::Frozen => (Tone::Warning, "Every partition has a leader, but a task hub is frozen."),
        RecoveryState::Unknown | RecoveryState::NodeStopped | RecoveryState::DataLost => {
            (Tone::Unknown, "This node does not know the state of the cluster.")
        }
    };
    // Receipts are in the catalog. If the status could not read it, do not wait for it again.
    let receipts = match status.recoveries {
        Some(_) => ctx.api.call(api::list_recoveries()).await.ok(),
        None => None,
    };
    // The newest first, and those of deleted hubs last.
    let mut listed = Vec::from_iter(receipts.iter().flat_map(|it| it.recoveries.iter().rev()));
    listed.sort_by_key(|it| !ctx.session.hubs.contains(&it.hub));
    let awaits_decision = listed.iter().any(|it| it.stage == RecoveryStage::AwaitingDecision);
    let backup = if awaits_decision { ctx.api.call(api::backup_status()).await.ok() } else { None };
    let down = status.nodes_down.join(", ");
    let body = html! {
        (view::notice(tone, summary, &if down.is_empty() { down } else { format!("Nodes down: {down}") }))
        @if !status.next.is_empty() {
            section.card {
                h2 { "What to do, safest first" }
                ol.steps {
                    @for step in &status.next {
                        li {
                            p { (view::prose(&sentence(&step.advice))) }
                            @if let Some(command) = &step.command { (view::command(command)) (button_for(ctx, command)) }
                        }
                    }
                }
            }
        }
        @for partition in status.partitions.iter().take(PARTITIONS_MAX) {
            @let title = partition.hub.as_ref().map(|hub| format!("Partition {hub}/{}", partition.partition));
            (view::card(title.as_deref().unwrap_or("Catalog"), &evidence(partition)))
        }
        @if status.partitions.len() > PARTITIONS_MAX {
            p { (status.partitions.len() - PARTITIONS_MAX) " more partitions have no leader." }
        }
        @if let Some(list) = &receipts {
            @for recovery in listed { (receipt(ctx, recovery, backup.as_ref())) }
            @if list.recoveries.is_empty() && status.partitions.is_empty() {
                section.card {
                    (view::empty(
                        "No recoveries",
                        "After a quorum loss, this page shows the evidence and the next command.",
                    ))
                }
            }
        } @else {
            (view::notice(Tone::Unknown, "Earlier recoveries are unknown", "The catalog is unavailable."))
        }
        (view::command("outlast recovery status"))
    };
    Ok(Page::live("Recovery", body))
}

fn data_loss(risk: DataLossRisk) -> Markup {
    match risk {
        DataLossRisk::Impossible => view::badge(Tone::Good, "No data loss"),
        DataLossRisk::Possible => view::badge(Tone::Warning, "Data loss possible"),
        DataLossRisk::Certain => view::badge(Tone::Bad, "Data loss certain"),
        DataLossRisk::Unknown => view::badge(Tone::Unknown, "Data loss unknown"),
    }
}

fn stage(stage: RecoveryStage) -> Markup {
    match stage {
        RecoveryStage::Sealing => view::badge(Tone::Active, "Sealing"),
        RecoveryStage::AwaitingApproval => view::badge(Tone::Warning, "Needs a new plan"),
        RecoveryStage::Fencing => view::badge(Tone::Active, "Fencing"),
        RecoveryStage::Staging => view::badge(Tone::Active, "Staging"),
        RecoveryStage::AwaitingDecision => view::badge(Tone::Warning, "Needs a decision"),
        RecoveryStage::Replicating => view::badge(Tone::Active, "Replicating"),
        RecoveryStage::Thawing => view::badge(Tone::Active, "Thawing"),
        RecoveryStage::Done => view::badge(Tone::Good, "Done"),
        RecoveryStage::Superseded => view::badge(Tone::Neutral, "Superseded"),
        RecoveryStage::Unknown => view::unknown(),
    }
}

/// A button that does what a suggested thaw or undo of purges does.
fn button_for(ctx: &Context<'_>, command: &str) -> Markup {
    let hub = command.strip_prefix("outlast hub thaw ").and_then(|rest| rest.split(' ').next());
    let single = if command.ends_with("--accept-single-copy") { "on" } else { "" };
    let undo = command.strip_prefix("outlast instance restore --hub ");
    html! {
        @if let Some((hub, since)) = undo.and_then(|rest| rest.split_once(" --purged-since ")) {
            (actions::button_with(ctx, purges::UNDO, "", &[("hub", hub), ("since", since), ("dry-run", "on")]))
        }
        @if let Some(hub) = hub.filter(|it| ctx.session.hubs.iter().any(|known| known == it)) {
            (actions::button_with(ctx, "hub thaw", &format!("Thaw {hub}"), &[("hub", hub), ("accept-single-copy", single)]))
        }
    }
}

fn receipt(ctx: &Context<'_>, recovery: &Recovery, backup: Option<&BackupStatus>) -> Markup {
    let lacks_backup = backups::of_hub(backup, &recovery.hub).is_some_and(|it| it.url.is_none());
    let may_have_lost = recovery.partitions.iter().any(|it| it.data_loss != DataLossRisk::Impossible);
    let rows = html! {
        @for it in &recovery.partitions {
            tr {
                td data-label="Partition" { (it.partition) }
                td data-label="Source" { @if it.from_backup { "Backup" } @else { (it.node) } }
                td data-label="Last entry kept" { (number(it.last_index)) }
                td data-label="Verdict" { (data_loss(it.data_loss)) }
                td {
                    (sentence(&it.reason))
                    @if let (Some(from), Some(until)) = (&it.lost_from, &it.lost_until) {
                        p { "Check writes from " (from) " to " (until) "." }
                    }
                    @for range in &it.messages {
                        p.muted { "Messages " (range.from) " → " (range.to) ": " (view::prose(&range.remedy)) }
                    }
                }
            }
        }
    };
    html! {
        section.card {
            div.toolbar { h2 { "Recovery " (recovery.id) " of " (recovery.hub) } (stage(recovery.stage)) }
            @if let Some(why) = &recovery.blocked { (view::notice(Tone::Warning, "Blocked", why)) }
            dl.facts {
                (fact("Started", &exact(&recovery.started_at)))
                (fact("By", &recovery.by))
                (fact("Lost nodes", &recovery.lost_nodes.join(", ")))
                (fact("Lineage", &recovery.lineage))
                @if let Some(decision) = &recovery.decision { (fact("Decision", &label(decision))) }
                @if let Some(by) = &recovery.decided_by { (fact("Decided by", by)) }
            }
            (view::table(&["Partition", "Source", "Last entry kept", "Verdict", "Evidence"], &rows))
            @if let Some(scope) = &recovery.scope { p.muted { (scope) } }
            @if let Some(next) = &recovery.next { p { (view::prose(next)) } }
            @if recovery.stage == RecoveryStage::Done && may_have_lost && !lacks_backup && ctx.session.hubs.contains(&recovery.hub) {
                div.toolbar { (replay::button(ctx, &recovery.hub, "", "")) }
            }
            @if recovery.stage == RecoveryStage::AwaitingDecision && ctx.session.hubs.contains(&recovery.hub) {
                div.toolbar {
                    @let id = recovery.id.to_string();
                    (actions::button_with(ctx, "recovery decide", "", &[("hub", &recovery.hub), ("id", &id)]))
                    @if !lacks_backup {
                        (actions::button_with(ctx, "hub restore", "Restore from backup", &[("hub", &recovery.hub), ("replace", "on")]))
                    }
                }
            }
        }
    }
}

pub(super) fn evidence(partition: &PartitionDiagnosis) -> Markup {
    let rows = html! {
        @for replica in &partition.replicas {
            @let tone = match replica.state.as_str() {
                "leader" | "follower" if partition.leader.is_some() => Tone::Good,
                "leader" | "follower" | "candidate" | "learner" | "sealed" => Tone::Neutral,
                "unreported" => Tone::Unknown,
                _ => Tone::Bad,
            };
            tr {
                td { (replica.node) @if replica.witness { " (witness)" } }
                td data-label="State" {
                    (view::badge(tone, &label(&replica.state)))
                    @if let Some(error) = &replica.error { p { (clip(error, 500)) } }
                    @if let Some(it) = &replica.last_panic {
                        p { "Panic at " (exact(&it.at)) ": " (clip(&it.message, 500)) }
                    }
                }
                @if let Some(log) = &replica.log {
                    td data-label="Lineage" { (log.lineage) }
                    td data-label="Last entry" {
                        (number(log.last_index)) span.muted { " in term " (log.last_term) " " }
                        @if log.tail_unverified { (view::badge(Tone::Warning, "Tail unverified")) }
                    }
                    td data-label="Committed" { (number(log.commit_index)) }
                    td data-label="Applied" { (number(log.applied_index)) }
                } @else { td colspan="4" { (view::unknown()) } }
            }
        }
    };
    html! {
        p {
            (partition.data_loss.map(data_loss).unwrap_or_default())
            @if let Some(since) = &partition.quorum_lost_since { " No quorum since " (exact(since)) "." }
            @if let Some(text) = &partition.explanation { " " (view::prose(&sentence(text))) }
        }
        (view::table(&["Node", "State", "Lineage", "Last entry", "Committed", "Applied"], &rows))
    }
}
