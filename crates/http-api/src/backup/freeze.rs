//! Handlers that freeze and thaw a task hub.

use api::{BackupDryRun, FreezeReceipt, SCHEMA, ThawQuery};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::partition::maintenance::FROZEN_MANUALLY;
use operations::OperationError;
use operations::backup::{Blocker, Thaw};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::extract::{HubPath, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        freeze => Need::Hub(Action::Administer),
        thaw => Need::HubOr(Action::Administer, Action::Recover),
    }
}

/// Stops all writes and work of a task hub.
///
/// Reads, replication and backup continue.
#[route(
    post, path = "/api/v1/hubs/{hub}/freeze",
    tag = "backup", operation_id = "freezeHub",
    params(("hub" = String, Path), BackupDryRun),
    responses((status = 200, body = FreezeReceipt))
)]
async fn freeze(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<BackupDryRun>,
) -> Result<JsonBody<FreezeReceipt>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    let (service, applied) = (app.backup()?, !query.dry_run);
    operations::backup::require_cluster_version(service.node()).await?;
    app.node()?.current_hub(&hub).await?;
    if applied {
        service.freeze(&hub, app.caller()?.name()).await.map_err(partly_applied)?;
    }
    let reasons = vec![FROZEN_MANUALLY.to_owned()];
    Ok(JsonBody(FreezeReceipt { schema: SCHEMA, hub, reasons, applied, ..FreezeReceipt::default() }))
}

/// Resumes a frozen task hub.
///
/// A thaw that takes over from another cluster needs attestation by a recovery admin. Any other thaw needs an operator.
#[route(
    post, path = "/api/v1/hubs/{hub}/thaw",
    tag = "backup", operation_id = "thawHub",
    params(("hub" = String, Path), ThawQuery),
    responses((status = 200, body = FreezeReceipt))
)]
async fn thaw(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<ThawQuery>,
) -> Result<JsonBody<FreezeReceipt>, Problem> {
    match query {
        ThawQuery { attest_source_dead: true, .. } => app.allow(Action::Recover, Resource::Node)?,
        ThawQuery { dry_run: true, .. } => app.allow(Action::Read, Resource::Hub(&hub))?,
        ThawQuery { .. } => app.allow(Action::Administer, Resource::Hub(&hub))?,
    }
    let (service, applied) = (app.backup()?, !query.dry_run);
    let plan = Box::pin(service.plan_thaw(&hub)).await?;
    if applied && !plan.reasons.is_empty() {
        if plan.takeover.is_none() {
            app.allow(Action::Administer, Resource::Hub(&hub))?;
        }
        check_confirmed(&plan, &query)?;
        let caller = app.caller()?;
        let thaw = Box::pin(service.thaw(&plan, query.force, caller.name()));
        if let Some(blocker) = thaw.await.map_err(partly_applied)? {
            return Err(blocked(&hub, &blocker));
        }
    }
    let (supersedes, blocker, warnings) =
        plan.takeover.map(|it| (Some(it.archive), it.blocker, it.warnings)).unwrap_or_default();
    Ok(JsonBody(FreezeReceipt {
        schema: SCHEMA,
        hub,
        reasons: Vec::from_iter(plan.reasons),
        under_replicated: plan.under_replicated,
        supersedes,
        blocker_ends_in_ms: blocker.as_ref().and_then(|it| it.ends_in?.as_millis().try_into().ok()),
        blocker: blocker.map(|it| it.why),
        warnings,
        applied,
    }))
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
