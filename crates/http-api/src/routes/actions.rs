//! Handlers for operations on an instance.
//!
//! Each proposes one command and responds once it is durable. Repeating an operation is not an error;
//! `changed` reports whether this request had an effect.

use api::{
    Done, PurgeInstance, Purged, Reason, RestartInstance, ResumeInstance, SCHEMA, SuspendInstance,
    TerminateInstance,
};
use engine::id::InstanceId;
use engine::limits::{REWIND_BYTES_MAX, SCHEDULES_MAX};
use engine::partition::command::{Command, Purge, RaiseEvent, Restart, Resume, Suspend, Terminate};
use engine::partition::effect::{Refusal, Reply};
use runtime::observe::codes;

use crate::App;
use crate::adapter::route;
use crate::extract::{IdempotencyKey, InstancePath, parse_name, parse_new_id, parse_value};
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(raise),
        route(raise_or_start),
        route(suspend),
        route(resume),
        route(restart),
        route(terminate),
        route(purge),
    ]
}

async fn raise(
    app: App,
    api::RaiseEvent { hub, id, name, payload: data }: api::RaiseEvent,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let name = parse_name("name", &name)?;
    let command = Command::RaiseEvent(RaiseEvent {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        name,
        input: parse_value("the event's data", data)?,
        or_start: None,
        caller: String::new(),
    });
    done(&app, path, command).await
}

async fn raise_or_start(
    app: App,
    api::RaiseOrStart { hub, id, name, body }: api::RaiseOrStart,
    repeat: IdempotencyKey,
) -> Result<api::RaisedOrStarted, Problem> {
    if body.start.id.as_ref().is_some_and(|it| *it != id) {
        return Err(Problem::new(&codes::BODY_INVALID, "start.id differs from the id in the path"));
    }
    let instance = parse_new_id(&id)?;
    let command = Command::RaiseEvent(RaiseEvent {
        instance: id.clone(),
        request: repeat.request,
        name: parse_name("name", &name)?,
        input: parse_value("the event's data", body.data)?,
        or_start: Some(Box::new(super::instances::start_command(&app, &instance, body.start, None)?)),
        caller: String::new(),
    });
    let started = match app.api.hub_with_replies(hub).await?.submit(&instance, crate::signed(command)).await?
    {
        Reply::Started { .. } => true,
        Reply::Done | Reply::Purged { .. } => false,
        Reply::Unchanged => {
            let detail = format!("instance {id:?} has ended, so event {name:?} was dropped");
            return Err(Problem::new(&codes::EVENT_DROPPED, detail).with_next(
                "To start the instance again, list its status in `--replace` (`start.replace` over HTTP).",
            ));
        }
        Reply::Refused(refusal) => return Err(refused(refusal, &instance)),
    };
    Ok(api::RaisedOrStarted { schema: SCHEMA, id, started })
}

async fn suspend(
    app: App,
    SuspendInstance { hub, id, body }: SuspendInstance,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let command = Command::Suspend(Suspend {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        reason: parse_reason(body)?,
        caller: String::new(),
    });
    done(&app, path, command).await
}

async fn resume(
    app: App,
    ResumeInstance { hub, id, body }: ResumeInstance,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let command = Command::Resume(Resume {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        reason: parse_reason(body)?,
        caller: String::new(),
    });
    done(&app, path, command).await
}

async fn restart(
    app: App,
    RestartInstance { hub, id, query }: RestartInstance,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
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
        caller: String::new(),
    });
    done(&app, path, command).await
}

async fn terminate(
    app: App,
    TerminateInstance { hub, id, body }: TerminateInstance,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let command = Command::Terminate(Terminate {
        instance: path.id.as_str().to_owned(),
        request: repeat.request,
        output: parse_value("output", body.output)?,
        recursive: body.recursive.unwrap_or(true),
        caller: String::new(),
    });
    done(&app, path, command).await
}

async fn purge(
    app: App,
    PurgeInstance { hub, id, query: purging }: PurgeInstance,
    repeat: IdempotencyKey,
) -> Result<Purged, Problem> {
    let path = InstancePath::parse(hub, &id)?;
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
            Ok(Purged { schema: SCHEMA, purged })
        }
        Reply::Done | Reply::Started { .. } => Ok(Purged { schema: SCHEMA, purged: 1 }),
        Reply::Unchanged => Ok(Purged { schema: SCHEMA, purged: 0 }),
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

async fn done(app: &App, path: InstancePath, command: Command) -> Result<Done, Problem> {
    let id = path.id.clone();
    let changed = match app.api.submit(path.hub, path.id, command).await? {
        Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => true,
        Reply::Unchanged => false,
        Reply::Refused(refusal) => return Err(refused(refusal, &id)),
    };
    Ok(Done { schema: SCHEMA, id: id.as_str().to_owned(), changed, plan: None })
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
            format!("this key was used for another name, operation, input or schedule at {id:?}"),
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

pub(super) fn parse_reason(Reason { reason }: Reason) -> Result<Option<String>, Problem> {
    if reason.as_ref().is_some_and(|reason| reason.len() > engine::limits::NAME_BYTES_MAX) {
        return Err(Problem::new(&codes::BODY_INVALID, "reason has more than 1,024 bytes"));
    }
    Ok(reason.map(ingress::as_reason))
}
