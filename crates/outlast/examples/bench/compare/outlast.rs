//! Outlast's side of a comparison: the builds to compare, and the sequence on the Rust SDK.

use std::process::Command;

use anyhow::{Result, ensure};
use outlast_sdk::{ActivityContext, Client, Context, Failure, Status, Worker, activity, orchestration};

use super::child::Child;
use super::load::{Caller, STEPS, TIMEOUT};
use super::python;
use super::system::{Application, Driver, System};
use crate::process::{Server, binary, fresh_directory};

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
        let mut builds = vec![plain("Outlast", binary()?)];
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
    /// Starts a server on fresh data, under `launcher` if that is not empty.
    pub(super) fn start(&self, launcher: &[&str]) -> Result<Server> {
        let mut words: Vec<String> = launcher.iter().map(|word| (*word).to_owned()).collect();
        words.extend([self.binary.clone(), "dev".to_owned()]);
        let program = words.remove(0);
        Server::start_program(program, fresh_directory(), words, self.variables.clone())
    }

    pub(super) fn connect(&self, server: &Server, system: System) -> Result<Application> {
        if system == System::Python {
            return python::start("durable_task.py", server.grpc.trim_start_matches("http://"));
        }
        let mut worker = Command::new(std::env::current_exe()?);
        worker.args(["worker", system.name(), server.grpc.as_str()]).envs(self.variables.iter().cloned());
        let driver = Driver::Outlast(Box::new(Client::new(&server.grpc)?.deadline(TIMEOUT)));
        Ok(Application { driver, worker: Child::spawn(&mut worker, None)? })
    }
}

#[orchestration]
async fn sequence(ctx: Context, first: u32) -> Result<String, Failure> {
    let mut greetings = String::new();
    for number in first..first + STEPS {
        greetings.push_str(&ctx.call(greet, number.to_string()).await?);
    }
    Ok(greetings)
}

#[activity]
async fn greet(_: ActivityContext, name: String) -> Result<String, Failure> {
    Ok(format!("Hello {name}!"))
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
pub(super) async fn run_worker(protocol: System, address: &str) -> Result<()> {
    // Restate's handler has no limit on concurrent steps, so this one must not be reached either.
    let worker = Worker::new(address).activities_max(1_000).orchestration(sequence).activity(greet);
    let worker =
        if protocol == System::Stock { worker.published_protocol() } else { worker.keep_short_histories() };
    let running = worker.start()?;
    tokio::task::spawn_blocking(|| std::io::read_to_string(std::io::stdin())).await??;
    running.stop().await;
    Ok(())
}
