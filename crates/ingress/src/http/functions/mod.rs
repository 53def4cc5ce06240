//! The HTTP API of Durable Functions: its paths, parameters, payloads, headers and status codes, so
//! that what was written against it works against this server.
//!
//! Not here: our own API, which can do more (`routes`). The two share the node behind them, the
//! checks in front and the problems they answer with; this one turns a problem's status into the
//! one that callers of Durable Functions know (`Refused`).

mod actions;
mod call;
mod entities;
mod history;
mod instances;
pub(super) mod openapi;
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

/// Where the API begins.
pub(super) const BASE: &str = "/runtime/webhooks/durabletask";

/// The routes of the Durable Functions API.
pub(super) static TABLE: LazyLock<RouteTable> = LazyLock::new(|| {
    RouteTable::new([
        actions::routes(),
        entities::routes(),
        instances::routes(),
        openapi::routes(),
        purge::routes(),
        start::routes(),
    ])
});

/// The task hub that a request is about.
pub(super) async fn hub_of(parts: &mut Parts) -> Result<String, Problem> {
    call::Call::from_request_parts(parts, &()).await.map(|call| call.hub()).map_err(|refused| refused.0)
}

/// A problem with the status that this API gives it.
#[derive(Debug)]
struct Refused(Problem);

impl From<Problem> for Refused {
    fn from(problem: Problem) -> Self {
        // Durable Functions knows one status for what cannot be read.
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
        // Its client in Python reads this member of every refusal of a start.
        self.0.with_detail_as("ExceptionMessage")
    }
}
