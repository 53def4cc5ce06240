//! `outlast partition dump` and `outlast partition restart`.

use api::{PartitionDiagnosis, ReplicaDiagnosis, ReplicaLog};
use clap::Args;

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::is_table;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::commands::partition::number;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Arguments of `outlast partition dump`.
#[derive(Debug, Args)]
pub(crate) struct Dump {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Partition number, from 0
    partition: u32,
}

/// Arguments of `outlast partition restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Partition number, from 0
    partition: u32,
    /// Id or name of the replica's node [default: the contacted node]
    #[arg(long = "node", alias = "on", value_name = "NODE")]
    on: Option<String>,
    /// Check for blockers without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

const COLUMNS: &[Column<ReplicaDiagnosis>] = &[
    column("NODE", |it, _| cell::plain(&it.node)),
    column("REPLICA", |it, _| number(it.replica)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("LINEAGE", |it, _| of_log(it, |log| log.lineage)),
    column("TERM", |it, _| of_log(it, |log| log.term)),
    wide("FIRST", |it, _| of_log(it, |log| log.first_index)),
    column("LAST", |it, _| of_log(it, |log| log.last_index)),
    wide("LAST TERM", |it, _| of_log(it, |log| log.last_term)),
    column("COMMIT", |it, _| of_log(it, |log| log.commit_index)),
    column("APPLIED", |it, _| of_log(it, |log| log.applied_index)),
    column("CHECKPOINT", |it, _| of_log(it, |log| log.checkpoint_index)),
    column("VOTERS", |it, _| cell::list(it.log.iter().flat_map(|log| &log.voters).copied().map(number))),
];

fn of_log(replica: &ReplicaDiagnosis, field: fn(&ReplicaLog) -> u64) -> String {
    cell::plain(&replica.log.as_ref().map(field))
}

impl Dump {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        show(&Client::of(global).send(api::dump_partition(&self.name, self.partition)).await?, global)
    }
}

impl Restart {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, partition, on, dry_run, consent } = self;
        if !dry_run {
            consent.check(&format!(
                "restart a replica of {name}/{partition} (if it leads, its work is redelivered)"
            ))?;
        }
        let request = api::restart_replica(&name, partition, &api::RestartReplicaQuery { on, dry_run });
        show(&Client::of(global).dry_if(dry_run).send(request).await?, global)?;
        hint_dry_run(dry_run, global);
        Ok(Exit::Done)
    }
}

fn show(partition: &Document<PartitionDiagnosis>, global: &Global) -> Result<Exit, Failed> {
    output::show_list(partition, "replicas", &partition.replicas, COLUMNS, global)?;
    let mut notes = Vec::from_iter(partition.explanation.clone());
    for ReplicaDiagnosis { node, log, error, last_panic, .. } in &partition.replicas {
        notes.extend(error.iter().map(|error| format!("{node}: {error}")));
        notes.extend(last_panic.iter().map(|it| format!("{node}: last panic at {}: {}", it.at, it.message)));
        if log.as_ref().is_some_and(|log| log.tail_unverified) {
            notes.push(format!("{node}: its log tail is unverified (`outlast explain OL-5005`)"));
        }
    }
    if is_table(global) {
        output::print(&notes.iter().map(|note| cell::plain(note) + "\n").collect::<String>())?;
    }
    Ok(Exit::Done)
}
