//! `outlast node`: the nodes of the cluster.
//!
//! Draining is refused where something would have nowhere to go, and removing where something is still
//! there; the server says what. Not here: where a node's replicas go (`outlast cluster plan`).

mod queued;

use std::time::{Duration, Instant};

use clap::Subcommand;
use serde_json::{Value, json};
use server::observe::codes;

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// The verbs of `outlast node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// All nodes of the cluster
    List,
    /// One node
    Show {
        /// Its number or name
        node: String,
    },
    /// Put nothing more on a node, and let what it holds go to others
    Drain {
        /// Its number or name
        node: String,
        /// Also where something has nowhere to go and stays
        #[arg(long)]
        force: bool,
        /// Change nothing, only say whether something speaks against it
        #[arg(long)]
        dry_run: bool,
    },
    /// Say how many replicas a node may hold
    Capacity {
        /// Its number or name
        node: String,
        /// So many, the catalog's included
        #[arg(long, value_name = "COUNT", required_unless_present = "unlimited")]
        replicas: Option<u32>,
        /// Any number again
        #[arg(long, conflicts_with = "replicas")]
        unlimited: bool,
    },
    /// Let replicas be put on a node again
    Resume {
        /// Its number or name
        node: String,
    },
    /// Take a node on which nothing is any more out of the cluster, for good
    Remove {
        /// Its number or name
        node: String,
        /// Also where it does not answer, or writes are queued on it, which nobody sends then
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Drain a node, wait until others have all that it held, and take it out of the cluster for good
    Decommission {
        /// Its number or name
        node: String,
        /// How many seconds that may take
        #[arg(long, value_name = "SECONDS", default_value = "600")]
        within: u32,
        /// Do not wait for writes that are queued on it, or may be: for a node that is gone
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Writes that a node keeps until their partitions have a leader
    #[command(subcommand)]
    Queued(queued::Queued),
}

const COLUMNS: &[Column] = &[
    column("ID", |node, _| cell::plain(&node["id"])),
    column("NODE", |node, _| cell::plain(&node["name"])),
    column("STATE", |node, _| state(node)),
    column("SILENT", |node, look| cell::time(&node["silent_since"], look)),
    column("REPLACED", |node, look| cell::time(&node["replaced_at"], look)),
    column("FAULT DOMAIN", |node, _| cell::plain(&node["fault_domain"])),
    column("REPLICAS", |node, _| held(node)),
    column("QUEUED", |node, _| cell::plain(&node["queued"])),
    column("ADDRESS", |node, _| cell::plain(&node["address"])),
    wide("UPGRADE DOMAIN", |node, _| cell::plain(&node["upgrade_domain"])),
    wide("SITE", |node, _| cell::plain(&node["site"])),
    wide("LABELS", |node, _| cell::plain(&node["labels"])),
    wide("INCARNATION", |node, _| cell::plain(&node["incarnation"])),
    wide("JOINED", |node, look| cell::time(&node["joined_at"], look)),
];

/// How often it is tried to remove a node that is not empty yet.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Only a node itself knows whether it has the authority's key, and it may be the last that does.
const REMOVED: &str = "is removed for good: its process can be stopped. If its data directory has cluster/ca.key, \
                       copy that to a node that stays: without it no other can join";

/// What may be put on it; of a witness: that it is one.
fn state(node: &Value) -> String {
    let is_witness = node["witness"] == true && node["state"] == "active";
    if is_witness { "witness".to_owned() } else { cell::plain(&node["state"]) }
}

/// How many replicas it holds, and of how many that it may.
fn held(node: &Value) -> String {
    let of = node["capacity"].as_u64().map(|capacity| format!(" of {capacity}"));
    cell::plain(&node["replicas"]) + &of.unwrap_or_default()
}

impl Node {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let look = Look::of(global);
        let at = |node: &str| format!("/api/v1/nodes/{}", path::encoded(node));
        let node = match self {
            Self::List => {
                let document = api.get("/api/v1/nodes").await?;
                let items = document["nodes"].as_array().map_or(&[][..], Vec::as_slice);
                output::print(&List { document: &document, items, columns: COLUMNS, id: "id" }.text(&look))?;
                tell_heard(&document, global);
                return Ok(Exit::Done);
            }
            Self::Queued(queued) => return queued.run(global).await,
            Self::Show { node } => api.get(&at(&node)).await?,
            Self::Drain { node, force, dry_run } => {
                let query = path::flags(&[("force", force), ("dry_run", dry_run)]);
                let drained = api.dry_if(dry_run).post(&(at(&node) + "/drain" + &query), None).await?;
                let what = if dry_run {
                    "could be drained"
                } else {
                    "is drained: what it holds goes to other nodes"
                };
                tell(global, &drained, what);
                drained
            }
            Self::Decommission { node, within, force, consent } => {
                consent.check(&format!("drain node {node:?} and remove it from the cluster for good"))?;
                api.post(&(at(&node) + "/drain"), None).await?;
                let removal = at(&node) + &path::flags(&[("force", force)]);
                let removed = remove_when_empty(&api, &removal, Duration::from_secs(within.into())).await?;
                tell(global, &removed, REMOVED);
                removed
            }
            Self::Capacity { node, replicas, unlimited: _ } => {
                api.put(&(at(&node) + "/capacity"), &json!({ "replicas": replicas })).await?
            }
            Self::Resume { node } => api.post(&(at(&node) + "/resume"), None).await?,
            Self::Remove { node, force, consent } => {
                consent.check(&format!("remove node {node:?} from the cluster for good"))?;
                let query = path::flags(&[("force", force)]);
                let removed = api.delete(&(at(&node) + &query)).await?;
                tell(global, &removed, REMOVED);
                removed
            }
        };
        output::print(&Single { item: &node, columns: COLUMNS, id: "id" }.text(&look))?;
        Ok(Exit::Done)
    }
}

/// Removes a node as soon as nothing needs it.
async fn remove_when_empty(api: &Api, node: &str, within: Duration) -> Result<Value, Failed> {
    let until = Instant::now() + within;
    loop {
        match api.delete(node).await {
            Err(why) if why.is(&codes::NODE_IN_USE) && Instant::now() >= until => {
                let happened =
                    format!("after {} s the node is not empty: {}", within.as_secs(), why.happened());
                return Err(Failed::new(Exit::OutcomeUnknown, &codes::NODE_IN_USE, happened)
                    .not_happened("it was not removed, and stays drained")
                    .next("give it again, with --force if the node is gone for good; or `outlast node resume NODE`"));
            }
            Err(why) if why.is(&codes::NODE_IN_USE) => tokio::time::sleep(LOOK_EVERY).await,
            told => {
                return told
                    .map_err(|why| why.after_change("it is drained, and may not be removed".to_owned()));
            }
        }
    }
}

/// Says to people that a list is what the catalog said last, where it is.
pub(super) fn tell_heard(document: &Value, global: &Global) {
    if let Some(heard_at) = document["heard_at"].as_str().filter(|_| !global.quiet) {
        note(&format!("as of {heard_at}: the catalog does not answer (`outlast explain OL-5031`)"));
    }
}

fn tell(global: &Global, node: &Value, what: &str) {
    if !global.quiet {
        note(&format!("node {} {what}", cell::plain(&node["name"])));
    }
}
