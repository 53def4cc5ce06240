//! One module per command: its arguments, its API calls and its table columns.
//!
//! `driver` runs the changes, `client` sends the requests, `output` formats the results and `failed` reports errors.

pub(crate) mod access;
mod apply;
mod backlog;
pub(crate) mod backup;
mod batch;
pub(crate) mod chaos;
pub mod cluster;
mod cluster_bootstrap;
mod cluster_file;
mod cluster_recover;
pub(crate) mod collections;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod debug;
pub(crate) mod demo;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod drill;
pub(crate) mod entity;
mod entity_call;
mod entity_delete;
mod erase;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod fault;
pub(crate) mod health;
pub(crate) mod hub;
pub(crate) mod hub_names;
pub(crate) mod instance;
pub(crate) mod lease;
mod limit;
pub(crate) mod link;
pub(crate) mod man;
pub(crate) mod node;
mod pages;
pub(crate) mod partition;
mod plan;
pub(crate) mod recovery;
mod relative_times;
mod restore;
mod retention;
mod runnable;
pub(crate) mod schedule;
pub(crate) mod serve;
pub(crate) mod service;
pub(crate) mod status;
pub(crate) mod transfer;
pub(crate) mod upgrade;

use std::future::Future;

use tokio::signal::unix::{SignalKind, signal};

use crate::args::{Cli, Command, Global};
use crate::client::interrupted;
use crate::failed::{Exit, Failed};

pub(crate) fn run(cli: Cli, run_node: crate::RunNode) -> Result<Exit, Failed> {
    let global = &cli.global;
    if global.explain && works_here(&cli.command) {
        return Err(Failed::usage("--explain does not apply: this command works locally and calls no API"));
    }
    match cli.command {
        Command::Dev(dev) => dev.run(global, run_node),
        Command::Serve(serve) => serve.run(global, run_node),
        Command::Demo(demo) => demo.run(global),
        Command::Status(status) => ask(status.run(global)),
        Command::Upgrade(upgrade) => ask(upgrade.run(global)),
        Command::Health(health) => ask(health.run(global)),
        Command::Hub(hub) => ask(hub.run(global)),
        Command::Instance(instance) => ask(instance.run(global)),
        Command::Entity(entity) => ask(entity.run(global)),
        Command::Dictionary(dictionary) => ask(dictionary.run(global)),
        Command::Queue(queue) => ask(queue.run(global)),
        Command::Events(events) => ask(events.run(global)),
        Command::Backup(backup) => ask(backup.run(global)),
        Command::Link(link) => ask(link.run(global)),
        Command::Recovery(recovery) => ask(recovery.run(global)),
        Command::Fault(fault) => ask(fault.run(global)),
        Command::Chaos(chaos) => run_with_cleanup(chaos.run(global)),
        Command::Drill(drill) => drill.run(global),
        Command::Lease(lease) => ask(lease.run(global)),
        Command::Node(node) => ask(node.run(global)),
        Command::Partition(partition) => ask(partition.run(global)),
        Command::Schedule(schedule) => ask(schedule.run(global)),
        Command::Service(service) => ask(service.run(global)),
        Command::Singleton(singleton) => ask(singleton.run(global)),
        Command::Credential(credential) => ask(credential.run(global)),
        Command::Approval(approval) => ask(approval.run(global)),
        Command::Audit(audit) => ask(audit.run(global)),
        Command::Cluster(cluster) => cluster.run(global),
        Command::Explain(explain) => explain.run(global),
        Command::Config(config) => config.run(global),
        Command::Debug(debug) => ask(debug.run(global)),
        Command::Doctor(doctor) => doctor.run(global),
        Command::Completions(completions) => completions.run(),
        Command::Man(man) => man.run(),
    }
}

/// Whether a command can change local state without calling a server.
fn works_here(command: &Command) -> bool {
    use cluster::Cluster::{Bootstrap, Certificate, CreateCa, Init, InstallCa, Recover, Token};
    matches!(
        command,
        Command::Dev(_)
            | Command::Serve(_)
            | Command::Demo(_)
            | Command::Doctor(_)
            | Command::Man(_)
            | Command::Cluster(
                Init(_) | Bootstrap(_) | Token(_) | Certificate(_) | CreateCa(_) | InstallCa(_) | Recover(_)
            )
    )
}

/// Reports a change whose response is empty: its target in JSON, and a hint.
fn done(name: &str, hint: &str, global: &Global) -> Result<Exit, Failed> {
    crate::output::print_done(&serde_json::json!({ "schema": api::SCHEMA, "name": name }), global)?;
    global.hint(hint);
    Ok(Exit::Done)
}

/// Runs a client command that handles Ctrl-C itself, with [`stop_requested`].
fn run_with_cleanup(command: impl Future<Output = Result<Exit, Failed>>) -> Result<Exit, Failed> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime
        .map_err(|error| Failed::local(format!("cannot start the async runtime: {error}")))?
        .block_on(command)
}

/// Waits for Ctrl-C or SIGTERM.
async fn stop_requested() {
    let terminated = async { signal(SignalKind::terminate()).ok()?.recv().await };
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => {}
        Some(()) = terminated => {}
        else => std::future::pending::<()>().await,
    }
}

/// Runs a client command on a single-threaded runtime, handling Ctrl-C.
fn ask(command: impl Future<Output = Result<Exit, Failed>>) -> Result<Exit, Failed> {
    run_with_cleanup(async {
        tokio::select! {
            biased;
            done = command => done,
            _ = tokio::signal::ctrl_c() => interrupted(),
        }
    })
}
