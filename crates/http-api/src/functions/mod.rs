//! The Durable Functions HTTP API, with its paths, payloads, headers and status codes.
//!
//! It shares the node, middleware and problems of the admin API. `Refused` maps a problem to the status
//! that Durable Functions clients expect.

mod actions;
mod call;
mod charset;
pub(super) mod description;
mod entities;
mod history;
mod instances;
#[cfg(test)]
mod openapi;
mod payload;
mod purge;
pub(super) mod spelling;
mod start;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use axum::extract::FromRequestParts as _;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;

use super::problem::Problem;
use super::route_table::RouteTable;

/// Path prefix of the API.
pub(super) const BASE: &str = "/runtime/webhooks/durabletask";

/// The routes of the Durable Functions API.
pub(super) static TABLE: LazyLock<RouteTable> = LazyLock::new(|| {
    RouteTable::new([
        actions::endpoints(),
        entities::endpoints(),
        instances::endpoints(),
        description::endpoints(),
        purge::endpoints(),
        start::endpoints(),
    ])
});

/// The task hub that a request is about.
pub(super) async fn hub_of(parts: &mut Parts, app: &super::App) -> Result<String, Problem> {
    call::Call::from_request_parts(parts, app).await.map(|call| call.hub()).map_err(|refused| refused.0)
}

/// A problem with the status that this API gives it.
#[derive(Debug)]
pub(super) struct Refused(Problem);

impl From<Problem> for Refused {
    fn from(problem: Problem) -> Self {
        // Durable Functions returns 400 for all malformed input.
        Self(match problem.status() {
            StatusCode::UNPROCESSABLE_ENTITY | StatusCode::UNSUPPORTED_MEDIA_TYPE => {
                problem.answered_with(StatusCode::BAD_REQUEST)
            }
            _ => problem,
        })
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        // The Python client reads this field whenever a start fails.
        self.0.with_detail_as("ExceptionMessage")
    }
}
