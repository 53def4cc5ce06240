//! Lists and counts the matches of a search across the partitions of a hub.

use engine::id::InstanceId;
use engine::partition::search::Search;
use engine::partition::view::InstanceView;
use partition::messages::Unavailable;

use super::Detail;
use super::page::{Page, Part, Place, READS_MAX};
use crate::Hub;

/// Up to `size` matches, starting at `from`. An instance that stops matching meanwhile is omitted.
pub async fn search(
    hub: &Hub,
    search: &Search,
    detail: Detail,
    from: Place<InstanceId>,
    size: usize,
) -> Result<Page<InstanceView>, Unavailable> {
    let found =
        Page::read(hub.partitions_shown(), from, size, |Place { partition, after }, limit| async move {
            let page = hub.search(partition, search, after, Some(limit)).await?.page;
            Ok(Part { items: page.instances, next: page.next })
        });
    let in_detail = |view: InstanceView| async move {
        let view = hub.instance(&view.instance, detail == Detail::Values).await?;
        Ok(view.filter(|view| search.matches(view)))
    };
    let read =
        async { if detail == Detail::Bare { found.await } else { found.await?.read_again(in_detail).await } };
    hub.bulk().run(read).await?
}

/// Counts matches, starting at `from`. Also returns where to continue if the read budget ran out.
pub async fn count(
    hub: &Hub,
    search: &Search,
    from: Place<InstanceId>,
) -> Result<(u64, Option<Place<InstanceId>>), Unavailable> {
    let mut partitions = hub.partitions_shown();
    partitions.retain(|partition| *partition >= from.partition);
    let read = async {
        let (mut count, mut reads) = (0, 0);
        for partition in partitions {
            let mut after = from.after.clone().filter(|_| partition == from.partition);
            loop {
                if reads >= READS_MAX {
                    return Ok((count, Some(Place { partition, after })));
                }
                if after.is_none()
                    && let Some((indexed, queries)) = hub.count_in_index(partition, search).await?
                {
                    (count, reads) = (count + indexed, reads + queries);
                    break;
                }
                reads += 1;
                let found = hub.search(partition, search, after, None).await?;
                count += found.count;
                after = found.page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok((count, None))
    };
    hub.bulk().run(read).await?
}
