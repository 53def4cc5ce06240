//! Handlers for instance status and lists.
//!
//! 202 means the instance has not finished. Clients poll `Location` until the status changes.

use api::{Need, Status};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::time::Timestamp;
use http::{HeaderName, HeaderValue, StatusCode, header};
use runtime::auth::Action;
use runtime::observe::codes;

use super::call::{Call, unreadable};
use super::payload::{InstanceStatus, runtime_status};
use super::{Refused, history};
use crate::instance_filter::{Filter, StatusFilter};
use crate::problem::Problem;
use crate::route_table::endpoints;
use crate::routes::instances::not_found;
use crate::server_errors::unavailable;
use crate::{App, cursor};

/// Carries the cursor in requests and responses.
pub(super) const CONTINUATION: HeaderName = HeaderName::from_static("x-ms-continuation-token");
/// Default page size.
const PAGE: usize = 100;
const PAGE_MAX: usize = 1_000;
/// `Retry-After` of a status response, in seconds.
const STATUS_RETRY: &str = "5";
/// Attempts to read status and history from the same execution.
const READS_MAX: usize = 5;

endpoints! {
    /// Returns an instance's status: 202 until it finishes, then 200.
    show = get "/runtime/webhooks/durabletask/instances/{id}" {
        need: Need::Hub(Action::Read),
        tag = "instances", operation_id = "status",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Showing),
        responses((status = 200, body = InstanceStatus), (status = 202, body = InstanceStatus, description = "The instance has not finished"), (status = 500, body = InstanceStatus, description = "The instance failed and `returnInternalServerErrorOnFailure` is true")),
    }

    /// Lists instances. Send `x-ms-continuation-token` back unchanged for the next page.
    list = get "/runtime/webhooks/durabletask/instances" {
        need: Need::Hub(Action::Read),
        tag = "instances", operation_id = "list",
        params(super::openapi::Addressing, super::openapi::Filtering, super::openapi::Paging, super::openapi::Continuation),
        responses((status = 200, body = Vec<InstanceStatus>, headers(("x-ms-continuation-token" = String, description = "Token for the next page; absent on the last page")))),
    }
}

async fn show(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    let (hub, id) = (call.hub(), call.id()?);
    let input = call.flag("showInput")?.unwrap_or(true);
    let input_bytes = if input { history::BYTES_MAX } else { 0 };
    let wants_history = call.flag("showHistory")?.unwrap_or(false);
    let results = call.flag("showHistoryOutput")?.unwrap_or(false);
    let failures = call.flag("returnInternalServerErrorOnFailure")?.unwrap_or(false);
    for _ in 0..READS_MAX {
        let found = app.api.instance(hub.clone(), id.clone()).await?.ok_or_else(|| not_found(&id))?;
        let history = if wants_history && found.status != Status::Pending {
            let (bulk, read) = (
                app.hub(&hub).await?.bulk().clone(),
                history::read(&app, (&hub, &id), &found, results, input_bytes),
            );
            let Some(items) = bulk.run(read).await.map_err(unavailable)?? else { continue };
            Some(items)
        } else {
            None
        };
        let status = match found.status {
            Status::Pending | Status::Running | Status::Suspended => StatusCode::ACCEPTED,
            Status::Failed if failures => StatusCode::INTERNAL_SERVER_ERROR,
            Status::Completed | Status::Failed | Status::Terminated => StatusCode::OK,
        };
        return Ok(answered(&call, status, InstanceStatus::of(found, input, history)));
    }
    Err(Problem::new(
        &codes::UNAVAILABLE,
        "the instance started a new execution during every attempt to read it",
    )
    .into())
}

fn answered(call: &Call, status: StatusCode, body: InstanceStatus) -> Response {
    let mut response = (status, JsonBody(body)).into_response();
    if status == StatusCode::ACCEPTED {
        let place = format!("{}{}", call.origin(), call.uri);
        if let Ok(place) = HeaderValue::from_str(&place) {
            response.headers_mut().insert(header::LOCATION, place);
        }
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static(STATUS_RETRY));
    }
    response
}

async fn list(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    let hub = call.hub();
    let input = call.flag("showInput")?.unwrap_or(true);
    let limit = page_size(&call)?;
    let Some(filter) = filter(&call)? else {
        return Ok(JsonBody(Vec::<InstanceStatus>::new()).into_response());
    };
    let name = cursor::list(&app, &hub, format!("functions instances of {hub}: {filter:?}")).await;
    let token = call.headers.get(CONTINUATION).and_then(|token| token.to_str().ok()).unwrap_or("");
    let after = if token.is_empty() { None } else { Some(cursor::read(&name, token)?) };
    let page = app.api.instances(hub, filter, after, limit).await?;
    let shown: Vec<InstanceStatus> =
        page.instances.into_iter().map(|instance| InstanceStatus::of(instance, input, None)).collect();
    let mut response = JsonBody(shown).into_response();
    if let Some(place) = page.next {
        let token = HeaderValue::from_str(&cursor::write(&name, &place)).expect("a cursor is hex");
        response.headers_mut().insert(CONTINUATION, token);
    }
    Ok(response)
}

/// Validates the requested page size.
pub(super) fn page_size(call: &Call) -> Result<usize, Refused> {
    let Some(text) = call.get("top") else { return Ok(PAGE) };
    let size = text.parse().ok().filter(|size: &usize| *size > 0);
    size.map(|size| size.min(PAGE_MAX)).ok_or_else(|| unreadable("top", text, "a positive integer"))
}

/// Converts an inclusive upper bound to an exclusive one.
pub(super) fn just_after(to: Timestamp) -> Timestamp {
    to.plus(std::time::Duration::from_nanos(1))
}

/// Parses the filter. `None` if it selects only statuses that Outlast never uses.
pub(super) fn filter(call: &Call) -> Result<Option<Filter>, Refused> {
    let mut statuses = Vec::new();
    let mut is_asked = false;
    for word in call.all("runtimeStatus").flat_map(|text| text.split(',')).map(str::trim) {
        if word.is_empty() {
            continue;
        }
        is_asked = true;
        let known = Status::ALL.into_iter().find(|status| runtime_status(*status).eq_ignore_ascii_case(word));
        let is_elsewhere =
            ["ContinuedAsNew", "Canceled"].iter().any(|other| other.eq_ignore_ascii_case(word));
        match known {
            Some(status) => statuses.push(StatusFilter::Of(status)),
            None if is_elsewhere => {}
            None => return Err(unreadable("runtimeStatus", word, "a runtime status")),
        }
    }
    if is_asked && statuses.is_empty() {
        return Ok(None);
    }
    Ok(Some(Filter {
        statuses,
        prefix: call.get("instanceIdPrefix").unwrap_or("").to_owned(),
        created_from: call.time("createdTimeFrom")?,
        // This API's upper bound is inclusive.
        created_before: call.time("createdTimeTo")?.map(just_after),
        values: true,
        ..Filter::default()
    }))
}
