//! The handlers about the cluster as it is wanted.
//!
//! A plan's name is a hash over what is wanted, what would be changed and the version of what it was made from: it is
//! made again when it is to be carried out, and any difference shows.

use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::{ApplyPlan, Audited, BreakLock, Command, Lock, Refusal, Reply};
use serde::{Deserialize, Serialize};
use server::auth::{Action, Resource};
use server::node::access::{audited, barred, deed};
use server::node::layout::Layout;
use server::observe::codes;
use utoipa::ToSchema;

use super::super::App;
use super::super::extract::Json;
use super::super::model::SCHEMA;
use super::super::problem::Problem;
use super::planning::{Step, plan};
use super::{NewPlan, Planned};

/// Hex digits of a plan's name.
const NAME_DIGITS: usize = 32;

/// Says what has to change so that the cluster is as it is wanted; with the plan that an answer named before, changes
/// exactly that, or nothing.
#[utoipa::path(post, path = "/api/v1/cluster/apply", tag = "cluster", operation_id = "applySpecification", request_body = NewPlan, responses((status = 200, body = Planned)))]
pub(in super::super) async fn apply(
    State(app): State<App>,
    Json(new): Json<NewPlan>,
) -> Result<JsonBody<Planned>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.backend.layout().await?;
    let steps = plan(&app, &layout, &new.specification).await?;
    let changes = steps.iter().map(|(change, _)| change.clone()).collect::<Vec<_>>();
    let all = serde_json::json!([layout.charter.version, changes, new.specification]).to_string();
    let name: String = blake3::hash(all.as_bytes()).to_hex().chars().take(NAME_DIGITS).collect();
    let is_there = |hub: &&engine::catalog::HubView| hub.deleted.is_none();
    let unnamed = layout.hubs.iter().filter(is_there).map(|hub| hub.name.clone());
    let mut planned = Planned {
        schema: SCHEMA,
        plan: name.clone(),
        applied: false,
        changes,
        unnamed: unnamed.filter(|hub| !new.specification.hubs.contains_key(hub)).collect(),
    };
    if let Some(given) = new.plan {
        // Another one may have been carried out already: the catalog knows, and does nothing else.
        let (version, steps) =
            if given == name { (layout.charter.version, steps) } else { (u64::MAX, Vec::new()) };
        let by = app.caller()?.name().to_owned();
        let steps = written_down(&by, &given, steps);
        let plan = ApplyPlan { token: given.clone().into(), version, steps, request: None };
        match app.backend.apply_plan(plan).await? {
            Reply::Refused(refusal) => {
                let detail = format!("nothing was changed: {refusal}");
                return Err(Problem::new(barred(refusal), detail));
            }
            _ if given != name && !planned.changes.is_empty() => {
                let detail = "nothing was changed: that plan was carried out before, and more is wanted now";
                return Err(Problem::new(&codes::PLAN_OUTDATED, detail));
            }
            _ => (planned.plan, planned.applied) = (given, true),
        }
    }
    Ok(JsonBody(planned))
}

/// Refuses what only a plan may do in a locked cluster, as the catalog would: a dry run does not ask it.
pub(in super::super) fn check_unlocked(layout: &Layout) -> Result<(), Problem> {
    match layout.charter.lock() {
        Lock::Locked => Err(Problem::new(&codes::CLUSTER_LOCKED, Refusal::Locked.to_string())),
        Lock::Open | Lock::Broken => Ok(()),
    }
}

/// Each command with the name of who gives it, after that there is a plan.
fn written_down(by: &str, plan: &str, steps: Vec<Step>) -> Vec<Audited> {
    let begun = Command::RecordAuditEvent(deed("apply-plan", plan, &format!("{} changes", steps.len())));
    let commands = steps.into_iter().flat_map(|(_, commands)| commands);
    let step = |command| Audited { by: by.to_owned(), command: Some(command), request: None };
    [begun].into_iter().chain(commands).map(step).collect()
}

/// Why a lock is broken.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in super::super) struct Emergency {
    /// For the audit log.
    #[schema(min_length = 1, max_length = 1000)]
    reason: String,
}

/// What has come of breaking the lock.
#[derive(Debug, Serialize, ToSchema)]
pub(in super::super) struct LockBroken {
    /// The version of this shape.
    schema: u32,
    /// `false`: the cluster was not locked, or its lock was broken already.
    changed: bool,
}

/// Lets task hubs and nodes be changed without a plan, in an emergency. Status says so until a plan locks the cluster
/// again, or opens it.
#[utoipa::path(post, path = "/api/v1/cluster/break-lock", tag = "cluster", operation_id = "breakLock", request_body = Emergency, responses((status = 200, body = LockBroken)))]
pub(in super::super) async fn break_lock(
    State(app): State<App>,
    Json(Emergency { reason }): Json<Emergency>,
) -> Result<JsonBody<LockBroken>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    if !(1..=1_000).contains(&reason.chars().count()) {
        return Err(Problem::new(&codes::BODY_INVALID, "reason has not 1 to 1000 characters"));
    }
    if app.backend.layout().await?.charter.lock() != Lock::Locked {
        return Ok(JsonBody(LockBroken { schema: SCHEMA, changed: false }));
    }
    let by = app.caller()?.name().to_owned();
    match app
        .backend
        .change_access(audited(&by, Command::BreakLock(BreakLock { reason: reason.clone() })))
        .await?
    {
        Reply::Refused(refusal) => Err(Problem::new(barred(refusal), refusal.to_string())),
        _ => {
            tracing::warn!(code = codes::LOCK_BROKEN.id, by, reason, "the cluster's lock was broken");
            Ok(JsonBody(LockBroken { schema: SCHEMA, changed: true }))
        }
    }
}
