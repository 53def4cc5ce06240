//! Writes to one or more instances or entities.
//!
//! A batch stops at its first failure, and still prints the writes that succeeded.

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// The result of one write.
#[derive(Debug)]
pub(super) struct Outcome<T> {
    pub(super) id: String,
    /// `None` if the node only queued the write.
    pub(super) applied: Option<T>,
}

pub(super) const CHANGED: &[Column<Outcome<api::Done>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("CHANGED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.changed))),
];

/// Sends a write, with a hint if it was only queued. `id` names the target of an applied write.
pub(super) async fn write<T>(
    client: &Client,
    request: api::Request<api::MaybeQueued<T>>,
    id: impl Fn(&T) -> String,
    global: &Global,
) -> Result<Document<Outcome<T>>, Failed> {
    Ok(client.send(request).await?.map(|response| match response {
        api::MaybeQueued::Applied(applied) => Outcome { id: id(&applied), applied: Some(applied) },
        api::MaybeQueued::Queued(api::WriteQueued { id, queued, .. }) => {
            global
                .hint(&format!("not applied yet: queued as number {queued}; see `outlast node queued list`"));
            Outcome { id, applied: None }
        }
    }))
}

/// Sends a write for each id in turn, and prints the outcomes as the JSON field `name`.
pub(super) async fn each<T>(
    ids: &[String],
    request: impl AsyncFn(&str) -> api::Request<api::MaybeQueued<T>>,
    name: &str,
    columns: &[Column<Outcome<T>>],
    global: &Global,
) -> Result<Exit, Failed> {
    let client = Client::of(global);
    let show = |done| output::show_rows(&Document::list(name, done), columns, global);
    let mut done = Vec::new();
    for (index, id) in ids.iter().enumerate() {
        match write(&client, request(id).await, |_| id.clone(), global).await {
            Ok(mut outcome) => {
                outcome.annotate("id", id.as_str());
                done.push(outcome);
            }
            Err(failed) if index == 0 => return Err(failed),
            Err(failed) => return show(done).and(Err(failed.after(index, ids.len(), id))),
        }
    }
    show(done)
}

/// The given ids, or for `-` the lines of standard input.
pub(super) fn ids(arguments: Vec<String>) -> Result<Vec<String>, Failed> {
    if arguments != ["-"] {
        return Ok(arguments);
    }
    let text = crate::args::text_file::read_stdin()
        .map_err(|error| Failed::usage(format!("cannot read standard input: {error}")))?;
    Ok(text.split(['\r', '\n']).filter(|line| !line.is_empty()).map(str::to_owned).collect())
}
