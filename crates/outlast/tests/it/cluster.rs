//! Three real nodes: one that others join with a token, a worker and a client at nodes that live on, and
//! nodes that are killed, stopped and brought back in the middle.
//!
//! Not here: what an order does and how it is judged (`tests/sdk/python/orders.py`), and links between nodes
//! that are cut (`links`).

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::namespaces::host::Host;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, Settings, UNAVAILABLE, outlast};
use crate::until::{until, until_it_is};

pub(crate) const ORDERS: usize = 200;
/// The hub of a node that was alone.
const ATTIC: &str = "attic";

/// Nodes of one cluster, by their place in the list; a node that is down has no server.
pub(crate) struct Cluster {
    scratch: Scratch,
    pub(crate) nodes: Vec<Node>,
    settings: Settings,
}

pub(crate) struct Node {
    pub(crate) data: PathBuf,
    reached: Reached,
    grpc: String,
    http: String,
    site: Option<Site>,
    settings: Settings,
    server: Option<Server>,
}

/// Where a node is in its network.
#[derive(Clone)]
pub(crate) struct Reached {
    /// Where others reach it.
    pub(crate) address: String,
    /// The proxy through which it reaches them, if it does not do so straight.
    pub(crate) proxy: Option<String>,
    /// What it runs on.
    pub(crate) host: Host,
}

/// Loopback, and a port that is free.
fn straight() -> Reached {
    Reached { address: free(), proxy: None, host: Host::default() }
}

/// What a node is told of sites.
#[derive(Clone)]
struct Site {
    /// Where it says it is.
    name: &'static str,
    /// Whom it tells of events.
    events: String,
    /// After how much silence a site is gone.
    silence_max: &'static str,
    /// Whether its node is a witness.
    witness: &'static str,
}

/// An address that nobody listens on, and that stays free while a node is down: below the ports that the
/// system gives away by itself.
pub(crate) fn free() -> String {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id() % 500 * 20;
    let mut ports = (0..10_000).map(|_| 20_000 + (first + TAKEN.fetch_add(1, Ordering::Relaxed)) % 10_000);
    // Not by listening: a child that another test starts meanwhile would hold the port until it runs its program.
    let free = ports.find(|port| TcpStream::connect(format!("127.0.0.1:{port}")).is_err());
    format!("127.0.0.1:{}", free.expect("there is a free port"))
}

impl Node {
    /// Starts it and waits until it is ready.
    fn start(&mut self, arguments: &[&str]) {
        self.start_as(outlast(), arguments);
    }

    /// The same, as this binary.
    pub(crate) fn start_as(&mut self, mut command: Command, arguments: &[&str]) {
        command.arg("serve").arg("--data").arg(&self.data).args(arguments);
        command.envs([("OUTLAST_GRPC__LISTEN", &self.grpc[..]), ("OUTLAST_HTTP__LISTEN", &self.http[..])]);
        command.env("OUTLAST_PLACEMENT__REPLACE_AFTER", "2s");
        if let Some(Site { name, events, silence_max, witness }) = &self.site {
            command.env("OUTLAST_NODE__WITNESS", witness);
            command.envs([("OUTLAST_LOCATION__SITE", *name), ("OUTLAST_LEASE__SILENCE_MAX", silence_max)]);
            command.envs([("OUTLAST_EVENTS__SHOP__HUB", "default"), ("OUTLAST_EVENTS__SHOP__URL", events)]);
            command.env("OUTLAST_EVENTS__SHOP__SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
        }
        command.envs(self.settings.iter().copied());
        if let Some(proxy) = &self.reached.proxy {
            command.envs([("OUTLAST_PEERS__PROXY", &proxy[..]), ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0")]);
        }
        let host = &self.reached.host;
        let program = Program::start(&mut host.run_by_its_clock(command));
        self.server = Some(Server::ready(&self.data, program).on(host));
    }

    /// Omits the site and its settings from later starts.
    pub(crate) fn omit_site(&mut self) {
        self.site = None;
    }

    pub(crate) fn server(&self) -> &Server {
        self.server.as_ref().expect("the node runs")
    }

    /// What it has logged since it was started.
    pub(crate) fn log(&mut self) -> String {
        self.server.as_mut().expect("the node runs").log()
    }

    /// Where it listens for the others.
    pub(crate) fn peers(&self) -> Option<SocketAddr> {
        self.server().peers()
    }

    /// Sends its process a signal by name.
    pub(crate) fn signal(&self, name: &str) {
        self.server().signal(name);
    }

    fn kill(&mut self) {
        self.server.take().expect("the node runs").kill();
    }

    fn stop(&mut self) {
        let status = self.server.take().expect("the node runs").stop();
        assert_eq!(status.code(), Some(0), "{status}");
    }
}

impl Cluster {
    /// A cluster of three, all of which hold replicas of everything that the first has had.
    fn of_three() -> Self {
        Self::start([straight(), straight(), straight()], &[], |_, _| {})
    }

    /// The same, with more settings.
    pub(crate) fn of_three_with(settings: Settings) -> Self {
        let nodes = [straight(), straight(), straight()];
        Self::start_at(nodes, ([None, None, None], settings), |_, _| {})
    }

    /// A node for each of these settings, and no task hub but the one that the first has had.
    pub(crate) fn of_each(settings: &[Settings]) -> Self {
        let mut cluster = Self { scratch: Scratch::new(), nodes: Vec::new(), settings: &[] };
        settings.iter().for_each(|settings| cluster.add_with(settings));
        cluster.can_lose_one();
        cluster
    }

    /// One more node, with these settings.
    pub(crate) fn add_with(&mut self, settings: Settings) {
        self.settings = settings;
        self.add(straight(), None);
    }

    /// The same, each at a site of its own, which is gone after so much silence; events of `default` are told to a
    /// receiver.
    pub(crate) fn of_three_sites(events: &str, silence_max: &'static str) -> Self {
        let nodes = [straight(), straight(), straight()];
        Self::of_three_sites_at(nodes, (events, silence_max), |_, _| {})
    }

    /// The same over a network of their own, see [`Self::start`].
    pub(crate) fn of_three_sites_at(
        nodes: [Reached; 3],
        signs: (&str, &'static str),
        is_up: impl Fn(usize, Option<SocketAddr>),
    ) -> Self {
        Self::of_sites(nodes, signs, [("west", "false"), ("east", "false"), ("south", "false")], is_up)
    }

    /// The same, of which the last node is a witness.
    pub(crate) fn of_two_sites_and_a_witness(events: &str, silence_max: &'static str) -> Self {
        let nodes = [straight(), straight(), straight()];
        let sites = [("west", "false"), ("east", "false"), ("third", "true")];
        Self::of_sites(nodes, (events, silence_max), sites, |_, _| {})
    }

    fn of_sites(
        nodes: [Reached; 3],
        (events, silence_max): (&str, &'static str),
        sites: [(&'static str, &'static str); 3],
        is_up: impl Fn(usize, Option<SocketAddr>),
    ) -> Self {
        let site = |(name, witness)| Some(Site { name, events: events.to_owned(), silence_max, witness });
        let cluster = Self::start_at(nodes, (sites.map(site), &[]), is_up);
        // With these short timeouts, a worker that is slow to start would lose the hub to its standby.
        cluster.ask(0, &["lease", "follow-workers", "default", "off"]);
        cluster
    }

    /// Where workers and clients reach a node.
    pub(crate) fn grpc(&self, node: usize) -> String {
        self.nodes[node].server().grpc()
    }

    /// What all nodes that live say to whoever collects metrics.
    pub(crate) fn metrics(&self) -> Vec<String> {
        self.nodes.iter().filter_map(|node| node.server.as_ref()).flat_map(Server::metrics).collect()
    }

    /// Runs an operator's command against a node; it must succeed.
    pub(crate) fn ask(&self, node: usize, arguments: &[&str]) -> Value {
        self.nodes[node].server().ask(arguments)
    }

    /// Runs it again until the answer is as it should be.
    pub(crate) fn ask_until(&self, node: usize, arguments: &[&str], is: impl Fn(&Value) -> bool) -> Value {
        self.nodes[node].server().ask_until(arguments, is)
    }

    /// Kills a node.
    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
    }

    /// Stops a node in an orderly way.
    pub(crate) fn stop(&mut self, node: usize) {
        self.nodes[node].stop();
    }

    /// Starts a node again.
    pub(crate) fn start_again(&mut self, node: usize) {
        self.nodes[node].start(&[]);
    }

    /// Runs an operator's command against a node, which ends with this exit code.
    pub(crate) fn ask_in_vain(&self, node: usize, arguments: &[&str], code: i32) -> String {
        self.nodes[node].server().outlast(arguments).failed_with(code)
    }

    /// The same, of nodes that are reached so. `is_up` is told each that is up, and where it really listens for the
    /// others.
    pub(crate) fn start(
        reached: [Reached; 3],
        settings: Settings,
        is_up: impl Fn(usize, Option<SocketAddr>),
    ) -> Self {
        Self::start_at(reached, ([None, None, None], settings), is_up)
    }

    fn start_at(
        reached: [Reached; 3],
        (sites, settings): ([Option<Site>; 3], Settings),
        is_up: impl Fn(usize, Option<SocketAddr>),
    ) -> Self {
        let mut cluster = Self { scratch: Scratch::new(), nodes: Vec::new(), settings };
        for (reached, site) in reached.into_iter().zip(sites) {
            cluster.add(reached, site);
            is_up(cluster.nodes.len() - 1, cluster.nodes.last().and_then(|node| node.server().peers()));
        }
        cluster.nodes[0].server().ask(&["hub", "create", "default", "--partitions", "4"]);
        cluster.has_leaders();
        cluster.can_lose_one();
        cluster
    }

    /// Waits until the catalog has three voters too, without which nobody serves for long.
    fn can_lose_one(&self) {
        self.ask_until(2, &["cluster", "plan"], |plan| {
            let hubs = plan["hubs"].as_array().cloned().unwrap_or_default();
            !hubs.is_empty() && hubs.iter().all(|hub| hub["losses"].as_u64() > Some(1))
        });
    }

    /// Waits until all nodes are heard and have their share: a catalog that moves may leave an outcome unknown.
    pub(crate) fn is_at_rest(&self) {
        self.ask_until(2, &["node", "list"], |listed| {
            let all = listed["nodes"].as_array().into_iter().flatten();
            all.filter(|node| node["silent_since"].is_null()).count() == self.nodes.len()
        });
        self.ask_until(2, &["cluster", "plan"], |plan| plan["moves"].as_array().is_some_and(Vec::is_empty));
        self.can_lose_one();
    }

    /// Runs a command about the cluster in the directory of its first node.
    pub(crate) fn admin(&self, verb: &str, more: &[&str]) -> Value {
        let mut command = outlast();
        command
            .args(["-o", "json", "--quiet", "cluster", verb, "--data"])
            .arg(&self.nodes[0].data)
            .args(more);
        let said = Program::start(&mut command).succeeded();
        serde_json::from_str::<Value>(&said).unwrap_or_else(|error| panic!("{error} in {said}"))
    }

    /// One more node. The first begins alone, with something to keep.
    fn add(&mut self, reached: Reached, site: Option<Site>) {
        let name = format!("n{}", self.nodes.len() + 1);
        let data = self.scratch.join(&name);
        let (grpc, http, settings) = (free(), free(), self.settings);
        let address = reached.address.clone();
        self.nodes.push(Node { data, reached, grpc, http, site, settings, server: None });
        if self.nodes.len() == 1 {
            let mut alone = Server::start(&self.nodes[0].data);
            alone.ask(&["--hub", ATTIC, "instance", "start", "keepsake", "--id", "keepsake"]);
            assert!(alone.stop().success());
            self.admin("init", &["--name", &name, "--address", &address]);
            return self.nodes[0].start(&[]);
        }
        let token = self.admin("token", &[]);
        let token = token["token"].as_str().expect("a token");
        let node = self.nodes.last_mut().expect("it was just added");
        node.start(&["--join", token, "--name", &name, "--address", &address]);
    }

    /// Waits until others vote in the place of a node that is lost, as `node` sees it.
    pub(crate) fn has_replaced(&self, lost: &str, node: usize) {
        let is_whole = |partition: &Value| {
            let replicas = partition["replicas"].as_array().cloned().unwrap_or_default();
            let numbers: Vec<&Value> = replicas.iter().map(|replica| &replica["replica"]).collect();
            let voters = partition["voters"].as_array().cloned().unwrap_or_default();
            voters.len() == 3
                && voters.iter().all(|voter| numbers.contains(&voter))
                && replicas.iter().all(|replica| replica["node_name"] != lost)
        };
        for hub in ["default", ATTIC] {
            self.ask_until(node, &["partition", "list", hub], |listed| {
                listed["partitions"].as_array().is_some_and(|all| all.iter().all(is_whole))
            });
        }
    }

    /// Waits until the catalog does not count on it either, without which the next loss is one too many. That is the
    /// last thing that speaks against its removal but for the writes that it may have queued.
    pub(crate) fn does_without(&self, lost: &str, node: usize) {
        self.has_replaced(lost, node);
        until(|| {
            let mut asked = self.nodes[node].server().outlast(&["node", "remove", lost, "--yes"]);
            assert!(!asked.ended().success(), "{}", asked.transcript());
            let said = asked.transcript();
            if said.contains("has not reported whether it has queued writes") { Ok(()) } else { Err(said) }
        });
    }

    /// Waits until each partition has three voters, as its leader says to the last node.
    pub(crate) fn has_leaders(&self) {
        let is_whole =
            |partition: &Value| partition["voters"].as_array().is_some_and(|voters| voters.len() == 3);
        for hub in ["default", ATTIC] {
            self.ask_until(2, &["partition", "list", hub], |listed| {
                let partitions = listed["partitions"].as_array().cloned().unwrap_or_default();
                !partitions.is_empty() && partitions.iter().all(is_whole)
            });
        }
    }

    /// Has a node lead a partition of `default`, once its replica has the log: until then that is refused.
    pub(crate) fn move_leader(&self, partition: &str, to: &str) {
        self.ask_until(0, &["partition", "show", "default", partition], |shown| {
            shown["replicas"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["node_name"] == to && it["lag"] == 0)
        });
        self.ask(0, &["partition", "move-leader", "default", partition, "--to", to]);
    }

    /// Has one node lead all partitions of `default`.
    pub(crate) fn move_leaders(&self, to: &str) {
        let listed = self.ask(0, &["partition", "list", "default"]);
        for partition in 0..listed["partitions"].as_array().expect("a list").len() {
            self.move_leader(&partition.to_string(), to);
        }
    }

    /// What was there before there was a cluster, as the last node sees it.
    fn has_kept(&self) {
        let kept = self.nodes[2].server().ask(&["--hub", ATTIC, "instance", "show", "keepsake"]);
        assert_eq!(kept["status"], "pending", "{kept}");
    }
}

/// A program of the shop, connected to a node.
pub(crate) fn orders(cluster: &Cluster, role: &str, node: usize) -> Command {
    cluster.nodes[node].reached.host.run(orders_at(cluster, role, &cluster.grpc(node)))
}

/// The same, connected to any address.
pub(crate) fn orders_at(cluster: &Cluster, role: &str, address: &str) -> Command {
    let mut command = python("orders.py");
    command.args([role, address]).arg(cluster.scratch.join("effects"));
    command
}

/// A worker at one node and a client at another.
pub(crate) struct Shop {
    pub(crate) worker: Program,
    pub(crate) client: Program,
}

impl Shop {
    pub(crate) fn open(cluster: &Cluster, (worker, client): (usize, usize)) -> Self {
        Self::open_with(cluster, orders(cluster, "worker", worker), client, "order")
    }

    /// The same, with this worker and ids that begin so.
    pub(crate) fn open_with(cluster: &Cluster, mut worker: Command, client: usize, prefix: &str) -> Self {
        let effects = cluster.scratch.join("effects");
        std::fs::write(&effects, "").expect("the scratch directory can be written to");
        let worker = Program::start(&mut worker);
        let client = Program::start(orders(cluster, "client", client).args([&ORDERS.to_string(), prefix]));
        Self { worker, client }
    }

    /// Waits for the client's verdict, which must be a good one.
    pub(crate) fn close(self) {
        assert_eq!(self.judge(), Value::Array(Vec::new()), "the client's node lived");
    }

    /// The same, but calls may have failed and been made again: how they did.
    pub(crate) fn judge(mut self) -> Value {
        let verdict = self.client.wait_for("the verdict", |line| serde_json::from_str::<Value>(line).ok());
        assert_eq!(verdict["wrong"], Value::Array(Vec::new()), "{verdict}");
        assert_eq!(verdict["orders"], ORDERS, "{verdict}");
        assert_eq!(verdict["activities"], 5 * ORDERS, "{verdict}");
        self.worker.close_stdin();
        verdict["errors"].clone()
    }
}

#[test]
fn orders_go_on_when_nodes_are_killed_and_come_back() {
    let mut cluster = Cluster::of_three();
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.nodes[0].kill();
    cluster.has_kept();
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    cluster.nodes[0].start(&[]);
    shop.client.wait_for_lines(ORDERS / 8, "finished");
    cluster.has_leaders();
    cluster.nodes[2].kill();
    shop.client.wait_for_lines(ORDERS / 2, "finished");
    cluster.nodes[2].start(&[]);
    shop.close();
}

#[test]
fn a_node_that_is_gone_for_good_is_replaced_and_the_next_loss_is_survived() {
    let mut cluster = Cluster::of_three();
    cluster.add(straight(), None);
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.kill(0);
    cluster.does_without("n1", 1);
    let status = cluster.ask(1, &["status"]);
    let warnings = status["warnings"].as_array().cloned().unwrap_or_default();
    let is_named = |warning: &Value| {
        warning["code"] == "OL-5033"
            && warning["detail"].as_str().is_some_and(|it| it.starts_with("n1 unresponsive"))
    };
    assert!(warnings.iter().any(is_named), "{status}");
    cluster.kill(2);
    shop.close();
}

#[test]
fn a_node_that_is_told_to_stop_hands_over_and_nobody_sees_an_error() {
    let mut cluster = Cluster::of_three();
    let mut shop = Shop::open(&cluster, (1, 2));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.nodes[0].stop();
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    cluster.nodes[0].start(&[]);
    shop.close();
}

#[test]
fn a_node_that_is_left_alone_says_so_soon_and_goes_on_when_another_is_back() {
    let mut cluster = Cluster::of_three();
    cluster.ask_until(2, &["status"], |status| status["ready"] == true);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let alone = cluster.nodes[2].server();
    let codes = |status: &Value| -> Vec<String> {
        let warnings = status["warnings"].as_array().cloned().unwrap_or_default();
        warnings.iter().filter_map(|warning| warning["code"].as_str().map(str::to_owned)).collect()
    };
    let is_told =
        |codes: &[String]| ["OL-5031", "OL-5032"].iter().all(|code| codes.iter().any(|c| c == code));
    let told = (0..100).find_map(|_| {
        let asked = Instant::now();
        let status = alone.status();
        let took = asked.elapsed();
        assert!(took < Duration::from_secs(5), "the status took {took:?}");
        // It may still be taking in what the catalog said last.
        (is_told(&codes(&status)) && status["hubs"][1]["name"] == "default").then_some(status)
    });
    let status = told.expect("it is said that nobody leads, beside the hubs that were heard of");
    assert_eq!(status["node"], "n3", "{status}");
    let stopped: Vec<&Value> =
        status["degraded"].as_array().expect("a list").iter().map(|it| &it["because"]).collect();
    assert_eq!(stopped[..2], ["OL-5031", "OL-5032"], "{status}");
    cluster.nodes[0].start(&[]);
    cluster.has_leaders();
    cluster.has_kept();
}

#[test]
fn what_is_asked_of_a_node_that_is_left_alone_outlives_it_and_happens_once() {
    let mut cluster = Cluster::of_three();
    cluster.kill(0);
    cluster.kill(1);
    let queue = "--queue-when-unreachable";
    let started = cluster.ask(2, &["instance", "start", "counts", "--id", "late", "--input", "0", queue]);
    assert_eq!(started["queued"], 1, "{started}");
    for (amount, number) in [("4", 2), ("6", 3)] {
        let raised = cluster.ask(2, &["instance", "raise", "late", "go", "--data", amount, queue]);
        assert_eq!(raised["instances"][0]["queued"], number, "{raised}");
    }
    cluster.kill(2);
    cluster.start_again(2);
    let states = |cluster: &Cluster| -> Vec<String> {
        let listed = cluster.ask(2, &["node", "queued", "list"]);
        let all = listed["queued"].as_array().expect("a list").iter();
        all.map(|write| write["state"].as_str().expect("a word").to_owned()).collect()
    };
    assert_eq!(states(&cluster), ["waiting"; 3]);
    // Gauges are set from when it has opened its hubs.
    until_it_is(|| cluster.metrics(), |lines| lines.iter().any(|line| line == "outlast_writes_queued 3"));
    cluster.start_again(0);
    cluster.start_again(1);
    until_it_is(|| states(&cluster), |states| *states == ["done"; 3]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let worker = runtime.block_on(crate::rust::worker(cluster.nodes[0].server(), "default"));
    // It ends when it has counted to 10: an event that came twice would take it further.
    let ended = cluster.ask(0, &["instance", "wait", "late"]);
    assert_eq!((&ended["status"], &ended["output"]), (&"completed".into(), &10.into()), "{ended}");
    runtime.block_on(worker.stop());
}

/// Its replicas have nowhere to go. Who insists can take that back.
fn none_of_three_is_taken_out(cluster: &Cluster) {
    let listed = cluster.ask(1, &["node", "list"]);
    assert_eq!(listed["nodes"].as_array().map(Vec::len), Some(3), "{listed}");
    let said = cluster.ask_in_vain(1, &["node", "drain", "n3"], 1);
    assert!(said.contains("OL-2062") && said.contains("could not leave n3"), "{said}");
    assert_eq!(cluster.ask(1, &["node", "drain", "n3", "--force"])["state"], "draining");
    assert_eq!(cluster.ask(1, &["node", "drain", "n3"])["state"], "draining", "it is so already");
    let said = cluster.ask_in_vain(1, &["node", "remove", "n3", "--yes"], 1);
    assert!(said.contains("OL-2061") && said.contains("are placed on n3"), "{said}");
    assert_eq!(cluster.ask(1, &["node", "resume", "n3"])["state"], "active");
}

#[test]
fn an_operator_moves_a_replica_has_one_made_anew_and_takes_a_node_out() {
    let mut cluster = Cluster::of_three();
    none_of_three_is_taken_out(&cluster);
    cluster.add(straight(), None);
    let shown = || -> (Vec<String>, Value) {
        let partition = cluster.ask(1, &["partition", "show", ATTIC, "0"]);
        let replicas = partition["replicas"].as_array().expect("a list").iter();
        let names = replicas.filter_map(|replica| replica["node_name"].as_str().map(str::to_owned));
        (names.collect(), partition)
    };
    // While replicas change because of the new node it is refused, and tried again.
    let change = |arguments: &dyn Fn(&[String]) -> Vec<String>| {
        until(|| {
            let arguments = arguments(&shown().0);
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            let mut asked = cluster.nodes[1].server().outlast(&arguments);
            let status = asked.ended();
            if status.success() {
                return Ok(shown());
            }
            let said = asked.transcript();
            // Nor is anything changed while the catalog does not answer.
            assert!(said.contains("OL-2086") || status.code() == Some(UNAVAILABLE), "{said}");
            Err(said)
        })
    };
    let on =
        |verb: &str, node: &str| ["partition", verb, ATTIC, "0", "--on", node].map(str::to_owned).to_vec();
    let without = |nodes: &[String]| {
        let all = ["n1", "n2", "n3", "n4"].into_iter();
        all.filter(|name| !nodes.iter().any(|node| node == name)).collect::<String>()
    };
    let said = cluster.ask_in_vain(1, &["partition", "add-replica", ATTIC, "0", "--on", &shown().0[0]], 1);
    assert!(said.contains("OL-2086"), "{said}");
    let (_, before) = shown();
    change(&|nodes| {
        let mut arguments = on("add-replica", &without(nodes));
        arguments.extend(["--instead-of".to_owned(), nodes[0].clone()]);
        arguments
    });
    let (_, after) = change(&|nodes| [on("rebuild", &nodes[0]), vec!["--yes".to_owned()]].concat());
    assert!(after["version"].as_u64() >= before["version"].as_u64().map(|version| version + 2), "{after}");
    let removed = cluster.ask(1, &["node", "decommission", "n1", "--yes"]);
    assert_eq!(removed["state"], "removed", "{removed}");
    cluster.has_replaced("n1", 1);
}
