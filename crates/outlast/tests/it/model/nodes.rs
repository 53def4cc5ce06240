//! The processes and data directories of one cluster, with settings that make a seed cheap.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::client::{Client, Reply, items, log, text};
use crate::cluster::free;
use crate::program::Program;
use crate::server::{Settings, endpoints, outlast};
use crate::until::until_with_backoff;

pub(super) const REQUEST_LOG: &str = "requests.log";
const SETTINGS: Settings = &[
    ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_BACKUP__INTERVAL", "1s"),
    ("OUTLAST_STORAGE__SEGMENT_BYTES", "1MiB"),
    ("OUTLAST_STORAGE__STALL_AFTER", "2m"),
    ("OUTLAST_SERVING__LEASE", "6s"),
    ("OUTLAST_SERVING__RENEW", "1s"),
    ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true"),
    // The model's owners keep serving through store faults.
    ("OUTLAST_LINK__LEASE", "0s"),
    ("AWS_ACCESS_KEY_ID", "model"),
    ("AWS_SECRET_ACCESS_KEY", "secret"),
    // A seed makes thousands of store requests. Signatures and wake-ups across threads are a third of their cost.
    ("AWS_SKIP_SIGNATURE", "true"),
    ("TOKIO_WORKER_THREADS", "1"),
    ("AWS_MAX_ATTEMPTS", "2"),
    ("AWS_REGION", "us-east-1"),
    // Saves each process from parsing the system's CA certificates.
    ("SSL_CERT_FILE", "/dev/null"),
];

pub(super) struct Node {
    /// Also the name of its data directory.
    pub(super) name: String,
    /// The process and its HTTP address. Dropping it kills the node.
    pub(super) process: Option<(Program, String)>,
    starts: u32,
}

pub(super) struct Cluster {
    /// Also its user agent.
    pub(super) name: String,
    pub(super) nodes: Vec<Node>,
    directory: PathBuf,
    store: SocketAddr,
}

impl Cluster {
    /// Starts no node.
    pub(super) fn new(name: String, size: usize, directory: &Path, store: SocketAddr) -> Self {
        let nodes =
            (0..size).map(|it| Node { name: format!("{name}n{it}"), process: None, starts: 0 }).collect();
        Self { name, nodes, directory: directory.to_owned(), store }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = outlast();
        // The caller's environment may name a real store, credentials or a proxy.
        command.env_clear().envs(std::env::var("MODEL_BUG").ok().map(|bug| ("INJECT_SEEDED_BUG", bug)));
        command.args(line.split_whitespace()).current_dir(&self.directory).envs(SETTINGS.iter().copied());
        command.env("AWS_ENDPOINT", format!("http://{}", self.store)).env("AWS_USER_AGENT", &self.name);
        command
    }

    /// Runs a command that works on a data directory.
    pub(super) fn offline(&self, line: &str) -> Reply {
        let errors = self.directory.join("stderr");
        let mut program = Program::start_apart(&mut self.command(&format!("-o json {line}")), &errors);
        let (status, output) = (program.ended(), program.so_far());
        let all = output.replace('\n', "") + &std::fs::read_to_string(errors).unwrap();
        log(&self.directory.join(REQUEST_LOG), &format!("{line} -> {all}"));
        if status.success() { Ok(serde_json::from_str(&output).unwrap()) } else { Err(Value::from(all)) }
    }

    /// Forms a new cluster, and waits until every node votes in the catalog.
    pub(super) fn bootstrap(&mut self) {
        if self.nodes.len() == 1 {
            return self.start();
        }
        let first = self.nodes[0].name.clone();
        self.offline(&format!("cluster init --data {first} --name {first} --address {}", free())).unwrap();
        self.start_node(0, "");
        for index in 1..self.nodes.len() {
            let token = self.offline(&format!("cluster token --data {first}")).unwrap();
            let (token, name) = (text(&token["token"]), &self.nodes[index].name);
            let arguments = format!("--join {token} --name {name} --address {}", free());
            self.start_node(index, &arguments);
        }
        self.client()
            .wait_for("cluster/plan", &|plan| items(&plan["hubs"]).iter().any(|it| it["losses"] == 2));
    }

    /// Starts the nodes that are down.
    pub(super) fn start(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.is_none() {
                self.start_node(index, "");
            }
        }
    }

    /// Waits until the node listens, or has exited as an expelled node does.
    fn start_node(&mut self, index: usize, arguments: &str) {
        self.nodes[index].starts += 1;
        let Node { name, starts, .. } = &self.nodes[index];
        let mut command = self.command(&format!("serve --data {name} {arguments}"));
        let mut program =
            Program::start_apart(&mut command, &self.directory.join(format!("{name}-{starts}.log")));
        let (data, id) = (self.directory.join(name), program.id());
        let address = until_with_backoff(|| match endpoints(&data).filter(|it| it["pid"] == id) {
            None if program.is_running() => Err(format!("{name} does not listen")),
            published => Ok(published.map(|it| text(&it["http"][0]).to_owned())),
        });
        self.nodes[index].process = address.map(|address| (program, address));
    }

    pub(super) fn kill(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.process = None);
    }

    /// Whether a majority of its nodes is running.
    pub(super) fn has_quorum(&mut self) -> bool {
        for node in &mut self.nodes {
            node.process.take_if(|(program, _)| !program.is_running());
        }
        self.nodes.iter().filter(|node| node.process.is_some()).count() > self.nodes.len() / 2
    }

    /// A client of the first node that runs.
    pub(super) fn client(&self) -> Client {
        let running =
            self.nodes.iter().find_map(|node| Some((node.name.clone(), node.process.as_ref()?.1.clone())));
        let (node, address) = running.unwrap_or_else(|| panic!("no node of {} runs", self.name));
        Client { node, address, log: self.directory.join(REQUEST_LOG) }
    }
}
