//! Nodes whose data directories are packed into a record, or unpacked from one.
//!
//! The records do not expire or depend on free ports. They hold no keys or certificates: tests install a new CA. Peer
//! addresses are names, which the test's proxies resolve.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use cli::net::Net;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::cluster::Reached;
use crate::links::{offering, three_hosts};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, Settings, outlast};

/// The released binary's output for each query, stored in the archive.
const EXPECTED: &str = "expected.json";
const SETTINGS: Settings = &[
    ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1h"),
    ("OUTLAST_STORAGE__SEGMENT_BYTES", "4MiB"),
    // The records grow older every day.
    ("OUTLAST_NODE__DOWNTIME_MAX", "36500d"),
    ("OUTLAST_HOSTING__ENABLED", "true"),
    ("OUTLAST_HOSTING__ALLOW_SAME_USER", "true"),
    ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
];

/// A standalone node or a cluster, with data directories `n1`, `n2` and so on.
pub(super) struct Deployment {
    pub(super) size: usize,
    /// The setting `upgrade.hold` for the next start.
    pub(super) is_held: bool,
    /// Further settings for the next start.
    pub(super) more: Settings,
    pub(super) servers: Vec<Server>,
    pub(super) scratch: Scratch,
    net: Arc<Net>,
    pub(super) hosts: [Reached; 3],
    _runtime: Runtime,
}

impl Deployment {
    pub(super) fn new(size: usize) -> Self {
        let runtime = Runtime::new().expect("a runtime starts");
        let (net, hosts) = three_hosts(&runtime, Duration::ZERO);
        Self {
            size,
            is_held: false,
            more: &[],
            servers: Vec::new(),
            scratch: Scratch::new(),
            net,
            hosts,
            _runtime: runtime,
        }
    }

    /// Runs a program in the directory that holds the data directories.
    pub(super) fn run(&self, command: &mut Command, line: &str) -> Program {
        Program::start(command.args(line.split_whitespace()).current_dir(self.scratch.join(".")))
    }

    pub(super) fn start_next(&mut self, arguments: &str) {
        let index = self.servers.len();
        let data = self.scratch.join(&format!("n{}", index + 1));
        let mut command = outlast();
        command.args(["serve", "--data"]).arg(&data).envs(SETTINGS.iter().chain(self.more).copied());
        command.env("OUTLAST_PEERS__PROXY", self.hosts[index].proxy.as_ref().expect("each host has a proxy"));
        command.envs(self.is_held.then_some(("OUTLAST_UPGRADE__HOLD", "true")));
        let server = Server::ready(&data, self.run(&mut command, arguments));
        if self.size > 1 {
            offering(&self.net)(index, server.peers());
        }
        self.servers.push(server);
    }

    pub(super) fn start(&mut self) {
        (0..self.size).for_each(|_| self.start_next(""));
        self.wait_until_ready();
    }

    pub(super) fn wait_until_ready(&self) {
        for server in &self.servers {
            server.poll_json(&["status"], |status| status["ready"] == true);
        }
    }

    pub(super) fn stop(&mut self) {
        for mut server in self.servers.drain(..) {
            assert!(server.stop().success(), "{}", server.log());
        }
    }

    pub(super) fn bootstrap(&mut self) {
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
            self.servers[0].poll_json(&["cluster", "plan"], |plan| plan["hubs"][0]["losses"] == 2);
        }
    }

    pub(super) fn query(&self, line: &str) -> Value {
        self.servers[0].poll_json(&Vec::from_iter(line.split(' ')), |answer| !answer.is_null())
    }

    /// Checks that the first node answers every recorded query as the released binary did.
    pub(super) fn assert_matches_record(&self) {
        let recorded = std::fs::read(self.scratch.join(EXPECTED)).expect("the archive has expected output");
        for (line, expected) in
            &serde_json::from_slice::<BTreeMap<String, Value>>(&recorded).expect("it is JSON")
        {
            let actual = self.query(line);
            assert!(contains(&actual, expected), "{line}\nexpected: {expected}\n  actual: {actual}");
        }
    }

    /// Records the answers of the first node, kills all nodes, and packs their directories.
    pub(super) fn pack(mut self, queries: &[String], archive: &Path) {
        let expected: Value = queries.iter().map(|line| (line, self.query(line))).collect();
        self.servers.drain(..).for_each(Server::kill);
        std::fs::write(self.scratch.join(EXPECTED), format!("{expected:#}"))
            .expect("the directory is writable");
        let contents = "--exclude=*.key --exclude=*.pem --exclude=tokens --exclude=endpoints.json .";
        self.run(Command::new("tar").args(["--numeric-owner", "-czf"]).arg(archive), contents).succeeded();
    }

    pub(super) fn unpack(size: usize, archive: &Path) -> Self {
        let nodes = Self::new(size);
        nodes.run(Command::new("tar").arg("-xzf").arg(archive), "--no-same-owner").succeeded();
        nodes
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
