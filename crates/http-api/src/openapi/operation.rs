//! Derives the OpenAPI entry of an admin operation from its declaration. Only tests compile it.

use api::{Declaration, Header, Input, ParameterKind, Schemas, WriteQueued};
use serde_json::Value;
use utoipa::openapi::path::{OperationBuilder, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::{RequestBody, RequestBodyBuilder};
use utoipa::openapi::schema::{ObjectBuilder, OneOfBuilder, Type};
use utoipa::openapi::{Content, OpenApi, Ref, RefOr, Required, Response, ResponseBuilder, Schema};
use utoipa::{PartialSchema as _, ToSchema as _};

const JSON: &str = "application/json";

/// Adds the operation and its schemas to `document`.
pub(crate) fn describe(document: &mut OpenApi, declaration: &Declaration, schemas: Schemas) {
    let doc = Vec::from_iter(declaration.doc.iter().map(|line| line.trim())).join("\n");
    let (summary, description) = doc.split_once("\n\n").map_or((&*doc, None), |it| (it.0, Some(it.1)));
    let (initial, rest) = declaration.name.split_at(1);
    let path = declaration.parameters.iter().map(|(name, kind)| path_parameter(name, *kind));
    let parameters = path.chain(schemas.query).chain(declaration.headers.iter().map(|it| header(*it)));
    let mut entry = parameters
        .fold(OperationBuilder::new(), OperationBuilder::parameter)
        .tag(declaration.tag)
        .summary(Some(summary))
        .description(description)
        .operation_id(Some(declaration.id.map_or_else(|| initial.to_lowercase() + rest, str::to_owned)))
        .request_body(request_body(declaration.input, schemas.body.as_deref()));
    for (status, description) in declaration.statuses {
        let name = schemas.response.as_deref().filter(|_| *status != 204);
        entry = entry.response(status.to_string(), response(description, name));
    }
    let components = &mut document.components.get_or_insert_default().schemas;
    components.extend(schemas.components);
    if declaration.headers.contains(&Header::WhenUnreachable) {
        entry = entry.response("202", response("", Some(&WriteQueued::name())));
        components.insert(WriteQueued::name().into_owned(), WriteQueued::schema());
    }
    let method = serde_json::from_value(declaration.method.to_lowercase().into()).expect("a standard method");
    document.paths.add_path_operation(declaration.path, vec![method], entry);
}

fn path_parameter(name: &str, kind: ParameterKind) -> Parameter {
    let schema = match kind {
        ParameterKind::Text => String::schema(),
        ParameterKind::U32 => u32::schema(),
        ParameterKind::U64 => u64::schema(),
    };
    let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path);
    parameter.required(Required::True).schema(Some(schema)).build()
}

fn header(header: Header) -> Parameter {
    let text = |pattern| ObjectBuilder::new().schema_type(Type::String).pattern(Some(pattern));
    let (name, description, schema) = match header {
        Header::IdempotencyKey => (
            "Idempotency-Key",
            "Requests with the same key are applied once. Keys are remembered for 10 minutes.",
            text("^[!-~]([ -~]*[!-~])?$").min_length(Some(1)).max_length(Some(128)),
        ),
        Header::WhenUnreachable => (
            "Outlast-When-Unreachable",
            "With `queue`, if the partition leader is unreachable, the node stores the write, returns 202 and sends\n\
             it later. An `Idempotency-Key` is remembered for ten minutes, so a write queued for longer is applied\n\
             twice if another attempt bypassed this node's queue.",
            text("^queue$"),
        ),
        Header::AgeMax => (
            "Outlast-Age-Max",
            "Read from the node's local replica without contacting the leader. The value is the maximum staleness,\n\
             such as `30s`, or `any`. The response reports the actual staleness in `as_of`.",
            text("^(any|[0-9]{1,5}([0-9]?(ms|s)?|[.][0-9]{1,3}s?))$"),
        ),
    };
    let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Header);
    let example = (header == Header::AgeMax).then(|| "30s".into());
    parameter.description(Some(description)).schema(Some(schema)).example(example).build()
}

fn request_body(input: Input, name: Option<&str>) -> Option<RequestBody> {
    let object = || Ref::from_schema_name(name.expect("the declaration names a body"));
    let (schema, description): (RefOr<Schema>, _) = match input {
        Input::None => return None,
        Input::Object | Input::ObjectOrEmpty => (object().into(), None),
        Input::OptionalObject => (
            OneOfBuilder::new().item(object()).item(ObjectBuilder::new().schema_type(Type::Null)).into(),
            None,
        ),
        Input::Payload(description) | Input::OptionalPayload(description) => {
            (Value::schema(), Some(description))
        }
    };
    let is_required = !matches!(input, Input::OptionalObject | Input::OptionalPayload(_));
    let body = RequestBodyBuilder::new().description(description).content(JSON, Content::new(Some(schema)));
    Some(body.required(is_required.then_some(Required::True)).build())
}

fn response(description: &str, name: Option<&str>) -> Response {
    let content = name.map(|name| Content::new(Some(Ref::from_schema_name(name))));
    content
        .into_iter()
        .fold(ResponseBuilder::new().description(description), |it, json| it.content(JSON, json))
        .build()
}
