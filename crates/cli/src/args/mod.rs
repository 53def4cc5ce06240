//! The command tree and the global options.
//!
//! A command's arguments are those of its operation in the `api` crate, and any that it adds itself. `help` adds grouping and examples.

#[cfg(test)]
mod documented;
mod guess;
pub(crate) mod help;
mod hub;
mod invocation;
mod keyword;
mod operation;
#[cfg(test)]
mod reference;
mod scan;
#[cfg(test)]
mod tests;
pub(crate) mod text_file;
pub(crate) mod time;

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::{Args, Parser, Subcommand, ValueEnum};

pub(crate) use self::invocation::Invocation;
pub(crate) use self::operation::{Confirmed, MaybeLocal, Op};
use crate::commands::access::{approval, audit, credential};
use crate::commands::collections::{dictionary, queue};
use crate::commands::{
    backup, chaos, cluster, completions, config, debug, demo, dev, doctor, drill, entity, events, explain,
    fault, health, instance, lease, link, man, node, partition, recovery, schedule, serve, service, status,
    upgrade,
};

/// The release, and the highest cluster version that it supports.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{} (cluster version {})",
        env!("CARGO_PKG_VERSION"),
        runtime::transport::cluster_version::CLUSTER_VERSION
    )
});

/// Durable orchestrations that outlast machines, racks and regions.
#[derive(Debug, Parser)]
#[command(name = "outlast", version = VERSION.as_str())]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    #[command(flatten)]
    pub(crate) global: Global,
}

/// Flags of every command.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// HTTP address of a server [default: from ./.outlast/endpoints.json, otherwise http://127.0.0.1:4002]
    #[arg(long, global = true, env = "OUTLAST_SERVER", value_name = "URL")]
    pub(crate) server: Option<String>,
    /// CA certificate (PEM) to trust for an https address [default: the system's CAs]
    #[arg(long, global = true, env = "OUTLAST_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// File that contains the bearer token [default: the token in OUTLAST_TOKEN]
    #[arg(long, global = true, env = "OUTLAST_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) credentials: crate::client::Credentials,
    /// Task hub, in any letter case. It also stands for a HUB argument
    #[arg(long, global = true, env = "OUTLAST_HUB", value_name = "HUB", default_value = "default")]
    pub(crate) hub: String,
    /// Whether `--hub` was given explicitly. `OUTLAST_HUB` does not narrow commands that default to all hubs.
    #[arg(skip)]
    pub(crate) is_hub_typed: bool,
    /// Output format
    #[arg(short, long, global = true, value_enum, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Form,
    /// Show UTC timestamps instead of ages in tables
    #[arg(long, global = true)]
    pub(crate) utc: bool,
    /// Print API calls on standard error, and stop before the first write
    #[arg(long, global = true)]
    pub(crate) explain: bool,
    /// Suppress hints and progress messages
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Print API calls, or raise a server's log level (-v debug, -vv trace)
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
}

impl Global {
    /// Whether a list that covers all hubs by default shows an item of this hub.
    pub(crate) fn selects(&self, hub: Option<&str>) -> bool {
        !self.is_hub_typed || hub == Some(self.hub.as_str())
    }

    /// Whether the output is for people.
    pub(crate) fn is_table(&self) -> bool {
        matches!(self.output, Form::Table | Form::Wide)
    }

    /// Prints a line on standard error, unless `--quiet` is set.
    pub(crate) fn hint(&self, text: &str) {
        if !self.quiet {
            crate::output::note(text);
        }
    }
}

/// Output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// Table with the main columns
    Table,
    /// Table with all columns
    Wide,
    /// One JSON document
    Json,
    /// One JSON object per line
    Jsonl,
    /// All columns with whole values, for a spreadsheet
    Csv,
    /// One name or id per line
    Ids,
}

/// Top-level commands. Each also needs a group and an example in `help`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local development node that creates task hubs on first use
    Dev(dev::Dev),
    /// Run a configured node, standalone or in a cluster
    Serve(serve::Serve),
    /// Run orders through a three-region cluster, inject faults, and verify the results
    Demo(demo::Demo),
    /// Show server status
    Status(status::Status),
    /// Show cluster health, and submit health reports
    #[command(subcommand)]
    Health(health::Health),
    /// Follow, pause, roll back or finalize a rolling upgrade
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// Create, configure, restore and delete task hubs
    #[command(subcommand)]
    Hub(crate::commands::hub::Hub),
    /// Start, inspect and control orchestration instances
    #[command(subcommand)]
    Instance(instance::Instance),
    /// Inspect, signal, call and delete entities
    #[command(subcommand)]
    Entity(entity::Entity),
    /// Read and write reliable dictionaries
    #[command(subcommand)]
    Dictionary(dictionary::Dictionary),
    /// Add, inspect and remove the items of reliable queues
    #[command(subcommand)]
    Queue(queue::Queue),
    /// Subscribe webhooks, and inspect lifecycle events and dead letters
    #[command(subcommand)]
    Events(events::Events),
    /// Start orchestrations on a schedule
    #[command(subcommand)]
    Schedule(schedule::Schedule),
    /// Acquire and release exclusive leases with fencing tokens
    #[command(subcommand)]
    Singleton(lease::singleton::Singleton),
    /// Control which site owns a task hub: handover, failover and failback
    #[command(subcommand)]
    Lease(lease::Lease),
    /// Run workers and other programs on the nodes
    #[command(subcommand)]
    Service(service::Service),
    /// List, drain and remove nodes
    #[command(subcommand)]
    Node(node::Node),
    /// Inspect partitions, and move their leaders and replicas
    #[command(subcommand)]
    Partition(partition::Partition),
    /// Back up task hubs, and verify and compare their backups
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Keep a standby in another cluster, and switch or fail over to it
    #[command(subcommand)]
    Link(link::Link),
    /// Diagnose quorum loss, and follow recoveries
    #[command(subcommand)]
    Recovery(recovery::Recovery),
    /// Practise a disaster, and measure recovery time and loss
    #[command(subcommand)]
    Drill(drill::Drill),
    /// Inject faults into nodes that allow it
    #[command(subcommand)]
    Fault(fault::Fault),
    /// Inject random faults while watching health
    #[command(subcommand)]
    Chaos(chaos::Chaos),
    /// Create and revoke credentials
    #[command(subcommand)]
    Credential(credential::Credential),
    /// List, approve and reject operations that need two-person approval
    #[command(subcommand)]
    Approval(approval::Approval),
    /// Read and verify the audit log
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Create a cluster, manage its certificates, and check its fault tolerance
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Explain an error code
    Explain(explain::Explain),
    /// Show the effective configuration
    #[command(subcommand)]
    Config(config::Config),
    /// Collect diagnostics for a bug report
    #[command(subcommand)]
    Debug(debug::Diagnostics),
    /// Check the data directory of a stopped node
    Doctor(doctor::Doctor),
    /// Print a shell completion script
    Completions(completions::Completions),
    /// Write man pages
    Man(man::Man),
}
