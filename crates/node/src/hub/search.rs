//! Searches one partition of a hub.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use engine::id::{InstanceId, PartitionId};
use engine::partition::search::{Matches, Position, Search};
use engine::partition::view::InstanceView;
use partition::messages::Unavailable;
use partition::query;

use crate::Hub;

/// Matches fetched per query when this node has to sort them.
const UNSORTED_MATCHES: usize = 2_048;
/// Rows that one newest-first page may scan in a hub whose indexes would be dearer. It takes a few seconds, and must
/// end before its caller's timeout, because such a scan has no cursor.
const SCAN_WORK_MAX: usize = 4 << 20;

/// Matches, newest first. The page may be short, or even empty, although more follow.
#[derive(Debug)]
pub struct NewestPage {
    /// The matches up to `next`.
    pub instances: Vec<InstanceView>,
    /// The position to continue after; `None` at the end.
    pub next: Option<Position>,
}

impl Hub {
    /// The newest matches after a position: the least of `sizes` from an index, or the most if the partition asks for
    /// a scan, because each call then reads all of it.
    pub(crate) async fn search_newest(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Position,
        sizes: RangeInclusive<usize>,
    ) -> Result<NewestPage, Unavailable> {
        let scan_work_max = u32::try_from(SCAN_WORK_MAX / self.partitions_shown().len().max(1)).unwrap_or(0);
        let indexed = Box::new(Search { newest_after: Some(after.clone()), scan_work_max, ..search.clone() });
        let found = self
            .query(partition, query::Search { search: indexed, after: None, limit: Some(*sizes.start()) })
            .await?;
        if !found.needs_scan {
            return Ok(NewestPage { instances: found.page.instances, next: found.next_position });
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

    /// Counts all matches in the index of a tag, and the queries that it took. `None` if they have to be
    /// counted by id.
    pub(crate) async fn count_in_index(
        &self,
        partition: PartitionId,
        search: &Search,
    ) -> Result<Option<(u64, usize)>, Unavailable> {
        if !search.is_one_index_section() {
            return Ok(None);
        }
        let mut search = Search { newest_after: Some(Position::default()), ..search.clone() };
        let (mut count, mut queries) = (0, 0);
        while search.newest_after.is_some() {
            let found = self.search(partition, &search, None, None).await?;
            if found.needs_scan {
                return Ok(None);
            }
            (count, queries) = (count + found.count, queries + 1);
            search.newest_after = found.next_position;
        }
        Ok(Some((count, queries)))
    }

    /// Runs one bounded query of a search. Without a `limit` it only counts.
    pub async fn search(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Option<InstanceId>,
        limit: Option<usize>,
    ) -> Result<Matches, Unavailable> {
        self.query(partition, query::Search { search: Box::new(search.clone()), after, limit }).await
    }
}
