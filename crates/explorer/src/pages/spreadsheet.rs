//! Downloads all matches of a list as CSV.

use api::csv_line;
use maud::{Markup, html};
use serde_json::value::RawValue;

use super::{audit, entities, filters, instances};
use crate::client::{Result, invalid, problem};
use crate::context::Context;
use crate::routes::Reply;

/// A download is assembled in memory, within one request.
const BYTES_MAX: usize = 64 << 20;
const TIME_MS_MAX: i64 = 20_000;
const PAGE_SIZE: usize = 1_000;

/// A link that keeps the page's filters.
pub(super) fn button(ctx: &Context<'_>, list: &str) -> Markup {
    html! { a.button href=(ctx.url_with("csv", &[("list", list), ("cursor", "")])) { "Download CSV" } }
}

/// Fails rather than return a part of the list.
pub(crate) async fn file(ctx: &Context<'_>) -> Result<Reply> {
    let lists = [
        (
            "instances",
            "ID,NAME,VERSION,STATUS,CREATED,UPDATED,PARENT,TAGS,CUSTOM STATUS,INPUT,OUTPUT,FAILURE",
        ),
        ("entities", "ID,MODIFIED,BACKLOG,LOCKED BY,STUCK,STATE"),
        ("audit", "NUMBER,TIME,ACTOR,OPERATION,TARGET,DETAILS,OUTCOME"),
        ("failures", "CAUSE,COUNT,STATUS,NAME,FIRST,LAST,EXAMPLE,ERROR TYPE,ERROR"),
    ];
    let Some((list, header)) = lists.into_iter().find(|it| it.0 == ctx.params.get("list")) else {
        return Err(invalid("`list` names no list that can be downloaded".to_owned()));
    };
    let (mut csv, mut cursor, mut causes) = (csv_line(header.split(',')), None, api::CauseList::default());
    loop {
        cursor = match list {
            "instances" => add_instances(ctx, cursor, &mut csv).await?,
            "entities" => add_entities(ctx, cursor, &mut csv).await?,
            "audit" => add_audit_events(ctx, cursor, &mut csv).await?,
            _ => {
                let query = api::InstanceQuery { cursor, ..filters::query(&ctx.params) };
                causes.merge(ctx.read(api::list_causes(&ctx.hub, &query)).await?);
                causes.next.take()
            }
        };
        if cursor.is_none() {
            csv.extend(causes.causes.into_iter().map(cause));
            return Ok(Reply::Spreadsheet(list, csv));
        }
        if csv.len() > BYTES_MAX || ctx.elapsed_ms() > TIME_MS_MAX {
            let detail = format!("a download may take {} MiB and {} s", BYTES_MAX >> 20, TIME_MS_MAX / 1_000);
            let next = "Add a filter, or run the command at the end of the list with `-o csv`.";
            return Err(problem(422, "list too long", detail, next));
        }
    }
}

async fn add_instances(
    ctx: &Context<'_>,
    cursor: Option<String>,
    csv: &mut String,
) -> Result<Option<String>> {
    let (limit, sort) = (Some(PAGE_SIZE), Some(instances::sort(ctx)));
    let query = api::InstanceQuery { values: true, limit, sort, cursor, ..filters::query(&ctx.params) };
    let page = ctx.read(api::list_instances(&ctx.hub, &query)).await?;
    csv.extend(page.instances.into_iter().map(|it| {
        csv_line([
            it.id,
            it.name,
            it.version.unwrap_or_default(),
            it.status.to_string(),
            it.created_at,
            it.updated_at,
            it.parent.unwrap_or_default(),
            Vec::from_iter(it.tags.iter().map(|(key, value)| format!("{key}: {value}"))).join(", "),
            json(it.custom_status),
            json(it.input),
            json(it.output),
            it.failure.map(|it| format!("{}: {}", it.kind, it.message)).unwrap_or_default(),
        ])
    }));
    Ok(page.next)
}

async fn add_entities(ctx: &Context<'_>, cursor: Option<String>, csv: &mut String) -> Result<Option<String>> {
    let query = api::EntityQuery { values: true, limit: Some(PAGE_SIZE), cursor, ..entities::query(ctx) };
    let page = ctx.read(api::list_entities(&ctx.hub, &query)).await?;
    csv.extend(page.entities.into_iter().map(|it| {
        let holder = it.locked_by.map(|it| it.instance).unwrap_or_default();
        csv_line([
            it.id,
            it.modified_at,
            it.backlog.to_string(),
            holder,
            it.stuck.unwrap_or_default(),
            json(it.state),
        ])
    }));
    Ok(page.next)
}

async fn add_audit_events(
    ctx: &Context<'_>,
    cursor: Option<String>,
    csv: &mut String,
) -> Result<Option<String>> {
    let query = api::AuditQuery { after: cursor.and_then(|it| it.parse().ok()), limit: Some(PAGE_SIZE) };
    let page = ctx.read(api::list_audit_events(&query)).await?;
    let next = page.events.last().filter(|it| it.number < page.last.number).map(|it| it.number.to_string());
    csv.extend(page.events.into_iter().filter(|it| audit::matches(ctx, it)).map(|it| {
        let detail = audit::detail(&it);
        csv_line([
            it.number.to_string(),
            it.at,
            it.by,
            it.verb,
            it.on_name.unwrap_or(it.on),
            detail,
            it.outcome,
        ])
    }));
    Ok(next)
}

fn cause(it: api::Cause) -> String {
    let count = it.count.to_string();
    csv_line([
        it.id,
        count,
        it.status,
        it.name,
        it.first_at,
        it.last_at,
        it.example,
        it.error_type,
        it.message,
    ])
}

/// A string without its quotes, as in the CLI.
fn json(value: Option<Box<RawValue>>) -> String {
    value.map(|it| serde_json::from_str(it.get()).unwrap_or_else(|_| it.get().to_owned())).unwrap_or_default()
}
