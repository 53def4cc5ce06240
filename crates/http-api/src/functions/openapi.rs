//! Derives the OpenAPI document of the Durable Functions API, and describes its shared parameters.

use api::ProblemBody;
use utoipa::openapi::schema::{AnyOfBuilder, ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, Modify, OpenApi};

use crate::openapi::derive::{Bounds, Errors, ForGenerators, assert_fresh, parameters_of};

/// Parameters of every operation.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Addressing {
    /// Task hub name. Defaults to `default`.
    task_hub: Option<String>,
    /// Ignored, except that it is copied into returned URLs.
    connection: Option<String>,
    /// Copied into returned URLs, for proxies that require it.
    code: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Starting {
    /// The orchestration's version.
    #[param(max_length = 1024)]
    version: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Waiting {
    /// Seconds to wait for completion; fractions are allowed. By default the request does not wait.
    #[param(pattern = r"^([0-9]{1,6}(\.[0-9]{1,3})?)?$")]
    timeout: Option<String>,
    /// Accepted and ignored, because the server does not poll.
    polling_interval: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Showing {
    /// Include the input. Defaults to true.
    show_input: Option<bool>,
    /// Include the history. Defaults to false.
    show_history: Option<bool>,
    /// Include results in the history. Defaults to false.
    show_history_output: Option<bool>,
    /// Return status 500 for a failed instance.
    return_internal_server_error_on_failure: Option<bool>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Filtering {
    /// Created at or after this date. Time and offset are optional.
    created_time_from: Option<String>,
    /// Created at or before this date.
    created_time_to: Option<String>,
    /// Statuses, separated by commas.
    #[param(example = "Completed,Failed")]
    runtime_status: Option<String>,
    /// Instance ID prefix.
    instance_id_prefix: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Purging {
    /// Created at or after this date. Time and offset are optional.
    #[param(format = DateTime)]
    created_time_from: String,
    /// Created at or before this date.
    created_time_to: Option<String>,
    /// Statuses, separated by commas.
    #[param(example = "Completed,Failed")]
    runtime_status: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Paging {
    /// Include the input. Defaults to true.
    show_input: Option<bool>,
    /// Page size. Defaults to 100 and is capped at 1,000.
    #[param(minimum = 1)]
    top: Option<u64>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Continuation {
    /// The token returned with the previous page.
    #[param(rename = "x-ms-continuation-token")]
    token: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Why {
    /// Recorded in the history.
    reason: Option<String>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Terminating {
    /// Also terminate all descendants. Defaults to false.
    recursive: Option<bool>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Restarting {
    /// Restart under a generated ID. Defaults to true.
    restart_with_new_instance_id: Option<bool>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query, rename_all = "camelCase")]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Entities {
    /// Include entity states. Defaults to false.
    fetch_state: Option<bool>,
    /// Modified at or after this date. Time and offset are optional.
    last_operation_time_from: Option<String>,
    /// Modified at or before this date.
    last_operation_time_to: Option<String>,
    /// Page size. Defaults to 100 and is capped at 1,000.
    #[param(minimum = 1)]
    top: Option<u64>,
}

#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "describes parameters; `call` reads them")]
pub(super) struct Operation {
    /// Operation name. Defaults to the empty string.
    #[param(max_length = 1024)]
    op: Option<String>,
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Outlast: HTTP API of Durable Functions",
        version = "1",
        description = "Paths, payloads and status codes of Durable Functions. Errors are RFC 9457 problems with a stable code.",
        license(name = "Apache-2.0", identifier = "Apache-2.0")
    ),
    components(schemas(ProblemBody))
)]
struct Api;

fn build() -> utoipa::openapi::OpenApi {
    super::TABLE.describe(Api::openapi(), &[&Errors, &Bounds, &EmptyIsAbsent, &ForGenerators])
}

/// Allows empty flags and numbers, which count as absent. String patterns already allow this.
struct EmptyIsAbsent;

impl Modify for EmptyIsAbsent {
    fn modify(&self, openapi: &mut utoipa::openapi::OpenApi) {
        for parameter in openapi.paths.paths.values_mut().flat_map(parameters_of) {
            if let Some(RefOr::T(Schema::Object(given))) = &parameter.schema
                && given.schema_type != Type::String.into()
            {
                let empty = ObjectBuilder::new().schema_type(Type::String).enum_values(Some([""]));
                parameter.schema = Some(AnyOfBuilder::new().item(given.clone()).item(empty).into());
            }
        }
    }
}

#[test]
fn the_embedded_document_is_fresh() {
    assert_fresh("durable-functions", &build());
}
