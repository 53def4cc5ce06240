//! Handlers for task hubs.
//!
//! Deletion has two steps: a reversible soft delete, then a permanent removal that requires repeating the
//! name.

use api::{CreateHub, DeleteHub, Hub, HubList, ListHubs, SCHEMA, ShowHub, UndeleteHub};
use http::StatusCode;
use operations::admin::placement;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::adapter::{Success, route};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;

pub(super) fn routes() -> Vec<Route> {
    vec![route(list), route(create), route(show), route(delete), route(undelete)]
}

async fn list(app: App, _: ListHubs) -> Result<HubList, Problem> {
    Ok(HubList { schema: SCHEMA, hubs: app.api.hubs().await? })
}

async fn create(app: App, CreateHub { body: new }: CreateHub) -> Result<Success<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&new.name))?;
    if new.partitions.is_some_and(|partitions| !(1..=1_024).contains(&partitions)) {
        return Err(Problem::new(&codes::BODY_INVALID, "partitions must be 1 to 1024"));
    }
    placement::check_new_hub_replicas(&new)?;
    operations::admin::lease_policy::check_app(new.app.as_deref().unwrap_or_default())?;
    if let Some(constraints) = &new.placement {
        placement::check_new_policy(constraints, &app.node()?.layouts().read().await?)?;
    }
    let hub = app.api.create_hub(new, app.caller()?.name().to_owned()).await?;
    // A hub's name has only letters that need no encoding.
    let place = format!("/api/v1/hubs/{}", hub.name);
    Ok(Success::at(place, hub))
}

async fn show(app: App, ShowHub { hub: name }: ShowHub, read_mode: ReadMode) -> Result<Hub, Problem> {
    if let ReadMode::Local(_) = read_mode {
        let (found, as_of) = read_mode.read(&app, app.api.cached_hub(name.clone())).await?;
        return found.map(|hub| Hub { as_of, ..hub }).ok_or_else(|| not_found(&name));
    }
    let found = app.api.hubs().await?.into_iter().find(|hub| hub.name == name);
    found.ok_or_else(|| not_found(&name))
}

async fn delete(
    app: App,
    DeleteHub { hub: name, query: deletion }: DeleteHub,
) -> Result<Success<Option<Hub>>, Problem> {
    let by = app.caller()?.name().to_owned();
    if !deletion.permanent {
        app.allow(Action::Administer, Resource::Hub(&name))?;
        refuse_standby(&app, &name).await?;
        let deleted = app.api.delete_hub(name, deletion.allow_incomplete_backup, by).await?;
        return Ok(Some(deleted).into());
    }
    app.allow(Action::Recover, Resource::Hub(&name))?;
    if deletion.confirm.as_deref() != Some(name.as_str()) {
        let detail = format!("to remove {name:?} permanently, repeat its name as confirm={name}");
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    refuse_standby(&app, &name).await?;
    Box::pin(app.node()?.hub_admin().remove(&name, &by)).await?;
    Ok(Success::with_status(StatusCode::NO_CONTENT, None))
}

async fn refuse_standby(app: &App, name: &str) -> Result<(), Problem> {
    let node = app.node()?;
    if node.catalog().cached().hubs.iter().all(|it| it.name != name)
        && let node::HubError::Standby(_, owner) = Box::pin(node.hubs().missing(name)).await
    {
        let detail = format!(
            "this cluster is the standby of task hub {name:?}, whose owner is at {owner}; to discard its copy, run \
             `outlast link delete {name}`"
        );
        return Err(Problem::new(&codes::LINK_REFUSED, detail));
    }
    Ok(())
}

async fn undelete(app: App, UndeleteHub { hub: name }: UndeleteHub) -> Result<Hub, Problem> {
    app.api.undelete_hub(name, app.caller()?.name().to_owned()).await
}

fn not_found(name: &str) -> Problem {
    Problem::new(&codes::HUB_NOT_FOUND, format!("there is no task hub {name:?}"))
}
