//! Sends API requests with the user's credential and a deadline.

use std::time::Duration;

use api::ProblemBody;
use bytes::Bytes;
use http::{HeaderValue, Method, header};
use serde::de::DeserializeOwned;

use crate::Host;

pub(crate) type Problem = Box<ProblemBody>;
pub(crate) type Result<T> = std::result::Result<T, Problem>;

/// A panel whose data takes longer is shown as unknown.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// An error of the explorer itself, in the form of the API's errors.
pub(crate) fn problem(status: u16, title: &str, detail: String, next: &str) -> Problem {
    Box::new(ProblemBody { status, title: title.into(), detail, next: next.into(), ..ProblemBody::default() })
}

pub(crate) fn invalid(detail: String) -> Problem {
    problem(400, "invalid input", detail, "Nothing was changed. Correct the value and try again.")
}

pub(crate) fn not_found(detail: String) -> Problem {
    problem(404, "not found", detail, "Check the address, or choose a page from the menu.")
}

/// An API request without its response type, which keeps the sending code non-generic.
#[derive(Clone)]
pub(crate) struct Call {
    method: Method,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Option<String>,
}

impl<T> From<api::Request<T>> for Call {
    fn from(request: api::Request<T>) -> Self {
        Self {
            target: request.target(),
            method: request.method,
            headers: request.headers,
            body: request.body,
        }
    }
}

impl Call {
    pub(crate) fn header(mut self, name: &'static str, value: Option<String>) -> Self {
        self.headers.extend(value.map(|value| (name, value)));
        self
    }
}

pub(crate) struct Client<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) authorization: Option<HeaderValue>,
}

impl Client<'_> {
    pub(crate) async fn call<T>(&self, request: api::Request<T>) -> Result<T> {
        let (request, decode) = request.split();
        decode(&self.send(request.into()).await?).map_err(|error| unreadable(&error))
    }

    /// Returns the body of a successful response.
    pub(crate) async fn send(&self, call: Call) -> Result<Bytes> {
        let (timeout, next) = if call.method == Method::GET {
            (READ_TIMEOUT, "The node may be overloaded or lack a quorum. See the Recovery page.")
        } else {
            (WRITE_TIMEOUT, "The action may have been applied. Check its result before you repeat it.")
        };
        let mut request = http::Request::builder().method(call.method).uri(call.target);
        for (name, value) in call.headers {
            request = request.header(name, value);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if call.body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(call.body.unwrap_or_default()).map_err(|it| invalid(it.to_string()))?;
        let response = tokio::time::timeout(timeout, self.host.send(request)).await.map_err(|_| {
            problem(504, "request timed out", format!("no response within {} s", timeout.as_secs()), next)
        })?;
        if response.status().is_success() { Ok(response.into_body()) } else { Err(decode(response.body())?) }
    }
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| unreadable(&error))
}

pub(crate) fn unreadable(error: &serde_json::Error) -> Problem {
    problem(502, "unreadable API response", error.to_string(), "Use the command line for this request.")
}
