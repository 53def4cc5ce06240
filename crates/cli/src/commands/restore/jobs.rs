//! Lists, follows and cancels restores. They are stored in the catalog, so waiting survives a restart of the node.

use api::{Operation as _, RestoreState};

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::{follow_job, transferred};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

const COLUMNS: &[Column<api::Restore>] = &[
    column("RESTORE", |it, _| cell::plain(&it.id)),
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("RESTORE POINT", |it, _| cell::plain(&it.at)),
    column("READ", |it, _| transferred(&it.progress)),
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    column("BY", |it, _| cell::plain(&it.by)),
    wide("LOCATION", |it, _| cell::plain(&it.url)),
    wide("ARCHIVE", |it, _| cell::plain(&it.archive)),
    wide("LINEAGE", |it, _| cell::plain(&it.lineage)),
    wide("REPLACED HUB", |it, _| cell::plain(&it.replaced)),
    column("ERROR", |it, _| cell::plain(&problem(it).map(|error| &error.code))),
    wide("CAUSE", |it, _| cell::plain(&problem(it).map(|error| &error.detail))),
];

fn problem(job: &api::Restore) -> Option<&api::Warning> {
    job.error.as_ref().or(job.unarchived.as_ref())
}

pub(crate) async fn show(id: Option<u32>, global: &Global) -> Result<Exit, Failed> {
    let client = Client::of(global);
    if let Some(id) = id {
        return show_in_full(&client.send(api::show_restore(id)).await?, global);
    }
    let list = client.send(api::list_restores()).await?;
    output::show_hub_list(&list, "restores", &list.restores, COLUMNS, global)
}

fn show_in_full(job: &Document<api::Restore>, global: &Global) -> Result<Exit, Failed> {
    output::show(job, &Vec::from_iter(COLUMNS.iter().map(|it| column(it.title, it.cell))), global)
}

pub(crate) async fn cancel(op: &api::CancelRestore, global: &Global) -> Result<Exit, Failed> {
    let client = Client::of(global);
    client.send(op.request()).await?;
    show_in_full(&wait(&client, op.number, global).await?, global)
}

async fn wait(client: &Client, id: u32, global: &Global) -> Result<Document<api::Restore>, Failed> {
    let describe = |job: &api::Restore| {
        let paused = job.error.as_ref().filter(|_| job.state == RestoreState::Staging);
        let progress =
            paused.map_or_else(|| transferred(&job.progress), |it| format!("{} {}", it.code, it.detail));
        (!matches!(job.state, RestoreState::Done | RestoreState::Failed))
            .then(|| format!("{} {}: {progress}", cell::plain(&job.state), job.hub))
    };
    follow_job(client, || api::show_restore(id), describe, global).await.map_err(|failed| {
        failed
            .after_change(format!("restore {id} is recorded, and the cluster continues it"))
            .next(format!("outlast backup restores {id}"))
    })
}

/// Waits for all restores and prints their receipts. Fails with the recorded error of the first one that failed.
pub(super) async fn finish(
    client: &Client,
    started: &[api::Restore],
    plan: Document<api::RestorePlan>,
    global: &Global,
) -> Result<Exit, Failed> {
    if global.is_table() {
        output::print("\n")?;
    }
    for api::Restore { id, hub, .. } in started.iter().filter(|job| job.state == RestoreState::Staging) {
        global.hint(&format!("restoring {hub} on the server; to stop: outlast backup cancel {id}"));
    }
    let mut ended = Vec::new();
    for job in started {
        ended.push(wait(client, job.id, global).await?);
    }
    let mut receipts = Document::list("restores", ended);
    receipts.annotate("plan", plan.json);
    output::show_rows(&receipts, COLUMNS, global)?;
    let done = Vec::from_iter(receipts.iter().filter(|job| job.state == RestoreState::Done));
    for job in &done {
        job.replaced
            .iter()
            .for_each(|old| global.hint(&format!("the replaced hub is soft-deleted as {old}")));
        if let Some(api::Warning { code, detail, next }) = &job.unarchived {
            global.hint(&format!("warning: {code}: {}\n  next: {next}", cell::plain(detail)));
        }
        let (how, flag) = match plan.value.hubs.iter().any(|it| it.hub == job.hub && it.lacks_nodes) {
            true => ("add nodes, or resume it with too few replicas", " --accept-single-copy"),
            false => ("resume it", ""),
        };
        let thaw =
            crate::commands::runnable::complete(&format!("outlast hub thaw {}{flag}", job.hub), global);
        global.hint(&format!("inspect the restored hub, then {how}: {thaw}"));
    }
    let Some((job, error)) = receipts.iter().find_map(|job| Some((job, job.error.as_ref()?))) else {
        return Ok(Exit::Done);
    };
    let happened = format!("restore {} of {:?} failed: {}", job.id, job.hub, error.detail);
    Err(Failed::from_server(Exit::Failure, &error.code, &happened, &error.next).not_happened(
        if done.is_empty() {
            "no task hub was created or replaced".to_owned()
        } else {
            format!("only these task hubs were restored: {}", cell::list(done.iter().map(|job| &job.hub)))
        },
    ))
}
