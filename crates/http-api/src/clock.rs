//! The handlers that show and confirm a node's clock.

use std::time::Duration;

use api::{NodeClock, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::AdminOp;
use http::StatusCode;
use operations::admin::convert::time;
use runtime::auth::{Action, Resource};
use runtime::observe::rfc3339;

use super::App;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Authenticated,
        confirm => Need::Node(Action::Administer),
    }
}

/// Shows this node's time.
///
/// Unlike a machine's clock, it does not follow a jump that nobody has confirmed.
#[route(
    get, path = "/api/v1/clock",
    tag = "node", operation_id = "showClock",
    responses((status = 200, body = NodeClock))
)]
async fn show(State(app): State<App>) -> JsonBody<NodeClock> {
    JsonBody(NodeClock { schema: SCHEMA, now: time(app.api.now()) })
}

/// Confirms that this node's clock is right.
///
/// Log time advances to it at once and never returns: timers fire, and retention deletes what is due. The request is
/// refused if the seed nodes contradict the clock.
#[route(
    post, path = "/api/v1/clock/confirm",
    tag = "node", operation_id = "confirmClock",
    responses((status = 204, description = "Confirmed"))
)]
async fn confirm(State(app): State<App>) -> Result<StatusCode, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let node = app.node()?;
    if let Some(skew) = node.skew_condition(Duration::ZERO) {
        return Err(Problem::new(skew.code, skew.detail));
    }
    let shown = rfc3339::since_1970(node.platform().clock.wall());
    app.note_or_log(AdminOp::ConfirmClock, &node.gateway().me().to_string(), &shown).await?;
    node.time().confirm();
    Ok(StatusCode::NO_CONTENT)
}
