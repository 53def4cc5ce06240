//! Turns a handler's result into an HTTP response.

use api::Declaration;
use axum::Json;
use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};
use serde::Serialize;

/// A response that needs more than the operation's usual status. Other handlers return the body alone.
#[derive(Debug)]
pub(crate) struct Success<T> {
    body: T,
    status: Option<StatusCode>,
    location: Option<String>,
}

impl<T> From<T> for Success<T> {
    fn from(body: T) -> Self {
        Self { body, status: None, location: None }
    }
}

impl<T: Serialize> Success<T> {
    /// Responds with another of the declared statuses.
    pub(crate) fn with_status(status: StatusCode, body: T) -> Self {
        Self { status: Some(status), ..body.into() }
    }

    /// Names the URL of what was created.
    pub(crate) fn at(location: String, body: T) -> Self {
        Self { location: Some(location), ..body.into() }
    }

    pub(super) fn into_response(self, declaration: &Declaration) -> Response {
        let usual = || declaration.statuses.first().and_then(|(status, _)| (*status).try_into().ok());
        let status = self.status.or_else(usual).unwrap_or(StatusCode::OK);
        if status == StatusCode::NO_CONTENT {
            return status.into_response();
        }
        (status, self.location.map(|url| [(header::LOCATION, url)]), Json(self.body)).into_response()
    }
}
