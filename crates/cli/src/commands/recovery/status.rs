//! `outlast recovery status`.

use std::collections::BTreeSet;

use api::{OpenRecovery, PartitionDiagnosis, RecoveryState, RecoveryStatus, ReplicaDiagnosis};

use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, wide};

const PARTITIONS: &[Column<PartitionDiagnosis>] = &[
    column("PARTITION", |it, _| name(it)),
    column("QUORUM LOST", |it, look| cell::time(&it.quorum_lost_since, look)),
    column("DATA LOSS", |it, _| cell::plain(&it.data_loss)),
    column("REPLICAS", |it, _| cell::list(it.replicas.iter().map(replica))),
    wide("REASON", |it, _| cell::plain(&it.explanation)),
];

const RECOVERIES: &[Column<OpenRecovery>] = &[
    column("RECOVERY", |it, _| cell::plain(&it.id)),
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("PARTITIONS", |it, _| cell::list(&it.partitions)),
    column("STAGE", |it, _| cell::plain(&it.stage)),
];

/// Distinct reasons shown below the table. `-o wide` has that of every partition.
const REASONS_MAX: usize = 5;

fn name(it: &PartitionDiagnosis) -> String {
    it.hub
        .as_ref()
        .map_or_else(|| "catalog".to_owned(), |hub| cell::plain(&format!("{hub}/{}", it.partition)))
}

fn replica(ReplicaDiagnosis { node, state, log, witness, .. }: &ReplicaDiagnosis) -> String {
    let kind = if *witness { " witness" } else { "" };
    let holds = log.as_ref().map_or_else(String::new, |log| {
        format!(" (last {} in term {}; commit {})", log.last_index, log.last_term, log.commit_index)
    });
    format!("{node}{kind} {state}{holds}")
}

pub(super) async fn show(global: &Global) -> Result<Exit, Failed> {
    let (status, style) = (Client::of(global).send(api::show_recovery()).await?, FormatOptions::of(global));
    match style.form {
        Form::Table | Form::Wide => output::print(&report(&status, &style))?,
        Form::Json | Form::Jsonl => output::print_done(&status.json, global)?,
        Form::Ids => return output::show_list(&status, "partitions", &status.partitions, PARTITIONS, global),
    }
    Ok(Exit::Done)
}

fn report(status: &Document<RecoveryStatus>, style: &FormatOptions) -> String {
    let state = match status.state {
        RecoveryState::Ok => "every partition has a leader",
        RecoveryState::NoLeader => "some partitions have no leader; quorum loss is not declared",
        RecoveryState::QuorumLost => "QUORUM LOST",
        RecoveryState::Recovering => "a recovery is running",
        RecoveryState::DecisionPending => "a data-loss decision is pending",
        RecoveryState::Unknown => "the state is unknown",
    };
    let down = if status.nodes_down.is_empty() { "none".to_owned() } else { cell::list(&status.nodes_down) };
    let mut parts = vec![format!("{state} · seen from {} · nodes down: {down}\n", cell::plain(&status.node))];
    if !status.partitions.is_empty() {
        let rows = status.items("partitions", &status.partitions);
        parts.push(output::format_list(&status.json, &rows, PARTITIONS, style));
    }
    if style.form == Form::Table {
        let reasons = BTreeSet::from_iter(status.partitions.iter().filter_map(|it| it.explanation.as_ref()));
        parts.push(reasons.iter().take(REASONS_MAX).map(|reason| cell::plain(reason) + "\n").collect());
    }
    if let Some(open) = status.recoveries.as_ref().filter(|open| !open.is_empty()) {
        parts.push(output::format_list(&status.json, &status.items("recoveries", open), RECOVERIES, style));
    }
    for (number, step) in (1_u32..).zip(&status.next) {
        let command =
            step.command.as_ref().map_or_else(String::new, |it| format!("     {}\n", cell::plain(it)));
        parts.push(format!("{number}. {}\n{command}", cell::plain(&step.advice)));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}
