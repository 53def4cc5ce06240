//! Writes to one or more instances or entities.
//!
//! A batch checks its ids before the first write. It continues past an id that does not exist and stops at any other
//! failure. Either way it fails, and still prints the writes that succeeded.

use std::collections::BTreeSet;

use engine::id::{EntityId, InstanceId, InvalidId};
use runtime::observe::codes;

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
    let (mut done, mut missing, mut failure) = (Vec::new(), Vec::new(), None);
    for (index, id) in ids.iter().enumerate() {
        match write(&client, request(id).await, |_| id.clone(), global).await {
            Ok(mut outcome) => {
                outcome.annotate("id", id.as_str());
                done.push(outcome);
            }
            Err(failed) if ids.len() > 1 && is_missing(&failed) => {
                output::note(&format!("not found: {id:?}"));
                missing.push(id.as_str());
                failure.get_or_insert(failed);
            }
            Err(failed) if index == 0 => return Err(failed),
            Err(failed) => {
                let stopped = failed.after(done.len(), ids.len() - index - 1, ids.len(), id);
                return show(name, done, &missing, columns, global).and(Err(stopped));
            }
        }
    }
    let effect = format!("{} of {} succeeded; {} not found", done.len(), ids.len(), missing.len());
    show(name, done, &missing, columns, global)?;
    failure.map_or(Ok(Exit::Done), |failed| Err(failed.after_change(effect)))
}

/// Whether an id does not exist, which does not stop a batch.
pub(super) fn is_missing(failed: &Failed) -> bool {
    failed.is(&codes::INSTANCE_NOT_FOUND) || failed.is(&codes::ENTITY_NOT_FOUND)
}

fn show<T>(
    name: &str,
    done: Vec<Document<Outcome<T>>>,
    missing: &[&str],
    columns: &[Column<Outcome<T>>],
    global: &Global,
) -> Result<Exit, Failed> {
    let mut list = Document::list(name, done);
    if !missing.is_empty() {
        list.annotate("not_found", missing);
    }
    output::show_rows(&list, columns, global)
}

/// The given instance ids, or for `-` the lines of standard input.
pub(super) fn ids(arguments: Vec<String>) -> Result<Vec<String>, Failed> {
    read(arguments, |id| InstanceId::parse(id).map(drop))
}

/// Like [`ids`], for entities.
pub(super) fn entity_ids(arguments: Vec<String>) -> Result<Vec<String>, Failed> {
    read(arguments, |id| EntityId::parse(id).map(drop))
}

type Check = fn(&str) -> Result<(), InvalidId>;

fn read(arguments: Vec<String>, check: Check) -> Result<Vec<String>, Failed> {
    if arguments != ["-"] {
        return validate((1..).zip(arguments), "id", check);
    }
    let text = crate::args::text_file::read_stdin()
        .map_err(|error| Failed::usage(format!("cannot read standard input: {error}")))?;
    validate(lines(&text), "line", check)
}

/// The lines that are not blank, with their numbers. Spaces are part of an id.
fn lines(text: &str) -> impl Iterator<Item = (usize, String)> {
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::to_owned);
    (1..).zip(lines).filter(|(_, line)| !line.trim_ascii().is_empty())
}

/// Returns each id once, because a second restart or rewind would run the instance again.
fn validate(
    ids: impl Iterator<Item = (usize, String)>,
    place: &str,
    check: Check,
) -> Result<Vec<String>, Failed> {
    let (mut valid, mut seen) = (Vec::new(), BTreeSet::new());
    for (number, id) in ids {
        check(&id).map_err(|why| {
            Failed::new(Exit::Usage, &codes::ID_INVALID, format!("{place} {number} of the list: {why}"))
        })?;
        if seen.insert(id.clone()) {
            valid.push(id);
        }
    }
    Ok(valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piped(text: &str) -> Result<Vec<String>, Failed> {
        validate(lines(text), "line", |id| InstanceId::parse(id).map(drop))
    }

    #[test]
    fn a_list_skips_blank_lines_and_repeats_and_keeps_ids_exact() {
        assert_eq!(piped("a\r\n  \n\t\n b\u{202a} \ra\n\n").unwrap(), ["a", " b\u{202a} "]);
    }

    #[test]
    fn one_invalid_id_refuses_the_whole_list() {
        assert!(piped("a\n\nb\tpending\n").unwrap_err().happened().starts_with("line 3 of the list: "));
        assert_eq!(entity_ids(vec!["@a@b".to_owned(), "b".to_owned()]).unwrap_err().exit(), Exit::Usage);
    }
}
