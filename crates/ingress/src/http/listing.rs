//! Lists instances across the partitions of a hub.

use engine::id::InstanceId;
use engine::partition::view::InstanceView;
use server::lists::{self, Detail};
use server::node::Hub;

use super::backend::{Filter, Page};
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
    let from = cursor::list_place(after, InstanceId::parse)?;
    let page = lists::search(hub, &filter.search(None), detail, from, limit).await.map_err(unavailable)?;
    let instances = page.items.into_iter().map(|(_, view)| to_api(hub, view)).collect();
    Ok(Page { instances, next: page.next.map(cursor::list_text) })
}

pub(super) fn to_api(hub: &Hub, view: InstanceView) -> api::Instance {
    let standings = hub.dispatch().standings(&view.instance);
    convert::instance(view, hub.partitions(), &standings)
}
