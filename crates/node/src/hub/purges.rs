//! Reads the purge records of a hub's partitions, and selects what a purge by filter may remove.

use std::cmp::Reverse;

use engine::event::HistoryEvent;
use engine::id::InstanceId;
use engine::partition::purges::PurgeRecord;
use engine::partition::view::InstanceView;
use engine::time::Timestamp;
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;

use crate::Hub;

/// Ancestors that are read for one sub-orchestration. Reused ids can form a cycle.
const ANCESTORS_MAX: usize = 32;

impl Hub {
    /// Whether a purge by filter reaches a match: every ancestor must match too, up to the root or to one that is gone
    /// or has continued as new. An ancestor that stays needs its descendants for a rewind or reset.
    pub async fn is_reached_by_purge(
        &self,
        view: &InstanceView,
        (reads_values, matches): (bool, &(dyn Fn(&InstanceView) -> bool + Sync)),
    ) -> Result<bool, Unavailable> {
        let mut ancestor = None;
        for _ in 0..ANCESTORS_MAX {
            let child = ancestor.as_ref().unwrap_or(view);
            let Some(step) = &child.parent else { return Ok(true) };
            let Ok(id) = InstanceId::parse(&step.instance) else { return Ok(true) };
            let Some(parent) = self.instance(&id, reads_values).await? else { return Ok(true) };
            if parent.execution != step.execution && self.began_after(&id, child.completed).await? {
                return Ok(true);
            }
            if !matches(&parent) {
                return Ok(false);
            }
            ancestor = Some(parent);
        }
        Ok(false)
    }

    /// Whether an instance's history began after a time. Unlike a continue-as-new, a rewind keeps the first event.
    async fn began_after(&self, id: &InstanceId, time: Option<Timestamp>) -> Result<bool, Unavailable> {
        let first = self.history(id, 0, 1).await?.and_then(|page| page.events.into_iter().next());
        let Some(first) = first else { return Ok(true) };
        let begun = HistoryEvent::decode(first.event).ok().and_then(|event| event.timestamp);
        Ok(time.zip(begun).is_some_and(|(time, begun)| time < Timestamp::from(begun)))
    }

    /// Up to `limit` purge records, newest first, optionally of one instance or entity.
    pub async fn purges(&self, id: Option<&InstanceId>, limit: u16) -> Result<Vec<PurgeRecord>, Unavailable> {
        let mut records = Vec::new();
        for partition in self.partition_ids() {
            if id.is_some_and(|id| id.partition(self.partitions()) != partition) {
                continue;
            }
            let query = query::Purges { id: id.map(|id| id.as_str().to_owned()), limit: limit.into() };
            let found = self.query(partition, query).await?;
            records.extend(found);
            records.sort_by_key(|record| Reverse(Timestamp::from(record.at)));
            records.truncate(limit.into());
        }
        Ok(records)
    }
}
