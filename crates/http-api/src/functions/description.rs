//! Serves the checked-in OpenAPI document of the Durable Functions API.

use api::Need;
use axum::response::{IntoResponse, Response};
use http::header;

use crate::route_table::endpoints;

/// The OpenAPI document as JSON.
pub(crate) fn document() -> &'static str {
    include_str!("../../openapi-durable-functions.json").trim_end()
}

endpoints! {
    /// Returns this OpenAPI document.
    show = get "/runtime/webhooks/durabletask/openapi.json" {
        need: Need::Nothing,
        tag = "description", operation_id = "openapi",
        responses((status = 200, body = serde_json::Value)),
    }
}

async fn show() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], document()).into_response()
}
