//! The handlers that show and confirm a node's clock.

use std::time::Duration;

use api::{NodeClock, SCHEMA, ShowClock};
use operations::admin::convert::time;
use runtime::observe::rfc3339;

use super::App;
use super::adapter::{Call, route};
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(show), route(confirm)]
}

async fn show(app: App, _: ShowClock) -> Result<NodeClock, Problem> {
    Ok(NodeClock { schema: SCHEMA, now: time(app.api.now()) })
}

async fn confirm(app: App, _: api::ConfirmClock, call: Call) -> Result<(), Problem> {
    let node = app.node()?;
    if let Some(skew) = node.clock_monitor().skew_condition(Duration::ZERO) {
        return Err(Problem::new(skew.code, skew.detail));
    }
    let shown = rfc3339::since_1970(node.platform().clock.wall());
    call.audit_or_log(&node.gateway().me().to_string(), &shown).await?;
    node.time().confirm();
    Ok(())
}
