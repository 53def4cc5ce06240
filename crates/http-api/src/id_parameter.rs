//! Lets a request give an ID or a name in the query: `/instances/-/history?id=..` means `/instances/../history`.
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

/// Replaces the placeholders in the path by the `id` parameters, in their order.
pub(super) async fn move_into_path(mut request: Request) -> Result<Request, Problem> {
    if let Some(uri) = rewritten(request.uri())? {
        *request.uri_mut() = uri;
    }
    Ok(request)
}

fn rewritten(uri: &Uri) -> Result<Option<Uri>, Problem> {
    let invalid =
        || Problem::new(&codes::PARAMETER_INVALID, "id must be given once for each - and be a valid ID");
    if !uri.path().starts_with("/api/v1/") || uri.path().split('/').all(|segment| segment != "-") {
        return Ok(None);
    }
    let (ids, query) = take_parameter(uri, "id")?;
    if ids.is_empty() {
        return Ok(None);
    }
    let mut segments = Vec::from_iter(uri.path().split('/').map(str::to_owned));
    let mut placeholders = segments.iter_mut().filter(|segment| *segment == "-");
    for id in &ids {
        *placeholders.next().filter(|_| !id.is_empty()).ok_or_else(invalid)? = percent_encode(id);
    }
    let mut target = segments.join("/");
    if !query.is_empty() {
        target.extend(["?", query.as_str()]);
    }
    target.parse().map(Some).map_err(|_| invalid())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_replace_placeholders_from_the_left() {
        let rewrite = |tail: &str| {
            let uri = rewritten(&format!("/api/v1/hubs/h/{tail}").parse().unwrap()).ok()??;
            Some(uri.to_string().replace("/api/v1/hubs/h/", ""))
        };
        assert_eq!(rewrite("dictionaries/-/-?id=-&id=..").unwrap(), "dictionaries/-/..");
        assert_eq!(rewrite("instances/-/events/-?id=a/b&wait=1").unwrap(), "instances/a%2Fb/events/-?wait=1");
        assert_eq!(
            ["instances/-", "instances/-?id=", "instances/-?id=a&id=b"].map(rewrite),
            [None, None, None]
        );
    }
}
