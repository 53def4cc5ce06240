//! Handlers for operations on an instance.
//!
//! Each proposes one command and responds once it is durable. Repeating an operation is not an error;
//! `changed` reports whether this request had an effect.

#[cfg(test)]
use api::WriteQueued;
use api::{Done, PurgeQuery, Purged, Reason, RestartQuery, SCHEMA, Termination};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::id::InstanceId;
use engine::limits::{REWIND_BYTES_MAX, SCHEDULES_MAX};
use engine::partition::command::{Command, Purge, RaiseEvent, Restart, Resume, Suspend, Terminate};
use engine::partition::effect::{Refusal, Reply};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::extract::{AnyJson, IdempotencyKey, InstancePath, NamePath, OptionalJson, Params, parse_value};
use crate::permits::Need;
use crate::problem::Problem;
#[cfg(test)]
use crate::queued::WhenUnreachable;
use crate::route_table::{Route, declare_routes, route};

/// Describes the header in OpenAPI.
#[cfg(test)]
#[derive(Debug, utoipa::IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct Idempotency {
    /// Requests with the same key are applied once. Keys are remembered for 10 minutes.
    #[param(rename = "Idempotency-Key", min_length = 1, max_length = 128, pattern = "^[!-~]([ -~]*[!-~])?$")]
    #[expect(dead_code, reason = "describes the header; `extract::Repeat` reads it")]
    key: Option<String>,
}

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        raise => Need::Hub(Action::Write),
        suspend => Need::Hub(Action::Write),
        resume => Need::Hub(Action::Write),
        restart => Need::Hub(Action::Write),
        terminate => Need::Hub(Action::Write),
        purge => Need::Hub(Action::Purge),
    }
}

/// Raises an external event.
///
/// It is buffered until the orchestration awaits it. A failed instance keeps it for a rewind.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances/{id}/events/{name}",
    tag = "instances", operation_id = "raiseEvent",
    params(("hub" = String, Path), ("id" = String, Path), ("name" = String, Path), Idempotency, WhenUnreachable),
    request_body(content = Option<serde_json::Value>, description = "The event's data: any JSON"),
    responses((status = 200, body = Done), (status = 202, body = WriteQueued))
)]
async fn raise(
    State(app): State<App>,
    path: InstancePath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
    AnyJson(data): AnyJson,
) -> Result<JsonBody<Done>, Problem> {
    let command = Command::RaiseEvent(RaiseEvent {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        name,
        input: parse_value("the event's data", data)?,
    });
    done(&app, path, command).await
}

/// Suspends an instance.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances/{id}/suspend",
    tag = "instances", operation_id = "suspendInstance",
    params(("hub" = String, Path), ("id" = String, Path), Idempotency, WhenUnreachable),
    request_body = Option<Reason>,
    responses((status = 200, body = Done), (status = 202, body = WriteQueued))
)]
async fn suspend(
    State(app): State<App>,
    path: InstancePath,
    repeat: IdempotencyKey,
    OptionalJson(body): OptionalJson<Option<Reason>>,
) -> Result<JsonBody<Done>, Problem> {
    let command = Command::Suspend(Suspend {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        reason: parse_reason(body)?,
    });
    done(&app, path, command).await
}

/// Resumes a suspended or stuck instance, or retries a held one now.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances/{id}/resume",
    tag = "instances", operation_id = "resumeInstance",
    params(("hub" = String, Path), ("id" = String, Path), Idempotency, WhenUnreachable),
    request_body = Option<Reason>,
    responses((status = 200, body = Done), (status = 202, body = WriteQueued))
)]
async fn resume(
    State(app): State<App>,
    path: InstancePath,
    repeat: IdempotencyKey,
    OptionalJson(body): OptionalJson<Option<Reason>>,
) -> Result<JsonBody<Done>, Problem> {
    let command = Command::Resume(Resume {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        reason: parse_reason(body)?,
    });
    done(&app, path, command).await
}

/// Restarts a finished instance with the same ID, name, version, input and tags.
///
/// One that has continued as new is refused without `latest_input`.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances/{id}/restart",
    tag = "instances", operation_id = "restartInstance",
    params(("hub" = String, Path), ("id" = String, Path), RestartQuery, Idempotency),
    responses((status = 200, body = Done))
)]
async fn restart(
    State(app): State<App>,
    path: InstancePath,
    Params(query): Params<RestartQuery>,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Done>, Problem> {
    app.allow(Action::Write, Resource::Instance(&path.hub, &path.id))?;
    if query.latest_input != Some(true)
        && let Some(doubt) = app.hub(&path.hub).await?.restart_doubt(&path.id).await?
    {
        return Err(doubt.into());
    }
    let command = Command::Restart(Restart {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        execution: app.api.fresh_id(),
        recursive: false,
    });
    done(&app, path, command).await
}

/// Terminates an instance and, by default, its sub-orchestrations.
#[route(
    post, path = "/api/v1/hubs/{hub}/instances/{id}/terminate",
    tag = "instances", operation_id = "terminateInstance",
    params(("hub" = String, Path), ("id" = String, Path), Idempotency, WhenUnreachable),
    request_body = Option<Termination>,
    responses((status = 200, body = Done), (status = 202, body = WriteQueued))
)]
async fn terminate(
    State(app): State<App>,
    path: InstancePath,
    repeat: IdempotencyKey,
    OptionalJson(body): OptionalJson<Option<Termination>>,
) -> Result<JsonBody<Done>, Problem> {
    let body = body.unwrap_or_default();
    let command = Command::Terminate(Terminate {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        output: parse_value("output", body.output)?,
        recursive: body.recursive.unwrap_or(true),
    });
    done(&app, path, command).await
}

/// Purges a finished instance and its history.
#[route(
    delete, path = "/api/v1/hubs/{hub}/instances/{id}",
    tag = "instances", operation_id = "purgeInstance",
    params(("hub" = String, Path), ("id" = String, Path), PurgeQuery, WhenUnreachable),
    responses((status = 200, body = Purged), (status = 202, body = WriteQueued))
)]
async fn purge(
    State(app): State<App>,
    path: InstancePath,
    Params(purging): Params<PurgeQuery>,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Purged>, Problem> {
    app.allow(Action::Purge, Resource::Instance(&path.hub, &path.id))?;
    let command = Command::Purge(Purge {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        recursive: purging.recursive,
        only: None,
        caller: app.caller()?.name().to_owned(),
    });
    let id = path.id.clone();
    let descendants =
        if purging.recursive { app.hub(&path.hub).await?.finished_descendants(&id).await.len() } else { 0 };
    match app.api.submit(path.hub.clone(), path.id, command).await? {
        Reply::Purged { count: 0 } => Err(not_purged(&app, path.hub, id).await?),
        Reply::Purged { count } => {
            let purged = count.saturating_add(u32::try_from(descendants).unwrap_or(u32::MAX));
            Ok(JsonBody(Purged { schema: SCHEMA, purged }))
        }
        Reply::Done | Reply::Started { .. } => Ok(JsonBody(Purged { schema: SCHEMA, purged: 1 })),
        Reply::Unchanged => Ok(JsonBody(Purged { schema: SCHEMA, purged: 0 })),
        Reply::Refused(refusal) => Err(refused(refusal, &id)),
    }
}

/// Distinguishes a missing instance from an unfinished one.
async fn not_purged(app: &App, hub: String, id: InstanceId) -> Result<Problem, Problem> {
    Ok(match app.api.instance(hub, id.clone()).await? {
        Some(_) => {
            Problem::new(&codes::INSTANCE_RUNNING, format!("instance {:?} has not finished", id.as_str()))
        }
        None => refused(Refusal::InstanceNotFound, &id),
    })
}

async fn done(app: &App, path: InstancePath, command: Command) -> Result<JsonBody<Done>, Problem> {
    app.allow(Action::Write, Resource::Instance(&path.hub, &path.id))?;
    let id = path.id.clone();
    let changed = match app.api.submit(path.hub, path.id, command).await? {
        Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => true,
        Reply::Unchanged => false,
        Reply::Refused(refusal) => return Err(refused(refusal, &id)),
    };
    Ok(JsonBody(Done { schema: SCHEMA, id: id.as_str().to_owned(), changed, plan: None }))
}

pub(crate) fn refused(refusal: Refusal, id: &InstanceId) -> Problem {
    let id = id.as_str();
    match refusal {
        Refusal::InstanceNotFound => {
            Problem::new(&codes::INSTANCE_NOT_FOUND, format!("there is no instance {id:?} in this task hub"))
        }
        Refusal::InstanceExists => {
            Problem::new(&codes::INSTANCE_EXISTS, format!("instance {id:?} already exists"))
        }
        Refusal::StaleWorkItem => Problem::new(&codes::STALE_WORK_ITEM, "the work item was reassigned"),
        Refusal::InboxFull => {
            Problem::new(&codes::INBOX_FULL, format!("the inbox of instance {id:?} is full"))
        }
        Refusal::MailboxFull => {
            Problem::new(&codes::MAILBOX_FULL, format!("the mailbox of entity {id:?} is full"))
        }
        Refusal::TooManySchedules => Problem::new(
            &codes::SCHEDULES_FULL,
            format!("the partition of {id:?} has reached its limit of {SCHEDULES_MAX} schedules"),
        ),
        Refusal::ScheduleChanged => {
            Problem::new(&codes::SCHEDULE_CHANGED, format!("schedule {id:?} was changed since it was read"))
        }
        Refusal::Conflict => Problem::new(&codes::TRANSACTION_CONFLICT, "a version has changed"),
        Refusal::Fenced => Problem::new(&codes::PROCESS_FENCED, "the fence is stale"),
        Refusal::KeyReused => Problem::new(
            &codes::IDEMPOTENCY_KEY_REUSED,
            format!("this key was used for another name, input or schedule at {id:?}"),
        ),
        Refusal::EpochOver => Problem::new(&codes::UNAVAILABLE, "the partition has a new owner"),
        Refusal::NotEnded => {
            Problem::new(&codes::INSTANCE_RUNNING, format!("instance {id:?} has not finished"))
        }
        Refusal::NotFailed => {
            Problem::new(&codes::INSTANCE_NOT_FAILED, format!("instance {id:?} has not failed"))
        }
        Refusal::UsedEntities => {
            let why = format!("instance {id:?} held locks on entities in its last turn, or waited for one");
            Problem::new(&codes::REWIND_IMPOSSIBLE, why)
        }
        Refusal::InvalidResetPoint => Problem::new(
            &codes::RESET_POINT_INVALID,
            format!("instance {id:?} has changed since the reset was planned"),
        ),
        Refusal::PayloadMissing => Problem::new(
            &codes::TEXT_RESERVED,
            "a name or reason contains U+10FFFF and 72 digits, a form reserved for payload references",
        ),
        Refusal::HistoryTooLarge => {
            let why = format!(
                "instance {id:?} has a history of more than {REWIND_BYTES_MAX} bytes, or too many children"
            );
            Problem::new(&codes::REWIND_IMPOSSIBLE, why)
        }
    }
}

pub(super) fn parse_reason(body: Option<Reason>) -> Result<Option<String>, Problem> {
    let reason = body.and_then(|body| body.reason);
    if reason.as_ref().is_some_and(|reason| reason.len() > engine::limits::NAME_BYTES_MAX) {
        return Err(Problem::new(&codes::BODY_INVALID, "reason has more than 1,024 bytes"));
    }
    Ok(reason.map(ingress::as_reason))
}
