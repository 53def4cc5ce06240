//! Reads the path, query and body of a request as its operation declares them.

use api::{Declaration, Input as Expected, Operation};
use axum::body::Bytes;
use axum::extract::Request;
use http::request::Parts;
use http::{Method, Uri};
use runtime::observe::codes;
use serde::de::DeserializeOwned;

use crate::body_shape::BodyShape;
use crate::extract::{decode_query, is_json, path_values, read, require_empty_body, take_parameter};
use crate::problem::Problem;

/// A request whose form is valid, but whose query and body are not decoded yet.
pub(super) struct Input {
    pub(super) head: Parts,
    /// The path parameters, in the order of the declaration.
    pub(super) path: Vec<String>,
    body: Option<Bytes>,
    shape: BodyShape,
}

impl Input {
    /// A write refuses a query or body that it would ignore, so that a misplaced `dry_run` never runs for real.
    pub(super) async fn read(declaration: &Declaration, request: Request) -> Result<Self, Problem> {
        let shape = BodyShape::of(&request);
        let (mut head, body) = request.into_parts();
        let is_write = declaration.method != Method::GET;
        if is_write && !declaration.has_query && head.uri.query().is_some_and(|query| !query.is_empty()) {
            return Err(invalid("this operation takes no query"));
        }
        let mut values = path_values(&mut head, &()).await?;
        let path = declaration.parameters.iter().filter_map(|(name, _)| values.remove(*name)).collect();
        let body = match declaration.input {
            Expected::None if is_write => require_empty_body(&head, body).await.map(|()| None)?,
            Expected::None => None,
            expected => check_body(expected, is_json(&head.headers), read(&head, body).await?)?,
        };
        Ok(Self { head, path, body, shape })
    }

    pub(super) fn decode<O: Operation>(&self) -> Result<O, Problem> {
        let query = O::DECLARATION.has_query.then(|| query_of::<O>(&self.head.uri)).transpose()?;
        let body = self.body.as_deref().map(|bytes| self.decode_body(bytes)).transpose()?;
        O::from_parts(&self.path, query, body)
            .ok_or_else(|| invalid("the number in the path must be a non-negative integer within its range"))
    }

    fn decode_body<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Problem> {
        let value = serde_json::from_slice(bytes)
            .map_err(|error| Problem::new(&codes::BODY_INVALID, error.to_string()))?;
        self.shape.check(bytes).map(|()| value)
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(&codes::PARAMETER_INVALID, detail)
}

/// The JSON to decode, if there is any. An empty body needs no content type where it is allowed.
fn check_body(expected: Expected, is_json: bool, bytes: Bytes) -> Result<Option<Bytes>, Problem> {
    const EMPTY_OBJECT: Bytes = Bytes::from_static(b"{}");
    match (expected, bytes.trim_ascii()) {
        (Expected::Payload(_) | Expected::OptionalPayload(_), _) if bytes.is_empty() => Ok(None),
        (Expected::ObjectOrEmpty | Expected::OptionalObject, _) if bytes.is_empty() => Ok(Some(EMPTY_OBJECT)),
        _ if !is_json => Err(Problem::new(&codes::CONTENT_TYPE, "Content-Type must be application/json")),
        (Expected::OptionalObject, b"null") => Ok(Some(EMPTY_OBJECT)),
        // serde would accept it as positional fields.
        (Expected::Object | Expected::ObjectOrEmpty | Expected::OptionalObject, [b'[', ..]) => {
            Err(Problem::new(&codes::BODY_INVALID, "the body must be a JSON object, not an array"))
        }
        _ => Ok(Some(bytes)),
    }
}

fn query_of<O: Operation>(uri: &Uri) -> Result<O::Query, Problem> {
    let Some((name, field)) = O::REPEATED else { return decode_query(uri) };
    // `Query` cannot decode a repeated parameter.
    let (values, rest) = take_parameter(uri, name)?;
    let mut query =
        decode_query(&format!("/?{rest}").parse().map_err(|_| invalid("the query is too long"))?)?;
    *field(&mut query) = values;
    Ok(query)
}
