//! Handlers that list purges, restore single instances and replay archived commands.

use api::{
    BackupSource, BackupTaskResult, ListPurges, PurgeList, PurgeRecord, ReplayBackup, RestoreInstance,
    RestorePurged, SCHEMA,
};
use engine::id::{EntityId, InstanceId};
use operations::admin::convert::time;
use operations::backup::{InstanceRequest, PurgedRequest, Replay};
use runtime::observe::codes;

use super::tasks::{self, Started};
use super::{restore_time, selector};
use crate::App;
use crate::adapter::route;
use crate::extract::parse_id;
use crate::problem::Problem;
use crate::route_table::Route;

const PURGES_DEFAULT: u16 = 100;

pub(super) fn routes() -> Vec<Route> {
    vec![route(purges), route(restore_instance), route(restore_purged), route(replay)]
}

fn instance_or_entity(text: &str) -> Result<InstanceId, Problem> {
    EntityId::parse(text).map_or_else(|_| parse_id(text), |entity| Ok(entity.as_instance().clone()))
}

async fn purges(app: App, ListPurges { hub, query }: ListPurges) -> Result<PurgeList, Problem> {
    let id = query.id.as_deref().map(instance_or_entity).transpose()?;
    let records = app
        .node()?
        .hubs()
        .get_or_create(&hub)
        .await?
        .purges(id.as_ref(), query.limit.unwrap_or(PURGES_DEFAULT))
        .await?;
    let purges = records.into_iter().map(|it| PurgeRecord {
        id: it.instance,
        at: time(it.at.into()),
        by: it.caller,
        with_children: it.with_children,
    });
    Ok(PurgeList { schema: SCHEMA, purges: purges.collect() })
}

async fn restore_instance(app: App, RestoreInstance { hub, body: options }: RestoreInstance) -> Started {
    let (id, selector) = (instance_or_entity(&options.id)?, selector(&app, &hub, &options.source)?);
    let request = InstanceRequest { id, selector, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let instance = Some(Box::pin(service.instances.restore_instance(request, meter)).await?);
        Ok(BackupTaskResult { instance, ..BackupTaskResult::default() })
    })
}

async fn restore_purged(app: App, RestorePurged { hub, body: options }: RestorePurged) -> Started {
    let now = app.api.wall();
    let until = restore_time(options.until.as_deref(), now)?.unwrap_or(now);
    let Some(since) = restore_time(Some(&options.since), now)?.filter(|since| *since <= until) else {
        return Err(Problem::new(&codes::BODY_INVALID, "`since` must be a past time before `until`"));
    };
    let request = PurgedRequest { hub, since, until, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let purged = Some(service.instances.restore_purged(request, meter).await?);
        Ok(BackupTaskResult { purged, ..BackupTaskResult::default() })
    })
}

async fn replay(app: App, ReplayBackup { hub, body: mut options }: ReplayBackup) -> Started {
    let source =
        BackupSource { at: options.since.take(), from: options.from.take(), archive: options.archive.take() };
    let (selector, until) =
        (selector(&app, &hub, &source)?, restore_time(options.until.as_deref(), app.api.wall())?);
    if selector.at.is_none() && source.at.is_some() {
        return Err(Problem::new(&codes::BODY_INVALID, "`since` must be a time"));
    }
    if selector.at.is_none() && source.from.is_some() {
        let why = "`from` requires `since`; otherwise a replay finds the hub's locations itself";
        return Err(Problem::new(&codes::BODY_INVALID, why));
    }
    if options.failover.is_some() && (selector.at.is_some() || selector.archive.is_some()) {
        return Err(Problem::new(&codes::BODY_INVALID, "`failover` excludes `since` and `archive`"));
    }
    if until.is_some() && until <= selector.at {
        return Err(Problem::new(&codes::BODY_INVALID, "`until` must be later than `since`"));
    }
    for id in &mut options.instances {
        instance_or_entity(id)?.as_str().clone_into(id);
    }
    let request = Replay { selector, until, options, by: app.caller()?.name().to_owned() };
    tasks::start(&app, |service, meter| async move {
        let replay = Some(Box::pin(service.replayer.replay(request, meter)).await?);
        Ok(BackupTaskResult { replay, ..BackupTaskResult::default() })
    })
}
