//! Authenticates and authorizes a request before its body is read.
//!
//! Each route declares a [`Need`]; a route without one is denied. Handlers check again with `App::allow` for
//! the exact resource. `runtime::auth` maps roles to actions.

use std::sync::{Arc, LazyLock};

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use ingress::auth::{ClientConnection, ListenerAuth};
use node::catalog::credentials::AuthError;
use runtime::auth::{Action, Denied, Principal, Resource, authorize, authorize_somewhere};
use runtime::observe::codes;
use runtime::oidc::TokenError;

use self::Need::{Authenticated, Hub, HubOr, Node, Nothing, Somewhere};
use super::extract::path_values;
use super::problem::Problem;
use super::refusals::AuditedRefusals;
use super::{CALLER, functions, routes};

/// The permission that a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// None: the route serves documentation or a probe.
    Nothing,
    /// Any valid credential.
    Authenticated,
    /// The action, cluster-wide.
    Node(Action),
    /// The action on the task hub named in the request.
    Hub(Action),
    /// Either action on that hub. The handler checks which one applies.
    HubOr(Action, Action),
    /// The action on at least one hub. The handler determines which.
    Somewhere(Action),
}

/// Method, path and required permission of every declared route.
pub static PERMITS: LazyLock<Vec<(&str, &str, Need)>> = LazyLock::new(|| {
    let all = routes::TABLE.permits.iter().chain(&functions::TABLE.permits);
    all.map(|(method, path, need)| (*method, path.as_str(), *need)).collect()
});

impl Need {
    /// The action, or the first of two.
    pub(super) fn action(self) -> Option<Action> {
        match self {
            Nothing | Authenticated => None,
            Node(it) | Hub(it) | HubOr(it, _) | Somewhere(it) => Some(it),
        }
    }
}

/// Runs the request if its caller has the route's permission.
pub(super) async fn admit(request: Request, app: &super::App, next: Next) -> Result<Response, Problem> {
    let Some(path) = request.extensions().get::<MatchedPath>().cloned() else {
        // A 404 needs no authentication.
        return Ok(next.run(request).await);
    };
    let method = if request.method() == http::Method::HEAD { "GET" } else { request.method().as_str() };
    let client = request.extensions().get::<Arc<ClientConnection>>();
    let is_local =
        matches!(app.auth, ListenerAuth::Open) || client.is_some_and(|it| it.is_local(request.headers()));
    if is_local && method == "GET" {
        return Ok(CALLER.scope(Principal::Local, next.run(request)).await);
    }
    let need = PERMITS.iter().find(|it| (it.0, it.1) == (method, path.as_str())).map(|it| it.2);
    let audited = need.filter(|_| method != "GET").and_then(|need| AuditedRefusals::of(path.as_str(), need));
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
    app: &super::App,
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
    let hub = if path.as_str().starts_with(functions::BASE) {
        functions::hub_of(&mut parts, app).await?
    } else {
        path_values(&mut parts, &()).await?.remove("hub").unwrap_or_default()
    };
    Ok((caller, hub, Request::from_parts(parts, body)))
}

pub(super) fn auth_problem(why: AuthError) -> Problem {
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
pub(crate) fn permit(caller: &Principal, need: Need, hub: &str) -> Result<(), Denied> {
    match need {
        Nothing | Authenticated => Ok(()),
        Node(action) => authorize(caller, action, Resource::Node),
        Hub(action) => authorize(caller, action, Resource::Hub(hub)),
        HubOr(one, other) => permit(caller, Hub(one), hub).or_else(|_| permit(caller, Hub(other), hub)),
        Somewhere(action) => authorize_somewhere(caller, action),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn every_route_declares_a_permission() {
        let documents = [super::super::document(), functions::description::document()];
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
