//! Handlers for declarative configuration and the change lock.
//!
//! Applying recomputes the plan and compares its ID with the one that the caller reviewed.

use std::collections::BTreeSet;

use api::{ApplySpecification, BreakLockRequest, ChangePlan, LockBroken, NewHub, SCHEMA};
use engine::catalog::{
    ActivityLimit, AdminOp, ApplyPlan, Audited, BreakLock, Command, CreateHub, Lock, Reply, SetReplication,
};
use engine::id::NodeId;
use engine::time::Timestamp;
use node::catalog::access::{audit_event, audited, barred};
use node::catalog::layout::Layout;
use node::leases::status::LeaseStatus;
use operations::admin::planner::{self, Step};
use operations::admin::{retention, subscriptions};
use operations::{hosting, recovery, upgrade};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::adapter::route;
use super::problem::Problem;
use super::route_table::Route;
use super::{App, backup};

pub(super) fn routes() -> Vec<Route> {
    vec![route(apply), route(break_lock)]
}

async fn apply(
    app: App,
    ApplySpecification { body: new }: ApplySpecification,
) -> Result<ChangePlan, Problem> {
    let layout = app.node()?.layouts().read().await?;
    let mut steps = planner::plan(&app, &layout, &new.specification).await?;
    let policies = recovery::plan_policies(&layout.hubs, &new.specification)?;
    if new.plan.is_some() && !policies.is_empty() {
        app.allow(Action::Recover, Resource::Node)?;
    }
    // The order of the steps is part of the plan's ID.
    let settings = steps.pop_if(|(_, commands)| matches!(commands[..], [Command::SetClusterSettings(_)]));
    steps.extend(retention::plan(&layout.hubs, &new.specification)?);
    let webhooks = subscriptions::plan(app.node()?.config(), &layout.hubs, &new.specification)?;
    steps.extend(webhooks.iter().cloned().chain(policies).chain(settings));
    let after_backup = Vec::from_iter(steps.extract_if(.., |step| needs_backup(step)));
    steps.extend(backup::plan_specification(&app, &layout, &new.specification).await?);
    steps.extend(after_backup);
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
        let reply = app.node()?.last_uploads().apply_plan(plan, freezes).await;
        if !matches!(reply, Ok(Reply::Refused(_))) {
            for location in &locations {
                app.backup()?.setup.activate_backup(location).await;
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
            planned.warnings.extend(app.backup()?.setup.end_encryption(&locations, &by).await);
        }
        planned.warnings.extend(backup::record_departures(&app, &departures).await?);
        planned.warnings.extend(subscriptions::await_planned(app.node()?, &webhooks).await);
    }
    Ok(planned)
}

/// Whether a step makes an activity wait for a backup, which the same plan may enable.
fn needs_backup((_, commands): &Step) -> bool {
    matches!(&commands[..], [Command::SetLimits(set)] if set.activity.iter().any(ActivityLimit::after_backup))
}

/// Attributes each command to the caller, preceded by an audit event for the plan.
fn audited_commands(by: &str, plan: &str, steps: Vec<Step>) -> Vec<Audited> {
    let begun =
        Command::RecordAuditEvent(audit_event(AdminOp::ApplyPlan, plan, &format!("{} changes", steps.len())));
    let commands = steps.into_iter().flat_map(|(_, commands)| commands);
    let step = |command| Audited { by: by.to_owned(), command: Some(command), request: None };
    [begun].into_iter().chain(commands).map(step).collect()
}

async fn break_lock(
    app: App,
    api::BreakLock { body: BreakLockRequest { reason } }: api::BreakLock,
) -> Result<LockBroken, Problem> {
    if !(1..=1_000).contains(&reason.chars().count()) {
        return Err(Problem::new(&codes::BODY_INVALID, "reason must be 1 to 1000 characters"));
    }
    if app.node()?.layouts().read().await?.cluster_settings.lock() != Lock::Locked {
        return Ok(LockBroken { schema: SCHEMA, changed: false });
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
            Ok(LockBroken { schema: SCHEMA, changed: true })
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
