//! Handlers that plan, start, follow and cancel restores.

use std::collections::BTreeSet;

use api::{
    ApplyRestorePlan, CancelRestore, ListRestores, PlanClusterRestore, PlanRestore, Restore, RestoreList,
    RestoreTarget, SCHEMA, ShowRestore,
};
use engine::catalog::AdminOp;
use operations::backup::Selector;
use operations::backup::restore::{HubsRequest, Prepared, Purpose, Target};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{is_relative, restore_time, selector};
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

/// One caller can have this many requests for approval open, and each replaced hub needs one.
const HUBS_MAX: usize = 10;

pub(super) fn routes() -> Vec<Route> {
    vec![route(plan_hubs), route(plan_cluster), route(start), route(list), route(show), route(cancel)]
}

async fn plan_hubs(app: App, PlanRestore { body: request }: PlanRestore) -> Started {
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
    tasks::start(&app, |service, meter| async move { Ok(service.planner.review_hubs(request, meter).await?) })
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

async fn plan_cluster(app: App, PlanClusterRestore { body: request }: PlanClusterRestore) -> Started {
    if request.with_credentials && request.without_credentials {
        return Err(Problem::new(
            &codes::BODY_INVALID,
            "with_credentials and without_credentials exclude each other",
        ));
    }
    if request.with_credentials {
        app.allow(Action::Secure, Resource::Node)?;
    }
    let at = restore_time(request.at.as_deref(), app.api.wall())?;
    tasks::start(&app, |service, _| async move { Ok(service.planner.review_cluster(&request, at).await?) })
}

async fn start(
    app: App,
    ApplyRestorePlan { body: request }: ApplyRestorePlan,
) -> Result<RestoreList, Problem> {
    let (service, caller) = (app.backup()?, app.caller()?);
    let (_, output) = service.tasks.poll(&request.plan, caller.name()).await?;
    let jobs = match output.as_ref().and_then(|it| it.prepared.as_ref()) {
        Some(Prepared::Hubs(plans)) => {
            let discard_later_writes = request.discard_later_writes == Some(true);
            Box::pin(service.restores.begin_restores(plans, discard_later_writes, caller.name())).await?
        }
        Some(Prepared::Cluster(plan)) => {
            if !plan.snapshot.credentials.is_empty() && plan.authentic_at.is_none() {
                app.allow(Action::Secure, Resource::Node)?;
            }
            let begun = Box::pin(service.restores.begin_cluster_restore(plan, caller.name())).await;
            begun.map_err(|error| Problem::from(error).after_change())?
        }
        None => {
            return Err(Problem::new(
                &codes::RESTORE_REFUSED,
                "that task has no restore plan; poll a planning task until it ends",
            ));
        }
    };
    Ok(RestoreList { schema: SCHEMA, restores: app.backup()?.restores.report_restores(&jobs).await })
}

async fn list(app: App, _: ListRestores) -> Result<RestoreList, Problem> {
    let jobs = app.node()?.catalog().backups().await?.restores;
    Ok(RestoreList { schema: SCHEMA, restores: app.backup()?.restores.report_restores(&jobs).await })
}

async fn show(app: App, ShowRestore { number: id }: ShowRestore) -> Result<Restore, Problem> {
    find(&app, id).await
}

async fn cancel(app: App, CancelRestore { number: id }: CancelRestore) -> Result<Restore, Problem> {
    app.backup()?.restores.cancel_restore(find(&app, id).await?.id, app.caller()?.name()).await?;
    find(&app, id).await.map_err(Problem::after_change)
}

async fn find(app: &App, id: u32) -> Result<Restore, Problem> {
    let mut jobs = app.node()?.catalog().backups().await?.restores;
    jobs.retain(|job| job.id == id);
    let found = app.backup()?.restores.report_restores(&jobs).await.pop();
    found.ok_or_else(|| Problem::new(&codes::RESTORE_NOT_FOUND, format!("there is no restore {id}")))
}
