//! Authenticates and authorizes a request before its body is read.
//!
//! Each route declares a [`Need`]; a route without one is denied. A handler calls `App::allow` where its input
//! needs more. `runtime::auth` maps roles to actions.

use std::sync::{Arc, LazyLock};

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use ingress::auth::{ClientConnection, ListenerAuth};
use node::catalog::credentials::AuthError;
use runtime::auth::{Action, Denied, Principal, Resource, authorize, authorize_somewhere};
use runtime::observe::codes;
use runtime::oidc::TokenError;

use super::refusals::AuditedRefusals;
use crate::extract::path_values;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::{CALLER, functions, routes};
use api::Need::{self, Authenticated, Hub, HubOr, Node, Nothing, Somewhere};

/// Method, path and required permission of every route.
pub static PERMITS: LazyLock<Vec<(&str, &str, Need)>> =
    LazyLock::new(|| all_routes().map(|it| (it.method.as_str(), it.path, it.need)).collect());

fn all_routes() -> impl Iterator<Item = &'static Route> {
    routes::TABLE.routes.iter().chain(&functions::TABLE.routes)
}

/// Runs the request if its caller has the route's permission.
pub(crate) async fn admit(request: Request, app: &crate::App, next: Next) -> Result<Response, Problem> {
    let Some(path) = request.extensions().get::<MatchedPath>().cloned() else {
        // A 404 needs no authentication.
        return Ok(next.run(request).await);
    };
    let method = if request.method() == http::Method::HEAD { "GET" } else { request.method().as_str() };
    let client = request.extensions().get::<Arc<ClientConnection>>();
    let is_local =
        matches!(app.auth, ListenerAuth::Open) || client.is_some_and(|it| it.is_local(request.headers()));
    if is_local && method == "GET" && !logs_reads(app) {
        return Ok(CALLER.scope(Principal::Local, next.run(request)).await);
    }
    let route = all_routes().find(|it| it.path == path.as_str() && it.method == method);
    let need = route.map(|it| it.need);
    let audited = route.filter(|_| method != "GET").and_then(AuditedRefusals::of);
    let audited = audited.map(|refusals| (refusals, format!("{method} {}", request.uri().path())));
    let (caller, admitted) = if is_local {
        (Principal::Local, Ok(request))
    } else if need == Some(Nothing) {
        return Ok(next.run(request).await);
    } else {
        let need =
            need.ok_or_else(|| Problem::new(&codes::DENIED, "no role allows this method on this path"))?;
        let (caller, hub, request) = identify(request, app, &path).await?;
        let admitted = permit(&caller, need, &hub).map(|()| request);
        (caller, admitted)
    };
    let admitted = match admitted {
        Ok(request) if logs_reads(app) && route.is_some_and(returns_payloads) => {
            Ok(log(request, app, (&caller, &path)).await?)
        }
        other => other,
    };
    let handler = CALLER.scope(caller.clone(), async move {
        match admitted {
            Ok(request) => next.run(request).await,
            Err(denied) => Problem::from(denied).into_response(),
        }
    });
    Ok(match audited {
        Some((refusals, target)) => refusals.around(app, caller.name(), &target, Box::pin(handler)).await,
        None => handler.await,
    })
}

/// Authenticates the caller, and finds the hub that the request names.
async fn identify(
    request: Request,
    app: &crate::App,
    path: &MatchedPath,
) -> Result<(Principal, String, Request), Problem> {
    let client = request.extensions().get::<Arc<ClientConnection>>().cloned();
    let client = client.ok_or_else(|| auth_problem(AuthError::Missing))?;
    let caller = match client.identify(request.headers()).await {
        Err(AuthError::NotReady) if app.api.bootstrap_wait().is_some() => {
            return Err(Problem::without_cluster());
        }
        found => found.map_err(auth_problem)?,
    };
    let (mut parts, body) = request.into_parts();
    let hub = hub_of(&mut parts, app, path).await?;
    Ok((caller, hub, Request::from_parts(parts, body)))
}

async fn hub_of(parts: &mut Parts, app: &crate::App, path: &MatchedPath) -> Result<String, Problem> {
    if path.as_str().starts_with(functions::BASE) {
        functions::hub_of(parts, app).await
    } else {
        Ok(path_values(parts, &()).await?.remove("hub").unwrap_or_default())
    }
}

fn logs_reads(app: &crate::App) -> bool {
    app.node().is_ok_and(|node| !node.config().hubs.log_reads.is_empty())
}

/// Whether the response may hold payloads. Of the writes, entity calls, dequeues, previews and exports return some.
fn returns_payloads(route: &Route) -> bool {
    const PARTS: [&str; 7] =
        ["/calls/", "/queues/", "/transactions", "/rewind", "/instance-actions", "/export", "/diff"];
    matches!(route.need, Hub(Action::Read | Action::Replay)) || PARTS.iter().any(|it| route.path.contains(it))
}

/// Logs the route and the id, but not the query, whose filters may quote payloads.
async fn log(
    request: Request,
    app: &crate::App,
    (caller, path): (&Principal, &MatchedPath),
) -> Result<Request, Problem> {
    let (mut parts, body) = request.into_parts();
    let (hub, mut values) = (hub_of(&mut parts, app, path).await?, path_values(&mut parts, &()).await?);
    let (route, id) =
        (format!("{} {}", parts.method, path.as_str()), values.remove("id").unwrap_or_default());
    app.node()?.config().hubs.log_read(caller, &hub, (&route, &id));
    Ok(Request::from_parts(parts, body))
}

pub(crate) fn auth_problem(why: AuthError) -> Problem {
    let code = match why {
        AuthError::NotReady => &codes::NOT_READY,
        AuthError::Oidc(TokenError::ProviderUnavailable) => &codes::OIDC_UNAVAILABLE,
        AuthError::Missing
        | AuthError::Forwarded
        | AuthError::UntrustedUser
        | AuthError::Unknown
        | AuthError::Expired
        | AuthError::Oidc(_) => &codes::NOT_AUTHENTICATED,
    };
    Problem::new(code, why.to_string())
}

/// Checks that the caller has a route's permission.
fn permit(caller: &Principal, need: Need, hub: &str) -> Result<(), Denied> {
    match need {
        Nothing | Authenticated => Ok(()),
        Node(action) => authorize(caller, action, Resource::Node),
        Hub(action) => authorize(caller, action, Resource::Hub(hub)),
        // The refusal names the role for the usual case, which is not the more dangerous one.
        HubOr(usual, other, _) => {
            permit(caller, Hub(other), hub).or_else(|_| permit(caller, Hub(usual), hub))
        }
        Somewhere(action) => authorize_somewhere(caller, action),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_refusal_names_the_role_for_the_usual_case() {
        use api::Action::{Administer, Recover};
        let refused =
            permit(&Principal::Node(engine::id::NodeId(1)), HubOr(Administer, Recover, ""), "orders");
        assert!(refused.unwrap_err().to_string().ends_with("the role operator"));
    }

    #[test]
    fn every_route_declares_a_permission() {
        let documents = [crate::document(), functions::description::document()];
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
        assert_eq!(permits, routes, "`permits` denies routes that it does not list");
    }
}
