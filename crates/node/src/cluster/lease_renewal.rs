//! Renews the node lease, and closes the replicas whose lineage a grant has ended.

use std::sync::Arc;

use engine::id::Lineage;
use partition::messages::Event;
use partition::registry::ReplicaRegistry;
use runtime::config::Config;
use runtime::observe::codes;

use crate::Platform;
use crate::catalog::CatalogClient;
use crate::node_lease::NodeLease;
use crate::replicas::Replicas;

/// The task that keeps the node lease.
#[derive(Debug)]
pub(crate) struct LeaseRenewal {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) replicas: Arc<Replicas>,
}

impl LeaseRenewal {
    /// Renews the node lease, and notifies the local replicas when it is gained or lost. Never returns.
    pub(crate) async fn run(&self) {
        let node_lease = &self.node_lease;
        let mut served = false;
        loop {
            node_lease
                .progress_counter
                .step(|| node_lease.persist(&*self.platform.disk, &self.config.node.data_dir));
            self.close_ended_lineages().await;
            node_lease.request_grants();
            let serves = self.node_lease.serves();
            if serves != served {
                served = serves;
                self.report_serving(serves);
            }
            node_lease.until_renewal_due().await;
        }
    }

    /// Closes the replicas of ended lineages. A grant that announced the end counts only afterwards.
    async fn close_ended_lineages(&self) {
        let node_lease = &self.node_lease;
        let newer = node_lease.new_lineages();
        if newer.is_empty() {
            return;
        }
        // A replica that is opening may have passed its lineage check already. Wait until the registry lists it.
        tokio::task::block_in_place(|| drop(node_lease.lock_opening()));
        for (replica_handle, _) in self.registry.all() {
            let group = (replica_handle.hub, replica_handle.partition);
            // A replica of the new lineage may have replaced it while another was closing.
            if newer.count(group, Lineage(replica_handle.key.lineage))
                || self.registry.find(replica_handle.key).is_none()
            {
                continue;
            }
            let (hub, partition, code) = (group.0.0, group.1.0, codes::HISTORY_OVER.id);
            tracing::error!(code, hub, partition, "closing a replica whose lineage has ended");
            self.replicas.end_replica(group, Lineage(replica_handle.key.lineage + 1)).await;
        }
        node_lease.adopt(&newer);
    }

    fn report_serving(&self, serves: bool) {
        let (missing, seeds) = self.node_lease.seeds_missing(&self.catalog.cached());
        if serves {
            tracing::info!(?missing, seeds, "acquired the node lease");
        } else {
            let code = codes::NOT_SERVING.id;
            tracing::error!(code, ?missing, seeds, "stopped serving: cannot reach a quorum of seed nodes");
        }
        self.registry.all().iter().for_each(|(_, address)| address.send(Event::Woke));
    }
}
