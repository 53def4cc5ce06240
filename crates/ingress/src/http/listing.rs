//! Pages of a hub's instances, one partition after the other, bounded in looks and in bytes.
//!
//! Not here: how a place is read from a cursor (`cursor`).

use engine::id::{InstanceId, PartitionId};
use engine::partition::view::{InstanceView, Waiting};
use server::node::Hub;
use server::peers::bulk::ReadAhead;

use super::backend::{Filter, Page};
use super::node::NodeApi;
use super::problem::Problem;
use super::refused::unavailable;
use super::{cursor, model, shapes};

/// How many pages of a partition one list request may look through for instances that match.
const LOOKS_MAX: usize = 64;
/// Bytes of values after which a page of instances ends.
const PAGE_BYTES: usize = 3 << 20;

impl NodeApi {
    pub(super) async fn list(
        &self,
        hub: &Hub,
        filter: Filter,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page, Problem> {
        let shown = hub.partitions_shown();
        let next = |from: u32| {
            let mut shown = shown.iter().map(|partition| partition.0);
            shown.find(|partition| *partition >= from).unwrap_or(hub.partitions())
        };
        let (first, mut after) = cursor::list_place(after.as_deref())?;
        let mut partition = next(first);
        if partition != first {
            after = None;
        }
        let wanted = filter.of_partitions();
        let mut found = Vec::new();
        for _ in 0..LOOKS_MAX {
            if partition >= hub.partitions() {
                return self.page(hub, found, &filter, None).await;
            }
            let room = limit.saturating_sub(found.len());
            if room == 0 || found.iter().map(InstanceView::listed_bytes).sum::<usize>() >= PAGE_BYTES {
                break;
            }
            let look = hub.instances(PartitionId(partition), wanted.clone(), after.take(), room).await;
            let page = look.map_err(unavailable)?;
            found.extend(page.instances.into_iter().filter(|view| is_meant(view, &filter)));
            after = page.next;
            if after.is_none() {
                partition = next(partition + 1);
            }
        }
        let place = format!("{partition} {}", after.as_ref().map_or("", InstanceId::as_str));
        self.page(hub, found, &filter, Some(place)).await
    }

    async fn page(
        &self,
        hub: &Hub,
        found: Vec<InstanceView>,
        filter: &Filter,
        next: Option<String>,
    ) -> Result<Page, Problem> {
        let (mut instances, mut bytes) = (Vec::with_capacity(found.len()), 0);
        let read = |view: InstanceView| async move {
            if filter.values { hub.instance(&view.instance, true).await } else { Ok(Some(view)) }
        };
        let mut ahead =
            ReadAhead::new(found, |view: &Option<_>| view.as_ref().map_or(0, InstanceView::text_bytes));
        while let Some(view) = ahead.next(read).await.map_err(unavailable)? {
            let Some(view) = view.filter(|view| is_meant(view, filter)) else { continue };
            bytes += [&view.input, &view.output].into_iter().flatten().map(String::len).sum::<usize>();
            let id = view.instance.clone();
            instances.push(shaped(hub, view));
            if bytes > PAGE_BYTES {
                let place = format!("{} {id}", id.partition(hub.partitions()).0);
                return Ok(Page { instances, next: Some(place) });
            }
        }
        Ok(Page { instances, next })
    }
}

fn is_meant(view: &InstanceView, filter: &Filter) -> bool {
    filter.includes(shapes::status(view.status), matches!(view.waiting, Waiting::Stuck { .. }))
}

pub(super) fn shaped(hub: &Hub, view: InstanceView) -> model::Instance {
    let standings = hub.dispatch().standings(&view.instance);
    shapes::instance(view, hub.partitions(), &standings)
}
