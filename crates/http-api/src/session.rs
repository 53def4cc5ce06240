//! Handlers that identify the caller and its task hubs.

use std::time::Duration;

use api::{HubName, HubNameQuery, SCHEMA, Session};
use axum::Json as JsonBody;
use axum::extract::State;
use runtime::auth::{Action, Principal, Resource};

use super::extract::Params;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};
use super::status::soon;
use super::{App, access};

/// Long enough for an election.
const CATALOG_WAIT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Authenticated,
        resolve_hub_name => Need::Authenticated,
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

/// Resolves the letter case of a task hub name.
///
/// The name is returned unchanged if a hub has exactly that name, if no hub or several match, if the caller has no
/// role on the match, or if the catalog is unavailable.
#[route(
    get, path = "/api/v1/session/hub",
    tag = "access", operation_id = "resolveHubName",
    params(HubNameQuery),
    responses((status = 200, body = HubName))
)]
async fn resolve_hub_name(
    State(app): State<App>,
    Params(HubNameQuery { name }): Params<HubNameQuery>,
) -> Result<JsonBody<HubName>, Problem> {
    if !engine::catalog::is_hub_name(&name) {
        return Err(node::HubError::InvalidName(name).into());
    }
    let node = app.node()?;
    let other = if !node.is_one_of_several() {
        node.respell_hub(&name).await.ok()
    } else if node.catalog().cached().hubs.iter().any(|hub| hub.name == name) {
        None
    } else {
        tokio::time::timeout(CATALOG_WAIT, node.respell_hub(&name)).await.ok().and_then(Result::ok)
    };
    let is_visible = |hub: &String| {
        [Action::Connect, Action::Read, Action::Secure]
            .into_iter()
            .any(|it| app.allow(it, Resource::Hub(hub)).is_ok())
    };
    Ok(JsonBody(HubName { schema: SCHEMA, name: other.flatten().filter(is_visible).unwrap_or(name) }))
}
