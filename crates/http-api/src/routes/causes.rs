//! Groups failed, held and stuck instances by cause.

#[cfg(test)]
use api::InstanceQuery;
use api::{BulkAction, CauseList, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::search::{Cause, Search};
use engine::partition::view::InstanceView;
use node::lists::{self, Detail};
use operations::admin::convert::time;
use runtime::auth::{Action, Resource};

use super::filter::Selection;
use crate::extract::HubPath;
use crate::instance_filter::only_with_cause;
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::stale_reads::AgeMax;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

/// Instances that one request groups.
const INSTANCES_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
    }
}

/// Groups the failed, held and stuck instances that match a filter by cause.
///
/// While `next` is set, repeat the request with it and add up the counts by `id`. `limit`, `sort` and `values` are
/// ignored.
#[route(
    get, path = "/api/v1/hubs/{hub}/instance-causes",
    tag = "instances", operation_id = "listCauses",
    params(("hub" = String, Path), InstanceQuery, AgeMax),
    responses((status = 200, body = CauseList))
)]
async fn list(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Selection { filter, identity, cursor, .. }: Selection,
    read_mode: ReadMode,
) -> Result<JsonBody<CauseList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let name = format!("causes of {hub}: {identity}");
    let after = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let from = cursor::list_place(after, InstanceId::parse)?;
    let search = Search { with_failures: true, ..only_with_cause(filter.search(None)) };
    let read = Box::pin(async {
        let hub = app.hub(&hub).await?;
        Ok::<_, Problem>(lists::search(&hub, &search, Detail::Bare, from, INSTANCES_MAX).await?)
    });
    let (page, as_of) = read_mode.read(&app, read).await?;
    let causes = page.items.iter().filter_map(|(_, view)| group_of_one(view)).collect();
    let next = page.next.map(|place| cursor::write(&name, &cursor::list_text(place)));
    let mut grouped = CauseList::default();
    grouped.merge(CauseList { schema: SCHEMA, causes, as_of, next });
    Ok(JsonBody(grouped))
}

fn group_of_one(view: &InstanceView) -> Option<api::Cause> {
    let (cause, at) = (Cause::of(view)?, time(view.completed.unwrap_or(view.updated)));
    Some(api::Cause {
        id: format!("{:016x}", cause.id()),
        status: cause.state.to_owned(),
        name: cause.name,
        error_type: cause.error_type,
        message: cause.pattern,
        count: 1,
        roots: u64::from(view.parent.is_none()),
        first_at: at.clone(),
        last_at: at,
        example: view.instance.to_string(),
        repair: if view.status == StatusName::Failed { BulkAction::Rewind } else { BulkAction::Resume },
    })
}
