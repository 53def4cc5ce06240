//! Handlers for declarative configuration and the change lock.
//!
//! Applying recomputes the plan and compares its ID with the one that the caller reviewed.

use std::collections::BTreeSet;

use api::{ApplyRequest, BreakLockRequest, ChangePlan, LockBroken, NewHub, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::{
    AdminOp, ApplyPlan, Audited, BreakLock, Command, CreateHub, Lock, Reply, SetReplication,
};
use engine::id::NodeId;
use engine::time::Timestamp;
use node::catalog::access::{audit_event, audited, barred};
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;
use operations::admin::planner::{self, Step};
use operations::{hosting, recovery, upgrade};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::extract::Json;
use super::permits::Need;
use super::problem::Problem;
use super::route_table::{Route, declare_routes, route};
use super::{App, backup};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        apply => Need::Node(Action::Administer),
        break_lock => Need::Node(Action::Recover),
    }
}

/// Plans the changes needed to reach a specification.
///
/// Given a plan ID, applies exactly that plan or nothing.
#[route(
    post, path = "/api/v1/cluster/apply",
    tag = "cluster", operation_id = "applySpecification",
    request_body = ApplyRequest,
    responses((status = 200, body = ChangePlan))
)]
async fn apply(
    State(app): State<App>,
    Json(new): Json<ApplyRequest>,
) -> Result<JsonBody<ChangePlan>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.node()?.layout().await?;
    let mut steps = planner::plan(&app, &layout, &new.specification).await?;
    let policies = recovery::plan_policies(&layout.hubs, &new.specification)?;
    if new.plan.is_some() && !policies.is_empty() {
        app.allow(Action::Recover, Resource::Node)?;
    }
    // In cluster version 5, a new approval rule would already cover the steps after it.
    let settings = steps.pop_if(|(_, commands)| matches!(commands[..], [Command::SetClusterSettings(_)]));
    steps.extend(policies.into_iter().chain(settings));
    steps.extend(backup::plan_specification(&app, &layout, &new.specification).await?);
    if !new.specification.services.is_empty() {
        // Even an empty plan needs the role, since it confirms secret values.
        app.allow(Action::Deploy, Resource::Node)?;
    }
    let by = app.caller()?.name().to_owned();
    let (upgrades, warnings) =
        Box::pin(upgrade::plan_services(app.node()?, &new.specification, &by, &mut steps)).await?;
    let mut planned =
        ChangePlan { upgrades, warnings, ..planner::summarize(&layout, &new.specification, &steps) };
    let name = planned.plan.clone();
    if let Some(given) = new.plan {
        // A different ID may name a plan that was already applied. The catalog confirms that or rejects it.
        let (version, mut steps) =
            if given == name { (layout.cluster_settings.version, steps) } else { (u64::MAX, Vec::new()) };
        let locations = backup::probe_locations(&app, &mut steps).await?;
        let departures = backup::departures(&layout, &steps);
        let freezes = Box::pin(backup::upload_last_writes(&app, &layout, &steps)).await?;
        let steps = audited_commands(&by, &given, steps);
        let plan = ApplyPlan { token: given.clone().into(), version, steps, request: None };
        let reply = Box::pin(app.node()?.apply_plan(plan)).await;
        for freeze in freezes {
            freeze.end(app.node()?).await;
        }
        if !matches!(reply, Ok(Reply::Refused(_))) {
            for location in &locations {
                app.backup()?.stores().activate_backup(location).await;
            }
        }
        match reply? {
            Reply::Refused(refusal) => {
                let detail = format!("nothing was changed: {refusal}");
                return Err(Problem::new(barred(refusal), detail));
            }
            _ if given != name && !planned.changes.is_empty() => {
                let detail = "nothing was changed: that plan was already applied, and the specification now needs further changes";
                return Err(Problem::new(&codes::PLAN_OUTDATED, detail));
            }
            _ => (planned.plan, planned.applied) = (given, true),
        }
        if !locations.is_empty() {
            planned.warnings.extend(app.backup()?.stores().end_encryption(&locations, &by).await);
        }
        planned.warnings.extend(backup::record_departures(&app, &departures).await?);
    }
    Ok(JsonBody(planned))
}

/// Attributes each command to the caller, preceded by an audit event for the plan.
fn audited_commands(by: &str, plan: &str, steps: Vec<Step>) -> Vec<Audited> {
    let begun =
        Command::RecordAuditEvent(audit_event(AdminOp::ApplyPlan, plan, &format!("{} changes", steps.len())));
    let commands = steps.into_iter().flat_map(|(_, commands)| commands);
    let step = |command| Audited { by: by.to_owned(), command: Some(command), request: None };
    [begun].into_iter().chain(commands).map(step).collect()
}

/// Breaks the change lock in an emergency.
///
/// Status shows a warning until a plan locks or unlocks the cluster.
#[route(
    post, path = "/api/v1/cluster/break-lock",
    tag = "cluster", operation_id = "breakLock",
    request_body = BreakLockRequest,
    responses((status = 200, body = LockBroken))
)]
async fn break_lock(
    State(app): State<App>,
    Json(BreakLockRequest { reason }): Json<BreakLockRequest>,
) -> Result<JsonBody<LockBroken>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    if !(1..=1_000).contains(&reason.chars().count()) {
        return Err(Problem::new(&codes::BODY_INVALID, "reason must be 1 to 1000 characters"));
    }
    if app.node()?.layout().await?.cluster_settings.lock() != Lock::Locked {
        return Ok(JsonBody(LockBroken { schema: SCHEMA, changed: false }));
    }
    let by = app.caller()?.name().to_owned();
    match app
        .api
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

impl planner::PlanContext for App {
    type Error = Problem;

    fn now(&self) -> Timestamp {
        self.api.now()
    }

    async fn lease_status(&self, hub: String) -> Result<LeaseStatus, Problem> {
        self.api.read_lease_status(hub).await
    }

    async fn new_hub(&self, new: NewHub, layout: Layout) -> Result<CreateHub, Problem> {
        self.api.new_hub(new, layout).await
    }

    async fn stranded_service(
        &self,
        drained: NodeId,
        draining: &BTreeSet<NodeId>,
    ) -> Result<Option<String>, Problem> {
        Ok(Box::pin(hosting::drain_blocker(self.node()?, drained, draining)).await?)
    }

    async fn check_replication(&self, change: &SetReplication) -> Result<(), Problem> {
        Ok(Box::pin(upgrade::check_replication(self.node()?, change)).await?)
    }
}
