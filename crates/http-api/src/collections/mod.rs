//! Handlers for dictionaries, queues, transactions and active processes.

mod active;
mod parse;
mod reads;
mod writes;

use std::sync::Arc;

use engine::catalog::Refusal;
use engine::partition::collections::COLLECTIONS_SINCE;
use node::{Hub, HubError};
use runtime::auth::{Action, Resource};

use super::App;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    [reads::routes(), writes::routes(), active::routes()].into_iter().flatten().collect()
}

/// Authorizes the caller, and checks that every node knows collections.
async fn open_hub(app: &App, name: &str, action: Action) -> Result<Arc<Hub>, Problem> {
    app.allow(action, Resource::Hub(name))?;
    let node = app.node()?;
    if !node.catalog().has_cluster_version(COLLECTIONS_SINCE).await? {
        return Err(HubError::Barred(Refusal::NodesOlder).into());
    }
    Ok(node.known_hub(name).await?)
}
