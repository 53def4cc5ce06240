//! `outlast node`: cluster membership.
//!
//! The server rejects a drain if a replica has no destination, and a removal if the node is still in use.

mod queued;

use std::time::{Duration, Instant};

use api::Operation as _;
use api::args::duration;
use clap::Subcommand;
use runtime::observe::codes;

use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Subcommands of `outlast node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List the nodes of the cluster
    List,
    /// Show a node
    Show(Op<api::ShowNode>),
    /// Move all replicas and service instances off a node, and place no new ones on it
    Drain(Op<api::DrainNode>),
    /// Limit the number of replicas on a node
    #[command(group = clap::ArgGroup::new("limit").args(["replicas", "unlimited"]).required(true))]
    Capacity {
        #[command(flatten)]
        op: Op<api::LimitNode>,
        /// Remove the limit
        #[arg(long, conflicts_with = "reserve")]
        unlimited: bool,
    },
    /// Allow replicas on a drained node again
    Resume(Op<api::ResumeNode>),
    /// Permanently remove an empty node from the cluster
    Remove(Confirmed<api::RemoveNode>),
    /// Drain a node, wait until it is empty, and remove it permanently
    Decommission {
        #[command(flatten)]
        removal: Confirmed<api::RemoveNode>,
        /// Maximum time to wait for the node to become empty
        #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10m")]
        timeout: Duration,
    },
    /// Confirm that the contacted node's clock is right, so that its timers and retention follow it
    ConfirmClock(Confirmed<api::ConfirmClock>),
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

async fn confirm_clock(confirm: Confirmed<api::ConfirmClock>, global: &Global) -> Result<Exit, Failed> {
    let shown = Client::of(global).send(api::status()).await?.value.as_of;
    let question =
        format!("accept {shown} as the time, fire the timers and delete the data that are due by then");
    let show = async |done: Document<()>| {
        output::print_done(&done.json, global)?;
        global.hint(&format!("confirmed the clock, which showed {shown}"));
        Ok(Exit::Done)
    };
    driver::send(confirm.op.request()).confirm(confirm.consent, question).then(global, show).await
}

/// Prints a node, and what has happened to it.
fn show(node: &Document<api::ClusterNode>, change: Option<&str>, global: &Global) -> Result<Exit, Failed> {
    hint_cached(node.cached_at.as_deref(), global);
    if let Some(change) = change {
        global.hint(&format!("node {} {change}", cell::plain(&node.name)));
    }
    output::show(node, COLUMNS, global)
}

impl Node {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let (request, change) = match self {
            Self::List => {
                let list = client.send(api::list_nodes()).await?;
                output::show_list(&list, "nodes", &list.nodes, COLUMNS, global)?;
                hint_cached(list.cached_at.as_deref(), global);
                return Ok(Exit::Done);
            }
            Self::ConfirmClock(confirm) => return confirm_clock(confirm, global).await,
            Self::Queued(queued) => return queued.run(global).await,
            Self::Decommission { removal: Confirmed { op, consent }, timeout } => {
                let apply = async || {
                    client.send(api::drain_node(&op.node, &api::DrainQuery::default())).await?;
                    show(&remove_when_empty(&client, op.request(), timeout).await?, Some(REMOVED), global)
                };
                let question = format!("drain node {:?} and permanently remove it from the cluster", op.node);
                return driver::confirm_and(consent, question, global, apply).await;
            }
            Self::Show(op) => (driver::send(op.request()), None),
            Self::Drain(op) if op.query.dry_run => (driver::send(op.request()), Some("can be drained")),
            Self::Drain(op) => (driver::send(op.request()), Some("is draining")),
            Self::Capacity { op, .. } if op.body.reserve > op.body.replicas => {
                return Err(Failed::usage("--reserve cannot exceed --replicas"));
            }
            Self::Capacity { op, unlimited: _ } => (driver::send(op.request()), None),
            Self::Resume(op) => (driver::send(op.request()), None),
            Self::Remove(Confirmed { op, consent }) => {
                let question = format!("permanently remove node {:?} from the cluster", op.node);
                (driver::send(op.request()).confirm(consent, question), Some(REMOVED))
            }
        };
        request.then(global, async |node| show(&node, change, global)).await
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
