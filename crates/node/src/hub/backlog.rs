//! Counts the work that a site and app may take, for autoscalers.

use engine::catalog::LeaseOwner;
use partition::dispatch::{WorkCounts, WorkerCoverage};
use partition::messages::Unavailable;
use partition::query;
use peers::bulk;

use crate::Hub;

impl Hub {
    /// Sums the items that partition leaders hold for dispatch. `None` if a leader's release cannot count them.
    pub async fn backlog(&self, lease_owner: LeaseOwner<'_>) -> Result<WorkCounts, Unavailable> {
        let request = WorkerCoverage {
            site: lease_owner.site.to_owned(),
            app: lease_owner.app.to_owned(),
            backlog: Some(WorkCounts::default()),
            ..WorkerCoverage::default()
        };
        let partitions = Vec::from_iter(self.partition_ids());
        let results = bulk::each(partitions, |id| self.query(id, query::Fitness(request.clone()))).await?;
        let counts = results.iter().filter_map(|result| result.backlog);
        Ok(counts.fold(WorkCounts::default(), |sum, counts| WorkCounts {
            orchestrations: sum.orchestrations + counts.orchestrations,
            activities: sum.activities + counts.activities,
            entities: sum.entities + counts.entities,
        }))
    }
}
