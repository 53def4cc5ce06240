//! What stands before every route: who may address this node from a browser, headers on every
//! answer, counting.
//!
//! A web page somewhere must not be able to talk to a node on the reader's machine. Three things
//! together see to that: the `Host` must be an address or a known name (so a name of the page's own
//! that resolves to this machine is refused), an `Origin` must be this node itself, and no answer
//! carries a header that allows another origin to read it.

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use server::auth::PROBE_HEADER;
use server::observe::codes;

use super::problem::Problem;
use super::{App, CALLER, extract, openapi, permits};
use crate::unread::Unread;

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
    let begun = app.backend.monotonic();
    let method = method_label(request.method());
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str).to_owned();
    // A name that the certificate does not have is refused by the browser itself.
    let hosts = app.authenticator.is_none().then_some(app.http.hosts_allowed.as_slice());
    // Balancers ask these under any name or none, and they tell a web page nothing.
    let checked = if ["/healthz", "/readyz"].contains(&route.as_str()) {
        Ok(())
    } else {
        check(request.headers(), hosts)
    };
    let mut response = match checked {
        Ok(()) if app.authenticator.is_some() => match permits::admit(request).await {
            Ok((Some(caller), request)) => CALLER.scope(caller, next.run(request)).await,
            Ok((None, request)) => next.run(request).await,
            Err(problem) => problem.into_response(),
        },
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    if !app.backend.serves() {
        // A balancer chooses only for new connections.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let time = app.backend.monotonic().saturating_sub(begun);
    app.metrics.requests.http_answered(method, &route, response.status().as_u16(), time);
    response
}

/// Refuses a query or a body that would be passed over: `dry_run` in the wrong one must not be carried out for real.
pub(super) async fn reject_unused_input(mut request: Request, next: Next) -> Result<Response, Problem> {
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str);
    let unused_input = openapi::unused_input(method_label(request.method()), route);
    if unused_input.query && request.uri().query().is_some_and(|query| !query.is_empty()) {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "this operation takes no query"));
    }
    if unused_input.body {
        let (head, body) = request.into_parts();
        require_empty_body(Request::from_parts(head.clone(), body)).await?;
        request = Request::from_parts(head, Body::empty());
    }
    Ok(next.run(request).await)
}

/// Refuses a body, but for what clients send that have to send something.
pub(super) async fn require_empty_body(request: Request) -> Result<(), Problem> {
    match extract::read(request, &()).await?.trim_ascii() {
        b"" | b"{}" | b"null" => Ok(()),
        _ => Err(Problem::new(&codes::BODY_INVALID, "this operation takes no body")),
    }
}

/// Has the large answer of a read wait for room. Not `/metrics`, which is needed most when there is none.
pub(super) async fn response_budget(request: Request, next: Next) -> Result<Response, Problem> {
    let waits = request.method() == http::Method::GET && request.uri().path() != "/metrics";
    let Some(unread) = request.extensions().get::<Arc<Unread>>().filter(|_| waits).cloned() else {
        return Ok(next.run(request).await);
    };
    let (asked, _) = request.into_parts();
    let read = || async {
        let (head, body) =
            next.clone().run(Request::from_parts(asked.clone(), Body::empty())).await.into_parts();
        // It lies in one piece already.
        to_bytes(body, usize::MAX).await.map(|body| (body, head))
    };
    let (body, head) =
        unread.answer(read).await.map_err(|error| Problem::new(&codes::INTERNAL, error.to_string()))?;
    Ok(Response::from_parts(head, body.into()))
}

/// Methods are callers' text: others share one label, or labels would be unbounded.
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

/// `hosts_allowed`: where not every name will do.
fn check(headers: &HeaderMap, hosts_allowed: Option<&[String]>) -> Result<(), Problem> {
    if headers.contains_key(PROBE_HEADER) {
        return Err(Problem::new(&codes::DENIED, "a node asks nothing of a node for somebody else"));
    }
    let mut hosts = headers.get_all(header::HOST).iter();
    let (Some(Ok(host)), None) = (hosts.next().map(HeaderValue::to_str), hosts.next()) else {
        return Err(Problem::new(&codes::HOST_NOT_ALLOWED, "the request has no usable Host header"));
    };
    if hosts_allowed.is_some_and(|names| !allowed(host, names)) {
        let shown: String = host.chars().take(64).collect();
        return Err(Problem::new(&codes::HOST_NOT_ALLOWED, format!("{shown:?} is not a name of this node")));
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
    fn what_a_node_posts_for_somebody_is_carried_out_by_none() {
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
