//! Starts a system under test, and measures what a load costs each of its processes.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};

use super::child::{Child, output};
use super::load::{self, Load};
use super::outlast::Build;
use super::{python, restate, temporal};
use crate::process::{Server, thread_total, used};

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
}

impl System {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Stock => "stock",
            Self::Batched => "batched",
            Self::Python => "python",
            Self::Restate => "Restate",
            Self::Temporal => "Temporal",
        }
    }

    /// The peer that uses the same language, or `None` for a peer.
    pub(super) fn peer(self) -> Option<Self> {
        match self {
            Self::Stock | Self::Batched => Some(Self::Restate),
            Self::Python => Some(Self::Temporal),
            Self::Restate | Self::Temporal => None,
        }
    }

    pub(super) fn in_flight(self) -> u32 {
        match self {
            Self::Stock | Self::Batched | Self::Restate => 512,
            Self::Python | Self::Temporal => 64,
        }
    }

    pub(super) fn version(self, build: &Build) -> Result<String> {
        let outlast = || output(Command::new(&build.binary).arg("--version"));
        match self {
            Self::Stock | Self::Batched => outlast(),
            Self::Python => Ok(format!("{}, {}", outlast()?, python::version("durabletask")?)),
            Self::Restate => restate::version(),
            Self::Temporal => temporal::version(),
        }
    }

    pub(super) async fn start(self, build: &Build) -> Result<Deployment> {
        let (peer, application) = match self {
            Self::Stock | Self::Batched | Self::Python => {
                let server = build.start(&[])?;
                let application = build.connect(&server, self)?;
                return Ok(Deployment { application, server: Backend::Outlast(server) });
            }
            Self::Restate => Box::pin(restate::start()).await?,
            Self::Temporal => temporal::start().await?,
        };
        Ok(Deployment { application, server: Backend::Peer(peer) })
    }
}

/// The client. A Rust client runs in this process.
pub(super) enum Driver {
    Outlast(Box<outlast_sdk::Client>),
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
            Driver::Outlast(client) => load::generate(std::slice::from_ref(&**client), load).await,
            Driver::Restate(connections) => load::generate(connections.as_slice(), load).await,
            Driver::Python(client) => python::generate(client, load),
        };
        self.worker.check_running()?;
        latencies
    }
}

enum Backend {
    Outlast(Server),
    Peer(Child),
}

pub(super) struct Deployment {
    pub(super) application: Application,
    server: Backend,
}

/// One load on one system. CPU times, syncs and switches are per sequence.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) per_cpu_second: f64,
    pub(super) per_second: f64,
    pub(super) server_ms: f64,
    pub(super) worker_ms: f64,
    pub(super) client_ms: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    /// WAL syncs, known for Outlast only.
    pub(super) syncs: Option<f64>,
    /// Context switches of the server, voluntary or not.
    pub(super) switches: f64,
    /// Cores that the rest of the machine used meanwhile.
    pub(super) other_cores: f64,
}

impl Deployment {
    pub(super) async fn measure(&mut self, load: Load) -> Result<Sample> {
        // Reading the metrics costs the server CPU time, so it happens outside the CPU readings.
        let (syncs, switches) = (self.syncs()?, self.switches()?);
        let (before, began) = (self.cpu_seconds()?, Instant::now());
        let mut latencies = self.application.run(load).await?;
        let (seconds, after) = (began.elapsed().as_secs_f64(), self.cpu_seconds()?);
        let [server, worker, client, machine]: [f64; 4] = std::array::from_fn(|at| after[at] - before[at]);
        let (count, cpu) = (latencies.len() as f64, server + worker + client);
        latencies.sort_by(f64::total_cmp);
        Ok(Sample {
            per_cpu_second: count / cpu,
            per_second: count / seconds,
            server_ms: server * 1e3 / count,
            worker_ms: worker * 1e3 / count,
            client_ms: client * 1e3 / count,
            p50_ms: latencies[latencies.len() / 2] * 1e3,
            p99_ms: latencies[latencies.len() * 99 / 100] * 1e3,
            switches: self.switches()?.saturating_sub(switches) as f64 / count,
            syncs: self.syncs()?.zip(syncs).map(|(after, before)| (after - before) as f64 / count),
            other_cores: (machine - cpu).max(0.0) / seconds,
        })
    }

    fn server_pid(&self) -> u32 {
        match &self.server {
            Backend::Outlast(server) => server.pid(),
            Backend::Peer(server) => server.process.id(),
        }
    }

    fn syncs(&self) -> Result<Option<u64>> {
        match &self.server {
            Backend::Outlast(server) => server.counter("outlast_log_syncs_total").map(Some),
            Backend::Peer(_) => Ok(None),
        }
    }

    fn switches(&self) -> Result<u64> {
        let pid = self.server_pid();
        Ok(thread_total(pid, "voluntary_ctxt_switches:")? + thread_total(pid, "nonvoluntary_ctxt_switches:")?)
    }

    /// Of the server, the worker, the client and the whole machine.
    fn cpu_seconds(&self) -> Result<[f64; 4]> {
        let client = match &self.application.driver {
            Driver::Outlast(_) | Driver::Restate(_) => std::process::id(),
            Driver::Python(client) => client.process.id(),
        };
        let of = |pid: u32| used(&pid.to_string()).map(|used| used.cpu.as_secs_f64());
        Ok([
            of(self.server_pid())?,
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
