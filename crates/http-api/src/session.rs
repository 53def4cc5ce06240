//! Handlers that identify the caller and its task hubs.

use std::time::Duration;

use api::{HubName, HubNameQuery, ResolveHubName, SCHEMA, Session, ShowSession};
use runtime::auth::{Action, Principal, Resource};

use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;
use super::status::soon;
use super::{App, access};

/// Long enough for an election.
const CATALOG_WAIT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    vec![route(show), route(resolve_hub_name)]
}

async fn show(app: App, _: ShowSession) -> Result<Session, Problem> {
    let credential = match app.caller()? {
        Principal::Known(view) => Some(access::credential(&view)),
        Principal::Local | Principal::Node(_) => None,
    };
    let (node, serving) = (app.node()?, app.api.serves());
    let cached = node.catalog().cached();
    // A single node can always read its catalog.
    let current = if !node.gateway().is_clustered() {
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
    Ok(Session { schema: SCHEMA, credential, hubs, node, version, serving })
}

async fn resolve_hub_name(
    app: App,
    ResolveHubName { query: HubNameQuery { name } }: ResolveHubName,
) -> Result<HubName, Problem> {
    if !engine::catalog::is_hub_name(&name) {
        return Err(node::HubError::InvalidName(name).into());
    }
    let node = app.node()?;
    let other = if !node.gateway().is_clustered() {
        node.hubs().respell(&name).await.ok()
    } else if node.catalog().cached().hubs.iter().any(|hub| hub.name == name) {
        None
    } else {
        tokio::time::timeout(CATALOG_WAIT, node.hubs().respell(&name)).await.ok().and_then(Result::ok)
    };
    let is_visible = |hub: &String| {
        [Action::Connect, Action::Read, Action::Secure]
            .into_iter()
            .any(|it| app.allow(it, Resource::Hub(hub)).is_ok())
    };
    Ok(HubName { schema: SCHEMA, name: other.flatten().filter(is_visible).unwrap_or(name) })
}
