//! Typed requests that are independent of any transport.

use std::time::Duration;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::WriteQueued;

/// Everything except the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Encodes text as one path segment or query value.
pub fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn encode_query(fields: &Value) -> String {
    let repeated = fields.as_object().into_iter().flatten().flat_map(|(name, value)| {
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        values.iter().map(move |value| (name, value))
    });
    let pairs = repeated.filter_map(|(name, value)| match value {
        Value::Null | Value::Bool(false) => None,
        Value::String(text) => Some(format!("{name}={}", percent_encode(text))),
        other => Some(format!("{name}={}", percent_encode(&other.to_string()))),
    });
    pairs.collect::<Vec<_>>().join("&")
}

/// An HTTP request whose successful response decodes to `T`.
#[derive(Debug, Clone)]
#[must_use = "a request does nothing until it is sent"]
pub struct Request<T> {
    /// HTTP method.
    pub method: Method,
    /// Percent-encoded absolute path.
    pub path: String,
    /// Percent-encoded query without the `?`. May be empty.
    pub query: String,
    /// Headers of the operation. The transport adds `Host`, `Authorization` and `Content-Type`.
    pub headers: Vec<(&'static str, String)>,
    /// Body, to be sent as `application/json`.
    pub body: Option<String>,
    /// Whether it leaves the cluster as it is, so that a lost response means that nothing changed.
    pub is_dry_run: bool,
    /// How long the server may hold it, which the transport adds to its timeout.
    pub wait: Duration,
    decoder: Decoder<T>,
}

/// Decodes the body of a 2xx response. Passing it as a pointer compiles it once, in this crate, for all clients.
pub type Decoder<T> = fn(&[u8]) -> serde_json::Result<T>;

/// An empty body decodes as `()` or `None`.
fn decode<T: DeserializeOwned>(body: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(if body.is_empty() { b"null" } else { body })
}

impl<T> Request<T> {
    /// Omits unset parameters and flags, which an older server would reject if it did not know them.
    pub(crate) fn with_query<Q: Serialize>(self, query: &Q) -> Self {
        let fields = serde_json::to_value(query).expect("query types serialize to JSON");
        Self { query: encode_query(&fields), ..self }
    }

    pub(crate) fn with_body<B: Serialize + ?Sized>(self, body: Option<&B>) -> Self {
        let body = body.map(|body| serde_json::to_string(body).expect("request types serialize to JSON"));
        Self { body, ..self }
    }

    /// The path and query, as they appear in the request line.
    pub fn target(&self) -> String {
        if self.query.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, self.query) }
    }

    /// Makes a write safe to retry: requests with the same key are applied once.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.headers.push(("idempotency-key", key.into()));
        self
    }

    /// Reads from the node's local replica, if it is at most this stale: a duration such as `30s`, or `any`.
    pub fn max_staleness(mut self, age: impl Into<String>) -> Self {
        self.headers.push(("outlast-age-max", age.into()));
        self
    }

    /// Decodes the body of a 2xx response.
    pub fn decode(&self, body: &[u8]) -> serde_json::Result<T> {
        (self.decoder)(body)
    }

    /// Separates the request from its response type, so that a transport need not be generic.
    pub fn split(self) -> (Request<()>, Decoder<T>) {
        let decoder = self.decoder;
        (self.decoded_by(|_| Ok(())), decoder)
    }

    fn decoded_by<U>(self, decoder: Decoder<U>) -> Request<U> {
        let Self { method, path, query, headers, body, is_dry_run, wait, decoder: _ } = self;
        Request { method, path, query, headers, body, is_dry_run, wait, decoder }
    }
}

impl<T: DeserializeOwned> Request<T> {
    pub(crate) fn new(method: Method, path: String, is_dry_run: bool, wait: Duration) -> Self {
        Self {
            method,
            path,
            query: String::new(),
            headers: Vec::new(),
            body: None,
            is_dry_run,
            wait,
            decoder: decode,
        }
    }

    /// If `enabled`, lets the node queue the write when the partition leader is unreachable.
    pub fn or_queue(mut self, enabled: bool) -> Request<MaybeQueued<T>> {
        self.headers.extend(enabled.then(|| ("outlast-when-unreachable", "queue".to_owned())));
        self.decoded_by(decode)
    }
}

/// The response to a write that the node was allowed to queue.
#[derive(Debug, Clone)]
pub enum MaybeQueued<T> {
    /// The node stored the write and will send it later.
    Queued(WriteQueued),
    /// The write is durable.
    Applied(T),
}

// Not `serde(untagged)`, which is unreliable with serde_json's `arbitrary_precision` feature.
impl<'de, T: DeserializeOwned> Deserialize<'de> for MaybeQueued<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let body = Value::deserialize(from)?;
        match body.get("queued") {
            Some(_) => WriteQueued::deserialize(body).map(Self::Queued).map_err(Error::custom),
            None => T::deserialize(body).map(Self::Applied).map_err(Error::custom),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use crate::*;

    #[test]
    fn paths_and_queries_are_encoded_and_unset_parameters_omitted() {
        assert_eq!(show_instance("h", "a/b ü~").target(), "/api/v1/hubs/h/instances/a%2Fb%20%C3%BC~");
        let query = InstanceQuery { prefix: Some("a&b+".to_owned()), limit: Some(5), ..Default::default() };
        assert_eq!(list_instances("h", &query).query, "limit=5&prefix=a%26b%2B");
        let query = InstanceQuery { tag: vec!["a=1,2".to_owned(), "b".to_owned()], ..Default::default() };
        assert_eq!(list_instances("h", &query).query, "tag=a%3D1%2C2&tag=b");
    }

    #[test]
    fn payloads_are_sent_verbatim() {
        let payload = RawValue::from_string(r#"{"b": 1.0, "a": 1e400}"#.to_owned()).unwrap();
        assert_eq!(raise_event("h", "i", "e", Some(&payload)).body.as_deref(), Some(payload.get()));
        assert_eq!(raise_event("h", "i", "e", None).body, None);
    }

    #[test]
    fn queued_applied_and_empty_responses_are_distinguished() {
        let request = suspend_instance("h", "i", &Reason::default()).or_queue(true);
        assert_eq!(request.headers, [("outlast-when-unreachable", "queue".to_owned())]);
        assert!(matches!(request.decode(br#"{"schema":1,"id":"i","queued":7}"#), Ok(MaybeQueued::Queued(_))));
        assert!(matches!(
            request.decode(br#"{"schema":1,"id":"i","changed":true}"#),
            Ok(MaybeQueued::Applied(_))
        ));
        assert!(request.decode(b"").is_err());
        assert!(revoke_credential("c").decode(b"").is_ok());
    }
}
