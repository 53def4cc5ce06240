//! Lets a request give an ID in the query: `/instances/-/history?id=..` means `/instances/../history`.
//!
//! Browsers and most HTTP libraries remove the path segments `.` and `..` even if they are percent-encoded, and
//! some proxies decode `%2F`. The rewrite precedes routing, so authorization sees the real ID.

use api::percent_encode;
use axum::extract::Request;
use http::Uri;
use runtime::observe::codes;

use super::extract::take_parameter;
use super::problem::Problem;

/// The URL of an instance, in a form that clients do not normalize.
pub(super) fn instance_url(hub: &str, id: &str) -> String {
    let escape = if matches!(id, "." | "..") { "-?id=" } else { "" };
    format!("/api/v1/hubs/{hub}/instances/{escape}{}", percent_encode(id))
}

/// Moves the `id` parameter into the path, if that has the placeholder.
pub(super) async fn move_into_path(mut request: Request) -> Result<Request, Problem> {
    if let Some(uri) = rewritten(request.uri())? {
        *request.uri_mut() = uri;
    }
    Ok(request)
}

fn rewritten(uri: &Uri) -> Result<Option<Uri>, Problem> {
    let invalid = || Problem::new(&codes::PARAMETER_INVALID, "id must be given once and be a valid ID");
    let Some(path) = uri.path().strip_prefix("/api/v1/hubs/") else { return Ok(None) };
    let segments = Vec::from_iter(path.splitn(4, '/'));
    let [hub, kind @ ("instances" | "entities" | "singletons"), "-", tail @ ..] = segments.as_slice() else {
        return Ok(None);
    };
    let (ids, query) = take_parameter(uri, "id")?;
    let id = match ids.as_slice() {
        [] => return Ok(None),
        [id] if !id.is_empty() => percent_encode(id),
        _ => return Err(invalid()),
    };
    let mut target = format!("/api/v1/hubs/{hub}/{kind}/{id}");
    target.extend(tail.iter().flat_map(|tail| ["/", *tail]));
    if !query.is_empty() {
        target.extend(["?", query.as_str()]);
    }
    target.parse().map(Some).map_err(|_| invalid())
}
