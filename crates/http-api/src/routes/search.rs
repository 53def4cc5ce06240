//! Handlers that count the instances that match a filter, or apply an action to them.
//!
//! A bulk action keeps no state on the server. Its `created_before` excludes what was created after the preview,
//! including the instances that it restarts, so an interrupted action can be repeated.

use std::time::Duration;

#[cfg(test)]
use api::InstanceQuery;
use api::{BulkAction, BulkFailure, BulkRequest, BulkResult, InstanceCount, Reason, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::{APPROVAL_SECONDS, AdminOp, Guard};
use engine::id::InstanceId;
use engine::partition::command::{Command, Purge, PurgeFilter, Restart, Resume, Rewind, Suspend, Terminate};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::InstanceView;
use engine::time::Timestamp;
use http::request::Parts;
use node::Hub;
use node::lists::{self, Detail};
use operations::admin::convert::{parse_time, time};
use peers::bulk;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::actions::{parse_reason, refused};
use super::filter::Selection;
use crate::extract::{HubPath, Json, parse_value};
use crate::instance_filter::Filter;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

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
#[route(
    get, path = "/api/v1/hubs/{hub}/instance-count",
    tag = "instances", operation_id = "countInstances",
    params(("hub" = String, Path), InstanceQuery, AgeMax),
    responses((status = 200, body = InstanceCount))
)]
async fn count(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, identity, cursor, .. }: Selection,
    read_mode: ReadMode,
) -> Result<JsonBody<InstanceCount>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let name = format!("count of {hub}: {identity}");
    let after = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let from = cursor::list_place(after, InstanceId::parse)?;
    let read = Box::pin(async {
        let hub = app.hub(&hub).await?;
        Ok::<_, Problem>(lists::count(&hub, &filter.search(None), from).await?)
    });
    let ((count, next), as_of) = read_mode.read(&app, read).await?;
    let next = next.map(|place| cursor::write(&name, &cursor::list_text(place)));
    Ok(JsonBody(InstanceCount { schema: SCHEMA, count, as_of, next }))
}

/// Applies an action to the instances that match a filter.
///
/// Preview it with `dry_run`. Applying requires `created_before`, normally that of the preview, and handles up to
/// `limit` instances per request. While `next` is set, repeat the request with it and add up the results.
#[route(
    post, path = "/api/v1/hubs/{hub}/instance-actions",
    tag = "instances", operation_id = "actOnInstances",
    params(("hub" = String, Path), InstanceQuery),
    request_body = BulkRequest,
    responses((status = 200, body = BulkResult))
)]
async fn act(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, identity, limit, cursor }: Selection,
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
    if identity != format!("{filter:?}") {
        let detail = "a bulk action needs fixed times, or it would match more than its preview";
        return Err(Problem::new(&codes::PARAMETER_INVALID, detail));
    }
    if !dry_run && filter.created_before.is_none() {
        let detail = format!("to {action} by filter, preview with dry_run, then pass its created_before");
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    let hub = app.hub(&hub).await?;
    // Only the first request is audited and approved, so a cursor is bound to the operation with the hub's key.
    let name = format!("{action} by {}: {dry_run} {} {identity}", app.caller()?.name(), operation.recursive);
    let signer = CursorSigner::new(hub.key(), &name);
    let (started, after) = match cursor.map(|text| signer.read(&text)).transpose()? {
        Some((started, after)) => (started, Some(after)),
        None => (app.api.wall(), None),
    };
    let cutoff = filter.created_before.map_or(started, |given| given.min(started));
    let search = Filter { created_before: Some(cutoff), ..filter }.search(Some(action));
    let (is_first, from) = (after.is_none(), cursor::list_place(after, InstanceId::parse)?);
    let (result, next) = if dry_run {
        let (matched, next) = lists::count(&hub, &search, from).await?;
        (BulkResult { matched, ..BulkResult::default() }, next)
    } else {
        if is_first {
            // An approval covers exactly this text.
            let with = if operation.recursive { ", with sub-orchestrations" } else { "" };
            let detail = format!("begun{with}: {}", head.uri.query().unwrap_or_default());
            app.note(admin_op(action), hub.name(), detail).await?;
        }
        let page = lists::search(&hub, &search, Detail::Bare, from, limit).await?;
        let matches = page.items.into_iter().map(|(_, view)| view);
        let matches = matches.filter(|view| {
            admin_op(action).rules().approval == Guard::Never || is_approved(view.completed, started)
        });
        let result = operation.apply(&app, &hub, matches.collect()).await?;
        if action == BulkAction::Purge && page.next.is_none() {
            let detail = format!("the matches created before {} were purged", time(cutoff));
            app.note(AdminOp::Purged, hub.name(), detail).await.map_err(Problem::after_change)?;
        }
        (result, page.next)
    };
    let created_before = time(cutoff);
    let next = next.map(|it| signer.write(started, &cursor::list_text(it)));
    Ok(JsonBody(BulkResult { schema: SCHEMA, created_before, next, ..result }))
}

fn admin_op(action: BulkAction) -> AdminOp {
    match action {
        BulkAction::Suspend => AdminOp::Suspend,
        BulkAction::Resume => AdminOp::Resume,
        BulkAction::Terminate => AdminOp::Terminate,
        BulkAction::Rewind => AdminOp::Rewind,
        BulkAction::Restart => AdminOp::Restart,
        BulkAction::Purge => AdminOp::Purge,
    }
}

/// A replayed cursor must not purge or restart an instance that ended after the approval expired.
fn is_approved(completed: Option<Timestamp>, started: Timestamp) -> bool {
    completed.is_none_or(|at| at <= started.plus(Duration::from_secs(APPROVAL_SECONDS)))
}

/// Signs the start time and position of one bulk action, so that a caller cannot widen it.
struct CursorSigner(blake3::Hash);

impl CursorSigner {
    fn new(hub_key: &[u8], action: &str) -> Self {
        Self(blake3::keyed_hash(&blake3::derive_key("outlast bulk cursor", hub_key), action.as_bytes()))
    }

    fn write(&self, started: Timestamp, after: &str) -> String {
        let position = format!("{} {after}", time(started));
        format!("{}{}", self.sign(position.as_bytes()), hex::encode(position))
    }

    fn read(&self, cursor: &str) -> Result<(Timestamp, String), Problem> {
        let invalid = || Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this action");
        let bytes = hex::decode(cursor).unwrap_or_default();
        let (_, position) = bytes
            .split_first_chunk::<{ blake3::OUT_LEN }>()
            .filter(|(signature, position)| self.sign(position) == **signature)
            .ok_or_else(invalid)?;
        let position = String::from_utf8_lossy(position);
        let (started, after) = position.split_once(' ').ok_or_else(invalid)?;
        Ok((parse_time("cursor", started)?, after.to_owned()))
    }

    fn sign(&self, position: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(self.0.as_bytes(), position)
    }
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
                ..Rewind::default()
            }),
            BulkAction::Restart => Command::Restart(Restart {
                instance,
                request,
                execution: app.api.fresh_id(),
                recursive: true,
            }),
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
            let command = self.command(app, &view);
            let only_replays = match &command {
                Command::Rewind(it) => super::rewind::preview(app, hub, &view.instance, it)
                    .await?
                    .is_some_and(|it| it.only_replays),
                _ => false,
            };
            let reply = hub.submit(&view.instance, command).await?;
            Ok::<_, Problem>((view.instance, reply, only_replays))
        });
        let mut result = BulkResult::default();
        for (id, reply, only_replays) in hub.bulk().run(replies).await?.map_err(Problem::after_change)? {
            result.matched += 1;
            result.only_replayed += u64::from(only_replays && reply == Reply::Done);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_cannot_extend_an_approved_purge() {
        let started = parse_time("test", "2027-01-01T00:00:00Z").unwrap();
        let signer = CursorSigner::new(b"key", "purge");
        let cursor = signer.write(started, "3 order");
        assert_eq!(signer.read(&cursor).unwrap(), (started, "3 order".to_owned()));
        assert!(signer.read(&cursor.replace(&hex::encode("2027"), &hex::encode("2028"))).is_err());
        assert!(is_approved(Some(started), started));
        assert!(!is_approved(Some(started.plus(Duration::from_secs(APPROVAL_SECONDS + 1))), started));
    }
}
