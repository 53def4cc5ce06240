//! Reads the purge records of a hub's partitions.

use std::cmp::Reverse;

use engine::id::InstanceId;
use engine::partition::purges::{PurgeRecord, RECORDED_SINCE};
use engine::time::Timestamp;
use partition::messages::Unavailable;
use partition::query;

use crate::Hub;

impl Hub {
    /// Up to `limit` purge records, newest first, optionally of one instance or entity.
    pub async fn purges(&self, id: Option<&InstanceId>, limit: u16) -> Result<Vec<PurgeRecord>, Unavailable> {
        let mut records = Vec::new();
        if self.gateway.agreed().cluster_version() < RECORDED_SINCE {
            return Ok(records);
        }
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
