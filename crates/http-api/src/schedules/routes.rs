//! Handlers for schedules.

use api::{
    CreateSchedule, ListSchedules, NewSchedule, SCHEMA, Schedule, ScheduleList, ShowSchedule,
    TriggerSchedule, Triggered, UpdateSchedule, UpdateScheduleQuery,
};
use engine::partition::command::RequestId;
use engine::partition::schedules::command::{
    Change, ChangeSchedule, DeleteSchedule, PauseSchedule, PutSchedule, ResumeSchedule, Run,
};
use runtime::observe::codes;

use super::{parse, partitions};
use crate::adapter::route;
use crate::extract::{IdempotencyKey, page_size, parse_name};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

pub(crate) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(show),
        route(create),
        route(update),
        route(delete),
        route(pause),
        route(resume),
        route(trigger),
    ]
}

async fn list(
    app: App,
    ListSchedules { hub, query: paging }: ListSchedules,
    read_mode: ReadMode,
) -> Result<ScheduleList, Problem> {
    let limit = page_size(paging.limit)?;
    let name = cursor::list(&app, &hub, format!("schedules of {hub}")).await;
    let after = paging.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let read = Box::pin(async { partitions::list(&*app.hub(&hub).await?, after, limit).await });
    let ((schedules, next), as_of) = read_mode.read(&app, read).await?;
    let next = next.map(|place| cursor::write(&name, &place));
    Ok(ScheduleList { schema: SCHEMA, schedules, next, as_of })
}

async fn show(
    app: App,
    ShowSchedule { hub, name }: ShowSchedule,
    read_mode: ReadMode,
) -> Result<Schedule, Problem> {
    let name = parse_name("name", &name)?;
    let name = parse::name(&name)?;
    let (schedule, as_of) = read_mode.read(&app, Box::pin(shown(&app, hub, name))).await?;
    Ok(Schedule { as_of, ..schedule })
}

async fn shown(app: &App, hub: String, name: String) -> Result<Schedule, Problem> {
    let found = partitions::show(&*app.hub(&hub).await?, &name).await?;
    found.ok_or_else(|| not_found(&name))
}

pub(super) fn not_found(name: &str) -> Problem {
    Problem::new(&codes::SCHEDULE_NOT_FOUND, format!("there is no schedule {name:?} in this task hub"))
}

async fn create(
    app: App,
    CreateSchedule { hub, name, body: new }: CreateSchedule,
    repeat: IdempotencyKey,
) -> Result<Schedule, Problem> {
    let name = parse_name("name", &name)?;
    let command = put_command(&app, &name, repeat, new, true).await?;
    partitions::put(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

async fn update(
    app: App,
    UpdateSchedule { hub, name, query: UpdateScheduleQuery { generation }, body: new }: UpdateSchedule,
    repeat: IdempotencyKey,
) -> Result<Schedule, Problem> {
    let name = parse_name("name", &name)?;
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
    Ok(PutSchedule { name, request, spec: Some(Box::new(spec)), create, ..PutSchedule::default() })
}

async fn delete(
    app: App,
    api::DeleteSchedule { hub, name }: api::DeleteSchedule,
    repeat: IdempotencyKey,
) -> Result<(), Problem> {
    let name = parse_name("name", &name)?;
    let command = change_command(&name, repeat.request, Change::Delete(DeleteSchedule {}))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    Ok(())
}

fn change_command(name: &str, request: Option<RequestId>, change: Change) -> Result<ChangeSchedule, Problem> {
    Ok(ChangeSchedule { name: parse::name(name)?, request, change: Some(change) })
}

async fn pause(
    app: App,
    api::PauseSchedule { hub, name, body }: api::PauseSchedule,
    repeat: IdempotencyKey,
) -> Result<Schedule, Problem> {
    let name = parse_name("name", &name)?;
    let reason = body.reason.unwrap_or_default();
    if reason.len() > engine::limits::NAME_BYTES_MAX {
        return Err(Problem::new(&codes::BODY_INVALID, "reason has more than 1,024 bytes"));
    }
    let command = change_command(&name, repeat.request, Change::Pause(PauseSchedule { reason }))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

async fn resume(
    app: App,
    api::ResumeSchedule { hub, name }: api::ResumeSchedule,
    repeat: IdempotencyKey,
) -> Result<Schedule, Problem> {
    let name = parse_name("name", &name)?;
    let command = change_command(&name, repeat.request, Change::Resume(ResumeSchedule::default()))?;
    partitions::change(&*app.hub(&hub).await?, app.api.now(), command).await?;
    shown(&app, hub, name).await.map_err(Problem::after_change)
}

async fn trigger(
    app: App,
    TriggerSchedule { hub, name }: TriggerSchedule,
    repeat: IdempotencyKey,
) -> Result<Triggered, Problem> {
    let name = parse_name("name", &name)?;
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
    Ok(Triggered { schema: SCHEMA, id })
}
