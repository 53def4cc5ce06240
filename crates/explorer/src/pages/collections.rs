//! The dictionaries, queues and active processes of a task hub.

use maud::{Markup, html};
use serde_json::value::RawValue;

use crate::client::Result;
use crate::context::Context;
use crate::shell::CommandLine;
use crate::view::format::{bytes, number, relative};
use crate::view::{self, Page, value};

const TITLE: &str = "Dictionaries and queues";
const VALUE_CHARACTERS_MAX: usize = 200;

pub(crate) async fn list(ctx: &Context<'_>) -> Result<Page> {
    let show = ctx.params.get("show");
    let content = if show == "active" { active_processes(ctx).await? } else { collections(ctx).await? };
    let body = html! {
        section.card {
            nav.tabs aria-label="Kind" {
                @for (it, text) in [("", "Dictionaries"), ("queues", "Queues"), ("active", "Active processes")] {
                    (view::tab(&ctx.url_with("collections", &[("show", it), ("cursor", "")]), show == it, &text))
                }
            }
            (content)
        }
        @if show != "active" { (list_command(ctx)) }
    };
    Ok(Page::live(TITLE, body))
}

fn shows_queues(ctx: &Context<'_>) -> bool {
    ctx.params.get("show") == "queues"
}

fn list_command(ctx: &Context<'_>) -> CommandLine {
    CommandLine::new(if shows_queues(ctx) { "queue list" } else { "dictionary list" }).option("hub", &ctx.hub)
}

async fn collections(ctx: &Context<'_>) -> Result<Markup> {
    let query = api::PageQuery { limit: None, cursor: ctx.params.optional("cursor") };
    let (request, none, advice) = if shows_queues(ctx) {
        (api::list_queues(&ctx.hub, &query), "No queues", "A queue is listed while it has items.")
    } else {
        (
            api::list_dictionaries(&ctx.hub, &query),
            "No dictionaries",
            "A dictionary is listed while it has entries.",
        )
    };
    let list = ctx.read(request).await?;
    let link = |it: &api::Collection| {
        let partition = it.partition.to_string();
        ctx.url_with(
            "collection",
            &[("name", it.name.as_str()), ("partition", partition.as_str()), ("cursor", "")],
        )
    };
    let rows = html! {
        @for it in &list.collections {
            tr {
                td { a href=(link(it)) { (it.name) } }
                td data-label="Partition" { (it.partition) }
                td data-label="Count" { (number(it.count)) }
                td data-label="Size" { (bytes(it.bytes)) }
                td data-label="Modified" { (relative(&it.modified_at, ctx.now)) }
            }
        }
    };
    Ok(html! {
        (view::staleness(list.as_of.as_ref()))
        @if list.collections.is_empty() { (view::empty(none, advice)) }
        @else { (view::table(&["Name", "Partition", "Count", "Size", "Modified"], &rows)) }
        (view::pager(ctx, "collections", list.next.as_deref()))
    })
}

async fn active_processes(ctx: &Context<'_>) -> Result<Markup> {
    let list = ctx.api.call(api::list_active_processes(&ctx.hub)).await?;
    if list.processes.is_empty() && list.unavailable.is_empty() {
        return Ok(view::empty(
            "No active processes",
            "A stateful service has one active process in each partition.",
        ));
    }
    let rows = html! {
        @for partition in 0..list.partitions {
            tr {
                td data-label="Partition" { (partition) }
                @if let Some(it) = list.processes.iter().find(|it| it.partition == partition) {
                    td data-label="Process" { (it.holder) }
                    td data-label="Fencing token" { (it.fence) }
                    td data-label="Active since" { (relative(&it.since, ctx.now)) }
                } @else if list.unavailable.contains(&partition) {
                    td colspan="3" { (view::unknown()) }
                } @else {
                    td.muted colspan="3" { "None" }
                }
            }
        }
    };
    Ok(view::table(&["Partition", "Process", "Fencing token", "Active since"], &rows))
}

async fn items(ctx: &Context<'_>) -> Result<api::CollectionItemList> {
    let name = ctx.params.required("name")?;
    let query = api::CollectionItemQuery {
        partition: Some(ctx.params.number("partition")?),
        prefix: ctx.params.optional("prefix"),
        cursor: ctx.params.optional("cursor"),
        ..Default::default()
    };
    let list = if shows_queues(ctx) { api::list_queue_items } else { api::list_dictionary_entries };
    ctx.read(list(&ctx.hub, name, &query)).await
}

/// Identifies a value on its page.
fn item_id(item: &api::CollectionItem) -> String {
    format!("{} {}", item.version, item.key.as_deref().unwrap_or_default())
}

/// The value that a download link names.
pub(super) async fn whole_value(ctx: &Context<'_>) -> Result<Option<Box<RawValue>>> {
    Ok(items(ctx)
        .await?
        .items
        .into_iter()
        .find(|it| item_id(it) == ctx.params.get("item"))
        .map(|it| it.value))
}

pub(crate) async fn show(ctx: &Context<'_>) -> Result<Page> {
    let (name, prefix) = (ctx.params.required("name")?, ctx.params.get("prefix"));
    let (partition, is_queue) = (ctx.params.number::<u32>("partition")?, shows_queues(ctx));
    let columns: &[&str] =
        if is_queue { &["Value", "Version", "Enqueued"] } else { &["Key", "Value", "Version", "Modified"] };
    let list = items(ctx).await?;
    let rows = html! {
        @for it in &list.items {
            @let start = html! { code { (value::readable(it.value.get(), VALUE_CHARACTERS_MAX)) } };
            tr {
                @if let Some(key) = &it.key { td { (key) } }
                td {
                    @if it.value.get().len() <= VALUE_CHARACTERS_MAX { (start) } @else {
                        @let download = ctx.url_with("download", &[("id", name), ("part", "item"), ("item", &item_id(it))]);
                        details { summary { (start) } (value::json(Some(&it.value), &download)) }
                    }
                }
                td data-label="Version" { (it.version) }
                td data-label=(if is_queue { "Enqueued" } else { "Modified" }) { (relative(&it.modified_at, ctx.now)) }
            }
        }
    };
    let body = html! {
        @if !is_queue { (view::search(ctx, "collection", "prefix", "Key prefix")) }
        (view::staleness(list.as_of.as_ref()))
        section.card {
            @if list.items.is_empty() { (view::empty("Nothing found", "Each partition has its own entries and items.")) }
            @else { (view::table(columns, &rows)) }
            (view::pager(ctx, "collection", list.next.as_deref()))
        }
        (list_command(ctx).argument(name).option("partition", &partition.to_string()).option("prefix", prefix))
    };
    Ok(Page::live(&format!("{name} in partition {partition}"), body))
}
