//! `outlast hub export`, `hub import` and `hub resize`.
//!
//! The server exchanges records in their binary form, and this process converts them from and to JSON Lines.

mod export;
mod import;
mod resize;

use archive::export::Counts;
use serde::Serialize;

pub(crate) use self::export::Export;
pub(crate) use self::import::{Import, invalid, open};
pub(crate) use self::resize::resize;
use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Stands for standard input or output.
const STANDARD_STREAM: &str = "-";

/// What a file holds.
#[derive(Debug, Serialize)]
struct Contents {
    schema: u32,
    hub: String,
    partitions: u32,
    instances: u64,
    unfinished: u64,
    entities: u64,
    scheduled_operations: u64,
    schedules: u64,
    collection_items: u64,
    messages: u64,
    dangling: Vec<String>,
}

const COLUMNS: &[Column<Contents>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("PARTITIONS", |it, _| it.partitions.to_string()),
    column("INSTANCES", |it, _| it.instances.to_string()),
    column("UNFINISHED", |it, _| it.unfinished.to_string()),
    column("ENTITIES", |it, _| it.entities.to_string()),
    column("SCHEDULED OPERATIONS", |it, _| it.scheduled_operations.to_string()),
    column("SCHEDULES", |it, _| it.schedules.to_string()),
    column("COLLECTION ITEMS", |it, _| it.collection_items.to_string()),
    column("MESSAGES IN FLIGHT", |it, _| it.messages.to_string()),
];

fn show(
    (hub, partitions): (&str, u32),
    counts: Counts,
    dangling: Vec<String>,
    global: &Global,
) -> Result<Exit, Failed> {
    let Counts {
        instances,
        unfinished,
        entities,
        scheduled_operations,
        schedules,
        collection_items,
        messages,
        lines: _,
    } = counts;
    let (schema, hub) = (api::SCHEMA, hub.to_owned());
    let value = Contents {
        schema,
        hub,
        partitions,
        instances,
        unfinished,
        entities,
        scheduled_operations,
        schedules,
        collection_items,
        messages,
        dangling,
    };
    output::show(&Document { json: serde_json::json!(value), value }, COLUMNS, global)
}
