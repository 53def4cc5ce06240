//! Commands that change instances: `raise`, `suspend`, `resume`, `restart`, `terminate`, `purge`.
//!
//! All but `raise` take several ids, or `-` to read the output of `instance list -o ids`. The first failure
//! stops the batch. With a filter instead of ids, `bulk` does the work.

use api::{BulkAction, BulkRequest};
use clap::Args;
use runtime::observe::codes;

use super::bulk::Selection;
use super::queue::Queue;
use super::start::OrStart;
use super::value;
use crate::args::Global;
use crate::client::{Client, IdempotencyKey};
use crate::commands::batch::{self, CHANGED, Outcome};
use crate::commands::erase::Erase;
use crate::driver::{self, Change, Consent, Review};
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
    #[command(flatten)]
    start: OrStart,
    #[command(flatten)]
    key: IdempotencyKey,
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
    #[command(flatten)]
    pub(super) reason: api::Reason,
}

/// Arguments of `outlast instance restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    query: api::RestartQuery,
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
    #[command(flatten)]
    query: api::PurgeQuery,
    #[command(flatten)]
    erase: Erase,
    #[command(flatten)]
    queue: Queue,
}

const PURGED: &[Column<Outcome<api::Purged>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("PURGED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.purged))),
];

const STARTED: &[Column<api::RaisedOrStarted>] =
    &[column("ID", |it, _| cell::plain(&it.id)), column("STARTED", |it, _| cell::plain(&it.started))];

impl Raise {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let data = self.data.as_deref().map(value).transpose()?;
        if let Some(start) = self.start.instance()? {
            let body = api::EventWithStart { data, start };
            let request = api::raise_or_start(&global.hub, &self.id, &self.event, &body);
            let raised = Client::of(global).send(request.idempotency_key(self.key.or_random())).await?;
            if !raised.started {
                self.warn_if_failed(global).await;
            }
            return output::show_rows(&Document::list("instances", vec![raised]), STARTED, global);
        }
        let request = api::raise_event(&global.hub, &self.id, &self.event, data.as_deref());
        let request = self.queue.apply(request.idempotency_key(self.key.or_random()));
        let done = batch::write(&Client::of(global), request, |it| it.id.clone(), global).await?;
        if done.applied.as_ref().is_some_and(|it| !it.changed) {
            return Err(self.dropped(global).await);
        }
        if done.applied.is_some() {
            self.warn_if_failed(global).await;
        }
        output::show_rows(&Document::list("instances", vec![done]), CHANGED, global)
    }

    async fn warn_if_failed(&self, global: &Global) {
        if !global.quiet && self.status(global).await == Some(api::Status::Failed) {
            global.hint(&format!("warning: the instance has failed; unread events wait for `outlast instance rewind {} --hub {}`", api::shell_word(&self.id), global.hub));
        }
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
                reason: self.targets.reason.reason,
                ..Default::default()
            };
            return self.targets.selection.apply(request, global).await;
        }
        let reason = self.targets.reason;
        let suspend = async |id: &str| self.queue.apply(api::suspend_instance(&global.hub, id, &reason));
        batch::each(&batch::ids(self.targets.selection.ids)?, suspend, "instances", CHANGED, global).await
    }

    pub(super) async fn resume(self, global: &Global) -> Result<Exit, Failed> {
        if self.targets.selection.needs_preview() {
            self.queue.reject_for_filter(&self.targets.selection)?;
            let request = BulkRequest {
                action: BulkAction::Resume,
                reason: self.targets.reason.reason,
                ..Default::default()
            };
            return self.targets.selection.apply(request, global).await;
        }
        let (client, reason) = (Client::of(global), self.targets.reason);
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
        let latest_input = self.query.latest_input.filter(|it| *it);
        if self.selection.needs_preview() {
            let request = BulkRequest { action: BulkAction::Restart, latest_input, ..Default::default() };
            return self.selection.apply(request, global).await;
        }
        let ids = batch::ids(self.selection.ids)?;
        let question = format!("restart {}, discarding history and output", named(&ids));
        let restart = async |id: &str| api::restart_instance(&global.hub, id, &self.query).or_queue(false);
        let apply = async || batch::each(&ids, restart, "instances", CHANGED, global).await;
        SameExecutions { ids: &ids, consent: self.selection.consent, question, apply }.run(global).await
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
        let terminate = async |id: &str| self.queue.apply(api::terminate_instance(&global.hub, id, &body));
        let apply = async || batch::each(&ids, terminate, "instances", CHANGED, global).await;
        driver::confirm_and(self.selection.consent, format!("terminate {}", named(&ids)), global, apply).await
    }
}

impl Purge {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        if self.erase.erase {
            self.queue.reject_for_erasure()?;
            let (dry_run, consent) = (self.selection.dry_run, self.selection.consent);
            let instances = self.selection.into_ids(global).await?;
            return self
                .erase
                .run(api::ErasureRequest { instances, dry_run, ..Default::default() }, consent, global)
                .await;
        }
        if self.selection.needs_preview() {
            self.queue.reject_for_filter(&self.selection)?;
            let request = BulkRequest {
                action: BulkAction::Purge,
                recursive: Some(self.query.recursive),
                ..Default::default()
            };
            return self.selection.apply(request, global).await;
        }
        let ids = batch::ids(self.selection.ids)?;
        let question = format!("purge {}", named(&ids));
        let purge = async |id: &str| self.queue.apply(api::purge_instance(&global.hub, id, &self.query));
        let apply = async || batch::each(&ids, purge, "instances", PURGED, global).await;
        SameExecutions { ids: &ids, consent: self.selection.consent, question, apply }.run(global).await
    }
}

/// A change that is refused if an id has come to name another execution while the command waited for an answer.
struct SameExecutions<'a, F> {
    ids: &'a [String],
    consent: Consent,
    question: String,
    apply: F,
}

impl<F: AsyncFn() -> Result<Exit, Failed>> SameExecutions<'_, F> {
    async fn run(self, global: &Global) -> Result<Exit, Failed> {
        driver::run(&self, false, self.consent, global).await
    }
}

impl<F: AsyncFn() -> Result<Exit, Failed>> Change for SameExecutions<'_, F> {
    /// The execution of each id, if a person is asked. The write reports an instance that cannot be read.
    type Plan = Vec<Option<String>>;
    type Started = Exit;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let (client, mut executions) = (Client::of(global), Vec::new());
        for id in self.ids.iter().filter(|_| self.consent.asks()) {
            let instance = client.send(api::show_instance(&global.hub, id)).await;
            executions.push(instance.ok().map(|it| it.value.execution));
        }
        Ok(executions)
    }

    async fn report(&self, _: Self::Plan, _: &Global) -> Result<Exit, Failed> {
        Ok(Exit::Done)
    }

    fn review(&self, _: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        Ok(Review::Confirm(self.question.clone()))
    }

    async fn apply(&self, before: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let mut executions = self.ids.iter().zip(self.plan(global).await?).zip(before);
        if let Some(((id, _), _)) = executions.find(|((_, now), before)| now.is_some() && now != before) {
            let cause = format!("instance {id:?} was started again while the command waited");
            return Err(Failed::new(Exit::RefusedForSafety, &codes::PREVIEW_OUTDATED, cause));
        }
        (self.apply)().await
    }

    async fn follow(&self, exit: Exit, _: &Global) -> Result<Exit, Failed> {
        Ok(exit)
    }
}

fn named(ids: &[String]) -> String {
    match ids {
        [id] => format!("instance {id:?}"),
        ids => format!("{} instances", ids.len()),
    }
}
