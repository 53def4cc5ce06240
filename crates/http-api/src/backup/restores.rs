//! Handlers that plan, start, follow and cancel restores.

use std::collections::BTreeSet;

#[cfg(test)]
use api::BackupTask;
use api::{
    ClusterRestoreRequest, Restore, RestoreList, RestoreRequest, RestoreTarget, SCHEMA, StartRestores,
};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::AdminOp;
use operations::backup::Selector;
use operations::backup::restore::{ClusterRequest, HubsRequest, Prepared, Purpose, Target};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{is_relative, restore_time, selector};
use crate::App;
use crate::extract::{Json, NumberPath};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};

/// One caller can have this many requests for approval open, and each replaced hub needs one.
const HUBS_MAX: usize = 10;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        plan_hubs => Need::Node(Action::Recover),
        plan_cluster => Need::Node(Action::Recover),
        start => Need::Node(Action::Recover),
        list => Need::Node(Action::Read),
        show => Need::Node(Action::Read),
        cancel => Need::Node(Action::Recover),
    }
}

/// Starts a task that plans and previews the restore of task hubs.
#[route(
    post, path = "/api/v1/restore-plans/hubs",
    tag = "backup", operation_id = "planRestore",
    request_body = RestoreRequest,
    responses((status = 202, body = BackupTask))
)]
async fn plan_hubs(State(app): State<App>, Json(request): Json<RestoreRequest>) -> Started {
    app.allow(Action::Recover, Resource::Node)?;
    let hubs = targets(request.hubs, &selector(&app, "", &request.source)?)
        .map_err(|why| Problem::new(&codes::BODY_INVALID, why))?;
    // Every restore begins with a plan, so this refusal is the one to audit.
    for (_, target) in &hubs {
        let (operation, name) = match target {
            Target::New(name) => (AdminOp::RestoreHub, name),
            Target::Replace(name) => (AdminOp::ReplaceHub, name),
        };
        app.check_lock(operation, name, false).await?;
    }
    let relative = request
        .source
        .at
        .filter(|at| is_relative(at))
        .map(|at| Vec::from_iter(at.split_whitespace()).join(" "));
    let request = HubsRequest {
        hubs,
        relative,
        preview: !request.no_preview,
        purpose: if request.rehearsal { Purpose::Rehearsal } else { Purpose::Hub },
        by: app.caller()?.name().to_owned(),
    };
    tasks::start(&app, |service, meter| async move { Ok(service.review_hubs(request, meter).await?) })
}

fn targets(hubs: Vec<RestoreTarget>, source: &Selector) -> Result<Vec<(Selector, Target)>, String> {
    if !(1..=HUBS_MAX).contains(&hubs.len()) {
        return Err(format!(
            "a restore takes 1 to {HUBS_MAX} task hubs; for more, repeat it with the same time"
        ));
    }
    if hubs.len() > 1 && source.archive.is_some() {
        return Err(
            "an archive holds one task hub; restore the hubs one by one with the same time".to_owned()
        );
    }
    let mut names = BTreeSet::new();
    let target = |RestoreTarget { hub, new_name, replace }| {
        let name = new_name.as_ref().unwrap_or(&hub).clone();
        if replace == new_name.is_some() {
            return Err(format!("{hub:?} needs exactly one of new_name and replace"));
        }
        if !names.insert(name.clone()) {
            return Err(format!("two restored task hubs would be called {name:?}"));
        }
        Ok((
            Selector { hub, ..source.clone() },
            if replace { Target::Replace(name) } else { Target::New(name) },
        ))
    };
    hubs.into_iter().map(target).collect()
}

/// Starts a task that plans the restore of a cluster.
#[route(
    post, path = "/api/v1/restore-plans/cluster",
    tag = "backup", operation_id = "planClusterRestore",
    request_body = ClusterRestoreRequest,
    responses((status = 202, body = BackupTask))
)]
async fn plan_cluster(State(app): State<App>, Json(request): Json<ClusterRestoreRequest>) -> Started {
    let ClusterRestoreRequest { from, at, cluster, skip, with_credentials, rehearsal } = request;
    app.allow(Action::Recover, Resource::Node)?;
    if with_credentials {
        app.allow(Action::Secure, Resource::Node)?;
    }
    let request = ClusterRequest {
        from,
        cluster,
        at: restore_time(at.as_deref(), app.api.wall())?,
        skip,
        with_credentials,
        purpose: if rehearsal { Purpose::Rehearsal } else { Purpose::Cluster },
    };
    tasks::start(&app, |service, _| async move { Ok(service.review_cluster(&request).await?) })
}

/// Starts exactly the restores of a plan.
///
/// They are stored in the catalog, and continue without the caller and across node restarts.
#[route(
    post, path = "/api/v1/restores",
    tag = "backup", operation_id = "startRestores",
    request_body = StartRestores,
    responses((status = 200, body = RestoreList))
)]
async fn start(
    State(app): State<App>,
    Json(request): Json<StartRestores>,
) -> Result<JsonBody<RestoreList>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    let (service, caller) = (app.backup()?, app.caller()?);
    let (_, output) = service.tasks().poll(&request.plan, caller.name()).await?;
    let jobs = match output.as_ref().and_then(|it| it.prepared.as_ref()) {
        Some(Prepared::Hubs(plans)) => {
            let discard_later_writes = request.discard_later_writes == Some(true);
            Box::pin(service.begin_restores(plans, discard_later_writes, caller.name())).await?
        }
        Some(Prepared::Cluster(plan)) => {
            if !plan.snapshot.credentials.is_empty() {
                app.allow(Action::Secure, Resource::Node)?;
            }
            let begun = Box::pin(service.begin_cluster_restore(plan, caller.name())).await;
            begun.map_err(|error| Problem::from(error).after_change())?
        }
        None => {
            return Err(Problem::new(
                &codes::RESTORE_REFUSED,
                "that task has no restore plan; poll a planning task until it ends",
            ));
        }
    };
    Ok(JsonBody(RestoreList { schema: SCHEMA, restores: app.backup()?.report_restores(&jobs).await }))
}

/// Lists running restores and the receipts of recent ones.
#[route(
    get, path = "/api/v1/restores",
    tag = "backup", operation_id = "listRestores",
    responses((status = 200, body = RestoreList))
)]
async fn list(State(app): State<App>) -> Result<JsonBody<RestoreList>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    let jobs = app.node()?.catalog().backups().await?.restores;
    Ok(JsonBody(RestoreList { schema: SCHEMA, restores: app.backup()?.report_restores(&jobs).await }))
}

/// Returns a running restore or its receipt.
#[route(
    get, path = "/api/v1/restores/{number}",
    tag = "backup", operation_id = "showRestore",
    params(("number" = u32, Path)),
    responses((status = 200, body = Restore))
)]
async fn show(State(app): State<App>, NumberPath(id): NumberPath) -> Result<JsonBody<Restore>, Problem> {
    app.allow(Action::Read, Resource::Node)?;
    find(&app, id).await.map(JsonBody)
}

/// Cancels a restore that has not created its hub yet.
#[route(
    post, path = "/api/v1/restores/{number}/cancel",
    tag = "backup", operation_id = "cancelRestore",
    params(("number" = u32, Path)),
    responses((status = 200, body = Restore))
)]
async fn cancel(State(app): State<App>, NumberPath(id): NumberPath) -> Result<JsonBody<Restore>, Problem> {
    app.allow(Action::Recover, Resource::Node)?;
    app.backup()?.cancel_restore(find(&app, id).await?.id, app.caller()?.name()).await?;
    find(&app, id).await.map(JsonBody).map_err(Problem::after_change)
}

async fn find(app: &App, id: u64) -> Result<Restore, Problem> {
    let mut jobs = app.node()?.catalog().backups().await?.restores;
    jobs.retain(|job| u64::from(job.id) == id);
    let found = app.backup()?.report_restores(&jobs).await.pop();
    found.ok_or_else(|| Problem::new(&codes::RESTORE_NOT_FOUND, format!("there is no restore {id}")))
}
