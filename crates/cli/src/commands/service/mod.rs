//! `outlast service`: processes that the cluster runs.

pub(super) mod definition;
mod logs;
mod tables;
mod wait;

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use runtime::observe::codes;

use self::definition::{DefinitionArgs, parse_pair};
use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Document};

/// Subcommands of `outlast service`.
#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// Run a command on the cluster's nodes, with a credential for the task hub given by --hub
    Create(Box<Create>),
    /// List services
    List {
        /// Include deleted services
        #[arg(long)]
        all: bool,
    },
    /// Show a service and its instances
    Show {
        /// Service name
        name: String,
    },
    /// Change the instance count or the eligible nodes
    Scale(Scale),
    /// Roll out a new version one upgrade domain at a time, and roll back if it fails. Omitted settings are kept
    Upgrade(Box<super::upgrade::UpgradeService>),
    /// Print the recent output of a service
    Logs(logs::Logs),
    /// Restart instances one at a time, waiting until each is ready
    Restart {
        /// Service name
        name: String,
        /// Restart only the instance on this node
        #[arg(long)]
        node: Option<String>,
        /// Maximum time to wait for each instance
        #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2m")]
        timeout: Duration,
    },
    /// Stop a service. It can be undeleted
    Delete {
        /// Service name
        name: String,
        /// Also remove its versions permanently
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Start a deleted service again
    Undelete {
        /// Service name
        name: String,
    },
    /// List the addresses of a service's ready instances
    Resolve {
        /// Service name
        name: String,
    },
}

/// Arguments of `outlast service create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Service name
    name: String,
    /// Number of instances, at most one per node, or -1 for one on every eligible node
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true, requires = "command")]
    instances: i32,
    /// Run only on nodes with this label; repeatable
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    wait: wait::WaitArgs,
    #[command(flatten)]
    definition: DefinitionArgs,
}

/// Arguments of `outlast service scale`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["instances", "labels", "clear_labels"]))]
pub(crate) struct Scale {
    /// Service name
    name: String,
    /// Number of instances, or -1 for one on every eligible node
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    instances: Option<i32>,
    /// Replace the labels that a node must have; repeatable
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    /// Require no labels
    #[arg(long, conflicts_with = "labels")]
    clear_labels: bool,
    #[command(flatten)]
    wait: wait::WaitArgs,
}

/// The label of an [`api::Warning`]. A service that runs nowhere makes health `error`.
pub(super) fn severity(code: &str) -> &'static str {
    if code == codes::SERVICE_DOWN.id { "error" } else { "warning" }
}

impl Service {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let service = match self {
            Self::Create(create) => {
                let Create { name, instances, labels, wait, definition } = *create;
                let run = api::ServiceDefinition { hub: Some(global.hub.clone()), ..definition.into_api() };
                let new = api::NewService { name, instances, labels: labels.into_iter().collect(), run };
                wait.until_ready(&client, client.send(api::create_service(&new)).await?, global).await?
            }
            Self::List { all } => {
                let list = client.send(api::list_services()).await?;
                let mut services = list.items("services", &list.services);
                services.retain(|it| all || it.deleted_at.is_none());
                services.retain(|it| global.selects(it.current().map(|it| it.hub.as_str())));
                return output::show_rows(&Document::list("services", services), tables::SERVICES, global);
            }
            Self::Show { name } => client.send(api::show_service(&name)).await?,
            Self::Scale(Scale { name, instances, labels, clear_labels, wait }) => {
                let labels = (clear_labels || !labels.is_empty()).then(|| labels.into_iter().collect());
                let request = api::scale_service(&name, &api::ServiceScale { instances, labels });
                wait.until_ready(&client, client.send(request).await?, global).await?
            }
            Self::Upgrade(upgrade) => return upgrade.run(global).await,
            Self::Logs(logs) => return logs.run(&client, global).await,
            Self::Restart { name, node, timeout } => {
                wait::restart(&client, &name, node.as_deref(), timeout, global).await?
            }
            Self::Delete { name, purge, consent } => {
                consent.check(&format!(
                    "stop and {} service {name:?}",
                    if purge { "permanently remove" } else { "delete" }
                ))?;
                client.send(api::delete_service(&name, &api::DeleteServiceQuery { purge })).await?
            }
            Self::Undelete { name } => client.send(api::undelete_service(&name)).await?,
            Self::Resolve { name } => {
                let found = client.send(api::resolve_service(&name)).await?;
                return output::show_list(&found, "endpoints", &found.endpoints, tables::ENDPOINTS, global);
            }
        };
        tables::show(&service, global)
    }
}
