//! Whether the catalog that answers has all that this node has heard of it before.
//!
//! Nodes that are put back to older copies can lead it: most of its voters together, or one from when it was the only
//! one. They know of no hub, replica or revocation that came since, and to believe them would be to undo them all. Their
//! versions catch up as people work on; their audit log never has the deed that was heard last.
//! Not here: keeping what was heard (`catalog_cache`), and logs of partitions that have forked (`replication`).

use engine::catalog::{AuditCheckpoint, HubView, PlacementView};
use engine::id::PartitionId;

use super::Broken;
use crate::node::Node;
use crate::node::layout::Layout;
use crate::node::opening::CATALOG;
use crate::observe::codes;
use crate::partition::messages::Unavailable;

fn seeds(layout: &Layout) -> Option<&PlacementView> {
    layout.placement(CATALOG, PartitionId(0))
}

/// By two numbers that never fall.
fn is_behind(now: &Layout, heard: &Layout) -> bool {
    let placed = |layout| seeds(layout).map(|seeds| seeds.version);
    now.charter.version < heard.charter.version || placed(now) < placed(heard)
}

/// Hubs whose number most seeds have given to another. What one seed does alone ends when the others elect.
fn contested<'a>(now: &'a Layout, heard: &'a Layout) -> impl Iterator<Item = &'a HubView> {
    let is_of_several = seeds(now).is_some_and(|seeds| seeds.replicas.len() > 1);
    let has_another = |hub: &HubView| now.hubs.iter().any(|other| other.id == hub.id && other.key != hub.key);
    heard.hubs.iter().filter(move |hub| is_of_several && has_another(hub))
}

impl Node {
    /// What the catalog answers, unless it lacks something that was heard before.
    pub(crate) async fn unless_older<T>(
        &self,
        asked: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        if !self.is_one_of_several() {
            return asked.await;
        }
        let heard = self.believed_last();
        let (told, charter, placements) =
            tokio::try_join!(biased; asked, self.charter(), self.placements(CATALOG))?;
        let now = Layout { charter, placements, ..Layout::default() };
        if self.descends(&now, &heard).await? { Ok(told) } else { Err(Unavailable::NotLeading) }
    }

    /// Whether a layout is to be followed. If not, that is told, and hubs are closed that would be mixed up with others.
    pub(super) async fn believe(&self, now: &Layout, heard: &Layout) -> Result<bool, Unavailable> {
        let older = &self.metrics.partitions.catalog_older;
        if self.descends(now, heard).await? {
            older.set(0);
            return Ok(true);
        }
        for hub in contested(now, heard) {
            self.close_contested(hub).await;
        }
        if older.set(1) == 0 {
            let (code, node) = (codes::CATALOG_OLDER.id, now.leaders.get(&(CATALOG, PartitionId(0))));
            tracing::error!(code, ?node, "the catalog that answers lacks what this node has heard before");
        }
        Ok(false)
    }

    /// `heard` is of before `now` was asked for. One more question, where deeds have come since.
    async fn descends(&self, now: &Layout, heard: &Layout) -> Result<bool, Unavailable> {
        if is_behind(now, heard) {
            return Ok(false);
        }
        match (heard.charter.last_deed, now.charter.last_deed) {
            (Some(heard), Some(now)) if heard != now && heard.number > 0 => {
                let page = self.deeds(heard.number - 1, 1).await?;
                Ok(page.deeds.iter().any(|deed| AuditCheckpoint::new(deed.number, &deed.hash) == heard))
            }
            _ => Ok(true),
        }
    }

    /// Nodes know hubs by their numbers: its clients would reach the other one, whose rows would replace its own.
    async fn close_contested(&self, hub: &HubView) {
        if !self.hearing.is_contested(hub.id) {
            let code = codes::CATALOG_OLDER.id;
            tracing::error!(
                code,
                hub = hub.name,
                "another task hub has the number of this one; it is closed"
            );
        }
        self.close_hub(&hub.name).await;
        for partition in (0..hub.partitions).map(PartitionId) {
            self.close_replica((hub.id, partition), Broken::Contested).await;
        }
    }
}
