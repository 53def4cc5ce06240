//! Lists instances across the partitions of a hub.

use api::InstanceSort;
use engine::id::InstanceId;
use engine::partition::view::{InstanceView, Waiting};
use node::Hub;
use node::lists::Detail;

use super::instance_filter::{Filter, Page};
use super::problem::Problem;
use super::server_errors::unavailable;
use super::{convert, cursor};

pub(super) async fn list(
    hub: &Hub,
    filter: Filter,
    after: Option<String>,
    limit: usize,
) -> Result<Page, Problem> {
    let detail = if filter.values { Detail::Values } else { Detail::Bare };
    let selection = filter.selection(hub, None)?;
    let (views, next, scan) = match filter.sort {
        InstanceSort::Newest => {
            let from = cursor::newest_place(after.as_deref())?;
            let found = selection.newest(hub, detail, from, limit).await.map_err(unavailable)?;
            (found.items, found.next.as_ref().map(cursor::newest_text), found.scan)
        }
        InstanceSort::Id => {
            let from = cursor::list_place(after, InstanceId::parse)?;
            let found = selection.by_id(hub, detail, from, limit).await.map_err(unavailable)?;
            (found.items, found.next.map(cursor::list_text), found.scan)
        }
    };
    Ok(Page { instances: to_api_all(hub, views).await, next, scan })
}

/// Converts instances, asking their partitions' leaders what their work waits for.
pub(super) async fn to_api_all(hub: &Hub, views: Vec<InstanceView>) -> Vec<api::Instance> {
    let has_work = |view: &&InstanceView| matches!(view.waiting, Waiting::Worker | Waiting::Tasks(_));
    let ids: Vec<_> = views.iter().filter(has_work).map(|view| &view.instance).collect();
    let mut statuses = hub.item_statuses(&ids).await;
    let instances = views.into_iter().map(|view| {
        let items = statuses.remove(view.instance.as_str()).unwrap_or_default();
        convert::instance(view, hub.partitions(), &items)
    });
    instances.collect()
}
