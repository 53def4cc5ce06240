//! What can be typed.
//!
//! One place for the flags that every command has; each command's own arguments stand with the command.
//! Not here: doing anything.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};

use crate::commands::access::{approval, audit, credential};
use crate::commands::{
    cluster, completions, config, demo, dev, doctor, entity, events, explain, health, hub, instance, lease,
    node, partition, schedule, serve, status,
};

/// Durable orchestrations that outlast machines, racks and regions.
#[derive(Debug, Parser)]
#[command(name = "outlast", version, about)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Reads the command line.
    pub(crate) fn read() -> Result<Self, clap::Error> {
        let typed = Self::command().try_get_matches()?;
        let mut cli = Self::from_arg_matches(&typed)?;
        cli.global.is_hub_typed = typed.value_source("hub") == Some(ValueSource::CommandLine);
        Ok(cli)
    }
}

/// Flags of every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// HTTP address of a server [default: what ./.outlast/endpoints.json says, else
    /// http://127.0.0.1:4002]
    #[arg(long, global = true, env = "OUTLAST_SERVER", value_name = "URL")]
    pub(crate) server: Option<String>,
    /// File with the authority that signed the server's certificate, for an https address [default: those
    /// that this machine trusts]
    #[arg(long, global = true, env = "OUTLAST_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// File with the token that proves who asks [default: the variable OUTLAST_TOKEN]
    #[arg(long, global = true, env = "OUTLAST_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Task hub
    #[arg(long, global = true, env = "OUTLAST_HUB", value_name = "NAME", default_value = "default")]
    pub(crate) hub: String,
    /// Whether `--hub` stands on the command line. Where all hubs are meant without it, the variable narrows nothing.
    #[arg(skip)]
    pub(crate) is_hub_typed: bool,
    /// Form of the data on standard output
    #[arg(short, long, global = true, value_enum, value_name = "FORM", default_value = "table")]
    pub(crate) output: Form,
    /// Absolute times instead of ages in tables
    #[arg(long, global = true)]
    pub(crate) utc: bool,
    /// Print the calls of the API on standard error, and stop before the first that would change something
    #[arg(long, global = true)]
    pub(crate) explain: bool,
    /// No hints and no progress on standard error
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// More on standard error
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub(crate) verbose: u8,
}

/// Forms of data on standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// For people
    Table,
    /// For people with wide screens
    Wide,
    /// One JSON document
    Json,
    /// One JSON object a line
    Jsonl,
    /// Names or ids, one a line
    Ids,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one node on this machine, ready in a moment: no settings, hubs made on first use
    Dev(dev::Dev),
    /// Run a node as its configuration says
    Serve(serve::Serve),
    /// Run orders through a cluster over three regions, break it on the way, and count what was lost
    Demo(demo::Demo),
    /// Say how the server is
    Status(status::Status),
    /// Health: how the cluster and its parts are, and what watchdogs say of them
    #[command(subcommand)]
    Health(health::Health),
    /// Task hubs: list, create, delete, bring back, remove
    #[command(subcommand)]
    Hub(hub::Hub),
    /// Instances: start, look, wait, and act on them
    #[command(subcommand)]
    Instance(instance::Instance),
    /// Entities: what they keep, who holds them, signals
    #[command(subcommand)]
    Entity(entity::Entity),
    /// Lifecycle events: the feed, who is told, what could not be delivered
    #[command(subcommand)]
    Events(events::Events),
    /// Schedules: recurring starts of an orchestration
    #[command(subcommand)]
    Schedule(schedule::Schedule),
    /// Singletons: rights that one program at a time holds
    #[command(subcommand)]
    Singleton(lease::singleton::Singleton),
    /// Leases: which site owns a task hub, and moving it
    #[command(subcommand)]
    Lease(lease::Lease),
    /// Nodes of the cluster: list, drain, resume, remove
    #[command(subcommand)]
    Node(node::Node),
    /// Partitions: where their replicas are
    #[command(subcommand)]
    Partition(partition::Partition),
    /// Who may come in from outside: list, create, revoke
    #[command(subcommand)]
    Credential(credential::Credential),
    /// Deeds that need a second person: what waits, and approving it
    #[command(subcommand)]
    Approval(approval::Approval),
    /// The audit log: who did what, and whether that was changed
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Clusters: begin one, let nodes join, see what one survives
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Say what a code means
    Explain(explain::Explain),
    /// Settings: what is in force and why
    #[command(subcommand)]
    Config(config::Config),
    /// Examine a data directory; nothing is changed unless it is told to
    Doctor(doctor::Doctor),
    /// Print a completion script for a shell
    Completions(completions::Completions),
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser as _};

    use super::Cli;

    #[test]
    fn commands_and_flags_do_not_contradict_each_other() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_hub_that_is_to_go_back_does_so_at_least_once_a_day() {
        let words = |times| ["outlast", "lease", "fail-back", "orders", "--after", "60", "--per-day", times];
        assert!(Cli::try_parse_from(words("1")).is_ok());
        assert!(Cli::try_parse_from(words("0")).is_err());
    }
}

#[cfg(test)]
mod documented;
