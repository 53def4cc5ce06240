//! `outlast fault`: starts, lists and stops injected faults.

use std::time::Duration;

use api::{FaultKind, FaultState, NewFault};
use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;

use super::consent::Consent;
use super::hint_dry_run;
use super::recovery::recover::Recover;
use crate::args::Global;
use crate::args::duration::{self, HOUR};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Subcommands of `outlast fault`.
#[derive(Debug, Subcommand)]
pub(crate) enum Fault {
    /// Inject a fault. It is audited and expires automatically. The nodes must set faults.enabled
    Start(Start),
    /// List active faults
    List {
        /// Include recent faults that have ended
        #[arg(long)]
        all: bool,
    },
    /// End faults before they expire
    Stop {
        /// Fault ids
        #[arg(value_name = "ID", required_unless_present = "all", conflicts_with = "all")]
        ids: Vec<u64>,
        /// End all active faults
        #[arg(long)]
        all: bool,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    /// Crash and restart --node. With --for, it stays disconnected that long
    RestartNode,
    /// Kill one instance of --service, or the one on --node
    RestartService,
    /// Close the hub's replicas on --node
    PauseReplica,
    /// Move the hub's leaders to other replicas, or to --node
    MoveLeader,
    /// Disconnect --node from all other nodes, or from --peer
    CutLinks,
    /// Fail the uploads of --hub, or all object store access
    BlockArchive,
    /// Close most replicas of the hub's partitions
    QuorumLoss,
    /// Destroy most replicas, and recover from the rest. Needs a verified backup
    PartialDataLoss,
    /// Destroy all replicas, and recover from the verified backup
    FullDataLoss,
}

impl From<Kind> for FaultKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::RestartNode => Self::RestartNode,
            Kind::RestartService => Self::RestartService,
            Kind::PauseReplica => Self::PauseReplica,
            Kind::MoveLeader => Self::MoveLeader,
            Kind::CutLinks => Self::CutLinks,
            Kind::BlockArchive => Self::BlockArchive,
            Kind::QuorumLoss => Self::QuorumLoss,
            Kind::PartialDataLoss => Self::PartialDataLoss,
            Kind::FullDataLoss => Self::FullDataLoss,
        }
    }
}

/// Arguments of `outlast fault start`.
#[derive(Debug, Args)]
pub(crate) struct Start {
    /// The fault
    #[arg(value_parser = crate::args::variant::<Kind>())]
    kind: Kind,
    /// Target node; may be repeated
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    node: Vec<String>,
    /// The other end of the links to cut; may be repeated
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    peer: Vec<String>,
    /// One partition of the hub [default: all]
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// Hosted service
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// How long it lasts, at most 1h [default: 0 for a restart, 10m for data loss, otherwise 1m]
    #[arg(long = "for", value_name = "DURATION", value_parser = fault_duration)]
    duration: Option<Duration>,
    /// For data loss: leave the recovery to you. If the fault ends first, the replicas return
    #[arg(long)]
    no_recover: bool,
    /// Inject it even if a partition or the catalog would lose its quorum
    #[arg(long)]
    force: bool,
    /// Check the request without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

fn fault_duration(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, 0..=HOUR).map_err(|why| format!("{why}; a fault lasts at most 1h"))
}

const COLUMNS: &[Column<api::Fault>] = &[
    column("ID", |it, _| it.id.to_string()),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("TARGET", |it, _| cell::plain(&it.target)),
    column("STATE", |it, _| it.state.to_string()),
    column("ENDS", |it, look| cell::time(&it.ends_at, look)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("DRILL", |it, _| cell::plain(&it.drill)),
    wide("STARTED", |it, look| cell::time(&it.started_at, look)),
    wide("ERROR", |it, _| cell::plain(&it.error)),
];

impl Fault {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::Start(start) => Box::pin(start.run(&client, global)).await,
            Self::List { all } => output::show_rows(&list(&client, all, global).await?, COLUMNS, global),
            Self::Stop { mut ids, all } => {
                if all {
                    ids = list(&client, false, global).await?.iter().map(|it| it.id).collect();
                }
                // One fault may be what keeps another from being confirmed, so all are tried.
                let mut outcome = Ok(());
                for id in &ids {
                    let stopped = client.send(api::stop_fault(*id)).await;
                    outcome = outcome.and(stopped.map(|_| global.hint(&format!("fault {id} has ended"))));
                }
                outcome?;
                output::print_done(&json!({ "schema": api::SCHEMA, "stopped": ids }), global)
                    .map(|()| Exit::Done)
            }
        }
    }
}

async fn list(
    client: &Client,
    all: bool,
    global: &Global,
) -> Result<Document<Vec<Document<api::Fault>>>, Failed> {
    let list = client.send(api::list_faults()).await?;
    if list.partial {
        global.hint("the catalog is unavailable; listing only the faults that reachable nodes enforce");
    }
    let mut faults = list.items("faults", &list.faults);
    faults.retain(|it| all || it.state == FaultState::Active);
    let mut rows = Document::list("faults", faults);
    rows.annotate("partial", list.partial);
    Ok(rows)
}

impl Start {
    async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let kind = FaultKind::from(self.kind);
        let needs_hub =
            kind.breaks_quorum() || matches!(kind, FaultKind::PauseReplica | FaultKind::MoveLeader);
        let request = NewFault {
            kind,
            nodes: self.node,
            peers: self.peer,
            hub: (needs_hub || global.is_hub_typed).then(|| global.hub.clone()),
            partition: self.partition,
            service: self.service,
            seconds: self.duration.and_then(|it| u32::try_from(it.as_millis().div_ceil(1_000)).ok()),
            drill: None,
            force: self.force,
            dry_run: true,
        };
        if self.dry_run || kind.breaks_quorum() || self.force {
            let planned = client.dry_if(true).send(api::start_fault(&request)).await?;
            let what = format!("induce {kind} of {}", cell::plain(&planned.target));
            hint_dry_run(self.dry_run, global);
            match (self.dry_run, kind.loses_data()) {
                (true, _) => return output::show(&planned, COLUMNS, global),
                (false, true) => self.consent.check(&what)?,
                (false, false) => self.consent.check_at_terminal(&what)?,
            }
        }
        let fault = client.send(api::start_fault(&NewFault { dry_run: false, ..request })).await?;
        let id = fault.id;
        if !kind.loses_data() || self.no_recover {
            if fault.state == FaultState::Active {
                global.hint(&format!("to end it early: outlast fault stop {id}"));
            }
            return output::show(&fault, COLUMNS, global);
        }
        let recovered = async {
            let all = client.send(api::list_partitions(&global.hub)).await?;
            let partitions = self
                .partition
                .map_or_else(|| all.partitions.iter().map(|it| it.partition).collect(), |it| vec![it]);
            Box::pin(Recover::new(global.hub.clone(), partitions, self.consent).run(global)).await
        };
        let recovered = recovered.await.map_err(|failed| failed.after_change(format!("fault {id} is active; `outlast fault stop {id}` brings back the replicas that no recovery has sealed")))?;
        // The replicas are sealed, so the fault has no effect any more, and it expires anyway.
        drop(client.send(api::stop_fault(id)).await);
        Ok(recovered)
    }
}
