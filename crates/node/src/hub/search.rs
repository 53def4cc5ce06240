//! Searches one partition of a hub, whatever cluster version its leader supports.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use engine::id::{InstanceId, PartitionId};
use engine::partition::search::{INDEX_SINCE, Matches, Position, Search};
use engine::partition::view::{InstanceView, InstancesPage};
use partition::messages::Unavailable;
use partition::query;
use peers::bulk;

use crate::Hub;

/// Instances fetched per query when this node has to filter them.
const CANDIDATES: usize = 256;
/// The same, if each needs another read for its custom status or failure.
const CANDIDATES_WITH_STATUS: usize = 32;
/// Matches fetched per query when this node has to sort them.
const UNSORTED_MATCHES: usize = 2_048;

/// Matches, newest first. The page may be short, or even empty, although more follow.
#[derive(Debug)]
pub struct NewestPage {
    /// The matches up to `next`.
    pub instances: Vec<InstanceView>,
    /// The position to continue after; `None` at the end.
    pub next: Option<Position>,
}

impl Hub {
    /// The newest matches after a position: the least of `sizes` from the index, or without one the most, because
    /// each call then scans the whole partition.
    pub(crate) async fn search_newest(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Position,
        sizes: RangeInclusive<usize>,
    ) -> Result<NewestPage, Unavailable> {
        if self.cluster_version() >= INDEX_SINCE {
            let search = Box::new(Search { newest_after: Some(after.clone()), ..search.clone() });
            let found = self
                .query(partition, query::Search { search, after: None, limit: Some(*sizes.start()) })
                .await?;
            if !found.lacks_index {
                return Ok(NewestPage { instances: found.page.instances, next: found.next_position });
            }
        }
        let (mut search, mut newest, mut scanned, mut next) =
            (search.clone(), BTreeMap::<Position, InstanceView>::new(), None, None);
        loop {
            let page = self.search(partition, &search, scanned, Some(UNSORTED_MATCHES)).await?.page;
            let ranked = page.instances.into_iter().map(|view| (Position::of(&view), view));
            newest.extend(ranked.filter(|(position, _)| *position > after));
            while newest.len() > *sizes.end() {
                newest.pop_last();
            }
            if let Some((position, oldest)) = newest.last_key_value().filter(|_| newest.len() == *sizes.end())
            {
                search.created.from = Some(oldest.created.into());
                next = Some(position.clone());
            }
            scanned = page.next;
            if scanned.is_none() {
                return Ok(NewestPage { instances: newest.into_values().collect(), next });
            }
        }
    }

    /// Runs one bounded step of a search. Without a `limit` it only counts.
    pub async fn search(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Option<InstanceId>,
        limit: Option<usize>,
    ) -> Result<Matches, Unavailable> {
        if self.cluster_version() < search.since() {
            let mut page = self.filter_locally(partition, search, after).await?;
            if let Some(limit) = limit.filter(|limit| *limit < page.instances.len()) {
                page.instances.truncate(limit);
                page.next = page.instances.last().map(|view| view.instance.clone());
            }
            let count = u64::try_from(page.instances.len()).unwrap_or(u64::MAX);
            page.instances.truncate(limit.unwrap_or(0));
            return Ok(Matches { count, page, ..Matches::default() });
        }
        self.query(partition, query::Search { search: Box::new(search.clone()), after, limit }).await
    }

    /// Gets the same matches from the queries that an older leader understands.
    async fn filter_locally(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Option<InstanceId>,
    ) -> Result<InstancesPage, Unavailable> {
        let needs_status = search.attributes.custom_status.is_some() || search.reads_failures();
        let candidates = if needs_status { CANDIDATES_WITH_STATUS } else { CANDIDATES };
        let mut page = self
            .query(partition, query::Instances { filter: search.superset(), after, limit: candidates })
            .await?;
        page.instances.retain(|view| search.matches_row(view));
        if needs_status {
            let check = |view: InstanceView| async move {
                let current = self.instance(&view.instance, false).await?;
                let listed = current.filter(|it| search.matches(it)).map(|mut it| {
                    it.custom_status = None;
                    it.failure.take_if(|_| !search.reads_failures());
                    it
                });
                Ok::<_, Unavailable>(listed)
            };
            page.instances = bulk::each(page.instances, check).await?.into_iter().flatten().collect();
        }
        Ok(page)
    }
}
