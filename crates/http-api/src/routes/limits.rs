//! Handlers for a task hub's activity and work item limits.

use api::{HubLimits, SetLimits, ShowLimits};
use engine::catalog::{Command, HubView};
use node::HubError;
use operations::admin::limits::{describe, parse_change};
use operations::admin::lookup::find_hub;

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(show), route(set)]
}

async fn show(app: App, ShowLimits { hub: name }: ShowLimits) -> Result<HubLimits, Problem> {
    Ok(describe(&active_hub(&app, name).await?))
}

async fn set(app: App, SetLimits { hub: name, body: change }: SetLimits) -> Result<HubLimits, Problem> {
    let command = Command::SetLimits(parse_change(&active_hub(&app, name.clone()).await?, &change)?);
    let hub = app.node()?.hub_admin().change_limits(&name, command, app.caller()?.name()).await?;
    Ok(describe(&hub))
}

/// The catalog's view of a hub that is not deleted.
pub(crate) async fn active_hub(app: &App, name: String) -> Result<HubView, Problem> {
    let (node, layout) = (app.node()?, app.node()?.layouts().read().await?);
    let hub = match find_hub(&layout, &name) {
        Ok(hub) => hub,
        Err(not_found) => {
            let missing = node.hubs().missing(&name).await;
            return Err(if matches!(missing, HubError::Standby(..)) {
                missing.into()
            } else {
                not_found.into()
            });
        }
    };
    if hub.deleted.is_some() { Err(HubError::Deleted(name).into()) } else { Ok(hub.clone()) }
}
