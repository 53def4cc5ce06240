//! The calls that the Helm chart makes to a Kubernetes API server.

use std::time::Duration;

use http::{Method, StatusCode, header};
use reqwest::{RequestBuilder, Url};
use runtime::http_client;
use runtime::observe::log::with_causes;
use serde_json::{Value, json};

use super::{TIMEOUT, connect};
use crate::args::Global;
use crate::failed::Failed;

/// Short, because a network policy may drop the requests of a stop hook.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Ensures that the config map at `url` exists, and returns whether this call created it.
///
/// It uses server-side apply, because RBAC cannot limit a POST to one name. The object has no labels or owner, so
/// deployment tools do not prune it.
pub(crate) async fn create_marker(url: &str, note: &str, global: &Global) -> Result<bool, Failed> {
    let name = url.rsplit('/').next();
    let body = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": { "note": note } });
    let request = authorized(Method::PATCH, &format!("{url}?fieldManager=outlast&force=true"), global)?
        .header(header::CONTENT_TYPE, "application/apply-patch+yaml");
    let outcome = match send(request.body(body.to_string()).timeout(TIMEOUT)).await {
        Ok((status, _)) if status.is_success() => Ok(status == StatusCode::CREATED),
        Ok((status, problem)) => Err(describe(status, &problem)),
        Err(why) => Err(why),
    };
    outcome.map_err(|why| {
        Failed::local(format!("cannot write {url}: {why}")).next(
            "check that the API server is reachable, and that the token may create and patch this ConfigMap",
        )
    })
}

/// Why Kubernetes is stopping every pod of the stateful set that `pod` belongs to. `None` if it is not.
pub(crate) async fn shutdown_reason(
    namespace_url: &str,
    pod: &str,
    global: &Global,
) -> Result<Option<&'static str>, Failed> {
    if get(namespace_url, global).await?.is_some_and(|it| it["status"]["phase"] == "Terminating") {
        return Ok(Some("the namespace is being deleted"));
    }
    let name = pod.rsplit_once('-').map_or(pod, |(name, _ordinal)| name);
    let url = format!("{}/statefulsets/{name}", namespace_url.replacen("/api/v1/", "/apis/apps/v1/", 1));
    let is_deleted = if let Some(set) = get(&url, global).await? {
        if set["spec"]["replicas"] == 0 {
            return Ok(Some("the StatefulSet is scaled to zero"));
        }
        set["metadata"]["deletionTimestamp"].is_string()
            && set["metadata"]["finalizers"]
                .as_array()
                .is_some_and(|it| it.contains(&json!("foregroundDeletion")))
    } else {
        // After `--cascade=orphan` the pods stay, and have no owner until a new set adopts them.
        let pod = get(&format!("{namespace_url}/pods/{pod}"), global).await?;
        pod.is_some_and(|it| it["metadata"]["ownerReferences"][0]["name"] == name)
            && get(&url, global).await?.is_none()
    };
    Ok(is_deleted.then_some("the StatefulSet is being deleted"))
}

/// `None` if the object does not exist.
async fn get(url: &str, global: &Global) -> Result<Option<Value>, Failed> {
    let request = authorized(Method::GET, url, global)?;
    let why = match Box::pin(send(request.timeout(READ_TIMEOUT))).await {
        Ok((StatusCode::OK, object)) => return Ok(Some(object)),
        Ok((StatusCode::NOT_FOUND, _)) => return Ok(None),
        Ok((status, problem)) => describe(status, &problem),
        Err(why) => why,
    };
    Err(Failed::local(format!("cannot read {url}: {why}")))
}

fn describe(status: StatusCode, problem: &Value) -> String {
    format!("{status} {}", problem["message"].as_str().unwrap_or_default())
}

/// A request with the CA and the token of the global options.
fn authorized(method: Method, url: &str, global: &Global) -> Result<RequestBuilder, Failed> {
    let parsed =
        Url::parse(url).map_err(|_| Failed::usage("the address of the Kubernetes object is not a URL"))?;
    let token = connect::authorization(global, url)?.map(|token| (header::AUTHORIZATION, token));
    let client = http_client::new(connect::trusted_roots(global, url)?);
    Ok(client.request(method, parsed).headers(token.into_iter().collect()))
}

async fn send(request: RequestBuilder) -> Result<(StatusCode, Value), String> {
    let failed = |error: reqwest::Error| with_causes(&error.without_url());
    let response = request.send().await.map_err(failed)?;
    let status = response.status();
    Ok((status, serde_json::from_slice(&response.bytes().await.map_err(failed)?).unwrap_or_default()))
}
