//! Handlers that freeze and thaw a task hub.

use api::{FreezeHub, FreezeReceipt, SCHEMA, ThawHub, ThawQuery};
use engine::partition::maintenance::FROZEN_MANUALLY;
use operations::OperationError;
use operations::backup::{Blocker, Thaw};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(freeze), route(thaw)]
}

async fn freeze(app: App, FreezeHub { hub, query }: FreezeHub) -> Result<FreezeReceipt, Problem> {
    let (service, applied) = (app.backup()?, !query.dry_run);
    app.node()?.hubs().current(&hub).await?;
    if applied {
        service.freezer.freeze(&hub, app.caller()?.name()).await.map_err(partly_applied)?;
    }
    let reasons = vec![FROZEN_MANUALLY.to_owned()];
    Ok(FreezeReceipt { schema: SCHEMA, hub, reasons, applied, ..FreezeReceipt::default() })
}

async fn thaw(app: App, ThawHub { hub, query }: ThawHub) -> Result<FreezeReceipt, Problem> {
    match query {
        ThawQuery { attest_source_dead: true, .. } => app.allow(Action::Recover, Resource::Node)?,
        ThawQuery { dry_run: true, .. } => app.allow(Action::Read, Resource::Hub(&hub))?,
        ThawQuery { .. } => app.allow(Action::Repair, Resource::Hub(&hub))?,
    }
    let (service, applied) = (app.backup()?, !query.dry_run);
    let plan = Box::pin(service.freezer.plan_thaw(&hub)).await?;
    if applied && !plan.reasons.is_empty() {
        if plan.takeover.is_none() {
            app.allow(Action::Repair, Resource::Hub(&hub))?;
        }
        check_confirmed(&plan, &query)?;
        let caller = app.caller()?;
        let thaw = Box::pin(service.freezer.thaw(&plan, query.force, caller.name()));
        if let Some(blocker) = thaw.await.map_err(partly_applied)? {
            return Err(blocked(&hub, &blocker));
        }
    }
    let (supersedes, blocker, warnings) =
        plan.takeover.map(|it| (Some(it.archive), it.blocker, it.warnings)).unwrap_or_default();
    Ok(FreezeReceipt {
        schema: SCHEMA,
        hub,
        reasons: Vec::from_iter(plan.reasons),
        under_replicated: plan.under_replicated,
        supersedes,
        blocker_ends_in_ms: blocker.as_ref().and_then(|it| it.ends_in?.as_millis().try_into().ok()),
        blocker: blocker.map(|it| it.why),
        warnings,
        applied,
    })
}

fn check_confirmed(plan: &Thaw, query: &ThawQuery) -> Result<(), Problem> {
    let name = &plan.view.name;
    if plan.takeover.is_some() && !query.attest_source_dead {
        let detail = format!(
            "thawing {name:?} takes it over from its source cluster; if that cluster cannot run, set attest_source_dead"
        );
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    let blocker = plan.takeover.as_ref().and_then(|it| it.blocker.as_ref());
    if let Some(blocker) = blocker.filter(|it| !(query.force && it.may_force)) {
        return Err(blocked(name, blocker));
    }
    if plan.under_replicated > 0 && !query.accept_single_copy {
        let detail = format!(
            "{name:?} has fewer than {} replicas in {} of its partitions; wait, add nodes, or pass --accept-single-copy",
            plan.view.replicas_min, plan.under_replicated
        );
        return Err(Problem::new(&codes::RESTORE_REFUSED, detail));
    }
    Ok(())
}

fn blocked(hub: &str, blocker: &Blocker) -> Problem {
    Problem::new(&codes::SOURCE_MAY_RUN, format!("cannot thaw {hub:?}: {}", blocker.why))
        .with_next(blocker.next)
}

/// If one partition is unavailable, the others have still changed.
fn partly_applied(error: OperationError) -> Problem {
    if matches!(error, OperationError::Hub(_)) { Problem::from(error).after_change() } else { error.into() }
}
