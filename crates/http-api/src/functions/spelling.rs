//! Normalizes letter case and trailing slashes in paths, as Durable Functions does.
//!
//! Its clients list and purge at `instances/` and would read a 404 as "nothing to purge".

use axum::extract::Request;
use http::{Method, Uri};

use super::{BASE, TABLE};

/// Rewrites a Durable Functions path to its canonical form.
pub(crate) async fn as_routed(mut request: Request) -> Request {
    if let Some(uri) = respelt(request.method(), request.uri()) {
        *request.uri_mut() = uri;
    }
    request
}

fn respelt(method: &Method, uri: &Uri) -> Option<Uri> {
    let path = uri.path();
    path.get(..BASE.len()).filter(|base| base.eq_ignore_ascii_case(BASE))?;
    let mut segments: Vec<&str> = path.strip_suffix('/').unwrap_or(path).split('/').collect();
    // Clients signal an entity with an empty key this way. A `GET` on the same path is a list.
    if method == Method::POST
        && path.ends_with('/')
        && filled(&format!("{BASE}/entities/{{name}}"), &segments).is_some()
    {
        segments.push("$");
    }
    let mut routed = TABLE
        .routes
        .iter()
        .find_map(|route| filled(route.path, &segments))
        .filter(|routed| routed != path)?;
    routed.extend(uri.query().into_iter().flat_map(|query| ["?", query]));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(routed.parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// Fills a route's variables from the segments, if its fixed segments match.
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
