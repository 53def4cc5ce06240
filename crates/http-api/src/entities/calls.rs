//! The handler that calls an entity and waits for the result.

use api::{CallEntity, EntityCall, SCHEMA};
use engine::partition::command::{Command, OperationResult, SignalEntity};
use engine::partition::effect::Reply;
use http::StatusCode;

use super::routes::{EntityPath, refused_of, signal_of};
use crate::adapter::{Success, route};
use crate::extract::{IdempotencyKey, parse_name, parse_value};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::{App, admission, convert};

pub(crate) fn routes() -> Vec<Route> {
    vec![route(call)]
}

async fn call(
    app: App,
    CallEntity { hub, id, name, query, payload }: CallEntity,
    repeat: IdempotencyKey,
) -> Result<Success<EntityCall>, Problem> {
    let EntityPath { hub, id } = EntityPath::parse(hub, &id)?;
    let (name, input) = (parse_name("name", &name)?, parse_value("the operation's input", payload)?);
    let timeout = app.wait_timeout(&query)?;
    // The key is not scoped to the query, so that a retry may have another timeout.
    let idempotency_key = repeat.key.unwrap_or_else(|| app.api.fresh_id());
    let request = ingress::call_id(&id, &idempotency_key);
    let signal = signal_of(&app, &id, name, input, (None, Some(request.clone()), None));
    let _permit = app.admission.admit_waiter().ok_or_else(admission::too_many_waiters)?;
    let hub = app.api.hub_with_replies(hub).await?;
    let command = Command::SignalEntity(SignalEntity { is_call: true, ..signal });
    if let Reply::Refused(refusal) = hub.submit(id.as_instance(), crate::signed(command)).await? {
        return Err(refused_of(refusal, &id));
    }
    let found = app.while_authenticated(app.api.call_result(&hub, &id, &request, timeout)).await;
    let found = found.map_err(Problem::after_change)?;
    let call =
        EntityCall { schema: SCHEMA, id: id.as_str().to_owned(), idempotency_key, ..Default::default() };
    let Some(OperationResult { output, failure }) = found else {
        return Ok(Success::with_status(StatusCode::ACCEPTED, call));
    };
    let result = failure.is_none().then(|| convert::stored_json(output.as_deref().unwrap_or("null")));
    let call = EntityCall { done: true, result, failure: failure.map(convert::failure), ..call };
    Ok(Success::with_status(StatusCode::OK, call))
}
