//! Data directories written by the released binary open with all their state, and their work continues.
//!
//! Each archive holds two batches of the workload. A clean shutdown checkpointed the first into the tables. The nodes
//! were killed after the second, which is therefore only in the WAL.
//!
//! The archives do not expire or depend on free ports. They hold no keys or certificates: the test installs a new CA.
//! Peer addresses are names, which the test's proxies resolve.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use outlast::net::Net;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::workload::Workload;
use crate::cluster::Reached;
use crate::links::{offering, three_hosts};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, Settings, outlast};

const CHECKPOINTED: &str = "checkpointed";
const WAL_ONLY: &str = "walonly";
/// The released binary's output for each query, stored in the archive.
const EXPECTED: &str = "expected.json";
const SETTINGS: Settings = &[
    ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1h"),
    ("OUTLAST_STORAGE__SEGMENT_BYTES", "4MiB"),
    ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
];

/// A standalone node or a cluster, with data directories `n1`, `n2` and so on.
struct Deployment {
    size: usize,
    /// The setting `upgrade.hold` for the next start.
    is_held: bool,
    servers: Vec<Server>,
    scratch: Scratch,
    net: Arc<Net>,
    hosts: [Reached; 3],
    _runtime: Runtime,
}

impl Deployment {
    fn new(size: usize) -> Self {
        let runtime = Runtime::new().expect("a runtime starts");
        let (net, hosts) = three_hosts(&runtime, Duration::ZERO);
        Self {
            size,
            is_held: false,
            servers: Vec::new(),
            scratch: Scratch::new(),
            net,
            hosts,
            _runtime: runtime,
        }
    }

    /// Runs a program in the directory that holds the data directories.
    fn run(&self, command: &mut Command, line: &str) -> Program {
        Program::start(command.args(line.split_whitespace()).current_dir(self.scratch.join(".")))
    }

    fn start_next(&mut self, arguments: &str) {
        let index = self.servers.len();
        let data = self.scratch.join(&format!("n{}", index + 1));
        let mut command = outlast();
        command.args(["serve", "--data"]).arg(&data).envs(SETTINGS.iter().copied());
        command.env("OUTLAST_PEERS__PROXY", self.hosts[index].proxy.as_ref().expect("each host has a proxy"));
        command.envs(self.is_held.then_some(("OUTLAST_UPGRADE__HOLD", "true")));
        let server = Server::ready(&data, self.run(&mut command, arguments));
        if self.size > 1 {
            offering(&self.net)(index, server.peers());
        }
        self.servers.push(server);
    }

    fn start(&mut self) {
        (0..self.size).for_each(|_| self.start_next(""));
        for server in &self.servers {
            server.ask_until(&["status"], |status| status["ready"] == true);
        }
    }

    fn stop(&mut self) {
        for mut server in self.servers.drain(..) {
            assert!(server.stop().success(), "{}", server.log());
        }
    }

    fn bootstrap(&mut self) {
        if self.size > 1 {
            self.run(&mut outlast(), "cluster init --data n1 --name n1 --address n1:4003").succeeded();
        }
        self.start_next("");
        for node in 2..=self.size {
            let token = self.run(&mut outlast(), "cluster token --data n1 --quiet -o json").succeeded();
            let token: Value = serde_json::from_str(&token).expect("the output is JSON");
            let token = token["token"].as_str().expect("it has a token");
            self.start_next(&format!("--join {token} --name n{node} --address n{node}:4003"));
        }
        self.query("hub create default --partitions 2");
        if self.size > 1 {
            self.servers[0].ask_until(&["cluster", "plan"], |plan| plan["hubs"][0]["losses"] == 2);
        }
    }

    fn query(&self, line: &str) -> Value {
        self.servers[0].ask_until(&Vec::from_iter(line.split(' ')), |answer| !answer.is_null())
    }

    fn assert_matches(&self, expected: &BTreeMap<String, Value>) {
        for (line, expected) in expected {
            let actual = self.query(line);
            assert!(contains(&actual, expected), "{line}\nexpected: {expected}\n  actual: {actual}");
        }
    }

    /// Confirms that opening the directories takes both reading the tables and replaying the WAL.
    fn assert_has_checkpoint_and_tail(&self) {
        for node in 1..=self.size {
            let search = |batch| {
                self.run(&mut Command::new("grep"), &format!("-rl --exclude-dir=log {batch} n{node}"))
            };
            search(CHECKPOINTED).succeeded();
            search(WAL_ONLY).failed_with(1);
        }
    }
}

/// Equality, except that objects may have gained fields.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| actual.get(key).is_some_and(|it| contains(it, value)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(it, value)| contains(it, value))
        }
        _ => actual == expected,
    }
}

fn write_archive(size: usize, archive: &Path) {
    let mut nodes = Deployment::new(size);
    nodes.bootstrap();
    Workload::connect(&nodes.servers[0]).write(CHECKPOINTED);
    nodes.stop();
    nodes.start();
    Workload::connect(&nodes.servers[0]).write(WAL_ONLY);
    let queries = [CHECKPOINTED, WAL_ONLY].map(Workload::queries).concat();
    let expected: Value = queries.iter().map(|line| (line, nodes.query(line))).collect();
    nodes.servers.drain(..).for_each(Server::kill);
    std::fs::write(nodes.scratch.join(EXPECTED), format!("{expected:#}")).expect("the directory is writable");
    let contents = "--exclude=*.key --exclude=*.pem --exclude=tokens --exclude=endpoints.json .";
    nodes.run(Command::new("tar").args(["--numeric-owner", "-czf"]).arg(archive), contents).succeeded();
}

fn unpack(size: usize, name: &str) -> Deployment {
    let archive = super::record(name, |path| write_archive(size, path));
    let nodes = Deployment::new(size);
    nodes.run(Command::new("tar").arg("-xzf").arg(archive), "--no-same-owner").succeeded();
    nodes.assert_has_checkpoint_and_tail();
    if size > 1 {
        nodes.run(&mut outlast(), "cluster new-authority ca --data n1").succeeded();
        for node in 1..=size {
            nodes.run(&mut outlast(), &format!("cluster take-authority ca --data n{node}")).succeeded();
        }
    }
    nodes
}

fn check(size: usize, name: &str) {
    let mut nodes = unpack(size, name);
    let expected = std::fs::read(nodes.scratch.join(EXPECTED)).expect("the archive has expected output");
    let expected = serde_json::from_slice(&expected).expect("it is JSON");
    nodes.start();
    nodes.assert_matches(&expected);

    let lease = nodes.servers[0].outlast(&["lease", "show", "default"]).succeeded();
    assert!(lease.contains("opt in with `outlast lease follow-workers default on`"), "{lease}");

    // Again, from the checkpoint that the current binary writes.
    nodes.stop();
    nodes.start();
    nodes.assert_matches(&expected);
    for batch in [CHECKPOINTED, WAL_ONLY] {
        Workload::connect(&nodes.servers[size - 1]).finish(batch);
    }
    nodes.query("audit verify");
    nodes.stop();
    for node in 1..=size {
        nodes.run(&mut outlast(), &format!("doctor --data n{node}")).succeeded();
    }
}

#[test]
fn a_released_standalone_node_opens_and_finishes_its_work() {
    check(1, "edition-4-one-node.tar.gz");
}

#[test]
fn a_released_cluster_opens_and_finishes_its_work() {
    check(3, "edition-4-three-nodes.tar.gz");
}

#[test]
fn a_hold_keeps_the_released_cluster_version_until_it_is_finalized() {
    for (size, name) in [(1, "edition-4-one-node.tar.gz"), (3, "edition-4-three-nodes.tar.gz")] {
        let mut nodes = unpack(size, name);
        nodes.is_held = true;
        nodes.start();
        assert_eq!(nodes.query("upgrade hold")["version"], 4);
        nodes.stop();
        nodes.is_held = false;
        nodes.start();
        let status = nodes.servers[0]
            .ask_until(&["upgrade", "status"], |it| it["waiting_for"] == serde_json::json!([]));
        assert!(status["version"] == 4 && status["held_by"].is_string(), "{status}");
        nodes.query("upgrade finalize --yes");
        nodes.servers[0].ask_until(&["upgrade", "status"], |it| it["version"] == status["supported"]);
    }
}

#[test]
fn search_covers_released_data_before_and_after_the_cluster_version_rises() {
    let mut nodes = unpack(1, "edition-4-one-node.tar.gz");
    nodes.is_held = true;
    nodes.start();
    let server = &nodes.servers[0];
    let _worker = crate::search::populate(server);
    let long_id = format!("@counter@{}", "x".repeat(100));
    let check = |is_upgraded: bool| {
        server.ask_until(&["upgrade", "status"], |it| (it["version"] != 4) == is_upgraded && !it.is_null());
        crate::search::assert_filters(server, "");
        assert_eq!(nodes.query("instance count --name order")["count"], 6);
        let mut signal = server.outlast(&["entity", "signal", &long_id, "add"]);
        assert_eq!(signal.ended().success(), is_upgraded, "{}", signal.so_far());
    };
    check(false);
    nodes.query("upgrade finalize --yes");
    check(true);
}

#[test]
fn one_node_of_a_released_cluster_is_recovered_and_finishes_its_work() {
    let mut nodes = unpack(3, "edition-4-three-nodes.tar.gz");
    let proxy = nodes.hosts[0].proxy.clone().expect("each host has a proxy");
    for step in ["plan --dead n2,n3 --accept-single-copy --out plan.json", "apply --plan plan.json --yes"] {
        nodes
            .run(outlast().env("OUTLAST_PEERS__PROXY", &proxy), &format!("cluster recover {step} --data n1"))
            .succeeded();
    }
    nodes.start_next("");
    nodes.query("recovery decide default keep --yes");
    let expected = std::fs::read(nodes.scratch.join(EXPECTED)).expect("the archive has expected output");
    nodes.assert_matches(&serde_json::from_slice(&expected).expect("it is JSON"));
    for batch in [CHECKPOINTED, WAL_ONLY] {
        Workload::connect(&nodes.servers[0]).finish(batch);
    }
    nodes.query("audit verify");
}
