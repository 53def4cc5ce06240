//! Extracts and validates paths, queries, bodies and headers.
//!
//! Malformed input is rejected here, so handlers need no further syntax checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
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

use super::admission::BodyReader;
use super::body_shape::BodyShape;
use super::problem::Problem;

/// `{hub}` of a path, not validated.
#[derive(Debug)]
pub(super) struct HubPath(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for HubPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let mut values = path_values(parts, state).await?;
        Ok(Self(values.remove("hub").unwrap_or_default()))
    }
}

/// `{hub}` and `{id}` of a path.
#[derive(Debug)]
pub(super) struct InstancePath {
    pub(super) hub: String,
    pub(super) id: InstanceId,
}

impl<S: Send + Sync> FromRequestParts<S> for InstancePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let mut values = path_values(parts, state).await?;
        let id = parse_id(&values.remove("id").unwrap_or_default())?;
        Ok(Self { hub: values.remove("hub").unwrap_or_default(), id })
    }
}

/// `{name}` of a path.
#[derive(Debug)]
pub(super) struct NamePath(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for NamePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let mut values = path_values(parts, state).await?;
        parse_name("name", &values.remove("name").unwrap_or_default()).map(Self)
    }
}

/// `{number}` of a path.
#[derive(Debug)]
pub(super) struct NumberPath(pub(super) u64);

impl<S: Send + Sync> FromRequestParts<S> for NumberPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let number = path_values(parts, state).await?.remove("number").unwrap_or_default().parse();
        number.map(Self).map_err(|_| {
            Problem::new(&codes::PARAMETER_INVALID, "the number in the path must be a non-negative integer")
        })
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

/// Query parameters; unknown ones are refused by the types used here.
#[derive(Debug)]
pub(super) struct Params<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Params<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let query = Query::from_request_parts(parts, state).await;
        query
            .map(|Query(values)| Self(values))
            .map_err(|rejection| Problem::new(&codes::PARAMETER_INVALID, rejection.body_text()))
    }
}

/// Splits a query into the decoded values of one parameter and the encoded rest.
pub(super) fn take_parameter(uri: &http::Uri, name: &str) -> Result<(Vec<String>, String), Problem> {
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|rejection| Problem::new(&codes::PARAMETER_INVALID, rejection.body_text()))?;
    let (taken, rest): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|(key, _)| key == name);
    let rest = rest
        .iter()
        .map(|(key, value)| format!("{}={}", api::percent_encode(key), api::percent_encode(value)));
    Ok((taken.into_iter().map(|(_, value)| value).collect(), Vec::from_iter(rest).join("&")))
}

/// A JSON body.
#[derive(Debug)]
pub(super) struct Json<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = Problem;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self, Problem> {
        let shape = BodyShape::of(&request);
        let Sent { is_json, bytes } = Sent::read(request).await?;
        if !is_json {
            return Err(not_json());
        }
        decode(&bytes, &shape).map(Self)
    }
}

/// An optional JSON body. An empty body needs no content type.
#[derive(Debug)]
pub(super) struct OptionalJson<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned + Default> FromRequest<S> for OptionalJson<T> {
    type Rejection = Problem;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self, Problem> {
        let shape = BodyShape::of(&request);
        let Sent { is_json, bytes } = Sent::read(request).await?;
        match (bytes.is_empty(), is_json) {
            (true, _) => Ok(Self(T::default())),
            (false, true) => decode(&bytes, &shape).map(Self),
            (false, false) => Err(not_json()),
        }
    }
}

/// Reads a body within its size, time and memory limits, then checks that the caller's credential is still valid.
pub(super) async fn read(request: Request<Body>) -> Result<Bytes, Problem> {
    // Bodies are never decompressed, so a small one cannot expand.
    if request.headers().get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        return Err(Problem::new(&codes::CONTENT_TYPE, "compressed bodies are not supported"));
    }
    let credentials = request
        .extensions()
        .get::<Arc<ClientConnection>>()
        .map(|it| (Arc::clone(it), request.headers().clone()));
    let reader = request.extensions().get::<Arc<BodyReader>>().cloned();
    let reader = reader.ok_or_else(|| Problem::new(&codes::INTERNAL, "the route has no memory budget"))?;
    let read = reader.read(request.into_body()).await;
    if let Some((client, headers)) = credentials {
        client.recheck(&headers).map_err(super::permits::auth_problem)?;
    }
    read
}

/// Whether the content type is JSON.
pub(super) fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let essence = kind.split(';').next().unwrap_or("").trim().to_ascii_lowercase();
    essence == "application/json" || (essence.starts_with("application/") && essence.ends_with("+json"))
}

/// An optional body of arbitrary JSON, kept verbatim.
#[derive(Debug)]
pub(super) struct AnyJson(pub(super) Option<Box<RawValue>>);

impl<S: Send + Sync> FromRequest<S> for AnyJson {
    type Rejection = Problem;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self, Problem> {
        let Sent { is_json, bytes } = Sent::read(request).await?;
        match (bytes.is_empty(), is_json) {
            (true, _) => Ok(Self(None)),
            (false, true) => read_json(&bytes).map(Some).map(Self),
            (false, false) => Err(not_json()),
        }
    }
}

struct Sent {
    is_json: bool,
    bytes: Bytes,
}

impl Sent {
    async fn read(request: Request<Body>) -> Result<Self, Problem> {
        let is_json = is_json(request.headers());
        Ok(Self { is_json, bytes: read(request).await? })
    }
}

fn not_json() -> Problem {
    Problem::new(&codes::CONTENT_TYPE, "Content-Type must be application/json")
}

/// Decodes an object. Rejects an array, which serde would accept as positional fields.
fn decode<T: DeserializeOwned>(bytes: &[u8], shape: &BodyShape) -> Result<T, Problem> {
    if bytes.trim_ascii_start().first() == Some(&b'[') {
        return Err(Problem::new(&codes::BODY_INVALID, "the body must be a JSON object, not an array"));
    }
    let value = read_json(bytes)?;
    shape.check(bytes).map(|()| value)
}

fn read_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(bytes).map_err(|error| Problem::new(&codes::BODY_INVALID, error.to_string()))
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

impl<S: Send + Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Problem> {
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
