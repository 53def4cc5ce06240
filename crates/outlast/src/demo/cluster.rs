//! The demo's servers: a cluster over three regions, or one server alone. They are started, killed, cut off
//! and brought back here.
//!
//! They find each other as nodes of any cluster do: the first founds it, the others join with tokens. They
//! listen at loopback only, as nodes behind a proxy do: at open addresses, and at guarded ones that ask for TLS and a
//! proof. Not here: whom it hits (`faults`), processes (`child`), the network between them (`net`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outlast_sdk::Access;
use serde_json::{Value, json};
use server::node::Platform;
use server::peers::Refusal;
use server::peers::identity::files::Files;
use server::peers::identity::{bootstrap, clients, tokens};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::child::{Child, Launch};
use super::places::{self, Place};
use crate::client::Api;
use crate::commands::cluster::failed;
use crate::failed::Failed;
use outlast::net::Net;

/// The ports that nodes offer in the demo's network; where they really listen is for the system to say.
pub(super) const GRPC: u16 = 4001;
pub(super) const HTTP: u16 = 4002;
const PEERS: u16 = 4003;
pub(super) const GRPC_GUARDED: u16 = 4441;
pub(super) const HTTP_GUARDED: u16 = 4443;

/// Divided over nine nodes, so that each leads something or other.
const PARTITIONS: u32 = 6;
/// How long a token is good: the demo's nodes show theirs again at each start.
const TOKEN_VALID: Duration = Duration::from_secs(24 * 3600);
/// How long it may take until the catalog knows all nodes.
const JOINED_MAX: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(50);

/// How a node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Not there yet, or not any more.
    Down,
    /// On its way.
    Starting,
    /// It runs and can be reached.
    Up,
    /// It runs, and nobody can reach it.
    CutOff,
}

/// What the demo's own programs come into a cluster with.
#[derive(Debug, Clone)]
pub(super) struct Proofs {
    /// The file with the cluster's authority.
    pub(super) authority: PathBuf,
    /// The operator's token.
    pub(super) operator: String,
    /// For workers and customers.
    pub(super) shop: Access,
}

/// See the file's header.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) places: Vec<Place>,
    pub(super) net: Arc<Net>,
    launches: Vec<Launch>,
    children: Vec<Option<Child>>,
    states: watch::Sender<Vec<State>>,
}

impl Cluster {
    /// Prepares so many servers with their data in `dir`; none is started.
    pub(super) async fn prepare(dir: &Path, nodes: usize) -> Result<Self, Failed> {
        let places = places::places(nodes);
        let names = places.iter().map(|place| place.name.clone()).collect();
        let net = Net::new(names, |from, to| places::delay(places[from].region, places[to].region));
        let mut launches = Vec::new();
        for (node, place) in places.iter().enumerate() {
            let proxy = net.proxy(node).await;
            let proxy = proxy.map_err(|error| Failed::local(format!("begin a network: {error}")))?;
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

    /// Starts the first one. A node alone has no authority, and asks nobody for a proof.
    ///
    /// Credentials are made before the others join, so that none of them can take a token for an unknown one.
    pub(super) async fn start_first(&mut self, dir: &Path) -> Result<Option<Proofs>, Failed> {
        if self.places.len() == 1 {
            return self.begin(vec![0]).await.map(|()| None);
        }
        let authority = self.found(dir)?;
        self.begin(vec![0]).await?;
        let api = self.first()?;
        let operator = token(&api, &json!({ "name": "demo", "roles": ["operator"] })).await?;
        let shop = json!({ "name": "shop", "roles": ["worker", "client"], "hubs": ["default"] });
        let shop = token(&api, &shop).await?;
        let pem = std::fs::read_to_string(&authority)
            .map_err(|error| Failed::local(format!("read {}: {error}", authority.display())))?;
        let shop = Access::token(&shop).and_then(|access| access.ca_certificate(&pem));
        let shop = shop.map_err(|error| Failed::local(format!("the demo's proofs: {error}")))?;
        Ok(Some(Proofs { authority, operator, shop }))
    }

    /// Starts the others, and gives all of them a hub that survives the loss of a region.
    pub(super) async fn start_others(&mut self, operator: &Api) -> Result<(), Failed> {
        self.begin((1..self.places.len()).collect()).await?;
        self.create_hub(operator).await
    }

    /// The first one, where nothing need be proved.
    fn first(&self) -> Result<Api, Failed> {
        let http = self.children[0].as_ref().and_then(Child::http);
        let http = http.ok_or_else(|| Failed::local("the demo's first server has no HTTP address"))?;
        Ok(Api::at(format!("http://{http}")))
    }

    /// Makes the first directory the begin of a cluster, a token for each of the others, and in `dir` a certificate
    /// that all of them show at their guarded addresses. Gives back the file with its authority.
    fn found(&mut self, dir: &Path) -> Result<PathBuf, Failed> {
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let files = Files::new(disk, &self.launches[0].data());
        let told = |refusal: Refusal| failed("the demo's cluster", &refusal);
        let address = |place: &Place| format!("{}:{PEERS}", place.name);
        let first = &self.places[0];
        bootstrap::found(&files, &first.name, &address(first), clock.wall(), &*entropy).map_err(told)?;
        for (launch, place) in self.launches.iter_mut().zip(&self.places).skip(1) {
            let token = tokens::make(&files, TOKEN_VALID, clock.wall(), &*entropy).map_err(told)?;
            launch.arguments.extend([
                format!("--join={}", token.encode()),
                format!("--name={}", place.name),
                format!("--address={}", address(place)),
            ]);
        }
        // All doors have this address.
        let made = clients::certificate(&files, &["127.0.0.1".to_owned()], clock.wall()).map_err(told)?;
        // Only this user can enter the directory.
        let put = |name: &str, text: &str| {
            let path = dir.join(name);
            std::fs::write(&path, text)
                .map_err(|error| Failed::local(format!("write {}: {error}", path.display())))?;
            Ok::<PathBuf, Failed>(path)
        };
        let (certificate, key) = (put("server.pem", &made.certificate)?, put("server.key", &made.key)?);
        for launch in &mut self.launches {
            launch.settings.extend([
                ("OUTLAST_TLS__CERTIFICATE", certificate.display().to_string()),
                ("OUTLAST_TLS__KEY", key.display().to_string()),
                ("OUTLAST_GRPC__LISTEN_GUARDED", "127.0.0.1:0".to_owned()),
                ("OUTLAST_HTTP__LISTEN_GUARDED", "127.0.0.1:0".to_owned()),
            ]);
        }
        put("ca.pem", &made.ca)
    }

    async fn create_hub(&self, api: &Api) -> Result<(), Failed> {
        let count = self.places.len();
        let all_known = async {
            while api.get("/api/v1/nodes").await?["nodes"].as_array().map_or(0, Vec::len) < count {
                tokio::time::sleep(LOOK).await;
            }
            Ok(())
        };
        let late = |_| Failed::local(format!("the demo's nodes are not a cluster after {JOINED_MAX:?}"));
        let mut hub = json!({ "name": "default", "partitions": PARTITIONS });
        if count > 1 {
            tokio::time::timeout(JOINED_MAX, all_known).await.map_err(late)??;
            hub["survive"] = "region".into();
        }
        api.post("/api/v1/hubs", Some(&hub)).await.map(drop)
    }

    /// Starts these, all at once, and waits until they are ready.
    async fn begin(&mut self, nodes: Vec<usize>) -> Result<(), Failed> {
        let mut starting = JoinSet::new();
        for node in nodes {
            self.set(node, State::Starting);
            let launch = self.launches[node].clone();
            starting.spawn(async move { (node, launch.start().await) });
        }
        while let Some(started) = starting.join_next().await {
            let (node, child) = started.map_err(|error| Failed::local(format!("start a server: {error}")))?;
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

    /// Kills these without a warning.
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

    /// Ends all of them. Nobody needs what they have any more, so they are not given time to put it in order.
    pub(super) async fn end(&mut self) -> Result<(), Failed> {
        for child in self.children.iter_mut().filter_map(Option::take) {
            child.kill().await?;
        }
        Ok(())
    }

    /// Lets nothing pass between these and everybody else. They go on, and do not know.
    pub(super) fn cut_off(&self, nodes: &[usize]) {
        self.net.isolate(nodes, true);
        nodes.iter().for_each(|node| self.set(*node, State::CutOff));
    }

    /// Mends the network and starts whatever is down; gives back which nodes came back.
    pub(super) async fn bring_back(&mut self) -> Result<Vec<usize>, Failed> {
        let gone = self.which(|state| state != State::Up);
        // One by one: links between two of them may have been cut, too.
        gone.iter().for_each(|node| self.net.isolate(&[*node], false));
        self.which(|state| state == State::CutOff).into_iter().for_each(|node| self.set(node, State::Up));
        self.begin(self.which(|state| state != State::Up)).await?;
        Ok(gone)
    }

    /// The nodes of which this is true.
    pub(super) fn which(&self, is_so: impl Fn(State) -> bool) -> Vec<usize> {
        let states = self.states.borrow();
        (0..states.len()).filter(|node| is_so(states[*node])).collect()
    }

    /// How all of them are, from now on.
    pub(super) fn states(&self) -> watch::Receiver<Vec<State>> {
        self.states.subscribe()
    }

    fn set(&self, node: usize, state: State) {
        self.states.send_modify(|states| states[node] = state);
    }
}

/// Creates a credential.
async fn token(api: &Api, credential: &Value) -> Result<String, Failed> {
    let created = api.post("/api/v1/credentials", Some(credential)).await?;
    Ok(created["token"].as_str().unwrap_or_default().to_owned())
}

fn settings(proxy: &str) -> Vec<(&'static str, String)> {
    let settings = [
        ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_GRPC__REFLECTION", "true"),
        ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_PEERS__PROXY", proxy),
        // All of them share this machine.
        ("OUTLAST_RUNNER__THREADS", "1"),
        ("OUTLAST_STORAGE__SEGMENT_BYTES", "4MiB"),
        // Whoever looks on should not have to wait for ten.
        ("OUTLAST_LEASE__SILENCE_MAX", "3s"),
    ];
    settings.map(|(name, value)| (name, value.to_owned())).into()
}
