//! Handlers for instance operations and `makeprimary`.
//!
//! 202 means the operation is durable. 410 means the instance has finished.

use api::{Instance, Need};
use axum::extract::State;
use axum::response::Response;
use engine::id::InstanceId;
use engine::partition::command::{
    Command, RaiseEvent, Restart, Resume, Rewind, StartOrchestration, Suspend, Terminate,
};
use engine::partition::effect::Reply;
use http::StatusCode;
use node::leases::claim::Claim;
use operations::admin::lease_move;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::observe::codes;

use super::call::{Call, Content};
use super::payload::quoted;
use super::{Refused, start};
use crate::App;
use crate::extract::{parse_id, parse_value};
use crate::problem::Problem;
use crate::route_table::endpoints;
use crate::routes::actions::refused;
use crate::routes::instances::not_found;

endpoints! {
    /// Raises an external event. The body is the event data.
    raise = post "/runtime/webhooks/durabletask/instances/{id}/raiseEvent/{event}" {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "raiseEvent",
        params(("id" = String, Path), ("event" = String, Path, min_length = 1, max_length = 1024), super::openapi::Addressing),
        request_body(content = serde_json::Value),
        responses((status = 202, description = "The event is buffered until the instance awaits it")),
    }

    /// Terminates an instance. Its sub-orchestrations keep running unless `recursive` is true.
    terminate = post "/runtime/webhooks/durabletask/instances/{id}/terminate" (ends_instances) {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "terminate",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Why, super::openapi::Terminating),
        responses((status = 202, description = "The termination is durable")),
    }

    /// Suspends an instance.
    suspend = post "/runtime/webhooks/durabletask/instances/{id}/suspend" {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "suspend",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Why),
        responses((status = 202, description = "The instance is suspended")),
    }

    /// Resumes a suspended instance.
    resume = post "/runtime/webhooks/durabletask/instances/{id}/resume" {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "resume",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Why),
        responses((status = 202, description = "The instance has not finished")),
    }

    /// Retries the failed steps of a failed instance.
    rewind = post "/runtime/webhooks/durabletask/instances/{id}/rewind" {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "rewind",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Why),
        responses((status = 202, description = "The instance has not finished")),
    }

    /// Restarts an instance with its original input, by default under a new ID.
    restart = post "/runtime/webhooks/durabletask/instances/{id}/restart" {
        need: Need::Hub(Action::Write),
        tag = "instances", operation_id = "restart",
        params(("id" = String, Path), super::openapi::Addressing, super::openapi::Restarting, super::openapi::Waiting),
        responses((status = 202, body = super::payload::CheckStatus), (status = 200, body = serde_json::Value, description = "The output, if the instance finished within `timeout`")),
    }

    /// Moves the task hub to the responding node's site and waits for completion.
    claim = post "/runtime/webhooks/durabletask/makeprimary" {
        need: Need::Hub(Action::Administer),
        tag = "site", operation_id = "makeprimary",
        params(super::openapi::Addressing),
        responses((status = 200, description = "This site owns the task hub")),
    }
}

async fn raise(State(app): State<App>, call: Call, content: Content) -> Result<StatusCode, Refused> {
    let id = call.id()?;
    let data = match content.json_only() {
        Ok(data) => data,
        // Like Durable Functions, report a missing or finished instance before a bad body.
        Err(unreadable) => {
            require_unfinished(&app, &call, &id).await?;
            return Err(unreadable);
        }
    };
    // A failed instance would keep the event, but Durable Functions refuses it.
    if app
        .hub(&call.hub())
        .await?
        .instance(&id, false)
        .await
        .map_err(Problem::from)?
        .is_some_and(|it| it.status.is_terminal())
    {
        require_unfinished(&app, &call, &id).await?;
    }
    let command = Command::RaiseEvent(RaiseEvent {
        instance: id.as_str().to_owned(),
        request: None,
        name: call.name("event")?,
        input: parse_value("the event's data", Some(data))?,
        or_start: None,
        caller: String::new(),
    });
    accepted(&app, &call, id, command).await
}

async fn terminate(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    let id = call.id()?;
    let output = call.get("reason").map(|reason| quoted(&ingress::as_reason(reason.to_owned())));
    let recursive = call.flag("recursive")?.unwrap_or(false);
    let instance = id.as_str().to_owned();
    let command =
        Command::Terminate(Terminate { instance, request: None, output, recursive, caller: String::new() });
    accepted(&app, &call, id, command).await
}

async fn suspend(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    let id = call.id()?;
    let instance = id.as_str().to_owned();
    let command =
        Command::Suspend(Suspend { instance, request: None, reason: call.reason(), caller: String::new() });
    accepted(&app, &call, id, command).await
}

async fn resume(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    let id = call.id()?;
    let instance = id.as_str().to_owned();
    let command =
        Command::Resume(Resume { instance, request: None, reason: call.reason(), caller: String::new() });
    accepted(&app, &call, id, command).await
}

async fn rewind(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    let id = call.id()?;
    let instance = id.as_str().to_owned();
    if let Some(doubt) = app.hub(&call.hub()).await?.rewind_doubt(&id).await.map_err(Problem::from)? {
        return Err(Problem::from(doubt).into());
    }
    let command = Command::Rewind(Rewind { instance, reason: call.reason(), ..Rewind::default() });
    accepted(&app, &call, id, command).await
}

async fn restart(State(app): State<App>, call: Call) -> Result<Response, Refused> {
    let id = call.id()?;
    let renamed = call.flag("restartWithNewInstanceId")?.unwrap_or(true);
    let timeout = start::timeout(&app, &call)?;
    let Some(like) = app.api.start_like(call.hub(), id.clone()).await? else {
        // Durable Functions returns 400 for an unknown instance on this operation only.
        return Err(Refused(not_found(&id).answered_with(StatusCode::BAD_REQUEST)));
    };
    if let Some(doubt) = app.hub(&call.hub()).await?.restart_doubt(&id).await.map_err(Problem::from)? {
        return Err(Problem::from(doubt).into());
    }
    let execution = app.api.fresh_id();
    let (target, command) = if renamed {
        let target = parse_id(&app.node()?.platform().new_instance_id())?;
        let instance = target.as_str().to_owned();
        (target, Command::StartOrchestration(StartOrchestration { instance, execution, ..like }))
    } else {
        let instance = id.as_str().to_owned();
        (
            id,
            Command::Restart(Restart {
                instance,
                request: None,
                execution,
                recursive: false,
                caller: String::new(),
            }),
        )
    };
    match app.api.submit(call.hub(), target.clone(), command).await? {
        Reply::Refused(refusal) => Err(refused(refusal, &target).into()),
        _ => Ok(start::waited(&app, &call, target, timeout).await),
    }
}

async fn claim(State(app): State<App>, call: Call) -> Result<StatusCode, Refused> {
    let (node, caller) = (app.node()?, app.caller()?);
    let site = node.config().location.site.clone();
    let claim = Claim { hub: call.hub(), site, app: app_of(&caller, &call)?, caller };
    let taken = lease_move::take_over(node.clone(), claim).await.map_err(Problem::from);
    taken.map(|_| StatusCode::OK).map_err(|problem| match problem.code().id == codes::OUTCOME_UNKNOWN.id {
        true => Refused(problem),
        false => Refused(problem.answered_with(StatusCode::BAD_REQUEST)),
    })
}

/// The caller's app. A credential without the worker role acts for none.
fn app_of(caller: &Principal, call: &Call) -> Result<Option<String>, Problem> {
    if let Principal::Known(credential) = caller {
        let is_worker = authorize(caller, Action::Work, Resource::Hub(&call.hub())).is_ok();
        return Ok(is_worker.then(|| credential.app.clone()));
    }
    let Some(header) = call.headers.get("outlast-app") else { return Ok(None) };
    let name = header.to_str().ok().filter(|name| engine::catalog::is_node_name(name));
    let detail = "outlast-app must be 1 to 64 letters, digits, `-`, `_` or `.`";
    name.map(|name| Some(name.to_owned())).ok_or_else(|| Problem::new(&codes::PARAMETER_INVALID, detail))
}

async fn accepted(app: &App, call: &Call, id: InstanceId, command: Command) -> Result<StatusCode, Refused> {
    match app.api.submit(call.hub(), id.clone(), command).await? {
        Reply::Refused(refusal) => Err(refused(refusal, &id).into()),
        // The instance is already in that state, or has finished.
        Reply::Unchanged => require_unfinished(app, call, &id).await.map(|()| StatusCode::ACCEPTED),
        _ => Ok(StatusCode::ACCEPTED),
    }
}

async fn found(app: &App, call: &Call, id: &InstanceId) -> Result<Instance, Refused> {
    Ok(app.api.instance(call.hub(), id.clone()).await?.ok_or_else(|| not_found(id))?)
}

/// 404 where there is no such instance, 410 where it has finished.
async fn require_unfinished(app: &App, call: &Call, id: &InstanceId) -> Result<(), Refused> {
    let found = found(app, call, id).await?;
    if !found.status.is_final() {
        return Ok(());
    }
    let detail = format!("instance {:?} is {}", id.as_str(), found.status.as_str());
    Err(Problem::new(&codes::INSTANCE_FINISHED, detail).into())
}
