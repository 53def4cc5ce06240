//! Handlers for entities.
//!
//! `$` in a path stands for the empty key. Only entities with state are visible.

use api::{Entity, Need};
use axum::Json as JsonBody;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use engine::id::EntityId;
use engine::partition::effect::Reply;
use engine::partition::view::{EntitiesFilter, EntitiesKind};
use http::{HeaderValue, StatusCode};
use node::lists::States;
use runtime::auth::Action;
use serde::Serialize;
use serde_json::value::RawValue;

use super::Refused;
use super::call::{Call, Content};
use super::instances::{CONTINUATION, just_after, page_size};
use crate::entities::routes::{parse_entity, refused_of, signal_command};
use crate::entities::{EntityFilter, not_found};
use crate::extract::{parse_name, parse_value};
use crate::route_table::endpoints;
use crate::{App, cursor};

/// The operation of a `DELETE`.
const DELETE: &str = "delete";

/// An entry of an entity list.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct EntityStatus {
    entity_id: EntityName,
    last_operation_time: String,
    /// The state, if `fetchState` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<serde_json::Value>))]
    state: Option<Box<RawValue>>,
}

/// The name and key of an entity.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct EntityName {
    name: String,
    key: String,
}

impl EntityStatus {
    fn of(entity: Entity) -> Self {
        Self {
            entity_id: EntityName { name: entity.name, key: entity.key },
            last_operation_time: entity.modified_at,
            state: entity.state,
        }
    }
}

endpoints! {
    /// Lists entities.
    list = get "/runtime/webhooks/durabletask/entities" {
        need: Need::Hub(Action::Read),
        tag = "entities", operation_id = "listEntities",
        params(super::openapi::Addressing, super::openapi::Entities, super::openapi::Continuation),
        responses((status = 200, body = Vec<EntityStatus>, headers(("x-ms-continuation-token" = String, description = "Token for the next page; absent on the last page")))),
    }

    /// Lists entities with the given name.
    list_named = get "/runtime/webhooks/durabletask/entities/{name}" {
        need: Need::Hub(Action::Read),
        tag = "entities", operation_id = "listEntitiesNamed",
        params(("name" = String, Path), super::openapi::Addressing, super::openapi::Entities, super::openapi::Continuation),
        responses((status = 200, body = Vec<EntityStatus>, headers(("x-ms-continuation-token" = String, description = "Token for the next page; absent on the last page")))),
    }

    /// Returns an entity's state.
    show = get "/runtime/webhooks/durabletask/entities/{name}/{key}" {
        need: Need::Hub(Action::Read),
        tag = "entities", operation_id = "showEntity",
        params(("name" = String, Path), ("key" = String, Path), super::openapi::Addressing),
        responses((status = 200, body = serde_json::Value)),
    }

    /// Signals an entity. A body without a JSON content type is passed as a string.
    signal = post "/runtime/webhooks/durabletask/entities/{name}/{key}" {
        need: Need::Hub(Action::Write),
        tag = "entities", operation_id = "signalEntity",
        params(("name" = String, Path), ("key" = String, Path), super::openapi::Addressing, super::openapi::Operation),
        request_body(content = Option<serde_json::Value>),
        responses((status = 202, description = "The signal is durable")),
    }

    /// Signals an entity to delete itself.
    delete = delete "/runtime/webhooks/durabletask/entities/{name}/{key}" {
        need: Need::Hub(Action::Write),
        tag = "entities", operation_id = "deleteEntity",
        params(("name" = String, Path), ("key" = String, Path), super::openapi::Addressing),
        responses((status = 202, description = "The signal is durable")),
    }
}

async fn list(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    listed(&app, &call, "@".to_owned()).await
}

async fn list_named(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    let any = parse_entity(&format!("@{}@", call.name("name")?))?;
    listed(&app, &call, any.as_str().to_owned()).await
}

async fn listed(app: &App, call: &Call, prefix: String) -> Result<Response, Refused> {
    let hub = call.hub();
    let entities = EntitiesFilter {
        prefix,
        modified_from: call.time("lastOperationTimeFrom")?,
        // This API's upper bound is inclusive.
        modified_to: call.time("lastOperationTimeTo")?.map(just_after),
        kind: EntitiesKind::WithState,
    };
    let states = if call.flag("fetchState")?.unwrap_or(false) { States::Shown } else { States::Left };
    let filter = EntityFilter { entities, states, locked: false, expression: None };
    let limit = page_size(call)?;
    let name = cursor::list(app, &hub, format!("functions entities of {hub}: {filter:?}")).await;
    let token = call.headers.get(CONTINUATION).and_then(|token| token.to_str().ok()).unwrap_or("");
    let after = if token.is_empty() { None } else { Some(cursor::read(&name, token)?) };
    let page = app.api.entities(hub, filter, after, limit).await?;
    let shown: Vec<EntityStatus> = page.entities.into_iter().map(EntityStatus::of).collect();
    let mut response = JsonBody(shown).into_response();
    if let Some(place) = page.next {
        let token = HeaderValue::from_str(&cursor::write(&name, &place)).expect("a cursor is hex");
        response.headers_mut().insert(CONTINUATION, token);
    }
    Ok(response)
}

async fn show(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    let (hub, id) = (call.hub(), entity(&call)?);
    let state = app.api.entity(hub, id.clone()).await?.and_then(|entity| entity.state);
    Ok(JsonBody(state.ok_or_else(|| not_found(&id))?).into_response())
}

async fn signal(State(app): State<App>, call: Call, content: Content) -> Result<StatusCode, Refused> {
    // An operation may be without a name; the entity's code sees that.
    let operation = call.get("op").map(|op| parse_name("op", op)).transpose()?.unwrap_or_default();
    let input = parse_value("the operation's input", content.json_or_text()?)?;
    signaled(&app, &call, operation, input).await
}

async fn delete(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    signaled(&app, &call, DELETE.to_owned(), None).await
}

async fn signaled(
    app: &App,
    call: &Call,
    operation: String,
    input: Option<String>,
) -> Result<StatusCode, Refused> {
    let (hub, id) = (call.hub(), entity(call)?);
    let command = signal_command(app, &id, operation, input, (None, None, call.trace()));
    match app.api.submit(hub, id.as_instance().clone(), command).await? {
        Reply::Done | Reply::Unchanged | Reply::Started { .. } | Reply::Purged { .. } => {
            Ok(StatusCode::ACCEPTED)
        }
        Reply::Refused(refusal) => Err(refused_of(refusal, &id).into()),
    }
}

fn entity(call: &Call) -> Result<EntityId, Refused> {
    let key = call.part("key");
    let key = if key == "$" { "" } else { key };
    Ok(parse_entity(&format!("@{}@{key}", call.name("name")?))?)
}
