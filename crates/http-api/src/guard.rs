//! Middleware for browser protection, admission control, response headers and request metrics.
//!
//! A web page must not reach a node on the user's machine. Three rules prevent it: `Host` must be an IP
//! address or a known name (against DNS rebinding), `Origin` must be this node, and no response carries CORS
//! headers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use ingress::auth::ListenerAuth;
use ingress::unread::Unread;
use runtime::auth::PROBE_HEADER;
use runtime::observe::codes::{self, Code};

use super::adapter::permits;
use super::problem::Problem;
use super::{App, functions, ui};

const ASK_A_MEMBER: &str = "Send the request to a current node of the cluster. `outlast explain OL-5017` says what to do with this one.";
const PROBES: [&str; 3] = ["/healthz", "/readyz", "/readyz/hubs/{hub}"];
const HEADERS: [(HeaderName, &str); 6] = [
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    ),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// The middleware around all routes.
pub(super) async fn guard(State(app): State<App>, request: Request, next: Next) -> Response {
    let begun = app.api.monotonic();
    let method = method_label(request.method());
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str).to_owned();
    // With TLS, the browser itself rejects a name that is not in the certificate.
    let hosts = (!matches!(app.auth, ListenerAuth::Proof(_))).then_some(app.http.hosts_allowed.as_slice());
    // Load balancers probe these with any host or none, and they reveal nothing.
    let checked = if PROBES.contains(&route.as_str()) { Ok(()) } else { check(request.headers(), hosts) };
    let mut response = match checked {
        Ok(()) if ui::ROUTES.contains(&route.as_str()) => next.run(request).await,
        Ok(()) => permits::admit(request, &app, next).await.into_response(),
        Err(problem) => problem.into_response(),
    };
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    let is_overloaded =
        response.extensions().get::<&'static Code>().is_some_and(|it| it.id == codes::OVERLOADED.id);
    if is_overloaded || !app.api.serves() {
        // A load balancer picks another node only for a new connection, and an idle one would occupy a slot.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let time = app.api.monotonic().saturating_sub(begun);
    app.metrics.requests.http_answered(method, &route, response.status().as_u16(), time);
    response
}

/// Ends an admin request's wait for a group in declared quorum loss. The Durable Functions API waits as SDK calls do.
///
/// A removed node never regains a quorum, so its errors say that instead of advising a recovery.
pub(super) async fn fail_fast(State(app): State<App>, request: Request, next: Next) -> Response {
    /// Lets a node that was started just now connect.
    const GRACE: Duration = Duration::from_secs(1);
    if request.uri().path().starts_with(functions::BASE) {
        return next.run(request).await;
    }
    let response = peers::fail_fast::around(GRACE, next.run(request)).await;
    match response.extensions().get::<&'static Code>() {
        // The code stays the same, because callers retry on it.
        Some(code) if [&codes::UNAVAILABLE, &codes::NOT_SERVING].contains(code) && app.api.is_removed() => {
            let detail = format!(
                "this node was removed from its cluster ({}); nothing was changed",
                codes::PEER_REMOVED
            );
            Problem::new(code, detail).with_next(ASK_A_MEMBER).into_response()
        }
        Some(_) | None => response,
    }
}

/// Applies admission control, and gives the request a reader for its body.
pub(super) async fn limit(State(app): State<App>, mut request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str);
    let is_exempt = PROBES.contains(&route) || route == "/metrics";
    let admitted = check_announced_size(request.headers(), app.http.body_bytes_max)
        .and_then(|()| (!is_exempt).then(|| app.admission.admit_request()).transpose());
    match admitted {
        Ok(_permit) => {
            // This reference keeps the body's share of the budget while the handler runs.
            let reader = app.admission.body_reader(app.http.body_bytes_max);
            request.extensions_mut().insert(Arc::clone(&reader));
            next.run(request).await
        }
        Err(problem) if request.uri().path().starts_with(functions::BASE) => {
            functions::Refused::from(problem).into_response()
        }
        Err(problem) => problem.into_response(),
    }
}

/// Rejects a body by its `Content-Length`, before it is invited or read.
///
/// A slightly oversized body that is already in flight is read first, because many clients do not see a
/// response until they have finished sending.
fn check_announced_size(headers: &HeaderMap, limit: usize) -> Result<(), Problem> {
    let tolerated = if headers.contains_key(header::EXPECT) { limit } else { limit.saturating_mul(2) };
    let length =
        headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    let Some(length) = length.filter(|length| *length > tolerated) else { return Ok(()) };
    let detail = format!("the body is longer than http.body_bytes_max: {length} bytes exceed {limit}");
    Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, detail))
}

/// Makes large read responses wait for memory budget. `/metrics` is exempt, since it matters most under
/// pressure.
pub(super) async fn response_budget(request: Request, next: Next) -> Result<Response, Problem> {
    let waits = request.method() == http::Method::GET && request.uri().path() != "/metrics";
    let Some(unread) = request.extensions().get::<Arc<Unread>>().filter(|_| waits).cloned() else {
        return Ok(next.run(request).await);
    };
    let (parts, _) = request.into_parts();
    let read = || async {
        let (head, body) =
            next.clone().run(Request::from_parts(parts.clone(), Body::empty())).await.into_parts();
        // The body is already fully buffered.
        to_bytes(body, usize::MAX).await.map(|body| (body, head))
    };
    let (body, head) =
        unread.answer(read).await.map_err(|error| Problem::new(&codes::INTERNAL, error.to_string()))?;
    Ok(Response::from_parts(head, body.into()))
}

/// Maps unknown methods to one label, to bound metric cardinality.
fn method_label(method: &http::Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "HEAD" => "HEAD",
        "POST" => "POST",
        "DELETE" => "DELETE",
        "PUT" => "PUT",
        _ => "other",
    }
}

/// Checks `Host` and `Origin`. With `hosts_allowed` of `None`, any host name is accepted.
fn check(headers: &HeaderMap, hosts_allowed: Option<&[String]>) -> Result<(), Problem> {
    if headers.contains_key(PROBE_HEADER) {
        return Err(Problem::new(
            &codes::DENIED,
            "requests sent by a node's webhooks or probes are not accepted",
        ));
    }
    let mut hosts = headers.get_all(header::HOST).iter();
    let (Some(Ok(host)), None) = (hosts.next().map(HeaderValue::to_str), hosts.next()) else {
        return Err(Problem::new(&codes::HOST_NOT_ALLOWED, "the request has no usable Host header"));
    };
    if hosts_allowed.is_some_and(|names| !allowed(host, names)) {
        let shown: String = host.chars().take(64).collect();
        return Err(Problem::new(
            &codes::HOST_NOT_ALLOWED,
            format!("{shown:?} is not an allowed host name of this node"),
        ));
    }
    let Some(origin) = headers.get(header::ORIGIN) else { return Ok(()) };
    let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, rest)| rest);
    if authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    Err(Problem::new(&codes::ORIGIN_NOT_ALLOWED, "the request comes from a web page of another origin"))
}

fn allowed(host: &str, hosts_allowed: &[String]) -> bool {
    let name = without_port(host);
    let bare = name.trim_start_matches('[').trim_end_matches(']');
    bare.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || hosts_allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && !name.ends_with(':') => name,
        Some(_) | None => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(host: &str, origin: Option<&str>) -> Option<&'static str> {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, HeaderValue::from_str(host).expect("a header value"));
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, HeaderValue::from_str(origin).expect("a header value"));
        }
        check(&headers, Some(&["outlast.internal".to_owned()])).err().map(|problem| problem.code().id)
    }

    #[test]
    fn nodes_reject_probe_requests_sent_by_a_node() {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, HeaderValue::from_static("127.0.0.1:4002"));
        headers.insert(PROBE_HEADER, HeaderValue::from_static("fail-back"));
        assert_eq!(check(&headers, Some(&[])).map_err(|problem| problem.code().id), Err(codes::DENIED.id));
    }

    #[test]
    fn only_addresses_and_known_names_are_hosts() {
        for host in
            ["localhost:4002", "LOCALHOST", "127.0.0.1:4002", "[::1]:4002", "[::1]", "outlast.internal:4002"]
        {
            assert_eq!(code(host, None), None, "{host}");
        }
        for host in ["evil.example:4002", "localhost.evil.example", "127.0.0.1.nip.io", "", "[evil]"] {
            assert_eq!(code(host, None), Some(codes::HOST_NOT_ALLOWED.id), "{host}");
        }
    }

    #[test]
    fn a_page_of_another_origin_is_refused() {
        assert_eq!(code("localhost:4002", Some("http://localhost:4002")), None);
        for origin in ["https://evil.example", "http://localhost:3000", "null"] {
            assert_eq!(code("localhost:4002", Some(origin)), Some(codes::ORIGIN_NOT_ALLOWED.id), "{origin}");
        }
    }
}
