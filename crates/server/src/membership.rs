//! Connects a server to its cluster: identity, peer sessions and admission of joining nodes.
//!
//! Order matters. A damaged identity aborts startup before the WAL is opened. Sessions start once the node
//! can handle messages. At shutdown, leadership is transferred before the sessions close.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use engine::catalog::{Command, RegisterNode, Reply};
use engine::cluster_version::CLUSTER_VERSION_OLDEST;
use engine::id::NodeId;
use http_api::NodeApi;
use ingress::bind::bind;
use node::catalog::CatalogWatch;
use node::catalog::access::audited;
use node::cluster::Place;
use node::time::{SigningClock, TrustedTime};
use node::{Node, Platform};
use operations::unattended::is_replaced;
use peers::Refusal;
use peers::gateway::Gateway;
use peers::identity::admission::{AdmissionRequest, Admitted, Joins, NodeAdmitter};
use peers::identity::discovery::{SecretFile, Stops};
use peers::identity::files::{Files, NodeRecord};
use peers::identity::rejoin::check_replacement;
use peers::identity::renewal::CertificateRenewer;
use peers::net::{Connector, Sessions, Settings, Start};
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::transport::frame::Frame;
use runtime::transport::links::{FrameHandler, Lane, Links, Peer, Transport};
use tokio::net::TcpListener;

use crate::Error;
use crate::stop_check::Gate;

/// How long a join waits for the founding node to be registered in the catalog.
const FIRST_WAIT: Duration = Duration::from_secs(15);
/// Certificates are renewed a year before they expire. A clock that is further past the held time might reject all
/// peers, and the node would never learn the time from them.
const PEER_CLOCK_LEAD_MAX: Duration = Duration::from_secs(365 * 86_400);
/// Length of the id of a registration attempt.
const JOIN_BYTES: usize = 16;

/// The identity and peer configuration of a cluster member.
#[derive(Debug)]
pub(crate) struct Membership {
    files: Files,
    kept: NodeRecord,
    /// `peers.moved`. Not persisted, because a mistyped node id would be taken for that of a removed node.
    moved: BTreeMap<NodeId, String>,
    about: RegisterNode,
    gateway: Arc<Gateway>,
    late: Arc<DeferredTransport>,
    listener: Option<TcpListener>,
    listens: Option<SocketAddr>,
    settings: Settings,
    way: Connector,
    platform: Platform,
    /// See [`Place::founds`].
    founds: bool,
}

/// A transport that is set later, because the node must exist before its sessions.
#[derive(Debug, Default)]
struct DeferredTransport(OnceLock<Arc<Sessions>>);

impl Transport for DeferredTransport {
    fn send(&self, to: NodeId, lane: Lane, frame: Frame) -> bool {
        self.0.get().is_some_and(|sessions| sessions.send(to, lane, frame))
    }

    fn cut(&self, node: NodeId) {
        self.0.get().inspect(|sessions| sessions.cut(node));
    }

    fn sever(&self, nodes: BTreeSet<NodeId>) {
        if let Some(sessions) = self.0.get() {
            sessions.sever(nodes);
        }
    }

    fn refuse(&self, peers: BTreeSet<Peer>) {
        if let Some(sessions) = self.0.get() {
            sessions.refuse(peers);
        }
    }

    fn is_contested(&self) -> bool {
        self.0.get().is_some_and(|sessions| sessions.is_contested())
    }
}

impl Membership {
    /// Loads the data directory's cluster membership, if any, and binds the peer listener without accepting yet. An
    /// empty node with bootstrap settings first founds or joins its cluster.
    pub(crate) async fn open(
        config: &Config,
        platform: &Platform,
        api: &NodeApi,
    ) -> Result<Option<Self>, Error> {
        let bound = Box::pin(crate::bootstrap::run(config, platform, api)).await?;
        let files = Files::new(Arc::clone(&platform.disk), &config.node.data_dir);
        let Some(mut kept) = files.read()? else { return Ok(None) };
        files.check_data(&kept)?;
        if let Some(address) = &config.peers.advertise {
            kept.address.clone_from(address);
        }
        let Some(address) = config.peers.listen_as(&kept.address).first().copied() else { return Ok(None) };
        let listener = match bound {
            Some(listener) => listener,
            None => bind(address, "peers.listen").await?,
        };
        let founds = !files.ran_before()?;
        let mut join = vec![0; JOIN_BYTES];
        platform.entropy.fill(&mut join);
        let about = RegisterNode {
            name: kept.name.clone(),
            address: kept.address.clone(),
            fault_domain: config.location.fault_domain.clone(),
            upgrade_domain: config.location.upgrade_domain.clone(),
            site: config.location.site.clone(),
            labels: config.location.labels.clone(),
            join: join.into(),
            ..RegisterNode::default()
        };
        let late = Arc::new(DeferredTransport::default());
        let links = Links::new(Arc::clone(&late) as Arc<dyn Transport>);
        let gateway = Gateway::new(kept.node, &config.location.site, links, &*platform.entropy);
        Ok(Some(Self {
            files,
            kept,
            moved: config.peers.moved(),
            about,
            gateway,
            late,
            listens: listener.local_addr().ok(),
            listener: Some(listener),
            settings: Settings { silence_max: config.peers.failure_timeout },
            way: Connector::new(config.peers.proxy.clone()),
            platform: platform.clone(),
            founds,
        }))
    }

    /// Whether this node founded the cluster and no other has joined.
    pub(crate) fn is_only_one(&self) -> bool {
        self.kept.node == NodeId(1) && self.kept.nodes.len() <= 1
    }

    /// The address of the peer listener.
    pub(crate) fn listens(&self) -> Option<SocketAddr> {
        self.listens
    }

    /// This node's identity and peer transport.
    pub(crate) fn place(&self) -> Place {
        Place { founds: self.founds, ..Place::of(Arc::clone(&self.gateway)) }
    }

    /// Starts peer sessions once the node is open, and reconciles with the catalog.
    pub(crate) async fn begin(&mut self, node: &Arc<Node>) -> Result<(), Error> {
        if self.founds {
            // The new cluster must be durable before the node is marked as having run.
            node.replicas().has_founded().await?;
        }
        self.files.has_run(&self.kept)?;
        if self.files.is_expelled()? {
            FrameHandler::removed(&*self.gateway);
        }
        let Some(listener) = self.listener.take() else { return Ok(()) };
        let mut incarnation = [0; 8];
        self.platform.entropy.fill(&mut incarnation);
        let admits = Arc::new(CatalogAdmitter(Arc::clone(node)));
        let clock = node.time().clock_within(Duration::MAX);
        let signing_clock: Arc<dyn Clock> = Arc::new(SigningClock(Arc::clone(node.time())));
        let joins = Joins::new(self.files.clone(), self.kept.clone(), admits, Arc::clone(&clock))?;
        let joins = joins.with_secret(SecretFile::of(&node.config().bootstrap, &self.platform.disk));
        let joins = joins.with_stops(Stops::new(Box::new(Gate(Arc::clone(node))), Arc::clone(&clock)));
        let joins = joins.with_signing_clock(Arc::clone(&signing_clock));
        let identity = Arc::new(self.files.identity(&self.kept)?);
        let renewing = CertificateRenewer {
            files: self.files.clone(),
            kept: self.kept.clone(),
            identity: Arc::clone(&identity),
            way: self.way.clone(),
            clock,
            signing_clock,
        };
        // Peers that request a certificate must be able to trust this node. A failure is retried later.
        if let Err(why) = renewing.sign_here() {
            tracing::warn!(code = why.code.id, %why, "failed to renew the node certificate");
        }
        let sessions = Sessions::start(Start {
            identity,
            incarnation: u64::from_le_bytes(incarnation),
            cluster_version: self.gateway.cluster_version().clone(),
            expelled: self.kept.gone.iter().copied().collect(),
            listener,
            handler: Arc::clone(&self.gateway) as Arc<dyn FrameHandler>,
            settings: self.settings,
            way: self.way.clone(),
            joins: Some(Arc::new(joins)),
            sent: node.metrics().partitions.sent.clone(),
            clock: node.time().clock_within(PEER_CLOCK_LEAD_MAX),
            entropy: Arc::clone(&self.platform.entropy),
        });
        let sessions = sessions.map_err(|why| Refusal::new(&codes::IDENTITY_UNUSABLE, why.to_string()))?;
        let at_first: BTreeMap<_, _> =
            self.kept.nodes.clone().into_iter().chain(self.moved.clone()).collect();
        if self.gateway.is_removed() {
            sessions.stop().await;
        }
        sessions.know(at_first.clone());
        // Cannot fail, because this runs only once.
        drop(self.late.0.set(Arc::clone(&sessions)));
        let renewing = renew(
            renewing,
            Arc::clone(node.time()),
            Arc::clone(node.metrics()),
            where_others_are(node, at_first),
        );
        let leaving = leave_if_removed(Arc::clone(&self.gateway), Arc::clone(&sessions), self.files.clone());
        let watch_members = know(node.catalog().watch(), sessions, (self.files.clone(), self.kept.clone()));
        node.tasks().spawn_critical("node removal", Box::pin(leaving));
        node.tasks().spawn_critical("peer list", Box::pin(watch_members));
        node.tasks().spawn_critical("certificate renewal", Box::pin(renewing));
        node::lifecycle::background::spawn_member(node, Some(self.about.clone()));
        Ok(())
    }

    /// Waits until this node is proved to be a clone, and keeps it from ever taking the place of the other process.
    pub(crate) async fn until_clone(&self) -> Refusal {
        let Some(sessions) = self.late.0.get() else { return std::future::pending().await };
        sessions.until_clone().await;
        sessions.stop().await;
        self.files.mark_clone(&self.kept)
    }

    /// Flushes pending frames and closes all sessions.
    pub(crate) async fn stop(&self) {
        if let Some(sessions) = self.late.0.get() {
            sessions.stop().await;
        }
    }
}

/// Keeps the certificate current, and checks it again as soon as the time is known.
async fn renew(
    renewing: CertificateRenewer,
    time: Arc<TrustedTime>,
    metrics: Arc<Metrics>,
    nodes: impl Fn() -> BTreeMap<NodeId, String> + Send + Sync,
) {
    tokio::select! {
        biased;
        () = time.until_known() => {}
        () = renewing.run(Arc::clone(&metrics), &nodes) => {}
    }
    renewing.run(metrics, &nodes).await;
}

/// Isolates a removed node permanently, so that it cannot form a quorum with other removed nodes. The process keeps
/// running, because an operator may still need its queued writes.
async fn leave_if_removed(gateway: Arc<Gateway>, sessions: Arc<Sessions>, files: Files) {
    gateway.until_removed().await;
    if let Ok(Err(why)) = tokio::task::spawn_blocking(move || files.mark_expelled()).await {
        tracing::warn!(code = why.code.id, %why, "failed to persist this node's removal");
    }
    sessions.stop().await;
    tracing::error!(
        code = codes::PEER_REMOVED.id,
        "this node was removed from the cluster and has stopped serving"
    );
}

/// Tracks the peers' addresses. Uses `at_first` until the catalog has been read.
fn where_others_are(
    node: &Node,
    at_first: BTreeMap<NodeId, String>,
) -> impl Fn() -> BTreeMap<NodeId, String> + Send + Sync + use<> {
    let catalog = node.catalog().watch();
    move || {
        let layout = catalog.layout();
        if layout.is_kept || layout.nodes.is_empty() {
            return at_first.clone();
        }
        layout.nodes.iter().map(|node| (node.id, node.address.clone())).collect()
    }
}

/// The removed nodes. Ids are sequential and never reused, so these are the missing ones up to `last`.
fn gone(kept: &NodeRecord, nodes: &BTreeMap<NodeId, String>, last: u64) -> BTreeSet<NodeId> {
    let highest = nodes.keys().next_back().map_or(0, |node| node.0).max(last);
    // A known node above `last` shows a rolled-back catalog, not a removal.
    let given = (1..=highest).map(NodeId).chain(kept.gone.iter().copied());
    given.filter(|node| !nodes.contains_key(node) && *node != kept.node).collect()
}

/// Keeps the sessions' node list current, and persists it for the next start.
async fn know(mut catalog: CatalogWatch, sessions: Arc<Sessions>, (files, mut kept): (Files, NodeRecord)) {
    loop {
        let layout = catalog.next_layout().await;
        if layout.is_kept {
            // It may lack nodes that have joined since.
            continue;
        }
        let nodes: BTreeMap<_, _> = layout.nodes.iter().map(|node| (node.id, node.address.clone())).collect();
        let gone = gone(&kept, &nodes, layout.cluster_settings.last_node);
        gone.difference(&kept.gone).for_each(|node| sessions.expel(*node));
        // Dialling a replaced node would only reach its successor.
        let mut dialled = nodes.clone();
        dialled.retain(|id, _| !layout.node(*id).is_some_and(|node| is_replaced(&layout, node)));
        sessions.know(dialled);
        if (&kept.nodes, &kept.gone) != (&nodes, &gone) {
            (kept.nodes, kept.gone) = (nodes, gone);
            let (files, kept) = (files.clone(), kept.clone());
            let written = tokio::task::spawn_blocking(move || files.remember(&kept)).await;
            if let Ok(Err(why)) = written {
                // The next start uses the previous node list.
                tracing::warn!(code = why.code.id, %why, "failed to persist peer addresses");
            }
        }
    }
}

/// Admits joining nodes. The catalog assigns their ids and records the join.
#[derive(Debug)]
struct CatalogAdmitter(Arc<Node>);

impl NodeAdmitter for CatalogAdmitter {
    fn admit(&self, request: AdmissionRequest) -> Admitted<'_> {
        Box::pin(async move {
            let refused = |why: String| Refusal::new(&codes::JOIN_REFUSED, why);
            let oldest = self.0.gateway().cluster_version().oldest();
            if request.cluster_version.max(CLUSTER_VERSION_OLDEST) < oldest {
                let text = format!(
                    "it uses protocol version {}, but the cluster requires at least {oldest}",
                    request.cluster_version
                );
                return Err(Refusal::new(&codes::PEER_VERSION, text));
            }
            if self.0.outage_detector().lost_quorums().keys().any(|(hub, _)| *hub == engine::catalog::CATALOG)
            {
                let text = "the catalog has lost its quorum, and a new node cannot restore it; run `outlast recovery \
                            status` on a surviving node";
                return Err(refused(text.to_owned()));
            }
            // The first id is reserved for the founding node.
            let mut watch = self.0.catalog().watch();
            let first = watch.wait_for(|layout| !layout.nodes.is_empty());
            if tokio::time::timeout(FIRST_WAIT, first).await.is_err() {
                return Err(refused("the catalog is not available yet; nothing was changed".to_owned()));
            }
            let mut replaces = 0;
            if request.rejoin {
                let layout = self.0.layouts().read().await.map_err(|why| refused(why.to_string()))?;
                if let Some(old) = layout.nodes.iter().find(|node| node.name == request.name) {
                    check_replacement(
                        old,
                        self.0.detector().absent(&layout.nodes).is_silent(old.id),
                        &request,
                    )?;
                    replaces = old.id.0;
                }
            }
            let node = RegisterNode {
                replaces,
                name: request.name,
                address: request.address,
                fault_domain: request.fault_domain,
                upgrade_domain: request.upgrade_domain,
                site: request.site,
                witness: request.witness,
                join: request.join.to_vec().into(),
                ..RegisterNode::default()
            };
            match self
                .0
                .catalog()
                .propose(audited(request.credential.actor(), Command::RegisterNode(node)))
                .await
            {
                Ok(Reply::Node(node)) => {
                    self.0.catalog().announce_change();
                    Ok(node.id)
                }
                Ok(Reply::Refused(why @ engine::catalog::Refusal::NodeExists)) if !request.rejoin => {
                    Err(refused(format!(
                        "{why}; if that node has lost its data, add --rejoin and use a token from `outlast cluster token --rejoin NAME`"
                    )))
                }
                Ok(Reply::Refused(why)) => Err(refused(why.to_string())),
                Ok(other) => {
                    Err(Refusal::new(&codes::INTERNAL, format!("unexpected catalog reply {other:?}")))
                }
                Err(why) => Err(refused(why.to_string())),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use node::testing::cluster::{Net, about, start};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_that_joins_is_in_the_audit_log_once() {
        let net = Net::new();
        let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        let admitting = CatalogAdmitter(Arc::clone(&first.node));
        let RegisterNode { name, address, .. } = about(NodeId(2));
        let request = AdmissionRequest {
            cluster_version: engine::cluster_version::CLUSTER_VERSION,
            name: name.clone(),
            address,
            fault_domain: String::new(),
            upgrade_domain: String::new(),
            site: "none".to_owned(),
            witness: false,
            join: [2; 32],
            rejoin: false,
            credential: peers::identity::admission::JoinCredential::Token,
        };
        for _ in 0..2 {
            assert_eq!(admitting.admit(request.clone()).await.expect("it may join"), NodeId(2));
        }
        admitting.admit(AdmissionRequest { join: [3; 32], ..request }).await.expect_err("the name is taken");
        let again = first.node.catalog().register(RegisterNode { id: 2, ..about(NodeId(2)) }).await;
        again.expect("the catalog answers").expect("it may register again");

        let audit_events =
            first.node.catalog().audit_events(0, 100).await.expect("the catalog answers").audit_events;
        let recorded: Vec<_> = audit_events
            .iter()
            .map(|audit_event| (&*audit_event.by, &*audit_event.verb, &*audit_event.on))
            .collect();
        assert_eq!(recorded, [("join-token", "register-node", &*name)]);
        drop(admitting);
        first.end(&net).await;
        net.cable.unplug();
    }

    #[test]
    fn node_that_joined_and_left_unobserved_counts_as_removed() {
        let nodes: BTreeMap<_, _> = (1..=3).map(|node| (NodeId(node), "h:1".to_owned())).collect();
        let kept = NodeRecord {
            cluster: peers::credentials::ClusterId([1; 16]),
            node: NodeId(3),
            name: "c".to_owned(),
            address: "h:1".to_owned(),
            nodes: nodes.clone(),
            gone: BTreeSet::new(),
        };
        assert_eq!(gone(&kept, &nodes, 4), [NodeId(4)].into());

        let first = BTreeMap::from([(NodeId(1), "h:1".to_owned())]);
        assert!(gone(&kept, &first, 1).is_empty(), "a catalog that predates node 2 has not removed it");
        assert_eq!(gone(&kept, &first, 3), [NodeId(2)].into());
    }
}
