//! A node that stops on purpose hands over what it leads, so that nobody has to notice that it is gone.
//!
//! Not here: the hand-over itself (`replication`), and when a node stops (`serve`).

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::NodeId;

use crate::node::Node;
use crate::partition::messages::Event;
use crate::transport::frame::{Kind, Leaving};
use crate::transport::links::Lane;

/// How long others have to take over.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Asks another replica of each partition that is led here to lead, and waits until none is led here,
    /// or a moment. Before and after that it says that this node leaves: what its site owns goes to another at
    /// once, also where the catalog is led by one who hears of it only then.
    pub async fn hand_over(&self) {
        let connected = self.hearing.connected();
        self.say_leaving(&connected);
        let mut leaving = Vec::new();
        for (seat, address) in self.seats.all() {
            let route = self.gateway().route((seat.hub, seat.partition));
            let to: Vec<u64> = connected.iter().filter_map(|node| seat.replica_on(*node)).collect();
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
            tracing::info!("some partitions had no other replica that could take over at once");
        }
        self.say_leaving(&connected);
    }

    fn say_leaving(&self, to: &BTreeSet<NodeId>) {
        for node in to {
            // Whoever misses it notices the silence.
            let _sent = self.gateway().links().send(*node, Lane::Urgent, Kind::Leaving(Leaving {}));
        }
    }
}
