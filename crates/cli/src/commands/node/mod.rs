//! `outlast node`: cluster membership.
//!
//! The server rejects a drain if a replica has no destination, and a removal if the node is still in use.

mod queued;

use std::time::{Duration, Instant};

use clap::Subcommand;
use runtime::observe::codes;

use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Subcommands of `outlast node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List the nodes of the cluster
    List,
    /// Show a node
    Show {
        /// Node id or name
        node: String,
    },
    /// Move all replicas and service instances off a node, and place no new ones on it
    Drain {
        /// Node id or name
        node: String,
        /// Proceed even if some replicas or instances have no destination and must stay
        #[arg(long)]
        force: bool,
        /// Check for blockers without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Limit the number of replicas on a node
    Capacity {
        /// Node id or name
        node: String,
        /// Maximum number of replicas, including the catalog's
        #[arg(long, value_name = "COUNT", required_unless_present = "unlimited")]
        replicas: Option<u32>,
        /// How many of those replicas new task hubs and load balancing leave free for failover
        #[arg(long, value_name = "COUNT", conflicts_with = "unlimited")]
        reserve: Option<u32>,
        /// Remove the limit
        #[arg(long, conflicts_with = "replicas")]
        unlimited: bool,
    },
    /// Allow replicas on a drained node again
    Resume {
        /// Node id or name
        node: String,
    },
    /// Permanently remove an empty node from the cluster
    Remove {
        /// Node id or name
        node: String,
        /// Proceed even if the node is unreachable, runs a needed service instance, or has queued writes, which are then never delivered
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Drain a node, wait until it is empty, and remove it permanently
    Decommission {
        /// Node id or name
        node: String,
        /// Maximum time to wait for the node to become empty
        #[arg(long, alias = "within", value_name = "DURATION", value_parser = duration::parse, default_value = "10m")]
        timeout: Duration,
        /// Do not wait for queued writes or service instances. Use this if the node is lost
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Confirm that the contacted node's clock is right, so that its timers and retention follow it
    ConfirmClock {
        #[command(flatten)]
        consent: Consent,
    },
    /// Manage writes that a node has queued while no leader was reachable
    #[command(subcommand)]
    Queued(queued::Queued),
}

const COLUMNS: &[Column<api::ClusterNode>] = &[
    column("ID", |node, _| cell::plain(&node.id)),
    column("NODE", |node, _| cell::plain(&node.name)),
    column("STATE", |node, _| state(node)),
    column("UNRESPONSIVE", |node, look| cell::time(&node.unresponsive_since, look)),
    column("REPLACED", |node, look| cell::time(&node.replaced_at, look)),
    column("FAULT DOMAIN", |node, _| cell::plain(&node.fault_domain)),
    column("REPLICAS", |node, _| held(node)),
    column("QUEUED", |node, _| cell::plain(&node.queued)),
    column("ADDRESS", |node, _| cell::plain(&node.address)),
    wide("UPGRADE DOMAIN", |node, _| cell::plain(&node.upgrade_domain)),
    wide("SITE", |node, _| cell::plain(&node.site)),
    wide("RESERVE", |node, _| cell::plain(&node.reserve)),
    wide("LABELS", |node, _| cell::pairs(&node.labels)),
    wide("INCARNATION", |node, _| cell::plain(&node.incarnation)),
    wide("JOINED", |node, look| cell::time(&node.joined_at, look)),
];

/// Delay between attempts to remove a node that is not empty yet.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Only the node itself knows whether it has the CA key, and it may have the last copy.
const REMOVED: &str = "was removed; you can stop its process. If its data directory contains cluster/ca.key, \
                       copy that file to a remaining node: new nodes cannot join without it";

fn state(node: &api::ClusterNode) -> String {
    let is_witness = node.witness && node.state == api::ClusterNodeState::Active;
    if is_witness { "witness".to_owned() } else { node.state.to_string() }
}

/// The replica count, with the node's capacity if it has one.
fn held(node: &api::ClusterNode) -> String {
    node.replicas.to_string() + &node.capacity.map(|capacity| format!(" of {capacity}")).unwrap_or_default()
}

async fn confirm_clock(client: &Client, consent: Consent, global: &Global) -> Result<Exit, Failed> {
    let shown = client.send(api::status()).await?.value.as_of;
    consent.check(&format!(
        "accept {shown} as the time, fire the timers and delete the data that are due by then"
    ))?;
    output::print_done(&client.send(api::confirm_clock()).await?.json, global)?;
    global.hint(&format!("confirmed the clock, which showed {shown}"));
    Ok(Exit::Done)
}

impl Node {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let (node, hint) = match self {
            Self::List => {
                let list = client.send(api::list_nodes()).await?;
                output::show_list(&list, "nodes", &list.nodes, COLUMNS, global)?;
                hint_cached(list.cached_at.as_deref(), global);
                return Ok(Exit::Done);
            }
            Self::ConfirmClock { consent } => return confirm_clock(&client, consent, global).await,
            Self::Queued(queued) => return queued.run(global).await,
            Self::Show { node } => (client.send(api::show_node(&node)).await?, None),
            Self::Drain { node, force, dry_run } => {
                let request = api::drain_node(&node, &api::DrainQuery { force, dry_run });
                let hint = if dry_run { "can be drained; nothing was changed" } else { "is draining" };
                (client.dry_if(dry_run).send(request).await?, Some(hint))
            }
            Self::Decommission { node, timeout, force, consent } => {
                consent.check(&format!("drain node {node:?} and permanently remove it from the cluster"))?;
                client.send(api::drain_node(&node, &api::DrainQuery::default())).await?;
                let removal = api::remove_node(&node, &api::RemoveNodeQuery { force });
                (remove_when_empty(&client, removal, timeout).await?, Some(REMOVED))
            }
            Self::Capacity { node, replicas, reserve, unlimited: _ } => {
                if reserve > replicas {
                    return Err(Failed::usage("--reserve cannot exceed --replicas"));
                }
                (client.send(api::limit_node(&node, &api::NodeCapacity { replicas, reserve })).await?, None)
            }
            Self::Resume { node } => (client.send(api::resume_node(&node)).await?, None),
            Self::Remove { node, force, consent } => {
                consent.check(&format!("permanently remove node {node:?} from the cluster"))?;
                (client.send(api::remove_node(&node, &api::RemoveNodeQuery { force })).await?, Some(REMOVED))
            }
        };
        hint_cached(node.cached_at.as_deref(), global);
        if let Some(hint) = hint {
            global.hint(&format!("node {} {hint}", cell::plain(&node.name)));
        }
        output::show(&node, COLUMNS, global)
    }
}

/// Repeats a removal until the node is no longer in use.
async fn remove_when_empty(
    client: &Client,
    removal: api::Request<api::ClusterNode>,
    timeout: Duration,
) -> Result<Document<api::ClusterNode>, Failed> {
    let begun = Instant::now();
    loop {
        match client.send(removal.clone()).await {
            Err(why) if why.is(&codes::NODE_IN_USE) && begun.elapsed() >= timeout => {
                let happened = format!("the node is not empty after {timeout:?}: {}", why.happened());
                return Err(Failed::new(Exit::OutcomeUnknown, &codes::NODE_IN_USE, happened)
                    .not_happened("the node was not removed and is still draining")
                    .next(
                        "retry (with --force if the node is lost), or undo with `outlast node resume NODE`",
                    ));
            }
            Err(why) if why.is(&codes::NODE_IN_USE) => tokio::time::sleep(RETRY_DELAY).await,
            Err(why) => {
                return Err(why.after_change("the node was drained, but may not have been removed".into()));
            }
            Ok(node) => return Ok(node),
        }
    }
}

/// Warns if a response came from the node's cached copy of the catalog.
pub(super) fn hint_cached(cached_at: Option<&str>, global: &Global) {
    if let Some(time) = cached_at {
        global.hint(&format!("cached at {time}: the catalog is unavailable (`outlast explain OL-5031`)"));
    }
}
