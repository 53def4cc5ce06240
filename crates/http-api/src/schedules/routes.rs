//! Handlers for schedules.

use api::{
    NewSchedule, Reason, SCHEMA, Schedule, ScheduleList, ScheduleQuery, Triggered, UpdateScheduleQuery,
};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::catalog::Refusal;
use engine::partition::command::RequestId;
use engine::partition::schedules::command::{
    Change, ChangeSchedule, DeleteSchedule, PauseSchedule, PutSchedule, ResumeSchedule, Run,
};
use http::StatusCode;
use node::HubError;
use node::schedules::cron::{Cron, EXTENDED_SINCE};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::{parse, partitions};
use crate::extract::{HubPath, IdempotencyKey, Json, NamePath, OptionalJson, Params, page_size};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::routes::actions::Idempotency;
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
        show => Need::Hub(Action::Read),
        create => Need::Hub(Action::Write),
        update => Need::Hub(Action::Write),
        delete => Need::Hub(Action::Write),
        pause => Need::Hub(Action::Write),
        resume => Need::Hub(Action::Write),
        trigger => Need::Hub(Action::Write),
    }
}

/// Lists schedules.
#[route(
    get, path = "/api/v1/hubs/{hub}/schedules",
    tag = "schedules", operation_id = "listSchedules",
    params(("hub" = String, Path), ScheduleQuery, AgeMax),
    responses((status = 200, body = ScheduleList))
)]
async fn list(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(paging): Params<ScheduleQuery>,
    read_mode: ReadMode,
) -> Result<JsonBody<ScheduleList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let limit = page_size(paging.limit)?;
    let name = format!("schedules of {hub}");
    let after = paging.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let read = Box::pin(async { partitions::list(&*app.hub(&hub).await?, after, limit).await });
    let ((schedules, next), as_of) = read_mode.read(&app, read).await?;
    let next = next.map(|place| cursor::write(&name, &place));
    Ok(JsonBody(ScheduleList { schema: SCHEMA, schedules, next, as_of }))
}

/// Returns a schedule.
#[route(
    get, path = "/api/v1/hubs/{hub}/schedules/{name}",
    tag = "schedules", operation_id = "showSchedule",
    params(("hub" = String, Path), ("name" = String, Path), AgeMax),
    responses((status = 200, body = Schedule))
)]
async fn show(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    read_mode: ReadMode,
) -> Result<JsonBody<Schedule>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let name = parse::name(&name)?;
    let (JsonBody(schedule), as_of) = read_mode.read(&app, Box::pin(shown(&app, hub, name))).await?;
    Ok(JsonBody(Schedule { as_of, ..schedule }))
}

async fn shown(app: &App, hub: String, name: String) -> Result<JsonBody<Schedule>, Problem> {
    let found = partitions::show(&*app.hub(&hub).await?, &name).await?;
    found.map(JsonBody).ok_or_else(|| not_found(&name))
}

pub(super) fn not_found(name: &str) -> Problem {
    Problem::new(&codes::SCHEDULE_NOT_FOUND, format!("there is no schedule {name:?} in this task hub"))
}

/// Creates a schedule.
#[route(
    post, path = "/api/v1/hubs/{hub}/schedules/{name}",
    tag = "schedules", operation_id = "createSchedule",
    params(("hub" = String, Path), ("name" = String, Path), Idempotency),
    request_body = NewSchedule,
    responses((status = 201, body = Schedule))
)]
async fn create(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
    Json(new): Json<NewSchedule>,
) -> Result<Response, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let command = put_command(&app, &name, repeat, new, true).await?;
    partitions::put(&*app.hub(&hub).await?, app.api.now(), command).await?;
    Ok((StatusCode::CREATED, shown(&app, hub, name).await.map_err(Problem::after_change)?).into_response())
}

/// Replaces a schedule's definition.
///
/// Its progress is kept.
#[route(
    put, path = "/api/v1/hubs/{hub}/schedules/{name}",
    tag = "schedules", operation_id = "updateSchedule",
    params(("hub" = String, Path), ("name" = String, Path), UpdateScheduleQuery, Idempotency),
    request_body = NewSchedule,
    responses((status = 200, body = Schedule))
)]
async fn update(
    State(app): State<App>,
    (HubPath(hub), NamePath(name)): (HubPath, NamePath),
    Params(UpdateScheduleQuery { generation }): Params<UpdateScheduleQuery>,
    repeat: IdempotencyKey,
    Json(new): Json<NewSchedule>,
) -> Result<JsonBody<Schedule>, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let command = PutSchedule { generation, ..put_command(&app, &name, repeat, new, false).await? };
    partitions::put(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

async fn put_command(
    app: &App,
    name: &str,
    repeat: IdempotencyKey,
    new: NewSchedule,
    create: bool,
) -> Result<PutSchedule, Problem> {
    let (name, request) = (parse::name(name)?, repeat.request);
    let spec = parse::spec(new, app.api.now())?;
    // An older leader would skip the schedule.
    let is_extended =
        spec.cron.as_deref().is_some_and(|text| Cron::parse(text).is_ok_and(|it| it.is_extended()));
    if is_extended && !app.node()?.catalog().has_cluster_version(EXTENDED_SINCE).await? {
        return Err(HubError::Barred(Refusal::NodesOlder).into());
    }
    Ok(PutSchedule { name, request, spec: Some(Box::new(spec)), create, ..PutSchedule::default() })
}

/// Deletes a schedule.
///
/// Instances that it started keep running.
#[route(
    delete, path = "/api/v1/hubs/{hub}/schedules/{name}",
    tag = "schedules", operation_id = "deleteSchedule",
    params(("hub" = String, Path), ("name" = String, Path)),
    responses((status = 204, description = "Deleted"))
)]
async fn delete(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
) -> Result<StatusCode, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let command = change_command(&name, repeat.request, Change::Delete(DeleteSchedule {}))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn change_command(name: &str, request: Option<RequestId>, change: Change) -> Result<ChangeSchedule, Problem> {
    Ok(ChangeSchedule { name: parse::name(name)?, request, change: Some(change) })
}

/// Pauses a schedule.
#[route(
    post, path = "/api/v1/hubs/{hub}/schedules/{name}/pause",
    tag = "schedules", operation_id = "pauseSchedule",
    params(("hub" = String, Path), ("name" = String, Path), Idempotency),
    request_body = Option<Reason>,
    responses((status = 200, body = Schedule))
)]
async fn pause(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
    OptionalJson(body): OptionalJson<Option<Reason>>,
) -> Result<JsonBody<Schedule>, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let reason = body.and_then(|body| body.reason).unwrap_or_default();
    if reason.len() > engine::limits::NAME_BYTES_MAX {
        return Err(Problem::new(&codes::BODY_INVALID, "reason has more than 1,024 bytes"));
    }
    let command = change_command(&name, repeat.request, Change::Pause(PauseSchedule { reason }))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

/// Resumes a paused schedule from the current time.
#[route(
    post, path = "/api/v1/hubs/{hub}/schedules/{name}/resume",
    tag = "schedules", operation_id = "resumeSchedule",
    params(("hub" = String, Path), ("name" = String, Path), Idempotency),
    responses((status = 200, body = Schedule))
)]
async fn resume(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
) -> Result<JsonBody<Schedule>, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let command = change_command(&name, repeat.request, Change::Resume(ResumeSchedule::default()))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

/// Starts an extra run of a schedule now.
#[route(
    post, path = "/api/v1/hubs/{hub}/schedules/{name}/trigger",
    tag = "schedules", operation_id = "triggerSchedule",
    params(("hub" = String, Path), ("name" = String, Path), Idempotency),
    responses((status = 202, body = Triggered))
)]
async fn trigger(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NamePath(name): NamePath,
    repeat: IdempotencyKey,
) -> Result<Response, Problem> {
    app.allow(Action::Write, Resource::Hub(&hub))?;
    let name = parse::name(&name)?;
    // A repeat with the same key must name the same instance.
    let execution = match &repeat.key {
        Some(key) => {
            blake3::hash(format!("{hub}\n{name}\n{key}").as_bytes()).to_hex().chars().take(32).collect()
        }
        None => app.api.fresh_id(),
    };
    let id = format!("{name}:{}", execution.chars().take(12).collect::<String>());
    let run = Run { instance: id.clone(), execution, ..Run::default() };
    let command = change_command(&name, repeat.request, Change::Trigger(run))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    Ok((StatusCode::ACCEPTED, JsonBody(Triggered { schema: SCHEMA, id })).into_response())
}
