//! Handlers for dictionaries, queues, transactions and active processes.

mod active;
mod parse;
mod reads;
mod writes;

use std::sync::Arc;

use node::Hub;

use super::App;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    [reads::routes(), writes::routes(), active::routes()].into_iter().flatten().collect()
}

async fn open_hub(app: &App, name: &str) -> Result<Arc<Hub>, Problem> {
    Ok(app.node()?.hubs().get(name).await?)
}
