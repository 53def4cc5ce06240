//! Outlast's side of a comparison: the builds to compare, and the sequence on the Rust SDK.

use std::process::Command;

use anyhow::{Result, ensure};
use outlast_sdk::{ActivityContext, Client, Context, Failure, Status, Worker, activity, orchestration};
use serde_json::value::RawValue;

use super::child::Child;
use super::endurance::payload::{relay, rotate};
use super::load::{Caller, STEPS, TIMEOUT};
use super::system::{Application, Driver, System};
use super::{python, results};
use crate::cluster::{Launch, Layout};
use crate::process::{Server, binary};
use crate::workloads::backup::Backup;

#[derive(Debug, clap::Args)]
pub(crate) struct Builds {
    /// Also run this Outlast server binary
    #[arg(long, value_name = "PATH")]
    baseline: Option<String>,
    /// Also run with these environment variables in the server and the Rust worker; repeatable
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = parse_variant)]
    variant: Vec<Build>,
}

impl Builds {
    /// The build under test comes first.
    pub(super) fn list(&self) -> Result<Vec<Build>> {
        let plain = |label: &str, binary| Build { label: label.to_owned(), binary, variables: Vec::new() };
        let mut builds = vec![Build::current()?];
        builds.extend(self.baseline.clone().map(|binary| plain("baseline", binary)));
        builds.extend(self.variant.iter().cloned());
        Ok(builds)
    }
}

fn parse_variant(text: &str) -> Result<Build, String> {
    let variables = text.split(',').map(|pair| match pair.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("`{pair}` is not NAME=VALUE")),
    });
    let variables = variables.collect::<Result<_, _>>()?;
    Ok(Build { label: text.to_owned(), binary: binary().map_err(|error| error.to_string())?, variables })
}

#[derive(Debug, Clone)]
pub(super) struct Build {
    pub(super) label: String,
    pub(super) binary: String,
    pub(super) variables: Vec<(String, String)>,
}

impl Build {
    pub(super) fn current() -> Result<Self> {
        Ok(Self { label: "Outlast".to_owned(), binary: binary()?, variables: Vec::new() })
    }

    /// Adds settings, which the build's own variables override.
    pub(super) fn with(mut self, settings: &[(&str, &str)]) -> Self {
        self.variables.splice(..0, settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())));
        self
    }

    /// Starts servers on fresh data, under `launcher` if that is not empty.
    pub(super) fn start(&self, layout: Layout, launcher: &[&str]) -> Result<Nodes> {
        let launch = Launch { binary: &self.binary, launcher, variables: &self.variables };
        Ok(Nodes { servers: launch.start(layout)?, backup: None })
    }

    /// Connects a worker and a client to each of the gateways.
    pub(super) fn connect(&self, gateways: &[Server], system: System) -> Result<Application> {
        if system == System::Python {
            return python::start("durable_task.py", gateways[0].grpc.trim_start_matches("http://"));
        }
        let mut worker = Command::new(std::env::current_exe()?);
        worker.args(["worker", system.name()]).envs(self.variables.iter().cloned());
        worker.args(gateways.iter().map(|server| &server.grpc));
        let driver = Driver::Outlast(clients(gateways)?);
        Ok(Application { driver, worker: Child::spawn(&mut worker, None)? })
    }
}

pub(super) fn clients(gateways: &[Server]) -> Result<Vec<Client>> {
    gateways.iter().map(|server| Ok(Client::new(&server.grpc)?.deadline(TIMEOUT))).collect()
}

/// Running servers. Dropping them kills them, because the last nodes of a cluster would wait in vain for a successor.
pub(super) struct Nodes {
    pub(super) servers: Vec<Server>,
    pub(super) backup: Option<Backup>,
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ended = server.kill();
        }
    }
}

#[orchestration]
async fn sequence(ctx: Context, first: u32) -> Result<String, Failure> {
    let mut greetings = String::new();
    for number in first..first + STEPS {
        let result = ctx.call(greet, number.to_string()).await?;
        greetings.push_str(results::greeting(&result));
    }
    Ok(greetings)
}

#[activity]
async fn greet(_: ActivityContext, name: String) -> Result<Box<RawValue>, Failure> {
    Ok(results::result(&name)?)
}

impl Caller for Client {
    async fn run_sequence(&mut self, first: u32) -> Result<String> {
        let started = self.start(sequence, first).await?;
        let instance = self.wait(started.id(), TIMEOUT).await?;
        ensure!(instance.status == Status::Completed, "{} is {:?}", started.id(), instance.status);
        Ok(instance.output()?)
    }
}

/// Works until the standard input closes.
pub(super) async fn run_worker(protocol: System, addresses: &[String]) -> Result<()> {
    let mut running = Vec::new();
    for address in addresses {
        // Restate's handler has no limit on concurrent steps, so this one must not be reached either.
        let worker = Worker::new(address).activities_max(1_000).orchestration(sequence).activity(greet);
        let worker = worker.orchestration(relay).activity(rotate);
        let worker =
            if protocol.is_batched() { worker.keep_short_histories() } else { worker.published_protocol() };
        running.push(worker.start()?);
    }
    tokio::task::spawn_blocking(|| std::io::read_to_string(std::io::stdin())).await??;
    for worker in running {
        worker.stop().await;
    }
    Ok(())
}
