//! Handlers that count the instances that match a filter, or apply an action to them.
//!
//! A bulk action keeps no state on the server. Its `created_before` excludes what was created after the preview,
//! including the instances that it restarts, so an interrupted action can be repeated.

use std::time::Duration;

use api::{BulkAction, BulkFailure, BulkRequest, BulkResult, InstanceCount, InstanceQuery, Reason, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::id::InstanceId;
use engine::partition::command::{Command, Purge, PurgeFilter, Restart, Resume, Rewind, Suspend, Terminate};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::InstanceView;
use http::request::Parts;
use server::admin::convert::{parse_time, time};
use server::auth::{Action, Resource};
use server::lists::{self, Detail};
use server::node::Hub;
use server::observe::codes;
use server::peers::bulk;

use super::actions::{parse_reason, refused};
use super::filter::Selection;
use crate::http::backend::Filter;
use crate::http::extract::{HubPath, Json, parse_value};
use crate::http::permits::Need;
use crate::http::problem::Problem;
use crate::http::route_table::{Route, declare_routes};
use crate::http::stale_reads::{AgeMax, ReadMode};
use crate::http::{App, cursor};

/// Every terminated instance stores its own copy of the output.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        count => Need::Hub(Action::Read),
        act => Need::Hub(Action::Write),
    }
}

/// Counts the instances that match a filter.
///
/// While `next` is set, repeat the request with it and add up the counts. `limit` and `values` are ignored.
#[utoipa::path(
    get, path = "/api/v1/hubs/{hub}/instance-count",
    tag = "instances", operation_id = "countInstances",
    params(("hub" = String, Path), InstanceQuery, AgeMax),
    responses((status = 200, body = InstanceCount))
)]
async fn count(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, cursor, .. }: Selection,
    read_mode: ReadMode,
) -> Result<JsonBody<InstanceCount>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let name = format!("count of {hub}: {filter:?}");
    let after = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let from = cursor::list_place(after, InstanceId::parse)?;
    let read = Box::pin(async {
        let hub = app.node()?.known_hub(&hub).await?;
        Ok::<_, Problem>(lists::count(&hub, &filter.search(None), from).await?)
    });
    let ((count, next), as_of) = read_mode.read(&*app.backend, read).await?;
    let next = next.map(|place| cursor::write(&name, &cursor::list_text(place)));
    Ok(JsonBody(InstanceCount { schema: SCHEMA, count, as_of, next }))
}

/// Applies an action to the instances that match a filter.
///
/// Preview it with `dry_run`. Applying requires `created_before`, normally that of the preview, and handles up to
/// `limit` instances per request. While `next` is set, repeat the request with it and add up the results.
#[utoipa::path(
    post, path = "/api/v1/hubs/{hub}/instance-actions",
    tag = "instances", operation_id = "actOnInstances",
    params(("hub" = String, Path), InstanceQuery),
    request_body = BulkRequest,
    responses((status = 200, body = BulkResult))
)]
async fn act(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, limit, cursor }: Selection,
    head: Parts,
    Json(request): Json<BulkRequest>,
) -> Result<JsonBody<BulkResult>, Problem> {
    let BulkRequest { action, dry_run, .. } = request;
    app.allow(if action == BulkAction::Purge { Action::Purge } else { Action::Write }, Resource::Hub(&hub))?;
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let operation = Operation::parse(request)?;
    if head.headers.contains_key("outlast-when-unreachable") {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "a bulk action cannot be queued"));
    }
    if !dry_run && filter.created_before.is_none() {
        let detail = format!("to {action} by filter, preview with dry_run, then pass its created_before");
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    let hub = app.node()?.known_hub(&hub).await?;
    // Only the first request is audited and approved, so a cursor is bound to the operation with the hub's key.
    let name = format!("{action} by {}: {dry_run} {} {filter:?}", app.caller()?.name(), operation.recursive);
    let name = blake3::keyed_hash(&blake3::derive_key("outlast bulk cursor", hub.key()), name.as_bytes())
        .to_string();
    let position = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    // The cursor carries the cutoff of the first request.
    let (now, after) = match position.as_deref().and_then(|position| position.split_once(' ')) {
        Some((cutoff, after)) => (parse_time("cursor", cutoff)?, Some(after.to_owned())),
        None => (app.backend.wall(), None),
    };
    let cutoff = filter.created_before.map_or(now, |given| given.min(now));
    let search = Filter { created_before: Some(cutoff), ..filter }.search(Some(action));
    let (is_first, from) = (after.is_none(), cursor::list_place(after, InstanceId::parse)?);
    let (result, next) = if dry_run {
        let (matched, next) = lists::count(&hub, &search, from).await?;
        (BulkResult { matched, ..BulkResult::default() }, next)
    } else {
        if is_first {
            // The verb `purge` is subject to two-person approval.
            let with = if operation.recursive { ", with sub-orchestrations" } else { "" };
            let detail = format!("begun{with}: {}", head.uri.query().unwrap_or_default());
            app.note(action.as_str(), hub.name(), detail).await?;
        }
        let page = lists::search(&hub, &search, Detail::Bare, from, limit).await?;
        let matches = page.items.into_iter().map(|(_, view)| view).collect();
        let result = operation.apply(&app, &hub, matches).await?;
        if action == BulkAction::Purge && page.next.is_none() {
            let detail = format!("the matches created before {} were purged", time(cutoff));
            app.note("purged", hub.name(), detail).await.map_err(Problem::after_change)?;
        }
        (result, page.next)
    };
    let created_before = time(cutoff);
    let next = next.map(|it| cursor::write(&name, &format!("{created_before} {}", cursor::list_text(it))));
    Ok(JsonBody(BulkResult { schema: SCHEMA, created_before, next, ..result }))
}

/// A validated [`BulkRequest`].
struct Operation {
    action: BulkAction,
    reason: Option<String>,
    output: Option<String>,
    /// Includes sub-orchestrations.
    recursive: bool,
    all_failures: Option<bool>,
}

impl Operation {
    fn parse(request: BulkRequest) -> Result<Self, Problem> {
        let output = parse_value("output", request.output)?;
        if let Some(bytes) = output.as_ref().map(String::len).filter(|bytes| *bytes > OUTPUT_BYTES_MAX) {
            let detail =
                format!("output has {bytes} bytes; the limit for a bulk action is {OUTPUT_BYTES_MAX}");
            return Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, detail));
        }
        Ok(Self {
            action: request.action,
            reason: parse_reason(Some(Reason { reason: request.reason }))?,
            output,
            recursive: request.recursive.unwrap_or(request.action == BulkAction::Terminate),
            all_failures: request.all_failures,
        })
    }

    fn command(&self, app: &App, view: &InstanceView) -> Command {
        let (instance, request, reason) = (view.instance.to_string(), None, self.reason.clone());
        let recursive = self.recursive;
        match self.action {
            BulkAction::Suspend => Command::Suspend(Suspend { instance, request, reason }),
            BulkAction::Resume => Command::Resume(Resume { instance, request, reason }),
            BulkAction::Terminate => {
                Command::Terminate(Terminate { instance, request, output: self.output.clone(), recursive })
            }
            BulkAction::Rewind => Command::Rewind(Rewind {
                instance,
                request,
                reason,
                all_failures: self.all_failures == Some(true),
            }),
            BulkAction::Restart => {
                Command::Restart(Restart { instance, request, execution: app.backend.fresh_id() })
            }
            BulkAction::Purge => {
                // Spares an instance that has reused the ID or changed its status since the search.
                let only = Some(PurgeFilter {
                    statuses: vec![view.status.wire()],
                    created_to: Some(view.created.plus(Duration::from_nanos(1)).into()),
                    ..PurgeFilter::default()
                });
                // The audit log names the caller. Purge records here would displace those of purges by ID.
                Command::Purge(Purge { instance, request, recursive, only, caller: String::new() })
            }
        }
    }

    /// Continues past refusals, and stops if a partition is unavailable.
    async fn apply(&self, app: &App, hub: &Hub, matches: Vec<InstanceView>) -> Result<BulkResult, Problem> {
        let replies = bulk::each(matches, |view: InstanceView| async move {
            let reply = hub.ask(&view.instance, self.command(app, &view)).await?;
            Ok::<_, Problem>((view.instance, reply))
        });
        let mut result = BulkResult::default();
        for (id, reply) in hub.bulk().run(replies).await?.map_err(Problem::after_change)? {
            result.matched += 1;
            match reply {
                // The instance has changed since the search, for example through the action on its parent.
                Reply::Unchanged
                | Reply::Purged { count: 0 }
                | Reply::Refused(Refusal::InstanceNotFound | Refusal::NotEnded | Refusal::NotFailed) => {}
                Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => result.changed += 1,
                Reply::Refused(refusal) => {
                    let problem = refused(refusal, &id);
                    let (code, detail) = (problem.code().id.to_owned(), problem.detail().to_owned());
                    result.failures.push(BulkFailure { id: id.to_string(), code, detail });
                }
            }
        }
        Ok(result)
    }
}
