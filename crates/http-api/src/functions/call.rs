//! Parses requests the way Durable Functions clients expect.
//!
//! Parameter names are case-insensitive, and unknown ones are ignored because proxies and SDKs add their own.
//! Invalid values are rejected: Durable Functions ignores a mistyped date, which would make a purge remove
//! too much.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use engine::event::TraceContext;
use engine::id::InstanceId;
use engine::time::Timestamp;
use http::request::Parts;
use http::{HeaderMap, Uri, header};
use ingress::auth::ClientConnection;
use runtime::observe::codes;
use runtime::values::time::Time;
use serde_json::value::RawValue;

use super::payload::quoted;
use super::{Refused, charset};
use crate::App;
use crate::extract::{is_json, parse_id, parse_name, path_values, read};
use crate::problem::Problem;
use crate::server_errors::unavailable;

/// The task hub of a call that names none, as in gRPC.
const HUB: &str = "default";

/// Everything but the body.
#[derive(Debug)]
pub(super) struct Call {
    /// The hub's own name, if the request has it in another letter case.
    respelt_hub: Option<String>,
    path: BTreeMap<String, String>,
    query: Vec<(String, String)>,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    /// Whether the request arrived over TLS.
    is_encrypted: bool,
}

impl FromRequestParts<App> for Call {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Refused> {
        let query = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|error| Problem::new(&codes::PARAMETER_INVALID, error.body_text()))?;
        check_hub(&query.0)?;
        let path = path_values(parts, app).await?;
        let is_encrypted =
            parts.extensions.get::<Arc<ClientConnection>>().is_some_and(|it| it.is_encrypted());
        let mut call = Self {
            respelt_hub: None,
            path,
            query: query.0,
            uri: parts.uri.clone(),
            headers: parts.headers.clone(),
            is_encrypted,
        };
        if let (Some(name), Ok(node)) = (call.get("taskHub"), app.node()) {
            call.respelt_hub = node.hubs().respell(name).await.map_err(unavailable)?;
        }
        Ok(call)
    }
}

/// Rejects a misspelt hub parameter, which would otherwise address an instance with the same ID in `default`.
fn check_hub(query: &[(String, String)]) -> Result<(), Refused> {
    let is_like =
        |name: &str| ["taskhub", "hub"].contains(&name.replace(['_', '-'], "").to_ascii_lowercase().as_str());
    let mut first = None;
    for (name, value) in query.iter().filter(|(name, _)| is_like(name)) {
        if !name.eq_ignore_ascii_case("taskHub") {
            return Err(unreadable("a parameter", name, "taskHub"));
        }
        if value.is_empty() || *first.get_or_insert(value) != value {
            return Err(unreadable(name, value, "a single hub name; omit the parameter to use `default`"));
        }
    }
    Ok(())
}

impl Call {
    /// The request's task hub.
    pub(super) fn hub(&self) -> String {
        self.respelt_hub.as_deref().or(self.get("taskHub")).unwrap_or(HUB).to_owned()
    }

    /// `{id}` of the path.
    pub(super) fn id(&self) -> Result<InstanceId, Refused> {
        Ok(parse_id(self.part("id"))?)
    }

    /// An unvalidated path variable.
    pub(super) fn part(&self, field: &str) -> &str {
        self.path.get(field).map_or("", String::as_str)
    }

    /// A name in the path.
    pub(super) fn name(&self, field: &str) -> Result<String, Refused> {
        Ok(parse_name(field, self.part(field))?)
    }

    /// A parameter, unless it is absent or empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let wanted = |(key, value): &&(String, String)| key.eq_ignore_ascii_case(name) && !value.is_empty();
        self.query.iter().find(wanted).map(|(_, value)| value.as_str())
    }

    /// Rejects empty, conflicting and unknown parameters. Ignoring one would widen a destructive request.
    pub(super) fn has_only(&self, known: &[&str]) -> Result<(), Refused> {
        for (name, value) in &self.query {
            if !known.iter().any(|known| known.eq_ignore_ascii_case(name)) {
                return Err(unreadable("a parameter", name, &format!("one of {}", known.join(", "))));
            }
            if !name.eq_ignore_ascii_case("runtimeStatus") && self.all(name).any(|other| other != value) {
                return Err(unreadable(name, value, "the parameter's only value"));
            }
            if value.split(',').all(|word| word.trim().is_empty())
                && !["code", "connection"].contains(&name.as_str())
            {
                return Err(unreadable(name, value, "a valid value; omit the parameter to match all"));
            }
        }
        Ok(())
    }

    /// All values of a parameter.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = move |(key, _): &&(String, String)| key.eq_ignore_ascii_case(name);
        self.query.iter().filter(named).map(|(_, value)| value.as_str())
    }

    /// `true` or `false`.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Refused> {
        match self.get(name) {
            None => Ok(None),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(Some(true)),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(Some(false)),
            Some(text) => Err(unreadable(name, text, "true or false")),
        }
    }

    /// A date, with or without time and offset; UTC where none is given.
    pub(super) fn time(&self, name: &str) -> Result<Option<Timestamp>, Refused> {
        let Some(text) = self.get(name) else { return Ok(None) };
        // Python writes the year of `datetime.min` as `1`.
        let is_short = |(year, rest): &(&str, &str)| (1..4).contains(&year.len()) && rest.contains('T');
        let padded = text.split_once('-').filter(is_short).map(|(year, rest)| format!("{year:0>4}-{rest}"));
        let date = padded.as_deref().unwrap_or(text);
        match Time::parse(date).map(Time::absolute) {
            Ok(Some(at)) => Ok(Some(at)),
            Err(why) if why.contains("ambiguous") => {
                Err(unreadable(name, text, &format!("a date; it {why}")))
            }
            Ok(None) | Err(_) => Err(unreadable(name, text, "a date")),
        }
    }

    /// The `reason` parameter. A long one is shortened, because the engine copies it with each event or child.
    pub(super) fn reason(&self) -> Option<String> {
        let reason = ingress::as_reason(self.get("reason")?.to_owned());
        Some(ingress::excerpt::excerpt(reason, engine::limits::NAME_BYTES_MAX))
    }

    /// The W3C trace this call belongs to.
    pub(super) fn trace(&self) -> Option<TraceContext> {
        let text = |name: &str| self.headers.get(name)?.to_str().ok().map(str::to_owned);
        let trace_parent = text("traceparent").filter(|parent| parent.len() == 55)?;
        let span_id = trace_parent.get(36..52)?.to_owned();
        Some(TraceContext {
            trace_parent,
            span_id,
            trace_state: text("tracestate").filter(|it| it.len() <= 512),
        })
    }

    /// Scheme and authority under which the caller reaches this server.
    pub(super) fn origin(&self) -> String {
        let header = |name: header::HeaderName| self.headers.get(name).and_then(|value| value.to_str().ok());
        let secure = header(header::HeaderName::from_static("x-forwarded-proto")) == Some("https");
        let scheme = if secure || self.is_encrypted { "https" } else { "http" };
        format!("{scheme}://{}", header(header::HOST).unwrap_or("localhost"))
    }
}

/// The error for an invalid parameter value.
pub(super) fn unreadable(name: &str, text: &str, wanted: &str) -> Refused {
    let shown: String = text.chars().take(64).collect();
    Problem::new(&codes::PARAMETER_INVALID, format!("{name}: {shown:?} is not {wanted}")).into()
}

/// A request body, and whether its content type is JSON.
#[derive(Debug)]
pub(super) struct Content {
    is_json: bool,
    bytes: Bytes,
}

impl<S: Send + Sync> FromRequest<S> for Content {
    type Rejection = Refused;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self, Refused> {
        let is_json = is_json(request.headers());
        let declared = charset::declared(request.headers());
        let (head, body) = request.into_parts();
        Ok(Self { is_json, bytes: charset::to_utf8(read(&head, body).await?, &declared) })
    }
}

impl Content {
    /// Parses JSON regardless of content type. An empty body is `None`.
    pub(super) fn value(&self) -> Result<Option<Box<RawValue>>, Refused> {
        if self.bytes.is_empty() { Ok(None) } else { self.json().map(Some) }
    }

    /// Parses a JSON body, or wraps any other as a JSON string. An empty body is `None`.
    pub(super) fn json_or_text(&self) -> Result<Option<Box<RawValue>>, Refused> {
        if self.is_json || self.bytes.is_empty() {
            return self.value();
        }
        let text = std::str::from_utf8(&self.bytes)
            .map_err(|error| Problem::new(&codes::BODY_INVALID, error.to_string()))?;
        let quoted = RawValue::from_string(quoted(text)).expect("a quoted text is JSON");
        Ok(Some(quoted))
    }

    /// Parses JSON and requires its content type.
    pub(super) fn json_only(&self) -> Result<Box<RawValue>, Refused> {
        if !self.is_json {
            let detail = "Content-Type must be application/json";
            return Err(Problem::new(&codes::CONTENT_TYPE, detail).into());
        }
        self.json()
    }

    fn json(&self) -> Result<Box<RawValue>, Refused> {
        serde_json::from_slice(&self.bytes)
            .map_err(|error| Problem::new(&codes::BODY_INVALID, error.to_string()).into())
    }
}
