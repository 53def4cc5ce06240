//! Groups failed, held and stuck instances by cause.

use api::{BulkAction, CauseList, ListCauses, SCHEMA};
use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::search::{Cause, Grouping, Search};
use engine::partition::view::InstanceView;
use node::lists::Detail;
use operations::admin::convert::time;

use super::filter::Selection;
use crate::adapter::route;
use crate::instance_filter::only_with_cause;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

/// Instances that one request groups.
const INSTANCES_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    vec![route(list)]
}

async fn list(
    app: App,
    ListCauses { hub, query }: ListCauses,
    read_mode: ReadMode,
) -> Result<CauseList, Problem> {
    let Selection { filter, identity, cursor, .. } = Selection::parse(&app, query)?;
    let name = cursor::list(&app, &hub, format!("causes of {hub}: {identity}")).await;
    let after = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let from = cursor::list_place(after, InstanceId::parse)?;
    let read = Box::pin(async {
        let hub = app.hub(&hub).await?;
        let mut selection = filter.selection(&hub, None)?;
        selection.search = Search { with_failures: true, ..only_with_cause(selection.search) };
        Ok::<_, Problem>(selection.by_id(&hub, Detail::Bare, from, INSTANCES_MAX).await?)
    });
    let (page, as_of) = read_mode.read(&app, read).await?;
    let grouping = Grouping::of(app.node()?.catalog().cached().cluster_settings.cluster_version());
    let causes = page.items.iter().filter_map(|it| group_of_one(it, grouping)).collect();
    let next = page.next.map(|place| cursor::write(&name, &cursor::list_text(place)));
    let mut grouped = CauseList::default();
    grouped.merge(CauseList { schema: SCHEMA, causes, as_of, next, scan: page.scan });
    Ok(grouped)
}

fn group_of_one(view: &InstanceView, grouping: Grouping) -> Option<api::Cause> {
    let (cause, at) = (Cause::of(view, grouping)?, time(view.completed.unwrap_or(view.updated)));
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
