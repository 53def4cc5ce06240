//! What each route needs of a caller who must prove who he is, before anything of his request is read.
//!
//! A route that is not here lets nobody in, and a test fails. The handlers ask again (`App::allow`), about
//! exactly what they touch. Not here: what a role may do (`server::auth`).

use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use server::auth::{Action, Denied, Principal, Resource, authorize};
use server::node::credentials::AuthError;
use server::observe::codes;

use super::extract::path_values;
use super::functions;
use super::problem::Problem;
use crate::auth::ClientConnection;

/// What a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// It says no more than the documentation, or whether the node is there.
    Nothing,
    /// This, on what belongs to no task hub.
    Node(Action),
    /// This, on the task hub that the request names.
    Hub(Action),
    /// One of these on it: the handler knows which.
    HubOr(Action, Action),
    /// This, on a task hub that something else than the path names, at which the handler looks.
    Somewhere(Action),
}

use Action::{Administer, Purge, Read, Recover, Secure, Write};
use Need::{Hub, HubOr, Node, Nothing, Somewhere};

/// Method, path and need of each route.
#[rustfmt::skip]
pub(crate) const PERMITS: &[(&str, &str, Need)] = &[
    ("GET", "/healthz", Nothing),
    ("GET", "/readyz", Nothing),
    ("GET", "/api/v1/openapi.json", Nothing),
    ("GET", "/api/v1/docs", Nothing),
    ("GET", "/api/v1/errors/{code}", Nothing),
    ("GET", "/metrics", Node(Read)),
    ("GET", "/api/v1/status", Node(Read)),
    ("GET", "/api/v1/health", Node(Read)),
    ("PUT", "/api/v1/health/report", Node(Administer)),
    ("DELETE", "/api/v1/health/report", Node(Administer)),
    ("GET", "/api/v1/queued", Somewhere(Read)),
    ("DELETE", "/api/v1/queued/{number}", Somewhere(Administer)),
    ("POST", "/api/v1/queued/{number}/send", Somewhere(Administer)),
    ("GET", "/api/v1/hubs", Node(Read)),
    ("GET", "/api/v1/cluster/plan", Node(Read)),
    ("POST", "/api/v1/cluster/apply", Node(Administer)),
    ("POST", "/api/v1/cluster/break-lock", Node(Recover)),
    ("GET", "/api/v1/nodes", Node(Read)),
    ("GET", "/api/v1/nodes/{node}", Node(Read)),
    ("DELETE", "/api/v1/nodes/{node}", Node(Administer)),
    ("PUT", "/api/v1/nodes/{node}/capacity", Node(Administer)),
    ("POST", "/api/v1/nodes/{node}/drain", Node(Administer)),
    ("POST", "/api/v1/nodes/{node}/resume", Node(Administer)),
    ("GET", "/api/v1/credentials", Somewhere(Secure)),
    ("POST", "/api/v1/credentials", Somewhere(Secure)),
    ("DELETE", "/api/v1/credentials/{name}", Somewhere(Secure)),
    ("GET", "/api/v1/approvals", Node(Recover)),
    ("POST", "/api/v1/approvals/{number}", Node(Recover)),
    ("GET", "/api/v1/audit", Node(Secure)),
    ("POST", "/api/v1/hubs", Somewhere(Administer)),
    ("GET", "/api/v1/hubs/{hub}", Hub(Read)),
    ("DELETE", "/api/v1/hubs/{hub}", HubOr(Administer, Recover)),
    ("POST", "/api/v1/hubs/{hub}/undelete", Hub(Administer)),
    ("GET", "/api/v1/hubs/{hub}/lease", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/lease/changes", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/lease/move", Hub(Administer)),
    ("DELETE", "/api/v1/hubs/{hub}/lease/move", Hub(Administer)),
    ("POST", "/api/v1/hubs/{hub}/lease/policy", Hub(Administer)),
    ("POST", "/api/v1/hubs/{hub}/lease/approve", Hub(Administer)),
    ("PUT", "/api/v1/hubs/{hub}/placement", Hub(Administer)),
    ("PUT", "/api/v1/hubs/{hub}/replication", Hub(Administer)),
    ("GET", "/api/v1/hubs/{hub}/resolve", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/partitions", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/partitions/{partition}", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/partitions/{partition}/move-leader", Hub(Administer)),
    ("POST", "/api/v1/hubs/{hub}/partitions/{partition}/add-replica", Hub(Administer)),
    ("POST", "/api/v1/hubs/{hub}/partitions/{partition}/rebuild", Hub(Administer)),
    ("GET", "/api/v1/hubs/{hub}/singletons/{id}", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/singletons/{id}", Hub(Write)),
    ("DELETE", "/api/v1/hubs/{hub}/singletons/{id}", Hub(Write)),
    ("GET", "/api/v1/hubs/{hub}/schedules", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/schedules/{name}", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/schedules/{name}", Hub(Write)),
    ("PUT", "/api/v1/hubs/{hub}/schedules/{name}", Hub(Write)),
    ("DELETE", "/api/v1/hubs/{hub}/schedules/{name}", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/schedules/{name}/pause", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/schedules/{name}/resume", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/schedules/{name}/trigger", Hub(Write)),
    ("GET", "/api/v1/hubs/{hub}/events", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/events/subscriptions", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/events/dead", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/events/resend", Hub(Administer)),
    ("GET", "/api/v1/hubs/{hub}/entities", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/entities/{id}", Hub(Read)),
    ("DELETE", "/api/v1/hubs/{hub}/entities/{id}", Hub(Purge)),
    ("POST", "/api/v1/hubs/{hub}/entities/{id}/signals/{name}", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/entities/{id}/resume", Hub(Write)),
    ("GET", "/api/v1/hubs/{hub}/instances", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/instances", Hub(Write)),
    ("GET", "/api/v1/hubs/{hub}/instances/{id}", Hub(Read)),
    ("DELETE", "/api/v1/hubs/{hub}/instances/{id}", Hub(Purge)),
    ("GET", "/api/v1/hubs/{hub}/instances/{id}/history", Hub(Read)),
    ("GET", "/api/v1/hubs/{hub}/instances/{id}/wait", Hub(Read)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/events/{name}", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/suspend", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/resume", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/terminate", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/restart", Hub(Write)),
    ("POST", "/api/v1/hubs/{hub}/instances/{id}/rewind", Hub(Write)),
    ("GET", "/runtime/webhooks/durabletask/openapi.json", Nothing),
    ("POST", "/runtime/webhooks/durabletask/makeprimary", Hub(Administer)),
    ("POST", "/runtime/webhooks/durabletask/orchestrators/{name}", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/orchestrators/{name}/{id}", Hub(Write)),
    ("GET", "/runtime/webhooks/durabletask/instances", Hub(Read)),
    ("DELETE", "/runtime/webhooks/durabletask/instances", Hub(Purge)),
    ("GET", "/runtime/webhooks/durabletask/instances/{id}", Hub(Read)),
    ("DELETE", "/runtime/webhooks/durabletask/instances/{id}", Hub(Purge)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/raiseEvent/{event}", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/terminate", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/suspend", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/resume", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/rewind", Hub(Write)),
    ("POST", "/runtime/webhooks/durabletask/instances/{id}/restart", Hub(Write)),
    ("GET", "/runtime/webhooks/durabletask/entities", Hub(Read)),
    ("GET", "/runtime/webhooks/durabletask/entities/{name}", Hub(Read)),
    ("GET", "/runtime/webhooks/durabletask/entities/{name}/{key}", Hub(Read)),
    ("POST", "/runtime/webhooks/durabletask/entities/{name}/{key}", Hub(Write)),
    ("DELETE", "/runtime/webhooks/durabletask/entities/{name}/{key}", Hub(Write)),
];

/// Who makes a request, if its route asks, and the request.
pub(super) async fn admit(request: Request) -> Result<(Option<Principal>, Request), Problem> {
    let Some(path) = request.extensions().get::<MatchedPath>().cloned() else {
        // There is nothing at this path, which everybody may know.
        return Ok((None, request));
    };
    let method = if request.method() == http::Method::HEAD { "GET" } else { request.method().as_str() };
    let need = PERMITS.iter().find(|permit| (permit.0, permit.1) == (method, path.as_str()));
    let need = need.ok_or_else(|| Problem::new(&codes::DENIED, "nobody may do this here"))?.2;
    if need == Nothing {
        return Ok((None, request));
    }
    let visitor = request.extensions().get::<Arc<ClientConnection>>().cloned();
    let visitor = visitor.ok_or_else(|| unproved(AuthError::Missing))?;
    let caller = Principal::Known(visitor.identify(request.headers()).await.map_err(unproved)?);
    let (mut parts, body) = request.into_parts();
    let hub = if path.as_str().starts_with(functions::BASE) {
        functions::hub_of(&mut parts).await?
    } else {
        path_values(&mut parts, &()).await?.remove("hub").unwrap_or_default()
    };
    permit(&caller, need, &hub)?;
    Ok((Some(caller), Request::from_parts(parts, body)))
}

pub(super) fn unproved(why: AuthError) -> Problem {
    let code = match why {
        AuthError::NotReady => &codes::NOT_READY,
        AuthError::Missing | AuthError::Unknown | AuthError::Expired => &codes::NOT_AUTHENTICATED,
    };
    Problem::new(code, why.to_string())
}

/// Whether a caller has what a route needs.
pub(crate) fn permit(caller: &Principal, need: Need, hub: &str) -> Result<(), Denied> {
    match need {
        Nothing => Ok(()),
        Node(action) => authorize(caller, action, Resource::Node),
        Hub(action) => authorize(caller, action, Resource::Hub(hub)),
        HubOr(one, other) => permit(caller, Hub(one), hub).or_else(|_| permit(caller, Hub(other), hub)),
        Somewhere(action) => match caller {
            Principal::Known(credential) => {
                let some = credential.hubs.first().map_or("", String::as_str);
                authorize(caller, action, Resource::Hub(some))
            }
            Principal::Local | Principal::Node(_) => authorize(caller, action, Resource::Node),
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn every_route_says_what_it_needs() {
        let documents = [super::super::document(), functions::openapi::document()];
        let routes = documents.iter().flat_map(|document| {
            let document: Value = serde_json::from_str(document).expect("the description is JSON");
            let paths = document["paths"].as_object().expect("there are paths").clone();
            paths.into_iter().flat_map(|(path, item)| {
                let methods =
                    item.as_object().expect("there are methods").keys().cloned().collect::<Vec<_>>();
                methods.into_iter().map(move |method| (method.to_uppercase(), path.clone()))
            })
        });
        let mut routes: Vec<(String, String)> = routes.collect();
        let permits = PERMITS.iter().map(|permit| (permit.0.to_owned(), permit.1.to_owned()));
        let mut permits: Vec<(String, String)> = permits.collect();
        routes.sort();
        permits.sort();
        assert_eq!(permits, routes, "`permits` lets nobody in where it has no line");
    }
}
