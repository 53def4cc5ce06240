//! Merges the matches of all partitions, newest first.
//!
//! Each partition reports how far it has searched. A page ends at the nearest of those positions, so one position is
//! a cursor for the whole hub.

use std::collections::BTreeMap;

use engine::id::PartitionId;
use engine::partition::search::{Position, Search};
use engine::partition::view::InstanceView;
use futures_util::future::BoxFuture;
use partition::messages::Unavailable;
use peers::bulk;

use super::Detail;
use super::page::{Item, Page, Place, READS_MAX};
use crate::Hub;
use crate::hub::NewestPage;

/// Matches requested from a partition beyond twice its share of the page, so that one round usually fills it.
const SPARE_MATCHES: usize = 4;

/// An instance whose key is its position.
struct Ranked(InstanceView);

impl Item for Ranked {
    type Key = Position;

    fn key(&self) -> Position {
        Position::of(&self.0)
    }

    fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

/// Up to `size` matches after a position. An instance that stops matching meanwhile is omitted.
pub fn newest<'a>(
    hub: &'a Hub,
    search: &'a Search,
    detail: Detail,
    after: Position,
    size: usize,
) -> BoxFuture<'a, Result<NewestPage, Unavailable>> {
    let in_detail = move |Ranked(listed): Ranked| async move {
        let view = hub.instance(&listed.instance, detail == Detail::Values).await?;
        Ok(view.filter(|view| view.created == listed.created && search.matches(view)).map(Ranked))
    };
    let read = async move {
        let page = merge(hub, search, &after, size).await?;
        let page = if detail == Detail::Bare { page } else { page.read_again(in_detail).await? };
        let instances = page.items.into_iter().map(|(_, Ranked(view))| view).collect();
        Ok::<_, Unavailable>(NewestPage { instances, next: page.next.and_then(|place| place.after) })
    };
    Box::pin(async move { hub.bulk().run(read).await? })
}

async fn merge(
    hub: &Hub,
    search: &Search,
    after: &Position,
    size: usize,
) -> Result<Page<Ranked>, Unavailable> {
    let mut unfinished: Vec<_> = hub.partitions_shown().into_iter().map(|it| (after.clone(), it)).collect();
    let (mut found, mut reads) = (BTreeMap::<Position, _>::new(), 0);
    let reads_max = READS_MAX + unfinished.len();
    while !unfinished.is_empty() && reads < reads_max {
        reads += unfinished.len();
        // One match beyond the page shows that the list continues.
        let share = (2 * size / unfinished.len() + SPARE_MATCHES).min(size + 1);
        let step = |(after, partition): (Position, PartitionId)| async move {
            Ok::<_, Unavailable>((
                partition,
                hub.search_newest(partition, search, after, share..=size + 1).await?,
            ))
        };
        for (partition, page) in bulk::each(std::mem::take(&mut unfinished), step).await? {
            found.extend(page.instances.into_iter().map(|it| (Position::of(&it), (partition, Ranked(it)))));
            unfinished.extend(page.next.map(|next| (next, partition)));
        }
        if let Some(beyond) = found.keys().nth(size).cloned() {
            found.retain(|position, _| *position <= beyond);
            unfinished.retain(|(searched, _)| *searched < beyond);
        }
    }
    let nearest = unfinished.into_iter().min();
    found.retain(|position, _| nearest.as_ref().is_none_or(|(searched, _)| position <= searched));
    let next = nearest.map(|(searched, partition)| Place { partition, after: Some(searched) });
    Ok(Page::of(found.into_values(), next, size))
}
