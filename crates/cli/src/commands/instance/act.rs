//! Commands that change instances: `raise`, `suspend`, `resume`, `restart`, `terminate`, `purge`.
//!
//! All but `raise` take several ids, or `-` to read the output of `instance list -o ids`. The first failure
//! stops the batch. With a filter instead of ids, `bulk` does the work.

use api::{BulkAction, BulkRequest};
use clap::Args;
use runtime::observe::codes;

use super::bulk::Selection;
use super::queue::Queue;
use super::value;
use crate::args::Global;
use crate::client::Client;
use crate::commands::batch::{self, CHANGED, Outcome};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Arguments of `outlast instance raise`.
#[derive(Debug, Args)]
pub(crate) struct Raise {
    /// Instance id
    id: String,
    /// Event name
    event: String,
    /// Event data: JSON, @FILE, or - for standard input
    #[arg(long, value_name = "JSON")]
    data: Option<String>,
    #[command(flatten)]
    queue: Queue,
}

/// Arguments of `outlast instance suspend` and `resume`.
#[derive(Debug, Args)]
pub(crate) struct Suspension {
    #[command(flatten)]
    targets: Targets,
    #[command(flatten)]
    queue: Queue,
}

/// Arguments of `outlast instance suspend`, `resume` and `rewind`.
#[derive(Debug, Args)]
pub(crate) struct Targets {
    #[command(flatten)]
    pub(super) selection: Selection,
    /// Reason to record in the history
    #[arg(long)]
    pub(super) reason: Option<String>,
}

/// Arguments of `outlast instance restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    #[command(flatten)]
    selection: Selection,
    /// Restart an instance that has continued as new, with the input of its last execution
    #[arg(long)]
    latest_input: bool,
}

/// Arguments of `outlast instance terminate`.
#[derive(Debug, Args)]
pub(crate) struct Terminate {
    #[command(flatten)]
    selection: Selection,
    /// Output to record: JSON or @FILE
    #[arg(long, value_name = "JSON")]
    result: Option<String>,
    /// Leave sub-orchestrations running
    #[arg(long)]
    not_recursive: bool,
    #[command(flatten)]
    queue: Queue,
}

/// Arguments of `outlast instance purge`.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    #[command(flatten)]
    selection: Selection,
    /// Also purge sub-orchestrations
    #[arg(long)]
    recursive: bool,
    #[command(flatten)]
    queue: Queue,
}

const PURGED: &[Column<Outcome<api::Purged>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("PURGED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.purged))),
];

impl Raise {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let data = self.data.as_deref().map(value).transpose()?;
        let request = self.queue.apply(api::raise_event(&global.hub, &self.id, &self.event, data.as_deref()));
        let done = batch::write(&Client::of(global), request, |it| it.id.clone(), global).await?;
        if done.applied.as_ref().is_some_and(|it| !it.changed) {
            return Err(self.dropped(global).await);
        }
        if done.applied.is_some() && !global.quiet && self.status(global).await == Some(api::Status::Failed) {
            global.hint(&format!("warning: the instance has failed; unread events wait for `outlast instance rewind {} --hub {}`", api::shell_word(&self.id), global.hub));
        }
        output::show_rows(&Document::list("instances", vec![done]), CHANGED, global)
    }

    async fn status(&self, global: &Global) -> Option<api::Status> {
        Some(Client::of(global).send(api::show_instance(&global.hub, &self.id)).await.ok()?.status)
    }

    async fn dropped(&self, global: &Global) -> Failed {
        let status = self.status(global).await;
        let ending = status.map(|it| format!(" ({it})")).unwrap_or_default();
        let cause =
            format!("instance {:?} has ended{ending}, so event {:?} was dropped", self.id, self.event);
        let target = format!("{} --hub {}", api::shell_word(&self.id), global.hub);
        Failed::new(Exit::Failure, &codes::EVENT_DROPPED, cause).next(if status == Some(api::Status::Failed) {
            format!("see why with `outlast instance show {target}`; after `outlast instance rewind {target}`, raise the event again")
        } else {
            format!("check the id, and see how it ended with `outlast instance history {target}`; to handle the event, start a new instance")
        })
    }
}

impl Suspension {
    pub(super) async fn suspend(self, global: &Global) -> Result<Exit, Failed> {
        if self.targets.selection.needs_preview() {
            self.queue.reject_for_filter(&self.targets.selection)?;
            let request = BulkRequest {
                action: BulkAction::Suspend,
                reason: self.targets.reason,
                ..Default::default()
            };
            return self.targets.selection.apply(request, global).await;
        }
        let reason = api::Reason { reason: self.targets.reason };
        let suspend = async |id: &str| self.queue.apply(api::suspend_instance(&global.hub, id, &reason));
        batch::each(&batch::ids(self.targets.selection.ids)?, suspend, "instances", CHANGED, global).await
    }

    pub(super) async fn resume(self, global: &Global) -> Result<Exit, Failed> {
        if self.targets.selection.needs_preview() {
            self.queue.reject_for_filter(&self.targets.selection)?;
            let request =
                BulkRequest { action: BulkAction::Resume, reason: self.targets.reason, ..Default::default() };
            return self.targets.selection.apply(request, global).await;
        }
        let (client, reason) = (Client::of(global), api::Reason { reason: self.targets.reason });
        let resume = async |id: &str| {
            if !global.quiet
                && let Some(cause) = why_stuck(&client, &global.hub, id).await
            {
                global.hint(&format!("{id} will get stuck again unless this is fixed: {cause}"));
            }
            self.queue.apply(api::resume_instance(&global.hub, id, &reason))
        };
        batch::each(&batch::ids(self.targets.selection.ids)?, resume, "instances", CHANGED, global).await
    }
}

/// Why an instance is stuck, if it is. Resuming it does not remove the cause.
async fn why_stuck(client: &Client, hub: &str, id: &str) -> Option<String> {
    let waiting = client.send(api::show_instance(hub, id)).await.ok()?.value.waiting_for?;
    (waiting.kind == api::WaitingKind::Stuck).then(|| cell::plain(&waiting.detail))
}

impl Restart {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let latest_input = self.latest_input.then_some(true);
        if self.selection.needs_preview() {
            let request = BulkRequest { action: BulkAction::Restart, latest_input, ..Default::default() };
            return self.selection.apply(request, global).await;
        }
        let ids = batch::ids(self.selection.ids)?;
        let what = format!("restart {}, discarding history and output", named(&ids));
        confirm_same(self.selection.consent, &what, &ids, global).await?;
        let query = api::RestartQuery { latest_input };
        let restart = async |id: &str| api::restart_instance(&global.hub, id, &query).or_queue(false);
        batch::each(&ids, restart, "instances", CHANGED, global).await
    }
}

impl Terminate {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let output = self.result.as_deref().map(value).transpose()?;
        if self.selection.needs_preview() {
            self.queue.reject_for_filter(&self.selection)?;
            let request = BulkRequest {
                action: BulkAction::Terminate,
                output,
                recursive: Some(!self.not_recursive),
                ..Default::default()
            };
            return self.selection.apply(request, global).await;
        }
        let body = api::Termination { output, recursive: Some(!self.not_recursive) };
        let ids = batch::ids(self.selection.ids)?;
        self.selection.consent.check(&format!("terminate {}", named(&ids)))?;
        let terminate = async |id: &str| self.queue.apply(api::terminate_instance(&global.hub, id, &body));
        batch::each(&ids, terminate, "instances", CHANGED, global).await
    }
}

impl Purge {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        if self.selection.needs_preview() {
            self.queue.reject_for_filter(&self.selection)?;
            let request = BulkRequest {
                action: BulkAction::Purge,
                recursive: Some(self.recursive),
                ..Default::default()
            };
            return self.selection.apply(request, global).await;
        }
        let query = api::PurgeQuery { recursive: self.recursive };
        let ids = batch::ids(self.selection.ids)?;
        confirm_same(self.selection.consent, &format!("purge {}", named(&ids)), &ids, global).await?;
        let purge = async |id: &str| self.queue.apply(api::purge_instance(&global.hub, id, &query));
        batch::each(&ids, purge, "instances", PURGED, global).await
    }
}

/// Asks for confirmation, and refuses if an id has come to name another execution meanwhile.
async fn confirm_same(consent: Consent, what: &str, ids: &[String], global: &Global) -> Result<(), Failed> {
    if !consent.asks() {
        return consent.check(what);
    }
    let client = Client::of(global);
    // The write reports an instance that cannot be read.
    let execution =
        async |id| Some(client.send(api::show_instance(&global.hub, id)).await.ok()?.value.execution);
    let mut before = Vec::new();
    for id in ids {
        before.push(execution(id).await);
    }
    consent.check(what)?;
    for (id, before) in ids.iter().zip(before) {
        if execution(id).await.is_some_and(|now| Some(now) != before) {
            let cause = format!("instance {id:?} was started again while the command waited");
            return Err(Failed::new(Exit::RefusedForSafety, &codes::PREVIEW_OUTDATED, cause));
        }
    }
    Ok(())
}

fn named(ids: &[String]) -> String {
    match ids {
        [id] => format!("instance {id:?}"),
        ids => format!("{} instances", ids.len()),
    }
}
