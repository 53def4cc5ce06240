//! Derives the OpenAPI document of the admin API. Declarations describe the operations, and this module adds what they share.

use api::ProblemBody;
use utoipa::openapi::path::{Parameter, PathItem};
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, SchemaType, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{ContentBuilder, Object, Ref, RefOr, ResponseBuilder, Schema, Server};
use utoipa::{Modify, OpenApi};

use crate::routes;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Outlast",
        version = "1",
        description = "The admin API of Outlast: task hubs, instances and the cluster. Errors are RFC 9457 problems with a stable code.",
        license(name = "Apache-2.0", identifier = "Apache-2.0")
    ),
    components(schemas(ProblemBody, api::FanOut))
)]
struct Api;

fn build() -> utoipa::openapi::OpenApi {
    routes::TABLE.describe(Api::openapi(), &[&Errors, &Bounds, &ForGenerators])
}

/// Adds the problem response to every operation.
pub(crate) struct Errors;

impl Modify for Errors {
    fn modify(&self, openapi: &mut utoipa::openapi::OpenApi) {
        let content = ContentBuilder::new().schema(Some(Ref::from_schema_name("Problem"))).build();
        let problem = ResponseBuilder::new()
            .description("An error")
            .content("application/problem+json", content)
            .build();
        for item in openapi.paths.paths.values_mut() {
            for operation in
                [&mut item.get, &mut item.post, &mut item.put, &mut item.delete].into_iter().flatten()
            {
                for response in operation.responses.responses.values_mut() {
                    if let RefOr::T(response) = response
                        && response.description.is_empty()
                    {
                        // OpenAPI requires a description.
                        response.description = "Success".to_owned();
                    }
                }
                operation.responses.responses.insert("default".to_owned(), RefOr::T(problem.clone()));
            }
        }
    }
}

/// Adds the server URL and security scheme that client generators need.
pub(crate) struct ForGenerators;

impl Modify for ForGenerators {
    fn modify(&self, openapi: &mut utoipa::openapi::OpenApi) {
        openapi.servers = Some(vec![Server::new("/")]);
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        openapi.components.get_or_insert_default().add_security_scheme("token", bearer);
        // Unauthenticated listeners need no token.
        openapi.security =
            Some(vec![SecurityRequirement::new("token", [""; 0]), SecurityRequirement::default()]);
    }
}

/// Adds length and pattern limits to parameters and makes them non-nullable.
pub(crate) struct Bounds;

/// No control characters.
const PRINTABLE: &str = "^[^\\x00-\\x1f\\x7f-\\x9f]+$";

/// Statuses of Durable Functions, separated by commas, or nothing.
const STATUSES: &str = "^((Pending|Running|Completed|Failed|Terminated|Suspended|Canceled|ContinuedAsNew)(,(Pending|Running|Completed|Failed|Terminated|Suspended|Canceled|ContinuedAsNew))*)?$";

/// A date of Durable Functions, with or without time and offset, or nothing.
const DATE: &str = "^((19|20)[0-9]{2}-(0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])(T([01][0-9]|2[0-3])(:[0-5][0-9]){2}(Z|[+-]0[0-9]:00)?)?)?$";

impl Modify for Bounds {
    fn modify(&self, openapi: &mut utoipa::openapi::OpenApi) {
        for (path, item) in &mut openapi.paths.paths {
            for parameter in parameters_of(item) {
                if let Some(RefOr::T(Schema::Object(schema))) = &mut parameter.schema {
                    never_null(schema);
                    bound(path, &parameter.name, schema);
                }
            }
        }
        let components = openapi.components.as_mut().map(|it| &mut it.schemas);
        for schema in components.into_iter().flat_map(|it| it.values_mut()) {
            if let RefOr::T(Schema::Object(object)) = schema
                && let Some(RefOr::T(Schema::Object(tags))) = object.properties.get_mut("tags")
            {
                let key = ObjectBuilder::new().schema_type(Type::String).min_length(Some(1));
                tags.property_names = Some(Box::new(Schema::Object(key.max_length(Some(1_024)).build())));
            }
        }
    }
}

/// The parameters of all operations at a path.
pub(crate) fn parameters_of(path: &mut PathItem) -> impl Iterator<Item = &mut Parameter> {
    let operations = [&mut path.get, &mut path.post, &mut path.put, &mut path.delete];
    let parameters = operations.into_iter().flatten().filter_map(|it| it.parameters.as_mut()).flatten();
    parameters
        .filter_map(|parameter| if let RefOr::T(parameter) = parameter { Some(parameter) } else { None })
}

fn never_null(schema: &mut Object) {
    if let SchemaType::Array(types) = &mut schema.schema_type {
        types.retain(|it| *it != Type::Null);
        if let [one] = types.as_slice() {
            schema.schema_type = SchemaType::Type(one.clone());
        }
    }
}

fn bound(path: &str, name: &str, schema: &mut Object) {
    let name = if path.ends_with("/session/hub") { "hub" } else { name };
    let (shortest, longest, pattern) = match name {
        "hub" | "taskHub" => (1, 64, "^[A-Za-z][A-Za-z0-9_-]*$"),
        // Durable Functions treats an empty value as absent.
        "version" | "op" => (0, 1_024, "^[^\\x00-\\x1f\\x7f-\\x9f]*$"),
        "id" if path.contains("/entities/") => {
            (3, 1_000, "^@[^@\\x00-\\x1f\\x7f-\\x9f]+@[^\\x00-\\x1f\\x7f-\\x9f]*$")
        }
        "service" => (1, 48, "^[A-Za-z][A-Za-z0-9_-]*$"),
        "node" => (1, 64, "^[A-Za-z0-9._-]+$"),
        "id" if path.contains("/singletons/") => (1, 100, PRINTABLE),
        "id" if path.contains("/orchestrators/") => (1, 256, PRINTABLE),
        "id" => (1, 1_000, PRINTABLE),
        "name" if path.ends_with("/resolve") => (1, 1_000, PRINTABLE),
        "name" if path.contains("/schedules/") || path.contains("/credentials/") => {
            (1, 64, "^[A-Za-z0-9._-]+$")
        }
        "name" if path.contains("/dictionaries/") || path.contains("/queues/") => (1, 256, PRINTABLE),
        "key" if path.contains("/dictionaries/") => (1, 1_024, PRINTABLE),
        "partition_key" => (1, 1_000, PRINTABLE),
        // With two `@` they must fit in an ID.
        "name" | "key" if path.ends_with("/entities/{name}/{key}") => {
            (1, 997, "^[^@\\x00-\\x1f\\x7f-\\x9f]+$")
        }
        "runtimeStatus" => (0, 256, STATUSES),
        "createdTimeTo" | "lastOperationTimeFrom" | "lastOperationTimeTo" => (0, 64, DATE),
        "createdTimeFrom" if schema.format.is_none() => (0, 64, DATE),
        "name" | "event" => (1, 1_024, PRINTABLE),
        "number" if path.contains("/drills/") || path.contains("/faults/") => {
            // Generated clients depend on the published format.
            schema.format = Some(SchemaFormat::KnownFormat(KnownFormat::Int32));
            return;
        }
        "top" => {
            // Any number is accepted and then capped.
            schema.format = None;
            return;
        }
        _ => return,
    };
    (schema.min_length, schema.max_length) = (Some(shortest), Some(longest));
    schema.pattern = Some(pattern.to_owned());
}

#[test]
fn the_embedded_document_is_fresh() {
    assert_fresh("v1", &build());
}

pub(crate) fn assert_fresh(api: &str, document: &utoipa::openapi::OpenApi) {
    let text = document.to_pretty_json().expect("the document has only plain values") + "\n";
    runtime::testing::docs::assert_fresh(&format!("docs/reference/openapi-{api}.json"), &text);
}
