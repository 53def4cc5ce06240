//! Quorum loss: the next commands and the evidence behind them. It needs no quorum.

use api::{DataLossRisk, OpenRecovery, PartitionDiagnosis, RecoveryState};
use maud::{Markup, html};

use crate::client::Result;
use crate::context::Context;
use crate::view::format::{clip, exact, label, number, sentence};
use crate::view::{self, Page, Tone};

const PARTITIONS_MAX: usize = 64;

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let status = ctx.api.call(api::show_recovery()).await?;
    let (tone, summary) = match status.state {
        RecoveryState::Ok => (Tone::Good, "Every partition has a leader. There is nothing to recover."),
        RecoveryState::NoLeader => {
            (Tone::Warning, "A partition has no leader. This is normal during an election.")
        }
        RecoveryState::QuorumLost => (Tone::Bad, "Quorum is lost. The partitions below accept no writes."),
        RecoveryState::Recovering => (Tone::Active, "A recovery is running."),
        RecoveryState::DecisionPending => {
            (Tone::Warning, "A recovered partition awaits a decision about data loss.")
        }
        RecoveryState::Unknown => (Tone::Unknown, "This node does not know the state of the cluster."),
    };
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
                            @if let Some(command) = &step.command { (view::command(command)) }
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
        (view::card("Recoveries in progress", &open_recoveries(status.recoveries.as_deref())))
        (view::command("outlast recovery status"))
    };
    Ok(Page::live("Recovery", body))
}

fn open_recoveries(recoveries: Option<&[OpenRecovery]>) -> Markup {
    let Some(recoveries) = recoveries else {
        return view::notice(Tone::Unknown, "Unknown, because the catalog is unavailable", "");
    };
    if recoveries.is_empty() {
        return view::empty(
            "None",
            "After a quorum loss, this page shows each replica's log and the next command.",
        );
    }
    let rows = html! {
        @for it in recoveries {
            tr {
                td { (it.id) } td { (it.hub) } td { (format!("{:?}", it.partitions)) }
                td { (view::badge(if it.decision_pending { Tone::Warning } else { Tone::Active }, &label(&it.stage))) }
            }
        }
    };
    view::table(&["Recovery", "Hub", "Partitions", "Stage"], &rows)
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
                td {
                    (view::badge(tone, &label(&replica.state)))
                    @if let Some(error) = &replica.error { p { (clip(error, 500)) } }
                    @if let Some(it) = &replica.last_panic { p { "Panic at " (exact(&it.at)) ": " (clip(&it.message, 500)) } }
                }
                @if let Some(log) = &replica.log {
                    td { (log.lineage) }
                    td {
                        (number(log.last_index)) span.muted { " in term " (log.last_term) " " }
                        @if log.tail_unverified { (view::badge(Tone::Warning, "Tail unverified")) }
                    }
                    td { (number(log.commit_index)) }
                    td { (number(log.applied_index)) }
                } @else { td colspan="4" { (view::unknown()) } }
            }
        }
    };
    let risk = partition.data_loss.map(|risk| match risk {
        DataLossRisk::Impossible => view::badge(Tone::Good, "Recovery loses no data"),
        DataLossRisk::Possible => view::badge(Tone::Warning, "Recovery may lose data"),
        DataLossRisk::Certain => view::badge(Tone::Bad, "Recovery loses data"),
        DataLossRisk::Unknown => view::badge(Tone::Unknown, "Data loss unknown"),
    });
    html! {
        p {
            (risk.unwrap_or_default())
            @if let Some(since) = &partition.quorum_lost_since { " No quorum since " (exact(since)) "." }
            @if let Some(text) = &partition.explanation { " " (view::prose(&sentence(text))) }
        }
        (view::table(&["Node", "State", "Lineage", "Last entry", "Committed", "Applied"], &rows))
    }
}
