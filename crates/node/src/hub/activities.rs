//! Asks an instance's partition for its open activities.

use engine::id::{InstanceId, NodeId};
use partition::activity_probe::{ActivityProbe, Heartbeat};
use partition::dispatch::ActivityStatus;
use partition::messages::Unavailable;
use partition::query;

use crate::Hub;

impl Hub {
    /// The oldest open activities that `selector` matches: at least `wanted`, if there are as many. A heartbeat is
    /// recorded if the result is a single one. Each worker's node is set.
    pub async fn open_activities(
        &self,
        instance: &InstanceId,
        selector: &str,
        heartbeat: Option<Heartbeat>,
        wanted: usize,
    ) -> Result<Vec<ActivityStatus>, Unavailable> {
        let partition = instance.partition(self.partitions());
        let (instance, selector) = (instance.as_str().to_owned(), selector.to_owned());
        let mut probe = Box::new(ActivityProbe { instance, selector, heartbeat, after: None, page: None });
        let mut found = Vec::new();
        loop {
            let page = self.query(partition, query::Activities(probe.clone())).await?.page;
            let page = page.ok_or(Unavailable::NotLeading)?;
            found.extend(page.activities);
            probe.after = page.next;
            if probe.after.is_none() || found.len() >= wanted {
                break;
            }
        }
        let NodeId(leader) =
            self.route(partition).and_then(|it| it.is_at()).unwrap_or_else(|| self.gateway.me());
        for worker in found.iter_mut().flat_map(|it| &mut it.worker) {
            worker.node.get_or_insert(leader);
        }
        Ok(found)
    }
}
