//! Handlers for probes, metrics, status and API documentation.

use api::{Need, NodeStatus, ShowStatus, Status};
use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, header};
use operations::admin::locks;
use platform::real::Usage;
use runtime::auth::Action;
use runtime::observe::codes;
use runtime::observe::metrics::{CLASSIC_TYPE, OPEN_METRICS_TYPE};

use crate::adapter::route;
use crate::extract::{decode_query, path_values};
use crate::problem::Problem;
use crate::route_table::{Route, endpoints};
use crate::{App, openapi};

endpoints! {
    /// Liveness probe: succeeds while the process responds.
    healthz = get "/healthz" {
        need: Need::Nothing,
        tag = "node", operation_id = "health",
        responses((status = 200, body = String, content_type = "text/plain")),
    }

    /// Readiness probe: succeeds while the node can serve requests.
    readyz = get "/readyz" {
        need: Need::Nothing,
        tag = "node", operation_id = "ready",
        params(("rebuilt" = Option<bool>, Query, description = "Also fail until a node that has joined or rejoined holds its replicas.")),
        responses((status = 200, body = String, content_type = "text/plain")),
    }

    /// Readiness probe for one task hub: succeeds while this node accepts its writes.
    ///
    /// It fails on the standby of a linked hub, so a load balancer can follow the owner.
    hub_readyz = get "/readyz/hubs/{hub}" {
        need: Need::Nothing,
        tag = "node", operation_id = "hubReady",
        params(("hub" = String, Path)),
        responses((status = 200, body = String, content_type = "text/plain")),
    }

    /// Returns Prometheus metrics.
    metrics = get "/metrics" {
        need: Need::Node(Action::Monitor),
        tag = "node", operation_id = "metrics",
        responses((status = 200, body = String, content_type = "text/plain")),
    }

    /// Returns this OpenAPI document.
    openapi = get "/api/v1/openapi.json" {
        need: Need::Nothing,
        tag = "node", operation_id = "openapi",
        responses((status = 200, body = serde_json::Value)),
    }

    /// Returns an HTML list of operations.
    docs = get "/api/v1/docs" {
        need: Need::Nothing,
        tag = "node", operation_id = "docs",
        responses((status = 200, body = String, content_type = "text/html")),
    }

    /// Explains an error code.
    explain = get "/api/v1/errors/{code}" {
        need: Need::Nothing,
        tag = "node", operation_id = "explainCode",
        params(("code" = String, Path)),
        responses((status = 200, body = String, content_type = "text/plain")),
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![route(status)]
}

async fn healthz() -> &'static str {
    "ok\n"
}

#[derive(serde::Deserialize)]
struct ReadyQuery {
    rebuilt: Option<bool>,
}

async fn readyz(State(app): State<App>, uri: http::Uri) -> Result<&'static str, Problem> {
    let query: ReadyQuery = decode_query(&uri)?;
    let ready = check_ready(&app)?;
    if query.rebuilt == Some(true) && !app.api.rebuild.is_complete(app.node()?).await {
        return Err(Problem::new(&codes::NOT_READY, "the node's replicas are still being built"));
    }
    Ok(ready)
}

fn check_ready(app: &App) -> Result<&'static str, Problem> {
    match (app.api.is_ready(), app.api.serves()) {
        (true, true) if app.api.has_halted() => {
            Err(Problem::new(&codes::LOG_POISONED, "the node's write-ahead log has failed"))
        }
        (true, true) if app.api.backup().is_ok_and(|it| it.eraser.has_missed()) => {
            Err(Problem::new(&codes::NOT_READY, "the node is erasing what was erased while it was down"))
        }
        (true, true) => Ok("ready\n"),
        (true, false) => {
            Err(Problem::new(&codes::NOT_SERVING, "the node cannot reach a quorum of seed nodes"))
        }
        (false, _) if app.api.bootstrap_wait().is_some() => Err(Problem::without_cluster()),
        (false, _) => Err(Problem::new(&codes::NOT_READY, "the node is starting or stopping")),
    }
}

async fn hub_readyz(State(app): State<App>, mut head: Parts) -> Result<&'static str, Problem> {
    let hub = path_values(&mut head, &()).await?.remove("hub").unwrap_or_default();
    if app.api.node.get().is_some() && !app.node()?.hub_registry().serves_hub(&hub) {
        return Err(Problem::new(&codes::HUB_NOT_SERVED, "this node does not serve the task hub"));
    }
    check_ready(&app)
}

async fn metrics(State(app): State<App>, headers: HeaderMap) -> Result<Response, Problem> {
    app.metrics.usage.set(Usage::measure(&app.api.config.node.data_dir));
    // A scrape of a node that is not ready still gets everything else.
    if app.api.is_ready() {
        set_instances(&app, &app.api.measure().await);
    }
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or("");
    Ok(if accepted.contains("application/openmetrics-text") {
        ([(header::CONTENT_TYPE, OPEN_METRICS_TYPE)], app.metrics.open_metrics()).into_response()
    } else {
        ([(header::CONTENT_TYPE, CLASSIC_TYPE)], app.metrics.classic()).into_response()
    })
}

fn set_instances(app: &App, hubs: &[api::Hub]) {
    for hub in hubs {
        app.metrics.set_blocked(&hub.name, hub.held, hub.stuck, hub.stuck_entities);
        for (issue, _, count) in locks::issues(hub.locks) {
            app.metrics.set_lock_issues(&hub.name, issue.as_str(), count);
        }
        for word in Status::ALL {
            match &hub.instances {
                Some(counts) => {
                    let count = counts.get(&word).copied().unwrap_or(0);
                    app.metrics.set_instances(&hub.name, word.as_str(), count);
                }
                None => app.metrics.forget_instances(&hub.name, word.as_str()),
            }
        }
    }
}

async fn status(app: App, _: ShowStatus) -> Result<NodeStatus, Problem> {
    Ok(app.api.status_with_links().await)
}

async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], openapi::document()).into_response()
}

async fn docs() -> Html<String> {
    Html(openapi::page())
}

async fn explain(code: Option<Path<String>>) -> Result<String, Problem> {
    let text = code.map(|Path(text)| text).unwrap_or_default();
    let found = codes::find(&text).map(codes::Code::explain);
    found.ok_or_else(|| Problem::new(&codes::ROUTE_NOT_FOUND, "there is no such code"))
}

#[cfg(test)]
mod tests {
    use engine::partition::command::{Command, MarkStuck};
    use http::StatusCode;
    use node::testing::cluster::until;

    use super::Status;
    use crate::tests::{Api, worker};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn readiness_reflects_the_node_and_health_the_process() {
        let api = Api::start().await;
        assert_eq!(api.get("/readyz").await.status, StatusCode::OK);
        let check_unready = async |code| {
            assert_eq!(api.get("/healthz").await.status, StatusCode::OK);
            let ready = api.get("/readyz").await;
            assert_eq!(
                (ready.status, ready.code().as_deref()),
                (StatusCode::SERVICE_UNAVAILABLE, Some(code))
            );
        };
        api.node.metrics().log.poisoned.set(1);
        check_unready("OL-S001").await;
        api.app.api.drain();
        check_unready("OL-4004").await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn only_probes_are_served_without_a_host() {
        let status = async |path| {
            let request = http::Request::get(path).body(axum::body::Body::empty()).expect("a request");
            Api::start().await.send(request).await.status
        };
        assert_eq!(status("/readyz").await, StatusCode::OK);
        assert_eq!(status("/metrics").await, StatusCode::MISDIRECTED_REQUEST);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn metrics_count_requests_by_route_and_instances_by_status() {
        let api = Api::with(&[("x", Status::Running), ("y", Status::Pending)]).await;
        let stuck = MarkStuck {
            instance: "y".to_owned(),
            execution: "e".repeat(32),
            activity: None,
            reason: "crashes".to_owned(),
        };
        worker::apply(&*api.hub("orders").await, "y", Command::MarkStuck(stuck)).await;
        api.get("/api/v1/hubs/orders/instances/x").await;
        // A scrape omits counts that are late.
        until(async || api.get("/metrics").await.text.contains("outlast_instances{")).await;
        let reached = api.get("/metrics").await;
        let route = "route=\"/api/v1/hubs/{hub}/instances/{id}\"";
        assert!(reached.text.contains(route), "{}", reached.text);
        assert!(
            reached.text.contains("outlast_instances{hub=\"orders\",status=\"running\"} 1"),
            "{}",
            reached.text
        );
        assert!(reached.text.contains("outlast_instances_stuck{hub=\"orders\"} 1"), "{}", reached.text);
        assert!(!reached.text.contains("instances/x"), "no id is a label");
    }
}
