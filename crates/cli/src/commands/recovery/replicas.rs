//! `outlast partition dump` and `outlast partition restart`.

use api::{Operation as _, PartitionDiagnosis, ReplicaDiagnosis, ReplicaLog};

use crate::args::{Confirmed, Global};
use crate::commands::partition::number;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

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

pub(crate) async fn restart(
    restart: Confirmed<api::RestartReplica>,
    global: &Global,
) -> Result<Exit, Failed> {
    let Confirmed { op, consent } = restart;
    let question =
        format!("restart a replica of {}/{} (if it leads, its work is redelivered)", op.hub, op.partition);
    driver::send(op.request()).confirm(consent, question).then(global, async |it| show(&it, global)).await
}

pub(crate) fn show(partition: &Document<PartitionDiagnosis>, global: &Global) -> Result<Exit, Failed> {
    output::show_list(partition, "replicas", &partition.replicas, COLUMNS, global)?;
    let mut notes = Vec::from_iter(partition.explanation.clone());
    for ReplicaDiagnosis { node, log, error, last_panic, .. } in &partition.replicas {
        notes.extend(error.iter().map(|error| format!("{node}: {error}")));
        notes.extend(last_panic.iter().map(|it| format!("{node}: last panic at {}: {}", it.at, it.message)));
        if log.as_ref().is_some_and(|log| log.tail_unverified) {
            notes.push(format!("{node}: its log tail is unverified (`outlast explain OL-5005`)"));
        }
    }
    if global.is_table() {
        output::print(&notes.iter().map(|note| cell::plain(note) + "\n").collect::<String>())?;
    }
    Ok(Exit::Done)
}
