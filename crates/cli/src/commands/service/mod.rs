//! `outlast service`: processes that the cluster runs.

pub(super) mod definition;
mod logs;
mod tables;
mod wait;

use std::time::Duration;

use api::Operation as _;
use api::args::duration;
use clap::{ArgGroup, Args, Subcommand};
use runtime::observe::codes;

use self::definition::{Variables, parse_pair};
use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::driver;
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
    Show(Op<api::ShowService>),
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
    Delete(Confirmed<api::DeleteService>),
    /// Start a deleted service again
    Undelete(Op<api::UndeleteService>),
    /// List the addresses of a service's ready instances
    Resolve(Op<api::ResolveService>),
}

/// Arguments of `outlast service create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    op: Op<api::CreateService>,
    /// Run only on nodes with this label
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    wait: wait::WaitArgs,
    #[command(flatten)]
    variables: Variables,
}

/// Arguments of `outlast service scale`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["instances", "labels", "clear_labels"]))]
pub(crate) struct Scale {
    #[command(flatten)]
    op: Op<api::ScaleService>,
    /// Replace the labels that a node must have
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
                let Create { mut op, labels, wait, variables } = *create;
                op.body.labels.extend(labels);
                op.body.run.hub = Some(global.hub.clone());
                variables.add_to(&mut op.body.run);
                wait.until_ready(&client, client.send(op.request()).await?, global).await?
            }
            Self::List { all } => {
                let list = client.send(api::list_services()).await?;
                let mut services = list.items("services", &list.services);
                services.retain(|it| all || it.deleted_at.is_none());
                services.retain(|it| global.selects(it.current().map(|it| it.hub.as_str())));
                return output::show_rows(&Document::list("services", services), tables::SERVICES, global);
            }
            Self::Show(op) => client.send(op.request()).await?,
            Self::Scale(Scale { mut op, labels, clear_labels, wait }) => {
                op.body.labels = (clear_labels || !labels.is_empty()).then(|| labels.into_iter().collect());
                wait.until_ready(&client, client.send(op.request()).await?, global).await?
            }
            Self::Upgrade(upgrade) => return upgrade.run(global).await,
            Self::Logs(logs) => return logs.run(&client, global).await,
            Self::Restart { name, node, timeout } => {
                wait::restart(&client, &name, node.as_deref(), timeout, global).await?
            }
            Self::Delete(Confirmed { op, consent }) => {
                let verb = if op.query.purge { "permanently remove" } else { "delete" };
                let delete = driver::send(op.request())
                    .confirm(consent, format!("stop and {verb} service {:?}", op.service));
                return delete.then(global, async |service| tables::show(&service, global)).await;
            }
            Self::Undelete(op) => client.send(op.request()).await?,
            Self::Resolve(op) => {
                let found = client.send(op.request()).await?;
                return output::show_list(&found, "endpoints", &found.endpoints, tables::ENDPOINTS, global);
            }
        };
        tables::show(&service, global)
    }
}
