//! Sets backup locations, directly or as steps of a cluster specification.

use api::{
    BackupChange, BackupChangeQuery, BackupLocation, BackupSpec, PlannedChange, SCHEMA, SetDefaultBackup,
    Specification,
};
use engine::catalog::backup::{KEEP_DAYS, KEEP_DAYS_MAX, SetBackup};
use engine::catalog::{AdminOp, Command, HubView};
use node::HubError;
use node::catalog::layout::Layout;
use node::hubs::last_uploads::DeletionFreeze;
use operations::admin::lookup::find_hub;
use operations::admin::planner::Step;
use operations::backup::{Location, PreparedBackup};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(set_default), route(set)]
}

async fn set_default(
    app: App,
    SetDefaultBackup { query, body: spec }: SetDefaultBackup,
) -> Result<BackupChange, Problem> {
    let query = BackupChangeQuery { dry_run: query.dry_run, ..BackupChangeQuery::default() };
    Box::pin(change(&app, None, &spec, query)).await
}

async fn set(
    app: App,
    api::SetBackup { hub, query, body: spec }: api::SetBackup,
) -> Result<BackupChange, Problem> {
    Box::pin(change(&app, Some(hub), &spec, query)).await
}

async fn change(
    app: &App,
    hub: Option<String>,
    spec: &BackupSpec,
    BackupChangeQuery { dry_run, allow_incomplete_backup }: BackupChangeQuery,
) -> Result<BackupChange, Problem> {
    let (service, layout) = (app.backup()?, app.node()?.layouts().read().await?);
    let operation = if spec.to.is_empty() { AdminOp::DisableBackup } else { AdminOp::EnableBackup };
    app.check_lock(operation, hub.as_deref().unwrap_or("*"), dry_run).await?;
    let current = match hub.as_ref().map(|name| find_hub(&layout, name)).transpose()? {
        Some(view) if view.deleted.is_some() => return Err(HubError::Deleted(view.name.clone()).into()),
        Some(view) => setting_of(view),
        None => app.node()?.catalog().backups().await?.default,
    };
    let command = command(hub.as_deref().unwrap_or_default(), spec, current.as_ref())?;
    check_persisted(&command, find_hub(&layout, &command.hub).is_ok_and(|it| it.volatile))?;
    check_encrypted(app, &layout, &command.hub, spec).await?;
    let (before, after) = (current.as_ref().and_then(location), location(&command));
    let (url, mut warnings) = (command.url.clone(), Vec::new());
    if dry_run {
        warnings
            .extend(service.setup.encryption_danger(&layout).filter(|_| after.is_some()).map(str::to_owned));
    } else {
        if let Some(hub) = hub.as_ref().filter(|_| before.as_ref().is_some_and(|it| it.url != url)) {
            warnings.extend(
                service
                    .stores
                    .node()
                    .last_uploads()
                    .upload_before_change(hub, allow_incomplete_backup)
                    .await?
                    .warning(),
            );
        }
        warnings.extend(service.setup.set_backup(command, app.caller()?.name()).await?);
        warnings.extend(service.setup.location_warning(&url).await);
        if let (Some(hub), Some(before)) = (&hub, &before) {
            warnings.extend(service.registers.record_departure(hub, &before.url).await);
        }
    }
    let inherits =
        |view: &&HubView| hub.is_none() && after.is_some() && !view.volatile && setting_of(view).is_none();
    let inherited_by = layout.hubs.iter().filter(inherits).map(|view| view.name.clone()).collect();
    Ok(BackupChange { schema: SCHEMA, hub, before, after, inherited_by, warnings, applied: !dry_run })
}

pub(super) fn location(setting: &SetBackup) -> Option<BackupLocation> {
    (!setting.url.is_empty())
        .then(|| BackupLocation { url: setting.url.clone(), keep_days: setting.keep_days })
}

/// `None` if the hub was never configured, and so would receive a cluster default.
fn setting_of(view: &HubView) -> Option<SetBackup> {
    let config = Some(&view.backup).filter(|it| it.generation > 0)?;
    Some(SetBackup { url: config.url.clone(), keep_days: config.keep_days, ..SetBackup::default() })
}

fn command(hub: &str, spec: &BackupSpec, current: Option<&SetBackup>) -> Result<SetBackup, Problem> {
    let disable = SetBackup { hub: hub.to_owned(), ..SetBackup::default() };
    let keep_days = spec.keep_days.or(current.and_then(location).map(|it| it.keep_days)).unwrap_or(KEEP_DAYS);
    if !(1..=KEEP_DAYS_MAX).contains(&keep_days) {
        return Err(Problem::new(&codes::BODY_INVALID, format!("keep_days must be 1 to {KEEP_DAYS_MAX}")));
    }
    if spec.to.is_empty() {
        return Ok(disable);
    }
    Ok(SetBackup { url: spec.to.parse::<Location>()?.url().to_owned(), keep_days, ..disable })
}

fn check_persisted(command: &SetBackup, is_volatile: bool) -> Result<(), Problem> {
    if is_volatile && !command.url.is_empty() {
        let detail = format!("task hub {:?} is volatile, so it cannot be backed up", command.hub);
        return Err(Problem::new(&codes::VOLATILE_HUB_NOT_BACKED_UP, detail));
    }
    Ok(())
}

/// Refuses plaintext in a bucket that is new to the hub, or to the cluster default if `hub` is empty.
async fn check_encrypted(app: &App, layout: &Layout, hub: &str, spec: &BackupSpec) -> Result<(), Problem> {
    if spec.to.is_empty() || spec.allow_unencrypted {
        return Ok(());
    }
    let (location, node) = (spec.to.parse::<Location>()?, app.node()?);
    let Err(refusal) = location.require_encryption(&node.config().backup) else { return Ok(()) };
    let default = node.catalog().backups().await?.default.map(|it| it.url);
    let is_accepted = match find_hub(layout, hub) {
        // A drill uses a folder of an existing backup.
        Ok(view) if view.drill != 0 => {
            let mut in_use = layout.hubs.iter().map(|it| &it.backup.url).chain(&default);
            in_use.any(|url| location.url().starts_with(&format!("{url}/")))
        }
        Ok(view) => view.backup.url == location.url(),
        // A hub that does not exist yet inherits the default.
        Err(_) => default.is_some_and(|url| url == location.url()),
    };
    if is_accepted { Ok(()) } else { Err(refusal.into()) }
}

/// The steps for a specification's `backup` keys. They must follow the steps that create hubs.
pub(crate) async fn plan_specification(
    app: &App,
    layout: &Layout,
    wanted: &Specification,
) -> Result<Vec<Step>, Problem> {
    let mut steps = Vec::<Step>::new();
    for (name, hub) in &wanted.hubs {
        if let Some(spec) = hub.backup.as_ref().filter(|_| !hub.deleted) {
            let is_volatile =
                hub.volatile == Some(true) || find_hub(layout, name).is_ok_and(|it| it.volatile);
            check_persisted(&command(name, spec, None)?, is_volatile)?;
            check_encrypted(app, layout, name, spec).await?;
            steps.extend(step(name, spec, find_hub(layout, name).ok().and_then(setting_of).as_ref())?);
        }
    }
    if let Some(spec) = &wanted.backup {
        check_encrypted(app, layout, "", spec).await?;
        steps.extend(step(
            "",
            spec,
            Some(&app.node()?.catalog().backups().await?.default.unwrap_or_default()),
        )?);
    }
    for (change, _) in steps.iter_mut().filter(|it| it.0.verb == "enable-backup") {
        let dangers = [change.danger.as_deref(), app.backup()?.setup.encryption_danger(layout)];
        change.danger =
            dangers.into_iter().flatten().map(str::to_owned).reduce(|all, it| format!("{all}; {it}"));
    }
    Ok(steps)
}

fn step(hub: &str, spec: &BackupSpec, current: Option<&SetBackup>) -> Result<Option<Step>, Problem> {
    let set = command(hub, spec, current)?;
    if current.is_some_and(|it| (&it.url, it.keep_days) == (&set.url, set.keep_days)) {
        return Ok(None);
    }
    let danger = match current.and_then(location).filter(|_| !hub.is_empty()) {
        Some(_) if set.url.is_empty() => Some("later writes cannot be restored"),
        Some(before) if before.url != set.url => Some("earlier restore points stay at the old location"),
        Some(before) if before.keep_days > set.keep_days => Some("older restore points are deleted"),
        Some(_) | None => None,
    };
    let change = PlannedChange {
        verb: if set.url.is_empty() { "disable-backup" } else { "enable-backup" }.to_owned(),
        on: if hub.is_empty() { "cluster" } else { hub }.to_owned(),
        detail: location(&set).map(|it| format!("{}, keep {}d", it.url, it.keep_days)).unwrap_or_default(),
        danger: danger.map(str::to_owned),
    };
    Ok(Some((change, vec![Command::SetBackup(set)])))
}

/// Authorizes the backup steps of a plan that is about to be applied, and probes their stores.
pub(crate) async fn probe_locations(app: &App, steps: &mut [Step]) -> Result<Vec<PreparedBackup>, Problem> {
    let mut locations = Vec::new();
    for (_, commands) in steps {
        for command in commands {
            if let Command::SetBackup(set) = command {
                app.allow(Action::Recover, Resource::Node)?;
                let prepared = app.backup()?.setup.prepare_backup(set.clone()).await?;
                set.clone_from(&prepared.command);
                locations.push(prepared);
            }
        }
    }
    Ok(locations)
}

/// Uploads the last writes of the hubs that these steps delete, or whose backup they move or disable.
pub(crate) async fn upload_last_writes(
    app: &App,
    layout: &Layout,
    steps: &[Step],
) -> Result<Vec<DeletionFreeze>, Problem> {
    let (node, mut freezes) = (app.node()?, Vec::new());
    for command in steps.iter().flat_map(|(_, commands)| commands) {
        match command {
            Command::DeleteHub(it) => {
                freezes.push(node.last_uploads().upload_before_deletion(&it.name, false).await?.1)
            }
            Command::SetBackup(it) if find_hub(layout, &it.hub).is_ok_and(|hub| hub.backup.url != it.url) => {
                node.last_uploads().upload_before_change(&it.hub, false).await?;
            }
            _ => {}
        }
    }
    Ok(freezes)
}

/// The hubs whose backup these steps may move or disable, each with its current location.
pub(crate) fn departures<'a>(layout: &'a Layout, steps: &[Step]) -> Vec<(&'a str, &'a str)> {
    let hubs = steps.iter().flat_map(|(_, commands)| commands).filter_map(|command| match command {
        Command::SetBackup(set) => find_hub(layout, &set.hub).ok().filter(|it| it.backup.is_enabled()),
        _ => None,
    });
    hubs.map(|it| (it.name.as_str(), it.backup.url.as_str())).collect()
}

/// Returns a warning for each of the [`departures`] that its store has missed.
pub(crate) async fn record_departures(
    app: &App,
    departures: &[(&str, &str)],
) -> Result<Vec<String>, Problem> {
    let mut records = Vec::new();
    for (hub, url) in departures {
        records.push(app.backup()?.registers.record_departure(hub, url));
    }
    Ok(futures_util::future::join_all(records).await.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_specification_keeps_an_omitted_retention_and_marks_what_loses_restore_points() {
        let current = SetBackup { url: "file:///b".to_owned(), keep_days: 30, ..SetBackup::default() };
        let plan = |to: &str, keep_days| {
            step(
                "orders",
                &BackupSpec { to: to.to_owned(), keep_days, ..BackupSpec::default() },
                Some(&current),
            )
        };
        let is_dangerous = |to, days| plan(to, days).unwrap().map(|(change, _)| change.danger.is_some());
        assert_eq!(is_dangerous("file:///b", None), None);
        assert_eq!(is_dangerous("file:///b", Some(31)), Some(false));
        for (to, days) in [("file:///b", Some(7)), ("file:///c", None), ("", None)] {
            assert_eq!(is_dangerous(to, days), Some(true), "{to}");
        }
        assert!(plan("file:///b", Some(0)).is_err() && plan("b", None).is_err());
    }
}
