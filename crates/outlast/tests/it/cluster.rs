//! Tests three real nodes joined by token. Nodes are killed, stopped and restarted while a worker and a client use the
//! survivors.
//!
//! The workload and its checks are in `tests/sdk/python/orders.py`. `links` covers network partitions.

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

/// Enough to keep several orders in each step. About twenty tests run them, so the number affects the time of the gate.
pub(crate) const ORDERS: usize = 80;
/// The hub created while the first node was standalone.
const ATTIC: &str = "attic";

/// The nodes of a cluster, by index. A node that is down has no server.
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
    pub(crate) settings: Settings,
    server: Option<Server>,
}

/// A node's network location.
#[derive(Clone)]
pub(crate) struct Reached {
    /// The address that peers dial.
    pub(crate) address: String,
    /// The proxy for its outgoing peer connections, if any.
    pub(crate) proxy: Option<String>,
    /// The host that it runs on.
    pub(crate) host: Host,
}

/// Loopback, and a port that is free.
fn straight() -> Reached {
    Reached { address: free(), proxy: None, host: Host::default() }
}

/// A node's site settings.
#[derive(Clone)]
struct Site {
    /// The node's site.
    name: &'static str,
    /// The webhook URL for events.
    events: String,
    /// The failure timeout of a site.
    silence_max: &'static str,
    /// Whether its node is a witness.
    witness: &'static str,
}

/// A free address that stays free while a node is down, because its port is below the ephemeral range.
pub(crate) fn free() -> String {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id() % 500 * 20;
    let mut ports = (0..10_000).map(|_| 20_000 + (first + TAKEN.fetch_add(1, Ordering::Relaxed)) % 10_000);
    // Do not probe by binding: a child forked by another test would hold the port until its exec.
    let free = ports.find(|port| TcpStream::connect(format!("127.0.0.1:{port}")).is_err());
    format!("127.0.0.1:{}", free.expect("there is a free port"))
}

impl Node {
    /// Starts it and waits until it is ready.
    fn start(&mut self, arguments: &[&str]) {
        self.start_as(outlast(), arguments);
    }

    /// Like `start`, with this binary.
    pub(crate) fn start_as(&mut self, mut command: Command, arguments: &[&str]) {
        command.arg("serve").arg("--data").arg(&self.data).args(arguments);
        command.envs([("OUTLAST_GRPC__LISTEN", &self.grpc[..]), ("OUTLAST_HTTP__LISTEN", &self.http[..])]);
        command.env("OUTLAST_PLACEMENT__REPLACE_AFTER", "2s");
        if let Some(Site { name, events, silence_max, witness }) = &self.site {
            command.env("OUTLAST_NODE__WITNESS", witness);
            command
                .envs([("OUTLAST_LOCATION__SITE", *name), ("OUTLAST_LEASE__FAILOVER_TIMEOUT", silence_max)]);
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

    /// The node's log since its last start.
    pub(crate) fn log(&mut self) -> String {
        self.server.as_mut().expect("the node runs").log()
    }

    /// The address of its peer listener.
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
    /// A three-node cluster that replicates all of the first node's data.
    fn of_three() -> Self {
        Self::start([straight(), straight(), straight()], &[], |_, _| {})
    }

    /// Like `of_three`, with more settings.
    pub(crate) fn of_three_with(settings: Settings) -> Self {
        let nodes = [straight(), straight(), straight()];
        Self::start_at(nodes, ([None, None, None], settings), |_, _| {})
    }

    /// One node per settings entry, with only the first node's original task hub.
    pub(crate) fn of_each(settings: &[Settings]) -> Self {
        let mut cluster = Self { scratch: Scratch::new(), nodes: Vec::new(), settings: &[] };
        settings.iter().for_each(|settings| cluster.add_with(settings));
        if settings.len() > 2 {
            cluster.can_lose_one();
        }
        cluster
    }

    /// Adds a node with these settings.
    pub(crate) fn add_with(&mut self, settings: Settings) {
        self.settings = settings;
        self.add(straight(), None);
    }

    /// Three nodes at separate sites with this failure timeout. Events of `default` are posted to `events`.
    pub(crate) fn of_three_sites(events: &str, silence_max: &'static str) -> Self {
        let nodes = [straight(), straight(), straight()];
        Self::of_three_sites_at(nodes, (events, silence_max), |_, _| {})
    }

    /// Like `of_three_sites`, over a custom network; see [`Self::start`].
    pub(crate) fn of_three_sites_at(
        nodes: [Reached; 3],
        signs: (&str, &'static str),
        is_up: impl Fn(usize, Option<SocketAddr>),
    ) -> Self {
        Self::of_sites(nodes, signs, [("west", "false"), ("east", "false"), ("south", "false")], is_up)
    }

    /// Like `of_three_sites`, but the last node is a witness.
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
        cluster.run_json(0, &["lease", "follow-workers", "default", "off"]);
        cluster
    }

    /// A node's gRPC address.
    pub(crate) fn grpc(&self, node: usize) -> String {
        self.nodes[node].server().grpc()
    }

    /// The metrics of all live nodes.
    pub(crate) fn metrics(&self) -> Vec<String> {
        self.nodes.iter().filter_map(|node| node.server.as_ref()).flat_map(Server::metrics).collect()
    }

    /// Runs a CLI command against a node. It must succeed.
    pub(crate) fn run_json(&self, node: usize, arguments: &[&str]) -> Value {
        self.nodes[node].server().run_json(arguments)
    }

    /// Repeats a command until its output matches.
    pub(crate) fn poll_json(&self, node: usize, arguments: &[&str], is: impl Fn(&Value) -> bool) -> Value {
        self.nodes[node].server().poll_json(arguments, is)
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
    }

    /// Stops a node gracefully.
    pub(crate) fn stop(&mut self, node: usize) {
        self.nodes[node].stop();
    }

    /// Sends SIGTERM to these nodes together, and returns their exit codes.
    pub(crate) fn stop_together(&mut self, nodes: &[usize]) -> Vec<Option<i32>> {
        let servers = nodes.iter().map(|it| self.nodes[*it].server.take().expect("the node runs"));
        let mut servers = Vec::from_iter(servers);
        servers.iter().for_each(|it| it.signal("TERM"));
        servers.iter_mut().map(|it| it.ended().code()).collect()
    }

    pub(crate) fn start_again(&mut self, node: usize) {
        self.nodes[node].start(&[]);
    }

    /// Runs a CLI command against a node. It must exit with this code.
    pub(crate) fn run_expecting_exit(&self, node: usize, arguments: &[&str], code: i32) -> String {
        self.nodes[node].server().outlast(arguments).failed_with(code)
    }

    /// Starts three nodes at these network locations. `is_up` receives each started node and its real peer address.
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
        cluster.nodes[0].server().run_json(&["hub", "create", "default", "--partitions", "4"]);
        cluster.has_leaders();
        cluster.can_lose_one();
        cluster
    }

    /// Waits until the catalog also has three voters. Nodes soon stop serving without it.
    fn can_lose_one(&self) {
        self.poll_json(2, &["cluster", "plan"], |plan| {
            let hubs = plan["hubs"].as_array().cloned().unwrap_or_default();
            !hubs.is_empty() && hubs.iter().all(|hub| hub["losses"].as_u64() > Some(1))
        });
    }

    /// Waits until all nodes are reachable and balanced, because a catalog move can leave an outcome unknown.
    pub(crate) fn is_at_rest(&self) {
        self.poll_json(2, &["node", "list"], |listed| {
            let all = listed["nodes"].as_array().into_iter().flatten();
            all.filter(|node| node["silent_since"].is_null()).count() == self.nodes.len()
        });
        self.poll_json(2, &["cluster", "plan"], |plan| plan["moves"].as_array().is_some_and(Vec::is_empty));
        self.can_lose_one();
    }

    /// Runs an `outlast cluster` command on the first node's data directory.
    pub(crate) fn admin(&self, verb: &str, more: &[&str]) -> Value {
        let mut command = outlast();
        command
            .args(["-o", "json", "--quiet", "cluster", verb, "--data"])
            .arg(&self.nodes[0].data)
            .args(more);
        let output = Program::start(&mut command).succeeded();
        serde_json::from_str::<Value>(&output).unwrap_or_else(|error| panic!("{error} in {output}"))
    }

    /// Adds a node. The first starts standalone, with data that must survive.
    fn add(&mut self, reached: Reached, site: Option<Site>) {
        let name = format!("n{}", self.nodes.len() + 1);
        let data = self.scratch.join(&name);
        let (grpc, http, settings) = (free(), free(), self.settings);
        let address = reached.address.clone();
        self.nodes.push(Node { data, reached, grpc, http, site, settings, server: None });
        if self.nodes.len() == 1 {
            let mut alone = Server::start(&self.nodes[0].data);
            alone.run_json(&["--hub", ATTIC, "instance", "start", "keepsake", "--id", "keepsake"]);
            assert!(alone.stop().success());
            self.admin("init", &["--name", &name, "--address", &address]);
            return self.nodes[0].start(&[]);
        }
        let token = self.admin("token", &[]);
        let token = token["token"].as_str().expect("a token");
        let node = self.nodes.last_mut().expect("it was just added");
        node.start(&["--join", token, "--name", &name, "--address", &address]);
    }

    /// Waits until `node` sees that other voters have replaced the lost node.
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
            self.poll_json(node, &["partition", "list", hub], |listed| {
                listed["partitions"].as_array().is_some_and(|all| all.iter().all(is_whole))
            });
        }
    }

    /// Waits until the catalog no longer needs the lost node either, so that another loss is tolerated. After that,
    /// only its possibly queued writes block its removal.
    pub(crate) fn does_without(&self, lost: &str, node: usize) {
        self.has_replaced(lost, node);
        until(|| {
            let mut program = self.nodes[node].server().outlast(&["node", "remove", lost, "--yes"]);
            assert!(!program.ended().success(), "{}", program.transcript());
            let output = program.transcript();
            if output.contains("has not reported whether it has queued writes") {
                Ok(())
            } else {
                Err(output)
            }
        });
    }

    /// Waits until each partition's leader reports three voters to the last node.
    pub(crate) fn has_leaders(&self) {
        let is_whole =
            |partition: &Value| partition["voters"].as_array().is_some_and(|voters| voters.len() == 3);
        for hub in ["default", ATTIC] {
            self.poll_json(2, &["partition", "list", hub], |listed| {
                let partitions = listed["partitions"].as_array().cloned().unwrap_or_default();
                !partitions.is_empty() && partitions.iter().all(is_whole)
            });
        }
    }

    /// Moves leadership of a partition of `default`, retrying until the target replica has caught up.
    pub(crate) fn move_leader(&self, partition: &str, to: &str) {
        self.move_leader_of("default", partition, to);
    }

    /// Like [`Self::move_leader`], for any hub.
    pub(crate) fn move_leader_of(&self, hub: &str, partition: &str, to: &str) {
        self.poll_json(0, &["partition", "show", hub, partition], |shown| {
            shown["replicas"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["node_name"] == to && it["lag"] == 0)
        });
        self.run_json(0, &["partition", "move-leader", hub, partition, "--to", to]);
    }

    /// Moves leadership of all partitions of `default` to one node.
    pub(crate) fn move_leaders(&self, to: &str) {
        let listed = self.run_json(0, &["partition", "list", "default"]);
        for partition in 0..listed["partitions"].as_array().expect("a list").len() {
            self.move_leader(&partition.to_string(), to);
        }
    }

    /// Checks that the last node sees the data from before the cluster was formed.
    fn has_kept(&self) {
        let kept = self.nodes[2].server().run_json(&["--hub", ATTIC, "instance", "show", "keepsake"]);
        assert_eq!(kept["status"], "pending", "{kept}");
    }
}

/// The orders program in the given role, connected to a node.
pub(crate) fn orders(cluster: &Cluster, role: &str, node: usize) -> Command {
    cluster.nodes[node].reached.host.run(orders_at(cluster, role, &cluster.grpc(node)))
}

/// Like `orders`, for any address.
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

    /// Like `open`, with this worker and id prefix.
    pub(crate) fn open_with(cluster: &Cluster, mut worker: Command, client: usize, prefix: &str) -> Self {
        let effects = cluster.scratch.join("effects");
        std::fs::write(&effects, "").expect("the scratch directory can be written to");
        let worker = Program::start(&mut worker);
        let client = Program::start(orders(cluster, "client", client).args([&ORDERS.to_string(), prefix]));
        Self { worker, client }
    }

    /// Waits for the client's verdict, which must pass.
    pub(crate) fn close(self) {
        assert_eq!(self.judge(), Value::Array(Vec::new()), "the client's node lived");
    }

    /// Like `close`, but tolerates retried calls and returns their errors.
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
fn orders_continue_through_node_kills_and_restarts() {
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
fn permanently_lost_node_is_replaced_and_the_next_loss_is_survived() {
    let mut cluster = Cluster::of_three();
    cluster.add(straight(), None);
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.kill(0);
    cluster.does_without("n1", 1);
    let status = cluster.run_json(1, &["status"]);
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
fn graceful_stop_transfers_leadership_without_client_errors() {
    let mut cluster = Cluster::of_three();
    let mut shop = Shop::open(&cluster, (1, 2));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    cluster.nodes[0].stop();
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");
    cluster.nodes[0].start(&[]);
    shop.close();
}

#[test]
fn lone_survivor_reports_it_promptly_and_resumes_when_a_peer_returns() {
    let mut cluster = Cluster::of_three();
    cluster.poll_json(2, &["status"], |status| status["ready"] == true);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let alone = cluster.nodes[2].server();
    let codes = |status: &Value| -> Vec<String> {
        let warnings = status["warnings"].as_array().cloned().unwrap_or_default();
        warnings.iter().filter_map(|warning| warning["code"].as_str().map(str::to_owned)).collect()
    };
    let is_reported =
        |codes: &[String]| ["OL-5031", "OL-5032"].iter().all(|code| codes.iter().any(|c| c == code));
    let reported = (0..100).find_map(|_| {
        let sent_at = Instant::now();
        let status = alone.status();
        let took = sent_at.elapsed();
        assert!(took < Duration::from_secs(5), "the status took {took:?}");
        // The node may still be applying the latest catalog update.
        (is_reported(&codes(&status)) && status["hubs"][1]["name"] == "default").then_some(status)
    });
    let status = reported.expect("the status reports no leader and lists the cached hubs");
    assert_eq!(status["node"], "n3", "{status}");
    let stopped: Vec<&Value> =
        status["degraded"].as_array().expect("a list").iter().map(|it| &it["because"]).collect();
    assert_eq!(stopped[..2], ["OL-5031", "OL-5032"], "{status}");
    cluster.nodes[0].start(&[]);
    cluster.has_leaders();
    cluster.has_kept();
}

#[test]
fn writes_queued_on_a_lone_survivor_outlive_its_restart_and_apply_once() {
    let mut cluster = Cluster::of_three();
    cluster.kill(0);
    cluster.kill(1);
    let queue = "--queue-when-unreachable";
    let started =
        cluster.run_json(2, &["instance", "start", "counts", "--id", "late", "--input", "0", queue]);
    assert_eq!(started["queued"], 1, "{started}");
    for (amount, number) in [("4", 2), ("6", 3)] {
        let raised = cluster.run_json(2, &["instance", "raise", "late", "go", "--data", amount, queue]);
        assert_eq!(raised["instances"][0]["queued"], number, "{raised}");
    }
    cluster.kill(2);
    cluster.start_again(2);
    let states = |cluster: &Cluster| -> Vec<String> {
        let listed = cluster.run_json(2, &["node", "queued", "list"]);
        let all = listed["queued"].as_array().expect("a list").iter();
        all.map(|write| write["state"].as_str().expect("a word").to_owned()).collect()
    };
    assert_eq!(states(&cluster), ["waiting"; 3]);
    // Gauges are set only after the node has opened its hubs.
    until_it_is(|| cluster.metrics(), |lines| lines.iter().any(|line| line == "outlast_writes_queued 3"));
    cluster.start_again(0);
    cluster.start_again(1);
    until_it_is(|| states(&cluster), |states| *states == ["done"; 3]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let worker = runtime.block_on(crate::rust::worker(cluster.nodes[0].server(), "default"));
    // The instance ends at a count of 10, which a duplicate event would exceed.
    let ended = cluster.run_json(0, &["instance", "wait", "late"]);
    assert_eq!((&ended["status"], &ended["output"]), (&"completed".into(), &10.into()), "{ended}");
    runtime.block_on(worker.stop());
}

/// With three nodes, replicas have no destination. A drain must be forced, and can be undone.
fn none_of_three_is_taken_out(cluster: &Cluster) {
    let listed = cluster.run_json(1, &["node", "list"]);
    assert_eq!(listed["nodes"].as_array().map(Vec::len), Some(3), "{listed}");
    let output = cluster.run_expecting_exit(1, &["node", "drain", "n3"], 1);
    assert!(output.contains("OL-2062") && output.contains("could not leave n3"), "{output}");
    assert_eq!(cluster.run_json(1, &["node", "drain", "n3", "--force"])["state"], "draining");
    assert_eq!(cluster.run_json(1, &["node", "drain", "n3"])["state"], "draining", "nothing changes");
    let output = cluster.run_expecting_exit(1, &["node", "remove", "n3", "--yes"], 1);
    assert!(output.contains("OL-2061") && output.contains("are placed on n3"), "{output}");
    assert_eq!(cluster.run_json(1, &["node", "resume", "n3"])["state"], "active");
}

#[test]
fn operator_moves_and_rebuilds_a_replica_and_removes_a_node() {
    let mut cluster = Cluster::of_three();
    none_of_three_is_taken_out(&cluster);
    cluster.add(straight(), None);
    let shown = || -> (Vec<String>, Value) {
        let partition = cluster.run_json(1, &["partition", "show", ATTIC, "0"]);
        let replicas = partition["replicas"].as_array().expect("a list").iter();
        let names = replicas.filter_map(|replica| replica["node_name"].as_str().map(str::to_owned));
        (names.collect(), partition)
    };
    // Retry changes that are rejected while replicas move to the new node.
    let change = |arguments: &dyn Fn(&[String]) -> Vec<String>| {
        until(|| {
            let arguments = arguments(&shown().0);
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            let mut program = cluster.nodes[1].server().outlast(&arguments);
            let status = program.ended();
            if status.success() {
                return Ok(shown());
            }
            let output = program.transcript();
            // An unavailable catalog also means that nothing was changed.
            assert!(output.contains("OL-2086") || status.code() == Some(UNAVAILABLE), "{output}");
            Err(output)
        })
    };
    let on =
        |verb: &str, node: &str| ["partition", verb, ATTIC, "0", "--node", node].map(str::to_owned).to_vec();
    let without = |nodes: &[String]| {
        let all = ["n1", "n2", "n3", "n4"].into_iter();
        all.filter(|name| !nodes.iter().any(|node| node == name)).collect::<String>()
    };
    let output =
        cluster.run_expecting_exit(1, &["partition", "add-replica", ATTIC, "0", "--node", &shown().0[0]], 1);
    assert!(output.contains("OL-2086"), "{output}");
    let (_, before) = shown();
    change(&|nodes| {
        let mut arguments = on("add-replica", &without(nodes));
        arguments.extend(["--instead-of".to_owned(), nodes[0].clone()]);
        arguments
    });
    let (_, after) = change(&|nodes| [on("rebuild", &nodes[0]), vec!["--yes".to_owned()]].concat());
    assert!(after["version"].as_u64() >= before["version"].as_u64().map(|version| version + 2), "{after}");
    let removed = cluster.run_json(1, &["node", "decommission", "n1", "--yes"]);
    assert_eq!(removed["state"], "removed", "{removed}");
    cluster.has_replaced("n1", 1);
}
