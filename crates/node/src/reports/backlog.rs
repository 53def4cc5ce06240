//! Sums a hub's waiting work by tenant over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use engine::id::HubId;
use partition::dispatch::TenantBacklog;
use peers::node_calls::{NodeCall, Service};

use crate::Hub;
use crate::reports::HubReports;
use crate::survey::{Survey, Surveyor, missing_nodes};

const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// One more than a request can ask for.
const PER_NODE_MAX: usize = 1_001;

/// A node's longest backlogs of a hub, optionally of one tenant.
const BACKLOGS: Survey<(u32, Option<String>), Vec<TenantBacklog>> = Survey {
    call: NodeCall::json(Service::TenantBacklogs),
    answer: |surveyor, (hub, tenant)| {
        let hub = surveyor.hub_registry.by_id(HubId(*hub));
        let mut backlogs = hub.map(|hub| hub.dispatch().tenant_backlogs()).unwrap_or_default();
        backlogs.retain(|it| tenant.as_ref().is_none_or(|tenant| it.tenant == *tenant));
        backlogs.sort_by_key(|it| Reverse(it.turns + it.activities));
        backlogs.truncate(PER_NODE_MAX);
        backlogs
    },
};

/// Answers other nodes. Never returns.
pub(crate) async fn serve(surveyor: &Surveyor) {
    BACKLOGS.serve(surveyor).await;
}

impl HubReports {
    /// The longest backlogs of a hub on the nodes that respond.
    pub async fn backlog(&self, hub: &Hub, tenant: Option<String>, limit: usize) -> api::Backlog {
        let answers = BACKLOGS.ask_all(&self.surveyor, &(hub.id().0, tenant), ANSWER_WAIT).await;
        let missing_nodes = missing_nodes(&self.surveyor, &answers);
        let is_partial = answers.values().flatten().any(|it| it.len() == PER_NODE_MAX);
        let mut sums = BTreeMap::<_, api::TenantBacklog>::new();
        for it in answers.into_values().flatten().flatten() {
            let sum = sums.entry((it.priority, it.tenant)).or_default();
            sum.turns += it.turns;
            sum.activities += it.activities;
            sum.running += it.running;
            sum.waited_ms = sum.waited_ms.max(it.waited.as_millis().try_into().unwrap_or(u64::MAX));
            sum.estimated |= it.is_estimate || is_partial;
        }
        let named =
            sums.into_iter().map(|((priority, tenant), sum)| api::TenantBacklog { tenant, priority, ..sum });
        let mut tenants = Vec::from_iter(named);
        tenants.sort_by_key(|it| Reverse(it.turns + it.activities));
        let truncated = tenants.len() > limit;
        tenants.truncate(limit);
        api::Backlog { schema: api::SCHEMA, tenants, truncated, missing_nodes }
    }
}
