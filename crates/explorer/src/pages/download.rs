//! Downloads a history, or a whole value that a page may have truncated.

use api::{Failure, HistoryEvent};
use serde_json::value::{RawValue, to_raw_value};

use super::history::HistoryReader;
use crate::client::{Result, invalid, not_found, problem, unreadable};
use crate::context::Context;
use crate::routes::Reply;
use crate::shell::CommandLine;

/// A download is assembled in memory.
const HISTORY_BYTES_MAX: usize = 64 << 20;

pub(crate) async fn file(ctx: &Context<'_>) -> Result<Reply> {
    let id = ctx.params.required("id")?;
    let instance = ctx.read(api::show_instance(&ctx.hub, id));
    let (name, value) = match ctx.params.get("part") {
        "history" => return Ok(attachment(id, "history", history(ctx, id).await?)),
        "input" => ("input", instance.await?.input),
        "output" => ("output", instance.await?.output),
        "status" => ("custom-status", instance.await?.custom_status),
        "failure" if ctx.params.has("event") => ("failure", encode(event(ctx, id).await?.failure)),
        "failure" => ("failure", encode(instance.await?.failure)),
        "value" => ("value", event(ctx, id).await?.value),
        "item" => ("value", super::collections::whole_value(ctx).await?),
        "state" => ("state", ctx.read(api::show_entity(&ctx.hub, id)).await?.state),
        other => return Err(invalid(format!("there is no part {other:?}"))),
    };
    let value = value.ok_or_else(|| not_found(format!("{id:?} has no {name}")))?;
    Ok(attachment(id, name, Box::<str>::from(value).into()))
}

fn attachment(id: &str, part: &str, json: String) -> Reply {
    let id: String =
        id.chars().take(100).map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }).collect();
    Reply::Download { name: format!("{part}-{id}"), json }
}

/// A JSON array with one event per line.
async fn history(ctx: &Context<'_>, id: &str) -> Result<String> {
    let (mut reader, mut json) = (HistoryReader::new(ctx, id), "[".to_owned());
    while !reader.is_done() {
        for event in reader.next_page().await? {
            json += if json.len() > 1 { ",\n" } else { "\n" };
            json += &serde_json::to_string(&event).map_err(|error| unreadable(&error))?;
        }
        if json.len() > HISTORY_BYTES_MAX {
            let line = CommandLine::new("instance history").argument(id).option("hub", &ctx.hub);
            let detail = format!("the explorer downloads at most {} MiB", HISTORY_BYTES_MAX >> 20);
            return Err(problem(
                422,
                "history too large",
                detail,
                &format!("Run `{}`.", line.option("output", "jsonl")),
            ));
        }
    }
    Ok(json + "\n]\n")
}

fn encode(failure: Option<Failure>) -> Option<Box<RawValue>> {
    to_raw_value(&failure?).ok()
}

async fn event(ctx: &Context<'_>, id: &str) -> Result<HistoryEvent> {
    let (number, mut reader) = (ctx.params.number::<u64>("event")?, HistoryReader::new(ctx, id));
    while !reader.is_done() {
        if let Some(event) = reader.next_page().await?.into_iter().find(|it| it.number == number) {
            return Ok(event);
        }
    }
    Err(not_found(format!("the history of {id:?} has no event {number}")))
}
