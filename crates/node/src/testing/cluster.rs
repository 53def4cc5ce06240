//! Runs several nodes in one process, over links that can be cut, for the tests of `node::cluster` and `ingress`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::catalog::RegisterNode;
use engine::id::{HubId, InstanceId, NodeId, PartitionId};
use engine::partition::command::{Command, StartOrchestration};
use engine::partition::effect::Reply;
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use replication::Membership;
use runtime::config::{Loader, Profile};
use runtime::observe::metrics::Metrics;
use runtime::testing::cable::Cable;

use crate::cluster::Place;
use crate::{Hub, Node, Platform, StartError};

/// The timeout for any condition that a test waits for.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A full mesh of the running nodes.
#[derive(Debug)]
pub struct Net {
    pub cable: Cable,
    pub there: Mutex<BTreeSet<NodeId>>,
    /// The node lease duration.
    pub lease: Duration,
    /// `storage.cache_bytes` of its nodes.
    pub cache: &'static str,
    /// Their `storage.scrub_interval`.
    pub scrub: &'static str,
    /// Their `placement.discard_forked`.
    pub discard_forked: bool,
}

impl Default for Net {
    fn default() -> Self {
        Self::new()
    }
}

impl Net {
    pub fn new() -> Self {
        Self::with_leases(Duration::from_secs(30))
    }

    pub fn with_leases(lease: Duration) -> Self {
        Self {
            cable: Cable::new(),
            there: Mutex::default(),
            lease,
            cache: "16MiB",
            scrub: "24h",
            discard_forked: false,
        }
    }

    pub fn join(&self, id: NodeId, gateway: Arc<Gateway>) {
        self.cable.plug_in(id, gateway);
        let mut there = self.there.lock().expect("no panic");
        there.iter().for_each(|other| self.cable.connect(*other, id));
        there.insert(id);
    }

    pub fn leave(&self, id: NodeId) {
        let mut there = self.there.lock().expect("no panic");
        there.remove(&id);
        there.iter().for_each(|other| self.cable.cut(*other, id));
    }
}

/// One node of a cluster.
#[derive(Debug)]
pub struct Member {
    pub id: NodeId,
    pub node: Arc<Node>,
    pub disk: platform::fault::SimDisk,
}

pub async fn start(net: &Net, id: u64, disk: platform::fault::SimDisk) -> Member {
    start_at(net, (id, "none"), disk).await
}

/// A node that does not follow the catalog yet.
pub async fn open(net: &Net, at: (u64, &str), disk: &platform::fault::SimDisk) -> Arc<Node> {
    try_open(net, at, disk).await.expect("the node starts")
}

pub async fn try_open(
    net: &Net,
    (id, site): (u64, &str),
    disk: &platform::fault::SimDisk,
) -> Result<Arc<Node>, StartError> {
    let config = Loader::new(Profile::Dev)
        .flag("--site", "location.site", site)
        .flag("test", "lease.failover_timeout", "1s")
        .flag("--replace", "placement.replace_after", "1s")
        .flag("--discard", "placement.discard_forked", &net.discard_forked.to_string())
        .flag("--lease", "serving.lease", &format!("{}s", net.lease.as_secs()))
        .flag("--renew", "serving.renew", "100ms")
        .flag("--margin", "serving.margin", "50ms")
        .flag("--data", "node.data_dir", "/data")
        .flag("--segment", "storage.segment_bytes", "1MiB")
        .flag("--cache", "storage.cache_bytes", net.cache)
        .flag("--scrub", "storage.scrub_interval", net.scrub)
        .flag("--partitions", "hubs.partitions", "2")
        .flag("--threads", "runner.threads", "1")
        .load()
        .expect("defaults are valid")
        .config;
    let platform = Platform {
        disk: Arc::new(disk.clone()),
        clock: Arc::new(platform::real::RealClock::new()),
        entropy: Arc::new(platform::fault::SimEntropy::new(id)),
        calm: || {},
    };
    let (id, site) = (NodeId(id), config.location.site.clone());
    let gateway = Gateway::new(id, &site, net.cable.links(id), &platform::real::RealEntropy);
    let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
    Node::start(config, platform, metrics, Place::of(gateway)).await
}

pub async fn start_at(net: &Net, (id, site): (u64, &str), disk: platform::fault::SimDisk) -> Member {
    let node = open(net, (id, site), &disk).await;
    let (id, site, gateway) = (NodeId(id), node.config().location.site.clone(), Arc::clone(node.gateway()));
    crate::lifecycle::background::spawn_member(&node, Some(RegisterNode { site, ..about(id) }));
    net.join(id, gateway);
    Member { id, node, disk }
}

pub fn about(id: NodeId) -> RegisterNode {
    RegisterNode {
        name: format!("node-{id}"),
        address: format!("127.0.0.1:{}", 7000 + id.0),
        join: vec![7; 16].into(),
        ..RegisterNode::default()
    }
}

impl Member {
    /// The membership of a partition's group, as its leader reports it.
    pub async fn members(&self, hub: HubId, partition: PartitionId) -> Result<Membership, Unavailable> {
        Ok(self.node.inspector().members_following((hub, partition)).await?.0)
    }

    /// Starts another node on an empty disk, once the catalog has assigned its id.
    pub async fn with_another(&self, net: &Net, number: u8) -> Member {
        self.with_another_at(net, (number, "none")).await
    }

    pub async fn with_another_at(&self, net: &Net, (number, site): (u8, &str)) -> Member {
        let id = NodeId(number.into());
        let mut watch = self.node.catalog().watch();
        // The founding node must get the first id.
        watch.wait_for(|layout| !layout.nodes.is_empty()).await;
        let join = RegisterNode { join: vec![number; 16].into(), ..about(id) };
        let given =
            self.node.catalog.register(join).await.expect("the catalog answers").expect("it may join");
        assert_eq!(given.id, id);
        start_at(net, (id.0, site), platform::fault::SimDisk::new(id.0)).await
    }

    pub async fn hub(&self) -> Arc<Hub> {
        self.node.hubs.get_or_create("orders").await.expect("the hub opens")
    }

    /// Waits until the node's serving state equals `serves`.
    pub async fn serves(&self, serves: bool) {
        until(async || self.node.node_lease.serves() == serves).await;
    }

    /// Stops the node without notifying its peers, and returns its disk.
    pub async fn end(self, net: &Net) -> platform::fault::SimDisk {
        net.leave(self.id);
        self.node.stop().await.expect("an orderly stop");
        self.disk
    }

    /// Waits until the catalog and every partition of the hub have exactly `count` members, all voters, and this node
    /// has cached their placement.
    pub async fn has_voters(&self, count: usize) {
        let settled = async {
            let hub = self.hub().await;
            let groups = [(HubId(0), PartitionId(0)), (hub.id(), PartitionId(0)), (hub.id(), PartitionId(1))];
            for (hub, partition) in groups {
                loop {
                    let members = self.members(hub, partition).await.unwrap_or_default();
                    let placed =
                        self.node.catalog().cached().placement(hub, partition).map(|it| it.replicas.len());
                    if members == Membership::of_voters(members.voters.clone())
                        && placed == Some(count)
                        && members.voters.len() == count
                    {
                        break;
                    }
                    let mut watch = self.node.catalog().watch();
                    // Membership also changes without a catalog change.
                    drop(tokio::time::timeout(Duration::from_millis(50), watch.next_layout()).await);
                }
            }
        };
        tokio::time::timeout(TIMEOUT, settled).await.expect("membership converges");
    }
}

/// Waits until a condition holds.
pub async fn until(mut predicate: impl AsyncFnMut() -> bool) {
    let reached = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(10));
        while !predicate().await {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, reached).await.expect("the condition is reached");
}

pub async fn begin(hub: &Hub, id: &str) -> Reply {
    let command = Command::StartOrchestration(StartOrchestration {
        instance: id.to_owned(),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..StartOrchestration::default()
    });
    hub.submit(&instance(id), command).await.expect("a leader takes it")
}

pub fn instance(id: &str) -> InstanceId {
    InstanceId::parse(id).expect("an id")
}

/// Starts three nodes, all of them seed nodes.
pub async fn three(net: &Net) -> Vec<Member> {
    let first = start(net, 1, platform::fault::SimDisk::new(1)).await;
    drop(first.hub().await);
    let second = first.with_another(net, 2).await;
    let third = first.with_another(net, 3).await;
    first.has_voters(3).await;
    vec![first, second, third]
}
