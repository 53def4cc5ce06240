//! `outlast recovery status`: asks a running node, or else examines a stopped one and a backup location.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::{OpenRecovery, PartitionDiagnosis, RecoveryState, RecoveryStatus, ReplicaDiagnosis};
use clap::Args;
use node::Platform;
use operations::OperationError;
use operations::offline::{Inquiry, LostCluster};
use runtime::config::{Config, Profile};

use crate::args::{Form, Global};
use crate::client::Client;
use crate::commands::serve::with_data;
use crate::commands::{config, runnable};
use crate::endpoints::{Endpoints, SERVER_DEFAULT};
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

/// Arguments of `outlast recovery status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Configuration file of a node on this machine. It is examined if no server answers
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of that node [default: node.data_dir]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Backup location of a lost cluster [default: bootstrap.backup]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Backup ID of that cluster, if several use the location
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
}

impl Status {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        if self.config.is_none() && self.data.is_none() && self.from.is_none() {
            return show(Client::of(global).send(api::show_recovery()).await?, global);
        }
        let loader = with_data(config::loader(Profile::Serve, self.config.as_deref())?, self.data.as_ref());
        let config = &Config { file: self.config.clone(), ..config::load(loader)?.config };
        let (from, cluster) = (self.from.as_deref(), self.cluster.as_deref());
        let inquiry = Inquiry { config, from, cluster, platform: Platform::real() };
        let own = Endpoints::read(&config.node.data_dir)
            .and_then(|it| it.url())
            .unwrap_or_else(|| loopback(config));
        let running = Global { server: global.server.clone().or(Some(own)), ..global.clone() };
        match Client::of(&running).send(api::show_recovery()).await {
            Ok(status) => show(with_restore(status, &inquiry, &running).await?, &running),
            Err(failed) if failed.exit() == Exit::Unavailable => {
                global.hint(&format!("{}; examining {}", failed.happened(), config.node.data_dir.display()));
                let status = inquiry.diagnose().await.map_err(|it| unreadable(&it))?;
                show(
                    Document::new(status),
                    &Global { server: Some(loopback(config)), ca: None, token_file: None, ..running },
                )
            }
            Err(failed) => Err(failed),
        }
    }
}

/// Where a node with these settings answers callers on its own machine.
fn loopback(config: &Config) -> String {
    let open = config.http.listen.iter().find(|it| it.port() != 0 && !config.requires_credentials(it));
    open.map_or_else(|| SERVER_DEFAULT.to_owned(), |address| format!("http://{address}"))
}

pub(in crate::commands) fn unreadable(error: &OperationError) -> Failed {
    Failed::new(Exit::Failure, error.code(), error.to_string())
}

/// Adds the steps of a restore, if the running cluster is a new one and a backup location was named.
async fn with_restore(
    mut status: Document<RecoveryStatus>,
    inquiry: &Inquiry<'_>,
    global: &Global,
) -> Result<Document<RecoveryStatus>, Failed> {
    let Some(from) = inquiry.from.filter(|_| status.state == RecoveryState::Ok) else { return Ok(status) };
    let is_used =
        |hub: &api::Hub| hub.name != node::HUB_DEFAULT || hub.instances.iter().flatten().any(|it| *it.1 > 0);
    if Client::of(global).send(api::list_hubs()).await?.hubs.iter().any(is_used) {
        global.hint(
            "this cluster has task hubs, so --from is ignored; `outlast hub restore` restores a single hub",
        );
    } else {
        let lost = LostCluster::find((from, inquiry.cluster), inquiry.config, &*inquiry.platform.disk).await;
        status.value.next = lost.map_err(|it| unreadable(&it))?.restore_steps(inquiry.cluster);
    }
    Ok(status)
}

fn show(mut status: Document<RecoveryStatus>, global: &Global) -> Result<Exit, Failed> {
    for command in status.value.next.iter_mut().filter_map(|step| step.command.as_mut()) {
        *command = runnable::complete(command, global);
    }
    status.annotate("next", serde_json::json!(status.next));
    let style = FormatOptions::of(global);
    match style.form {
        Form::Table | Form::Wide => output::print(&report(&status, &style))?,
        Form::Json | Form::Jsonl => output::print_done(&status.json, global)?,
        Form::Csv | Form::Ids => {
            return output::show_list(&status, "partitions", &status.partitions, PARTITIONS, global);
        }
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
        RecoveryState::Frozen => "a task hub is frozen",
        RecoveryState::NodeStopped => "this node is stopped",
        RecoveryState::DataLost => "this node has no data",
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
