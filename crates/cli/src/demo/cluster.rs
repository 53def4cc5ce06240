//! Starts, kills, isolates and restarts the demo's servers: a three-region cluster, or a single node.
//!
//! The first node creates the cluster and the others join with tokens. All listen on loopback only, on open
//! addresses and on guarded ones, which require TLS and authentication.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use node::Platform;
use outlast_sdk::Access;
use peers::Refusal;
use peers::identity::files::Files;
use peers::identity::{bootstrap, clients, tokens};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::child::{Child, Launch};
use super::places::{self, Place};
use crate::client::Client;
use crate::commands::cluster::failed;
use crate::failed::Failed;
use crate::net::Net;

/// Ports in the emulated network. The operating system chooses the real ones.
pub(super) const GRPC: u16 = 4001;
pub(super) const HTTP: u16 = 4002;
const PEERS: u16 = 4003;
pub(super) const GRPC_GUARDED: u16 = 4441;
pub(super) const HTTP_GUARDED: u16 = 4443;

/// The demo's only task hub.
pub(super) const HUB: &str = "default";
/// Enough to spread leadership over several of the nine nodes.
const PARTITIONS: u32 = 6;
/// Lifetime of a join token. The nodes present theirs at every start.
const TOKEN_VALID: Duration = Duration::from_secs(24 * 3600);
/// Timeout for all nodes to appear in the catalog.
const JOINED_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Not started yet, or killed.
    Down,
    /// Started, but not ready yet.
    Starting,
    /// It runs and can be reached.
    Up,
    /// Running, but isolated from the network.
    CutOff,
}

/// Credentials of the demo's own clients and workers.
#[derive(Debug, Clone)]
pub(super) struct DemoCredentials {
    /// The cluster's CA certificate.
    pub(super) authority: PathBuf,
    /// The operator's token.
    pub(super) operator: String,
    /// For workers and customers.
    pub(super) shop: Access,
}

/// The server processes and the network between them.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) places: Vec<Place>,
    pub(super) net: Arc<Net>,
    launches: Vec<Launch>,
    children: Vec<Option<Child>>,
    states: watch::Sender<Vec<State>>,
}

impl Cluster {
    /// Prepares `nodes` servers with their data in `dir`, without starting them.
    pub(super) async fn prepare(dir: &Path, nodes: usize) -> Result<Self, Failed> {
        let places = places::places(nodes);
        let names = places.iter().map(|place| place.name.clone()).collect();
        let net = Net::new(names, |from, to| places::delay(places[from].region, places[to].region));
        let mut launches = Vec::new();
        for (node, place) in places.iter().enumerate() {
            let proxy = net.proxy(node).await;
            let proxy =
                proxy.map_err(|error| Failed::local(format!("cannot start the network proxy: {error}")))?;
            launches.push(Launch {
                dir: dir.join(&place.name),
                arguments: vec![
                    format!("--site={}", places::regions(nodes)[place.region]),
                    format!("--fault-domain={}", place.domain),
                ],
                settings: settings(&proxy.to_string()),
            });
        }
        let children = places.iter().map(|_| None).collect();
        let states = watch::Sender::new(vec![State::Down; nodes]);
        Ok(Self { places, net, launches, children, states })
    }

    /// Starts the first node. A single node has no CA and requires no authentication.
    ///
    /// Credentials are created before the other nodes join, so that none rejects a token as unknown.
    pub(super) async fn start_first(&mut self, dir: &Path) -> Result<Option<DemoCredentials>, Failed> {
        if self.places.len() == 1 {
            self.launches[0].arguments.push("--standalone".to_owned());
            return self.begin(vec![0]).await.map(|()| None);
        }
        let authority = self.found(dir)?;
        self.begin(vec![0]).await?;
        let client = self.first()?;
        let operator = token(&client, "demo", vec![api::RoleName::Operator], Vec::new()).await?;
        let roles = vec![api::RoleName::Worker, api::RoleName::Client];
        let shop = token(&client, "shop", roles, vec![HUB.to_owned()]).await?;
        let pem = std::fs::read_to_string(&authority)
            .map_err(|error| Failed::local(format!("cannot read {}: {error}", authority.display())))?;
        let shop = Access::token(&shop).and_then(|access| access.ca_certificate(&pem));
        let shop = shop.map_err(|error| Failed::local(format!("invalid demo credentials: {error}")))?;
        Ok(Some(DemoCredentials { authority, operator, shop }))
    }

    /// Starts the others, and gives all of them a hub that survives the loss of a region.
    pub(super) async fn start_others(&mut self, operator: &Client) -> Result<(), Failed> {
        self.begin((1..self.places.len()).collect()).await?;
        self.create_hub(operator).await
    }

    /// A client for the first node's open address.
    fn first(&self) -> Result<Client, Failed> {
        let http = self.children[0].as_ref().and_then(Child::http);
        let http = http.ok_or_else(|| Failed::local("the demo's first server has no HTTP address"))?;
        Ok(Client::at(format!("http://{http}")))
    }

    /// Initialises the cluster, creates a join token for each other node, and writes one server certificate
    /// for all nodes to `dir`. Returns the path of the CA certificate.
    fn found(&mut self, dir: &Path) -> Result<PathBuf, Failed> {
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let files = Files::new(disk, &self.launches[0].data());
        let to_failure = |refusal: Refusal| failed("the demo's cluster", &refusal);
        let address = |place: &Place| format!("{}:{PEERS}", place.name);
        let first = &self.places[0];
        bootstrap::found(&files, &first.name, &address(first), clock.wall(), &*entropy)
            .map_err(to_failure)?;
        for (launch, place) in self.launches.iter_mut().zip(&self.places).skip(1) {
            let token = tokens::make(&files, TOKEN_VALID, clock.wall(), &*entropy).map_err(to_failure)?;
            launch.arguments.extend([
                format!("--join={}", token.encode()),
                format!("--name={}", place.name),
                format!("--address={}", address(place)),
            ]);
        }
        // All client addresses are on this host.
        let created =
            clients::certificate(&files, &["127.0.0.1".to_owned()], clock.wall()).map_err(to_failure)?;
        // Only this user can enter the directory.
        let put = |name: &str, text: &str| {
            let path = dir.join(name);
            std::fs::write(&path, text)
                .map_err(|error| Failed::local(format!("cannot write {}: {error}", path.display())))?;
            Ok::<PathBuf, Failed>(path)
        };
        let (certificate, key) = (put("server.pem", &created.certificate)?, put("server.key", &created.key)?);
        for launch in &mut self.launches {
            launch.settings.extend([
                ("OUTLAST_TLS__CERTIFICATE", certificate.display().to_string()),
                ("OUTLAST_TLS__KEY", key.display().to_string()),
                ("OUTLAST_GRPC__LISTEN_TLS", "127.0.0.1:0".to_owned()),
                ("OUTLAST_HTTP__LISTEN_TLS", "127.0.0.1:0".to_owned()),
                // The demo forwards its open addresses for every local user, also where a node cannot identify them.
                ("OUTLAST_SECURITY__INSECURE", "true".to_owned()),
            ]);
        }
        put("ca.pem", &created.ca)
    }

    async fn create_hub(&self, client: &Client) -> Result<(), Failed> {
        let count = self.places.len();
        let all_known = async {
            while client.send(api::list_nodes()).await?.nodes.len() < count {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let late = |_| Failed::local(format!("the demo's nodes did not join within {JOINED_MAX:?}"));
        let mut hub =
            api::NewHub { name: HUB.to_owned(), partitions: Some(PARTITIONS), ..Default::default() };
        if count > 1 {
            tokio::time::timeout(JOINED_MAX, all_known).await.map_err(late)??;
            hub.survive = Some(api::HubSurvive::Region);
        }
        client.send(api::create_hub(&hub)).await.map(drop)
    }

    /// Starts these nodes concurrently and waits until they are ready.
    async fn begin(&mut self, nodes: Vec<usize>) -> Result<(), Failed> {
        let mut starting = JoinSet::new();
        for node in nodes {
            self.set(node, State::Starting);
            let launch = self.launches[node].clone();
            starting.spawn(async move { (node, launch.start().await) });
        }
        while let Some(started) = starting.join_next().await {
            let (node, child) =
                started.map_err(|error| Failed::local(format!("cannot start a server: {error}")))?;
            let child = child?;
            let listens = [
                (GRPC, child.grpc()),
                (HTTP, child.http()),
                (PEERS, child.peers()),
                (GRPC_GUARDED, child.grpc_guarded()),
                (HTTP_GUARDED, child.http_guarded()),
            ];
            let listens = listens.into_iter().filter_map(|(port, address)| Some((port, address?)));
            self.net.offer(node, listens.collect());
            self.children[node] = Some(child);
            self.set(node, State::Up);
        }
        Ok(())
    }

    /// The region after this one that has a node that is up.
    pub(super) fn next_region(&self, owner: &str) -> Option<&'static str> {
        let regions = places::regions(self.places.len());
        let up = self.which(|state| state == State::Up);
        let is_up = |region: &usize| up.iter().any(|node| self.places[*node].region == *region);
        let from = regions.iter().position(|region| *region == owner).unwrap_or(0);
        let mut others = (1..regions.len()).map(|step| (from + step) % regions.len());
        others.find(is_up).map(|region| regions[region])
    }

    /// Kills these nodes with SIGKILL.
    pub(super) async fn kill(&mut self, nodes: &[usize]) -> Result<(), Failed> {
        for node in nodes {
            self.set(*node, State::Down);
            self.net.offer(*node, [].into());
            if let Some(child) = self.children[*node].take() {
                child.kill().await?;
            }
        }
        Ok(())
    }

    /// Kills all nodes. Their data is no longer needed, so there is no graceful shutdown.
    pub(super) async fn end(&mut self) -> Result<(), Failed> {
        for child in self.children.iter_mut().filter_map(Option::take) {
            child.kill().await?;
        }
        Ok(())
    }

    /// Isolates these nodes from the network without stopping them.
    pub(super) fn cut_off(&self, nodes: &[usize]) {
        self.net.isolate(nodes, true);
        nodes.iter().for_each(|node| self.set(*node, State::CutOff));
    }

    /// Heals the network and restarts killed nodes. Returns the nodes that were affected.
    pub(super) async fn heal_all(&mut self) -> Result<Vec<usize>, Failed> {
        let gone = self.which(|state| state != State::Up);
        // One by one: links between two of them may have been cut, too.
        gone.iter().for_each(|node| self.net.isolate(&[*node], false));
        self.which(|state| state == State::CutOff).into_iter().for_each(|node| self.set(node, State::Up));
        self.begin(self.which(|state| state != State::Up)).await?;
        Ok(gone)
    }

    /// The nodes whose state matches.
    pub(super) fn which(&self, predicate: impl Fn(State) -> bool) -> Vec<usize> {
        let states = self.states.borrow();
        (0..states.len()).filter(|node| predicate(states[*node])).collect()
    }

    /// Subscribes to the states of all nodes.
    pub(super) fn states(&self) -> watch::Receiver<Vec<State>> {
        self.states.subscribe()
    }

    fn set(&self, node: usize, state: State) {
        self.states.send_modify(|states| states[node] = state);
    }
}

/// Creates a credential.
async fn token(
    client: &Client,
    name: &str,
    roles: Vec<api::RoleName>,
    hubs: Vec<String>,
) -> Result<String, Failed> {
    let credential = api::NewCredential { name: name.to_owned(), roles, hubs, ..Default::default() };
    Ok(client.send(api::create_credential(&credential)).await?.value.token.unwrap_or_default())
}

fn settings(proxy: &str) -> Vec<(&'static str, String)> {
    let settings = [
        ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_GRPC__REFLECTION", "true"),
        ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_PEERS__PROXY", proxy),
        ("OUTLAST_FAULTS__ENABLED", "true"),
        ("OUTLAST_BACKUP__INTERVAL", "500ms"),
        // All of them share this machine.
        ("OUTLAST_RUNNER__THREADS", "1"),
        ("OUTLAST_STORAGE__SEGMENT_BYTES", "4MiB"),
        // Shorter than the default, so that the viewer sees a failover soon.
        ("OUTLAST_LEASE__FAILOVER_TIMEOUT", "3s"),
        // A recovery waits for one node lease.
        ("OUTLAST_SERVING__LEASE", "8s"),
        ("OUTLAST_SERVING__RENEW", "1s"),
    ];
    settings.map(|(name, value)| (name, value.to_owned())).into()
}
