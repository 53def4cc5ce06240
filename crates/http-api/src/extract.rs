//! Reads the parts of a request, and validates the ids, names, payloads and headers in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path, Query};
use engine::id::{EntityId, InstanceId};
use engine::limits;
use engine::partition::command::RequestId;
use engine::payload::has_mark;
use http::request::Parts;
use http::{HeaderMap, header};
use ingress::auth::ClientConnection;
use ingress::request_id;
use runtime::observe::codes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::adapter::{Call, FromCall};
use super::admission::BodyReader;
use super::problem::Problem;

/// `{hub}` and `{id}` of a path.
#[derive(Debug)]
pub(super) struct InstancePath {
    pub(super) hub: String,
    pub(super) id: InstanceId,
}

impl InstancePath {
    pub(super) fn parse(hub: String, id: &str) -> Result<Self, Problem> {
        Ok(Self { hub, id: parse_id(id)? })
    }
}

/// The values in a path, by name.
pub(super) async fn path_values<S: Send + Sync>(
    parts: &mut Parts,
    state: &S,
) -> Result<BTreeMap<String, String>, Problem> {
    let path: Result<Path<BTreeMap<String, String>>, PathRejection> =
        Path::from_request_parts(parts, state).await;
    path.map(|Path(values)| values)
        .map_err(|rejection| Problem::new(&codes::PARAMETER_INVALID, rejection.body_text()))
}

/// Decodes a query. The types used here refuse unknown parameters.
pub(super) fn decode_query<T: DeserializeOwned>(uri: &http::Uri) -> Result<T, Problem> {
    let decoded = Query::try_from_uri(uri).map(|Query(values)| values);
    decoded.map_err(|rejection| Problem::new(&codes::PARAMETER_INVALID, rejection.body_text()))
}

/// Splits a query into the decoded values of one parameter and the encoded rest.
pub(super) fn take_parameter(uri: &http::Uri, name: &str) -> Result<(Vec<String>, String), Problem> {
    let pairs: Vec<(String, String)> = decode_query(uri)?;
    let (taken, rest): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|(key, _)| key == name);
    let rest = rest
        .iter()
        .map(|(key, value)| format!("{}={}", api::percent_encode(key), api::percent_encode(value)));
    Ok((taken.into_iter().map(|(_, value)| value).collect(), Vec::from_iter(rest).join("&")))
}

/// Reads a body within its size, time and memory limits, then checks that the caller's credential is still valid.
pub(super) async fn read(head: &Parts, body: Body) -> Result<Bytes, Problem> {
    // Bodies are never decompressed, so a small one cannot expand.
    if head.headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        return Err(Problem::new(&codes::CONTENT_TYPE, "compressed bodies are not supported"));
    }
    let reader = head.extensions.get::<Arc<BodyReader>>();
    let reader = reader.ok_or_else(|| Problem::new(&codes::INTERNAL, "the route has no memory budget"))?;
    let read = reader.read(body).await;
    if let Some(client) = head.extensions.get::<Arc<ClientConnection>>() {
        client.recheck(&head.headers).map_err(super::adapter::permits::auth_problem)?;
    }
    read
}

/// Rejects any body except the placeholders that some clients always send.
pub(super) async fn require_empty_body(head: &Parts, body: Body) -> Result<(), Problem> {
    match read(head, body).await?.trim_ascii() {
        b"" | b"{}" | b"null" => Ok(()),
        _ => Err(Problem::new(&codes::BODY_INVALID, "this operation takes no body")),
    }
}

/// Whether the content type is JSON.
pub(super) fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let essence = kind.split(';').next().unwrap_or("").trim().to_ascii_lowercase();
    essence == "application/json" || (essence.starts_with("application/") && essence.ends_with("+json"))
}

/// The `Idempotency-Key` of a request, if it has one.
fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = headers.get("idempotency-key") else { return Ok(None) };
    let key = value.to_str().unwrap_or("").trim();
    let printable = key.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
    if key.is_empty() || key.len() > 128 || !printable {
        let detail = "Idempotency-Key must be 1 to 128 printable ASCII characters";
        return Err(Problem::new(&codes::IDEMPOTENCY_KEY_INVALID, detail));
    }
    Ok(Some(key.to_owned()))
}

/// The idempotency key of a request. It is scoped to the method, path and query.
#[derive(Debug)]
pub(super) struct IdempotencyKey {
    /// The key as it was sent.
    pub(super) key: Option<String>,
    /// The ID that partitions use to deduplicate retries.
    pub(super) request: Option<RequestId>,
}

impl FromCall for IdempotencyKey {
    fn from_call(Call { head: parts, .. }: Call) -> Result<Self, Problem> {
        let key = idempotency_key(&parts.headers)?;
        let about =
            || format!("{} {}", parts.method, parts.uri.path_and_query().map_or("", |it| it.as_str()));
        let request = key.as_ref().map(|key| request_id(&about(), key));
        Ok(Self { key, request })
    }
}

pub(super) fn parse_id(text: &str) -> Result<InstanceId, Problem> {
    InstanceId::parse(text).map_err(|invalid| Problem::new(&codes::ID_INVALID, invalid.to_string()))
}

/// Parses the ID of a new instance. The form `@name@key` is reserved for entities.
pub(super) fn parse_new_id(text: &str) -> Result<InstanceId, Problem> {
    if EntityId::is_meant(text) {
        let message = format!("{text:?} is an entity's id, not an orchestration's");
        return Err(Problem::new(&codes::ID_INVALID, message));
    }
    parse_root_id(text)
}

/// Parses an ID with the lower length limit for IDs that a client chooses.
pub(super) fn parse_root_id(text: &str) -> Result<InstanceId, Problem> {
    InstanceId::parse_root(text).map_err(|invalid| Problem::new(&codes::ID_INVALID, invalid.to_string()))
}

/// The name of an orchestration, event or version; `field` is what errors call it.
pub(super) fn parse_name(field: &str, text: &str) -> Result<String, Problem> {
    if text.is_empty() || text.len() > limits::NAME_BYTES_MAX || text.chars().any(char::is_control) {
        let detail =
            format!("{field} must be 1 to {} bytes without control characters", limits::NAME_BYTES_MAX);
        return Err(Problem::new(&codes::NAME_INVALID, detail));
    }
    if has_mark(text) {
        return Err(Problem::new(&codes::TEXT_RESERVED, format!("{field} must not contain U+10FFFF")));
    }
    Ok(text.to_owned())
}

/// Checks a payload's size and returns its JSON text verbatim.
pub(super) fn parse_value(field: &str, value: Option<Box<RawValue>>) -> Result<Option<String>, Problem> {
    let Some(value) = value else { return Ok(None) };
    let text = value.get();
    if text.len() > limits::VALUE_BYTES_MAX {
        let detail = format!("{field} has {} bytes; the limit is {}", text.len(), limits::VALUE_BYTES_MAX);
        return Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, detail));
    }
    Ok(Some(text.to_owned()))
}

/// Tags within their bounds.
pub(super) fn parse_tags(tags: BTreeMap<String, String>) -> Result<BTreeMap<String, String>, Problem> {
    if tags.len() > limits::TAGS_MAX {
        let detail = format!("{} tags; an instance has at most {}", tags.len(), limits::TAGS_MAX);
        return Err(Problem::new(&codes::TAGS_INVALID, detail));
    }
    let is_unfit = |text: &str| text.len() > limits::NAME_BYTES_MAX || has_mark(text);
    if let Some((key, _)) =
        tags.iter().find(|(key, value)| key.is_empty() || is_unfit(key) || is_unfit(value))
    {
        let shown: String = key.chars().take(32).collect();
        return Err(Problem::new(
            &codes::TAGS_INVALID,
            format!("tag {shown:?} is empty, too long, or contains U+10FFFF"),
        ));
    }
    Ok(tags)
}

/// Default page size.
const PAGE: usize = 100;

/// Maximum page size.
const PAGE_MAX: usize = 1_000;

/// Validates the requested page size.
pub(crate) fn page_size(limit: Option<usize>) -> Result<usize, Problem> {
    match limit.unwrap_or(PAGE) {
        limit if (1..=PAGE_MAX).contains(&limit) => Ok(limit),
        limit => Err(Problem::new(
            &codes::PARAMETER_INVALID,
            format!("limit must be 1 to {PAGE_MAX}, not {limit}"),
        )),
    }
}
