//! Stops a node. A graceful shutdown transfers leadership first, so that no group waits for an election timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use control::availability::volatile_hubs;
use engine::id::NodeId;
use partition::messages::Event;
use runtime::observe::codes;
use runtime::transport::frame::{Kind, Leaving};
use runtime::transport::links::Lane;

use crate::Node;

/// How long to wait for the transfers.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Transfers every local leadership and waits briefly. Announces the shutdown both before and after, so that the
    /// site's hubs fail over immediately even under a new catalog leader.
    pub async fn hand_over(&self) {
        let me = self.gateway().me();
        for hub in volatile_hubs(&self.catalog.cached(), me).iter().filter(|it| it.nodes.contains(&me)) {
            tracing::warn!(code = codes::STOP_ERASES_HUB.id, hub = %hub.name, "this stop erases a volatile hub");
        }
        let connected = self.detector.connected();
        self.announce_leaving(&connected);
        let mut leaving = Vec::new();
        for (replica_handle, address) in self.registry.all() {
            let route = self.gateway().route((replica_handle.hub, replica_handle.partition));
            let to: Vec<u64> = connected.iter().filter_map(|node| replica_handle.replica_on(*node)).collect();
            if route.at_home(|_| ()).is_some() && !to.is_empty() {
                address.send(Event::HandOver { to });
                leaving.push(route);
            }
        }
        let left = async {
            for route in leaving {
                route.until_here(false).await;
            }
        };
        if tokio::time::timeout(HAND_OVER_MAX, left).await.is_err() {
            tracing::info!("could not transfer the leadership of every partition in time");
        }
        self.announce_leaving(&connected);
    }

    /// Stops everything: nothing acknowledged is lost, and the next start has nothing to replay.
    pub async fn stop(&self) -> Result<(), storage::Error> {
        self.tasks.shut_down().await;
        self.ready.send_replace(false);
        let hubs = self.hub_registry.take_all();
        for member in hubs.iter().flat_map(|hub| &hub.partitions) {
            member.release().await;
        }
        self.catalog.member.release().await;
        self.gateway.close();
        self.storage.stop_threads().await
    }

    fn announce_leaving(&self, to: &BTreeSet<NodeId>) {
        for node in to {
            // A node that misses this detects the failure by timeout.
            let _sent = self.gateway().links().send(*node, Lane::Urgent, Kind::Leaving(Leaving {}));
        }
    }
}
