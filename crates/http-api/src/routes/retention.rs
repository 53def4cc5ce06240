//! Handlers for a task hub's retention of finished instances.

use api::{HubRetention, SetRetention, ShowRetention};
use engine::catalog::{AdminOp, Command};
use operations::admin::retention::{count_expired, describe, effective, parse_change};
use runtime::observe::codes;

use super::limits::active_hub;
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(show), route(set)]
}

async fn show(app: App, ShowRetention { hub }: ShowRetention) -> Result<HubRetention, Problem> {
    let view = active_hub(&app, hub).await?;
    Ok(describe(app.node()?.config(), &view.name, view.limits.retention))
}

async fn set(app: App, SetRetention { hub, body: change }: SetRetention) -> Result<HubRetention, Problem> {
    let text = change.retention.ok_or_else(|| Problem::new(&codes::BODY_INVALID, "retention is required"))?;
    let (node, command) = (app.node()?, parse_change(&hub, &text)?);
    let before = active_hub(&app, hub.clone()).await?.limits.retention;
    let mut described = describe(node.config(), &hub, command.period);
    if command.period == before {
        return Ok(described);
    }
    if !change.dry_run {
        node.hub_admin().change_limits(&hub, Command::SetRetention(command), app.caller()?.name()).await?;
    } else if command.may_shorten(before) {
        app.check_lock(AdminOp::ShortenRetention, &hub, true).await?;
        let period = effective(node.config(), &hub, command.period);
        described.expired = Some(Box::pin(count_expired(node, &*app.hub(&hub).await?, period)).await?);
    } else {
        app.check_lock(AdminOp::ExtendRetention, &hub, true).await?;
    }
    Ok(described)
}
