//! The handler that identifies the caller.

use api::{SCHEMA, Session};
use axum::Json as JsonBody;
use axum::extract::State;
use runtime::auth::{Action, Principal, Resource};

use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};
use super::status::soon;
use super::{App, access};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Authenticated,
    }
}

/// Returns the caller's credential and task hubs.
///
/// Any node responds, even without quorum.
#[route(
    get, path = "/api/v1/session",
    tag = "access", operation_id = "showSession",
    responses((status = 200, body = Session))
)]
async fn show(State(app): State<App>) -> Result<JsonBody<Session>, Problem> {
    let credential = match app.caller()? {
        Principal::Known(view) => Some(access::credential(&view)),
        Principal::Local | Principal::Node(_) => None,
    };
    let (node, serving) = (app.node()?, app.api.serves());
    let cached = node.catalog().cached();
    // A single node can always read its catalog.
    let current = if !node.is_one_of_several() {
        node.catalog().hubs().await.ok()
    } else if serving {
        soon(node.catalog().hubs()).await
    } else {
        None
    };
    let active = current.as_ref().unwrap_or(&cached.hubs).iter().filter(|hub| hub.deleted.is_none());
    let mut hubs: Vec<String> = active.map(|hub| hub.name.clone()).collect();
    hubs.retain(|hub| app.allow(Action::Read, Resource::Hub(hub)).is_ok());
    hubs.sort();
    let node = cached.node(node.gateway().me()).map(|node| node.name.clone()).unwrap_or_default();
    let version = outlast_proto::VERSION.to_owned();
    Ok(JsonBody(Session { schema: SCHEMA, credential, hubs, node, version, serving }))
}
