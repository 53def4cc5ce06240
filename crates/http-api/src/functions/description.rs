//! Serves the checked-in OpenAPI document of the Durable Functions API.

use axum::response::{IntoResponse, Response};
use http::header;

use crate::permits::Need;
use crate::route_table::{Route, declare_routes, route};

/// The OpenAPI document as JSON.
pub(crate) fn document() -> &'static str {
    include_str!("../../openapi-durable-functions.json").trim_end()
}

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        show => Need::Nothing,
    }
}

/// Returns this OpenAPI document.
#[route(
    get, path = "/runtime/webhooks/durabletask/openapi.json",
    tag = "description", operation_id = "openapi",
    responses((status = 200, body = serde_json::Value))
)]
async fn show() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], document()).into_response()
}
