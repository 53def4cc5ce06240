//! Starts a system under test, and measures what a load costs each of its processes.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};

use super::child::{Child, output};
use super::counts::Counts;
use super::load::{self, Load, percentile_ms};
use super::outlast::{Build, Nodes};
use super::results::{self, PAYLOADS, Payload};
use super::{python, restate, temporal};
use crate::cluster::Layout;
use crate::process::{Server, used};
use crate::workloads::backup::Backup;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum System {
    /// Outlast with the Rust SDK on the published protocol
    Stock,
    /// Outlast with the Rust SDK on the batched protocol
    Batched,
    /// Outlast with the published Python SDK
    Python,
    /// Restate with its Rust SDK
    Restate,
    /// Temporal with its Python SDK
    Temporal,
    /// `stock` on three nodes
    Stock3,
    /// `batched` on three nodes
    Batched3,
    /// `stock3` with a backup to a directory
    Backup3,
    /// `restate` on three nodes
    Restate3,
    /// `stock` with gateway, leader and followers on separate nodes
    Roles,
    /// `roles` on the batched protocol
    RolesBatched,
}

impl System {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Stock => "stock",
            Self::Batched => "batched",
            Self::Python => "python",
            Self::Restate => "Restate",
            Self::Temporal => "Temporal",
            Self::Stock3 => "stock3",
            Self::Batched3 => "batched3",
            Self::Backup3 => "backup3",
            Self::Restate3 => "Restate3",
            Self::Roles => "roles",
            Self::RolesBatched => "roles-batched",
        }
    }

    /// Outlast's nodes, or `None` for a peer.
    pub(super) fn layout(self) -> Option<Layout> {
        match self {
            Self::Stock | Self::Batched | Self::Python => Some(Layout::Single),
            Self::Stock3 | Self::Batched3 | Self::Backup3 => Some(Layout::Spread { nodes: 3, partitions: 4 }),
            Self::Roles | Self::RolesBatched => Some(Layout::Roles),
            Self::Restate | Self::Restate3 | Self::Temporal => None,
        }
    }

    /// The systems that it is compared with.
    pub(super) fn references(self) -> &'static [Self] {
        match self {
            Self::Stock | Self::Batched => &[Self::Restate],
            Self::Python => &[Self::Temporal],
            Self::Stock3 => &[Self::Restate3, Self::Stock],
            Self::Batched3 => &[Self::Restate3, Self::Batched],
            Self::Backup3 => &[Self::Stock3],
            _ => &[],
        }
    }

    pub(super) fn is_batched(self) -> bool {
        matches!(self, Self::Batched | Self::Batched3 | Self::RolesBatched)
    }

    fn is_python(self) -> bool {
        matches!(self, Self::Python | Self::Temporal)
    }

    pub(super) fn supports(self, payload: Payload) -> bool {
        !self.is_python() || payload == PAYLOADS[0]
    }

    pub(super) fn in_flight(self) -> u32 {
        if self.is_python() { 64 } else { 512 }
    }

    pub(super) fn version(self, build: &Build) -> Result<String> {
        let outlast = || output(Command::new(&build.binary).arg("--version"));
        match self {
            Self::Python => Ok(format!("{}, {}", outlast()?, python::version("durabletask")?)),
            Self::Restate | Self::Restate3 => restate::version(),
            Self::Temporal => temporal::version(),
            _ => outlast(),
        }
    }

    pub(super) async fn start(self, build: &Build, payload: Payload) -> Result<Deployment> {
        if let Some(layout) = self.layout() {
            let build = build.clone().with(&[(results::VARIABLE, payload.name)]);
            let mut nodes = build.start(layout, &[])?;
            if self == Self::Backup3 {
                nodes.backup = Some(Backup::create(&nodes.servers[0])?);
            }
            let application = build.connect(&nodes.servers[..1], self)?;
            return Ok(Deployment { application, backend: Backend::Outlast(nodes) });
        }
        let (servers, application) = match self {
            Self::Temporal => {
                temporal::start().await.map(|(server, application)| (vec![server], application))?
            }
            _ => Box::pin(restate::start(if self == Self::Restate3 { 3 } else { 1 }, payload)).await?,
        };
        Ok(Deployment { application, backend: Backend::Peer(servers) })
    }
}

/// The client. A Rust client runs in this process.
pub(super) enum Driver {
    Outlast(Vec<outlast_sdk::Client>),
    Restate(Vec<restate::Connection>),
    Python(Child),
}

pub(super) struct Application {
    pub(super) driver: Driver,
    pub(super) worker: Child,
}

impl Application {
    /// Returns the latency of each sequence in seconds.
    pub(super) async fn run(&mut self, load: Load) -> Result<Vec<f64>> {
        let latencies = match &mut self.driver {
            Driver::Outlast(clients) => load::generate(clients.as_slice(), load).await,
            Driver::Restate(connections) => load::generate(connections.as_slice(), load).await,
            Driver::Python(client) => python::generate(client, load),
        };
        self.worker.check_running()?;
        latencies
    }
}

enum Backend {
    Outlast(Nodes),
    Peer(Vec<Child>),
}

pub(super) struct Deployment {
    pub(super) application: Application,
    backend: Backend,
}

/// One load on one system. CPU times and counts are per sequence.
#[derive(Debug, Clone)]
pub(super) struct Sample {
    pub(super) per_cpu_second: f64,
    pub(super) per_second: f64,
    pub(super) server_ms: f64,
    pub(super) worker_ms: f64,
    pub(super) client_ms: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) nodes: Vec<Counts>,
    /// Cores that the rest of the machine used meanwhile.
    pub(super) other_cores: f64,
}

impl Deployment {
    pub(super) async fn measure(&mut self, load: Load) -> Result<Sample> {
        // Reading the metrics costs the server CPU time, so it happens outside the CPU readings.
        let counts = self.counts()?;
        let (before, began) = (self.cpu_seconds()?, Instant::now());
        let mut latencies = self.application.run(load).await?;
        let seconds = began.elapsed().as_secs_f64();
        if let Backend::Outlast(Nodes { servers, backup: Some(_) }) = &self.backend {
            // The upload of the last seconds is part of their cost.
            servers[0].run_json(&["backup", "create", "default"])?;
        }
        let (after, observed) = (self.cpu_seconds()?, began.elapsed().as_secs_f64());
        let [server, worker, client, machine]: [f64; 4] = std::array::from_fn(|at| after[at] - before[at]);
        let (count, cpu) = (latencies.len() as f64, server + worker + client);
        Ok(Sample {
            per_cpu_second: count / cpu,
            per_second: count / seconds,
            server_ms: server * 1e3 / count,
            worker_ms: worker * 1e3 / count,
            client_ms: client * 1e3 / count,
            p50_ms: percentile_ms(&mut latencies, 50),
            p99_ms: percentile_ms(&mut latencies, 99),
            nodes: Counts::between(&counts, &self.counts()?, count),
            other_cores: (machine - cpu).max(0.0) / observed,
        })
    }

    fn server_pids(&self) -> Vec<u32> {
        match &self.backend {
            Backend::Outlast(nodes) => nodes.servers.iter().map(Server::pid).collect(),
            Backend::Peer(servers) => servers.iter().map(|server| server.process.id()).collect(),
        }
    }

    fn counts(&mut self) -> Result<Vec<Counts>> {
        match &mut self.backend {
            Backend::Outlast(nodes) => Counts::of_servers(&nodes.servers),
            Backend::Peer(servers) => {
                servers.iter_mut().try_for_each(Child::check_running)?;
                servers.iter().map(|server| Counts::of_process(server.process.id())).collect()
            }
        }
    }

    /// Of all servers, the worker, the client and the whole machine.
    fn cpu_seconds(&self) -> Result<[f64; 4]> {
        let client = match &self.application.driver {
            Driver::Outlast(_) | Driver::Restate(_) => std::process::id(),
            Driver::Python(client) => client.process.id(),
        };
        let of = |pid: u32| used(&pid.to_string()).map(|used| used.cpu.as_secs_f64());
        Ok([
            self.server_pids().into_iter().map(of).sum::<Result<f64>>()?,
            of(self.application.worker.process.id())?,
            of(client)?,
            machine_seconds()?,
        ])
    }
}

fn machine_seconds() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let mut ticks = 0.0;
    // User, nice, system, irq and softirq.
    for column in [1, 2, 3, 6, 7] {
        ticks += stat.split_whitespace().nth(column).context("/proc/stat is too short")?.parse::<f64>()?;
    }
    Ok(ticks / 100.0)
}
