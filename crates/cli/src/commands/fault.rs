//! `outlast fault`: starts, lists and stops injected faults.

use api::{FaultKind, FaultState, NewFault};
use clap::{Args, Subcommand};
use serde_json::json;

use super::recovery::recover::Recover;
use crate::args::Global;
use crate::client::Client;
use crate::driver::{self, Change, Consent, Review};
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

/// Arguments of `outlast fault start`.
#[derive(Debug, Args)]
pub(crate) struct Start {
    #[command(flatten)]
    fault: NewFault,
    /// For data loss: leave the recovery to you. If the fault ends first, the replicas return
    #[arg(long)]
    no_recover: bool,
    #[command(flatten)]
    consent: Consent,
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
            Self::Start(mut start) => {
                let kind = start.fault.kind;
                let needs_hub =
                    kind.breaks_quorum() || matches!(kind, FaultKind::PauseReplica | FaultKind::MoveLeader);
                start.fault.hub = (needs_hub || global.is_hub_typed).then(|| global.hub.clone());
                driver::run(&start, start.fault.dry_run, start.consent, global).await
            }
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

impl Change for Start {
    /// The fault as it would be, unless it needs no review.
    type Plan = Option<Document<api::Fault>>;
    type Started = Document<api::Fault>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let NewFault { kind, force, dry_run, .. } = self.fault;
        if !(dry_run || kind.breaks_quorum() || force) {
            return Ok(None);
        }
        Client::of(global)
            .send(api::start_fault(&NewFault { dry_run: true, ..self.fault.clone() }))
            .await
            .map(Some)
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        plan.map_or(Ok(Exit::Done), |fault| output::show(&fault, COLUMNS, global))
    }

    fn review(&self, plan: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        let (Some(fault), kind) = (plan, self.fault.kind) else { return Ok(Review::Proceed) };
        let question = format!("induce {kind} of {}", cell::plain(&fault.target));
        Ok(if kind.loses_data() { Review::Confirm(question) } else { Review::ConfirmAtTerminal(question) })
    }

    async fn apply(&self, _: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        Client::of(global).send(api::start_fault(&self.fault)).await
    }

    async fn follow(&self, fault: Self::Started, global: &Global) -> Result<Exit, Failed> {
        let (client, id) = (Client::of(global), fault.id);
        if !self.fault.kind.loses_data() || self.no_recover {
            if fault.state == FaultState::Active {
                global.hint(&format!("to end it early: outlast fault stop {id}"));
            }
            return output::show(&fault, COLUMNS, global);
        }
        let recovered = async {
            let all = client.send(api::list_partitions(&global.hub)).await?;
            let partitions = self
                .fault
                .partition
                .map_or_else(|| all.partitions.iter().map(|it| it.partition).collect(), |it| vec![it]);
            Recover::new(global.hub.clone(), partitions, self.consent).run(global).await
        };
        let recovered = recovered.await.map_err(|failed| failed.after_change(format!("fault {id} is active; `outlast fault stop {id}` brings back the replicas that no recovery has sealed")))?;
        // The replicas are sealed, so the fault has no effect any more, and it expires anyway.
        drop(client.send(api::stop_fault(id)).await);
        Ok(recovered)
    }
}
