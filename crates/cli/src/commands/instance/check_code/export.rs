//! An export file as the source of a check.

use std::io::BufRead;
use std::path::Path;

use archive::export::{InvalidLine, Reader};
use engine::partition::transfer::{Body, InstanceRecord};
use engine::partition::view::RecordedEvent;
use futures_util::{StreamExt as _, stream};
use ingress::grpc::code_check::{History, IN_FLIGHT_MAX};
use prost::Message as _;
use serde_json::json;
use tokio::sync::mpsc;

use super::source::{Histories, Selected, UNFINISHED};
use crate::commands::transfer::{invalid, open};
use crate::failed::Failed;

/// The filters that need no server.
struct Selection {
    statuses: Vec<String>,
    name: Option<String>,
    prefix: String,
}

impl Selection {
    fn of(mut query: api::InstanceQuery) -> Result<Self, Failed> {
        let statuses = query.status.take().unwrap_or_else(|| UNFINISHED.to_owned());
        let statuses = Vec::from_iter(statuses.split(',').map(str::to_owned));
        let selection =
            Self { statuses, name: query.name.take(), prefix: query.prefix.take().unwrap_or_default() };
        query.roots.take_if(|it| !*it);
        let is_known = |word: &String| api::Status::ALL.iter().any(|it| it.as_str() == word);
        if json!(query) == json!(api::InstanceQuery::default()) && selection.statuses.iter().all(is_known) {
            return Ok(selection);
        }
        let statuses = crate::output::cell::list(api::Status::ALL);
        Err(Failed::usage("this filter does not apply to an export file")
            .next(format!("use --name, --prefix, or --status with {statuses}")))
    }

    fn includes(&self, it: &InstanceRecord) -> bool {
        self.statuses.contains(&it.status)
            && self.name.as_ref().is_none_or(|name| *name == it.name)
            && it.id.starts_with(&self.prefix)
    }
}

/// The instances that match, by default the unfinished ones. An incomplete file ends with an error.
pub(super) fn read(path: &Path, query: api::InstanceQuery) -> Result<Histories<'static>, Failed> {
    let (selection, reader) = (Selection::of(query)?, open(path)?);
    let (sender, mut histories) = mpsc::channel(IN_FLIGHT_MAX.into());
    // Not a task of the runtime, which would wait for standard input before it exits.
    std::thread::spawn(move || {
        let send = |history| sender.blocking_send(Ok(Some(Selected { history, unreadable: None }))).is_ok();
        let outcome = each_history(reader, &selection, send).map_err(|error| invalid(&error));
        drop(sender.blocking_send(outcome.map(|()| None)));
    });
    let next = move |context: &mut std::task::Context<'_>| {
        let interrupted = || Err(Failed::local("the export was not read to its end"));
        histories.poll_recv(context).map(|it| it.unwrap_or_else(interrupted).transpose())
    };
    Ok(stream::poll_fn(next).boxed_local())
}

/// Joins the parts of each selected instance. Stops once `send` returns `false`.
fn each_history(
    mut reader: Reader<impl BufRead>,
    selection: &Selection,
    send: impl Fn(History) -> bool,
) -> Result<(), InvalidLine> {
    let mut current: Option<History> = None;
    while let Some(record) = reader.next_record()? {
        let Some(Body::Instance(mut part)) = record.body else { continue };
        let events = std::mem::take(&mut part.history);
        if part.part == 0 {
            if current.take().is_some_and(|whole| !send(whole)) {
                return Ok(());
            }
            current = selection.includes(&part).then(|| History {
                instance: part.id,
                name: part.name,
                version: part.version.unwrap_or_default(),
                execution: part.execution,
                events: Vec::new(),
            });
        }
        if let Some(history) = &mut current {
            let encoded = events
                .iter()
                .map(|it| RecordedEvent { event: it.event.encode_to_vec().into(), visible: !it.is_hidden });
            history.events.extend(encoded);
        }
    }
    current.map(send);
    Ok(())
}
