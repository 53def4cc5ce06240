//! Paths as Durable Functions takes them: in any letter case, and with a slash at the end.
//!
//! Its client libraries list and purge at `instances/`, and take a 404 for "nothing to purge". Not here: parameters,
//! whose names `call` reads in any case.

use axum::extract::Request;
use http::{Method, Uri};

use super::{BASE, TABLE};

/// A request with its path as the router knows it, where it is one of this API.
pub(in crate::http) async fn as_routed(mut request: Request) -> Request {
    if let Some(uri) = respelt(request.method(), request.uri()) {
        *request.uri_mut() = uri;
    }
    request
}

fn respelt(method: &Method, uri: &Uri) -> Option<Uri> {
    let path = uri.path();
    path.get(..BASE.len()).filter(|base| base.eq_ignore_ascii_case(BASE))?;
    let mut said: Vec<&str> = path.strip_suffix('/').unwrap_or(path).split('/').collect();
    // So the client libraries signal an entity whose key is empty. A `GET` there is a list.
    if method == Method::POST
        && path.ends_with('/')
        && filled(&format!("{BASE}/entities/{{name}}"), &said).is_some()
    {
        said.push("$");
    }
    let mut routed = TABLE
        .permits
        .iter()
        .find_map(|(_, route, _)| filled(route, &said))
        .filter(|routed| routed != path)?;
    routed.extend(uri.query().into_iter().flat_map(|query| ["?", query]));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(routed.parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// A route with these segments for its variables, if the others are its own.
fn filled(route: &str, said: &[&str]) -> Option<String> {
    if route.split('/').count() != said.len() {
        return None;
    }
    let segments = route.split('/').zip(said).map(|(fixed, said)| match fixed.starts_with('{') {
        true => Some(*said).filter(|value| !value.is_empty()),
        false => said.eq_ignore_ascii_case(fixed).then_some(fixed),
    });
    Some(segments.collect::<Option<Vec<_>>>()?.join("/"))
}
