//! Changes instances: `raise`, `suspend`, `resume`, `restart`, `rewind`, `terminate`, `purge`.
//!
//! Verbs without data of their own take several ids, or `-` for ids on standard input, one a line, so that
//! `instance list -o ids` can be piped into them. The first that fails ends the command.

use clap::Args;
use serde_json::{Value, json};

use super::queue::{Queue, tell_queued};
use super::{Call, value};
use crate::client::{note, path};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, cell, column};

/// Arguments of `outlast instance raise`.
#[derive(Debug, Args)]
pub(crate) struct Raise {
    /// The instance's id
    id: String,
    /// The event's name
    event: String,
    /// The event's data: JSON, @FILE, or - for standard input
    #[arg(long, value_name = "JSON")]
    data: Option<String>,
    #[command(flatten)]
    pub(super) queue: Queue,
}

/// Arguments of `outlast instance suspend` and `resume`.
#[derive(Debug, Args)]
pub(crate) struct Patient {
    #[command(flatten)]
    pub(super) held: Held,
    #[command(flatten)]
    pub(super) queue: Queue,
}

/// Arguments of `outlast instance suspend`, `resume` and `rewind`.
#[derive(Debug, Args)]
pub(crate) struct Held {
    /// The instances' ids, or - for standard input
    #[arg(required = true)]
    ids: Vec<String>,
    /// Why; it is kept in the history
    #[arg(long)]
    reason: Option<String>,
}

/// Arguments of `outlast instance rewind`.
#[derive(Debug, Args)]
pub(crate) struct Rewind {
    #[command(flatten)]
    held: Held,
    /// Also steps that failed while other branches went on; if one of them was caught, only a restart helps afterwards
    #[arg(long)]
    all_failures: bool,
}

/// Arguments of `outlast instance restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    /// The instances' ids, or - for standard input
    #[arg(required = true)]
    ids: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// Arguments of `outlast instance terminate`.
#[derive(Debug, Args)]
pub(crate) struct Terminate {
    /// The instances' ids, or - for standard input
    #[arg(required = true)]
    ids: Vec<String>,
    /// What becomes their output: JSON, or @FILE
    #[arg(long, value_name = "JSON")]
    result: Option<String>,
    /// Leave sub-orchestrations running
    #[arg(long)]
    not_recursive: bool,
    #[command(flatten)]
    pub(super) queue: Queue,
    #[command(flatten)]
    consent: Consent,
}

/// Arguments of `outlast instance purge`.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// The instances' ids, or - for standard input
    #[arg(required = true)]
    ids: Vec<String>,
    /// Their sub-orchestrations too
    #[arg(long)]
    recursive: bool,
    #[command(flatten)]
    pub(super) queue: Queue,
    #[command(flatten)]
    consent: Consent,
}

const DONE: &[Column] =
    &[column("ID", |it, _| cell::plain(&it["id"])), column("CHANGED", |it, _| cell::plain(&it["changed"]))];

const PURGED: &[Column] =
    &[column("ID", |it, _| cell::plain(&it["id"])), column("PURGED", |it, _| cell::plain(&it["purged"]))];

impl Raise {
    pub(super) async fn run(self, call: &Call<'_>) -> Result<Exit, Failed> {
        let data = self.data.as_deref().map(value).transpose()?;
        let path = format!("{}/events/{}", path::instance(call.hub, &self.id), path::encoded(&self.event));
        show(call, &[call.api.post(&path, data.as_ref()).await?], DONE)
    }
}

impl Held {
    pub(super) async fn run(self, call: &Call<'_>, verb: &str) -> Result<Exit, Failed> {
        let body = self.reason.map(|reason| json!({ "reason": reason }));
        let change = async |id: &str| {
            let path = format!("{}/{verb}", path::instance(call.hub, id));
            let is_told = verb == "resume" && !call.is_quiet;
            let stuck = if is_told { stuck(call, id).await } else { None };
            let done = call.api.post(&path, body.as_ref()).await?;
            if let Some(reason) = stuck {
                note(&format!("{id} is tried again, and is stuck again unless this has changed: {reason}"));
            }
            Ok(done)
        };
        each(&ids(self.ids)?, change, |done| show(call, done, DONE)).await
    }
}

/// Why an instance is stuck, if it is: letting it go on does not remove the reason.
async fn stuck(call: &Call<'_>, id: &str) -> Option<String> {
    let instance = call.api.get(&path::instance(call.hub, id)).await.ok()?;
    let waits = &instance["waiting_for"];
    (waits["kind"] == "stuck").then(|| cell::plain(&waits["detail"]))
}

impl Rewind {
    pub(super) async fn run(self, call: &Call<'_>) -> Result<Exit, Failed> {
        self.held.run(call, if self.all_failures { "rewind?all_failures=true" } else { "rewind" }).await
    }
}

impl Restart {
    pub(super) async fn run(self, call: &Call<'_>) -> Result<Exit, Failed> {
        let ids = ids(self.ids)?;
        self.consent.check(&format!("restart {}, whose history and output go,", named(&ids)))?;
        let restart =
            async |id: &str| call.api.post(&(path::instance(call.hub, id) + "/restart"), None).await;
        each(&ids, restart, |done| show(call, done, DONE)).await
    }
}

impl Terminate {
    pub(super) async fn run(self, call: &Call<'_>) -> Result<Exit, Failed> {
        let mut body = json!({ "recursive": !self.not_recursive });
        if let Some(result) = &self.result {
            body["output"] = value(result)?;
        }
        let ids = ids(self.ids)?;
        self.consent.check(&format!("terminate {}", named(&ids)))?;
        let end =
            async |id: &str| call.api.post(&(path::instance(call.hub, id) + "/terminate"), Some(&body)).await;
        each(&ids, end, |done| show(call, done, DONE)).await
    }
}

impl Purge {
    pub(super) async fn run(self, call: &Call<'_>) -> Result<Exit, Failed> {
        let query = path::query(&[("recursive", self.recursive.then(|| "true".to_owned()))]);
        let ids = ids(self.ids)?;
        self.consent.check(&format!("purge {}", named(&ids)))?;
        let purge = async |id: &str| call.api.delete(&(path::instance(call.hub, id) + &query)).await;
        each(&ids, purge, |done| show(call, done, PURGED)).await
    }
}

/// Changes one after the other until one fails, and shows those that were done in any case.
pub(in crate::commands) async fn each(
    ids: &[String],
    change: impl AsyncFn(&str) -> Result<Value, Failed>,
    show: impl Fn(&[Value]) -> Result<Exit, Failed>,
) -> Result<Exit, Failed> {
    let mut done = Vec::new();
    for id in ids {
        match change(id).await {
            Ok(mut answer) => {
                answer["id"] = id.as_str().into();
                done.push(answer);
            }
            Err(failed) if done.is_empty() => return Err(failed),
            Err(failed) => return show(&done).and(Err(failed.after(done.len(), ids.len(), id))),
        }
    }
    show(&done)
}

fn show(call: &Call<'_>, items: &[Value], columns: &[Column]) -> Result<Exit, Failed> {
    tell_queued(items, call.is_quiet);
    let document = json!({ "schema": 1, "instances": items });
    output::print(&List { document: &document, items, columns, id: "id" }.text(&call.look))?;
    Ok(Exit::Done)
}

fn named(ids: &[String]) -> String {
    match ids {
        [id] => format!("instance {id:?}"),
        ids => format!("{} instances", ids.len()),
    }
}

/// The ids that are meant: those given, or with `-` those on standard input.
pub(in crate::commands) fn ids(arguments: Vec<String>) -> Result<Vec<String>, Failed> {
    if arguments != ["-"] {
        return Ok(arguments);
    }
    let text = std::io::read_to_string(std::io::stdin())
        .map_err(|error| Failed::usage(format!("standard input: {error}")))?;
    Ok(text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect())
}
