//! Handlers for task hubs.
//!
//! Deletion has two steps: a reversible soft delete, then a permanent removal that requires repeating the
//! name.

use api::{DeleteHubQuery, Hub, HubList, NewHub, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use operations::admin::placement;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::extract::{HubPath, Json, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Node(Action::Read),
        create => Need::Somewhere(Action::Administer),
        show => Need::Hub(Action::Read),
        delete => Need::HubOr(Action::Administer, Action::Recover),
        undelete => Need::Hub(Action::Administer),
    }
}

/// Lists task hubs.
#[route(
    get, path = "/api/v1/hubs",
    tag = "hubs", operation_id = "listHubs",
    responses((status = 200, body = HubList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<HubList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    Ok(JsonBody(HubList { schema: SCHEMA, hubs: app.api.hubs().await? }))
}

/// Creates a task hub.
#[route(
    post, path = "/api/v1/hubs",
    tag = "hubs", operation_id = "createHub",
    request_body = NewHub,
    responses((status = 201, body = Hub))
)]
async fn create(State(app): State<App>, Json(new): Json<NewHub>) -> Result<Response, Problem> {
    app.allow(Action::Administer, Resource::Hub(&new.name))?;
    if new.partitions.is_some_and(|partitions| !(1..=1_024).contains(&partitions)) {
        return Err(Problem::new(&codes::BODY_INVALID, "partitions must be 1 to 1024"));
    }
    placement::check_new_hub_replicas(&new)?;
    operations::admin::lease_policy::check_app(new.app.as_deref().unwrap_or_default())?;
    if let Some(constraints) = &new.placement {
        placement::check_new_policy(constraints, &app.node()?.layout().await?)?;
    }
    let hub = app.api.create_hub(new, app.caller()?.name().to_owned()).await?;
    // A hub's name has only letters that need no encoding.
    let place = format!("/api/v1/hubs/{}", hub.name);
    Ok((StatusCode::CREATED, [(header::LOCATION, place)], JsonBody(hub)).into_response())
}

/// Returns a task hub.
#[route(
    get, path = "/api/v1/hubs/{hub}",
    tag = "hubs", operation_id = "showHub",
    params(("hub" = String, Path), AgeMax),
    responses((status = 200, body = Hub))
)]
async fn show(
    State(app): State<App>,
    HubPath(name): HubPath,
    read_mode: ReadMode,
) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Read, Resource::Hub(&name))?;
    if let ReadMode::Local(_) = read_mode {
        let (found, as_of) = read_mode.read(&app, app.api.cached_hub(name.clone())).await?;
        return found.map(|hub| JsonBody(Hub { as_of, ..hub })).ok_or_else(|| not_found(&name));
    }
    let found = app.api.hubs().await?.into_iter().find(|hub| hub.name == name);
    found.map(JsonBody).ok_or_else(|| not_found(&name))
}

/// Soft-deletes a task hub.
///
/// With `final=true`, permanently removes a deleted hub.
#[route(
    delete, path = "/api/v1/hubs/{hub}",
    tag = "hubs", operation_id = "deleteHub",
    params(("hub" = String, Path), DeleteHubQuery),
    responses((status = 200, body = Hub), (status = 204, description = "Permanently removed"))
)]
async fn delete(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(deletion): Params<DeleteHubQuery>,
) -> Result<Response, Problem> {
    let by = app.caller()?.name().to_owned();
    if !deletion.permanent {
        app.allow(Action::Administer, Resource::Hub(&name))?;
        refuse_standby(&app, &name).await?;
        let deleted = app.api.delete_hub(name, deletion.allow_incomplete_backup, by).await?;
        return Ok(JsonBody(deleted).into_response());
    }
    app.allow(Action::Recover, Resource::Hub(&name))?;
    if deletion.confirm.as_deref() != Some(name.as_str()) {
        let detail = format!("to remove {name:?} permanently, repeat its name as confirm={name}");
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    refuse_standby(&app, &name).await?;
    Box::pin(app.node()?.remove_hub(&name, &by)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn refuse_standby(app: &App, name: &str) -> Result<(), Problem> {
    let node = app.node()?;
    if node.catalog().cached().hubs.iter().all(|it| it.name != name)
        && let node::HubError::Standby(_, owner) = Box::pin(node.missing_hub(name)).await
    {
        let detail = format!(
            "this cluster is the standby of task hub {name:?}, whose owner is at {owner}; to discard its copy, run \
             `outlast link delete {name}`"
        );
        return Err(Problem::new(&codes::LINK_REFUSED, detail));
    }
    Ok(())
}

/// Undeletes a soft-deleted task hub.
#[route(
    post, path = "/api/v1/hubs/{hub}/undelete",
    tag = "hubs", operation_id = "undeleteHub",
    params(("hub" = String, Path)),
    responses((status = 200, body = Hub))
)]
async fn undelete(State(app): State<App>, HubPath(name): HubPath) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    app.api.undelete_hub(name, app.caller()?.name().to_owned()).await.map(JsonBody)
}

fn not_found(name: &str) -> Problem {
    Problem::new(&codes::HUB_NOT_FOUND, format!("there is no task hub {name:?}"))
}
