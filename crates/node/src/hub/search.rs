//! Searches one partition of a hub, whatever cluster version its leader supports.

use engine::id::{InstanceId, PartitionId};
use engine::partition::search::{Matches, ROOTS_SINCE, SEARCH_SINCE, Search};
use engine::partition::view::{InstanceView, InstancesPage};
use partition::messages::Unavailable;
use partition::query;
use peers::bulk;

use crate::Hub;

/// Instances fetched per query when this node has to filter them.
const CANDIDATES: usize = 256;
/// The same, if each needs another read for its custom status.
const CANDIDATES_WITH_STATUS: usize = 32;

impl Hub {
    /// Runs one bounded step of a search. Without a `limit` it only counts.
    pub async fn search(
        &self,
        partition: PartitionId,
        search: &Search,
        after: Option<InstanceId>,
        limit: Option<usize>,
    ) -> Result<Matches, Unavailable> {
        let needed = if search.roots { ROOTS_SINCE } else { SEARCH_SINCE };
        if self.gateway.agreed().cluster_version() < needed {
            let mut page = self.filter_locally(partition, search, after).await?;
            if let Some(limit) = limit.filter(|limit| *limit < page.instances.len()) {
                page.instances.truncate(limit);
                page.next = page.instances.last().map(|view| view.instance.clone());
            }
            let count = u64::try_from(page.instances.len()).unwrap_or(u64::MAX);
            page.instances.truncate(limit.unwrap_or(0));
            return Ok(Matches { count, page });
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
        let needs_status = search.attributes.custom_status.is_some();
        let candidates = if needs_status { CANDIDATES_WITH_STATUS } else { CANDIDATES };
        let mut page = self
            .query(partition, query::Instances { filter: search.superset(), after, limit: candidates })
            .await?;
        page.instances.retain(|view| search.matches_row(view));
        if needs_status {
            let check = |view: InstanceView| async move {
                let current = self.instance(&view.instance, false).await?;
                Ok::<_, Unavailable>(current.is_some_and(|it| search.matches(&it)).then_some(view))
            };
            page.instances = bulk::each(page.instances, check).await?.into_iter().flatten().collect();
        }
        Ok(page)
    }
}
