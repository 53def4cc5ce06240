//! The handler that confirms a node's clock.

use std::time::Duration;

use axum::extract::State;
use engine::catalog::AdminOp;
use http::StatusCode;
use runtime::auth::{Action, Resource};
use runtime::observe::rfc3339;

use super::App;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        confirm => Need::Node(Action::Administer),
    }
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
