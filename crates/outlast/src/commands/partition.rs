//! `outlast partition`: where the replicas of a hub's partitions are to be.
//!
//! Not here: what is in them (`instance`, `entity`), and where they would go next (`cluster plan`).

use clap::{Args, Subcommand};
use serde_json::Value;

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::commands::consent::Consent;
use crate::commands::node::tell_heard;
use crate::commands::tell_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// The verbs of `outlast partition`.
#[derive(Debug, Subcommand)]
pub(crate) enum Partition {
    /// The partitions of a task hub
    List {
        /// The hub [default: that of --hub]
        name: Option<String>,
    },
    /// One partition, or all of them where no number is given
    Show {
        /// The hub
        name: String,
        /// The partition's number, from 0
        partition: Option<u32>,
    },
    /// Where an instance, an entity, a schedule or a singleton is, also while the catalog does not answer
    Resolve(Resolve),
    /// Have another replica lead a partition, and keep it there for ten minutes
    MoveLeader {
        /// The hub
        name: String,
        /// The partition's number, from 0
        partition: u32,
        /// The number or name of a node that has a replica
        #[arg(long, value_name = "NODE")]
        to: String,
    },
    /// Give a partition a replica on a node that has none
    AddReplica {
        /// The hub
        name: String,
        /// The partition's number, from 0
        partition: u32,
        /// The number or name of the node
        #[arg(long, value_name = "NODE")]
        on: String,
        /// The node whose replica goes, once the new one votes
        #[arg(long, value_name = "NODE")]
        instead_of: Option<String>,
        /// Change nothing, only say whether something speaks against it
        #[arg(long)]
        dry_run: bool,
    },
    /// Give up a replica and make a new one from the others, there or on another node
    Rebuild {
        /// The hub
        name: String,
        /// The partition's number, from 0
        partition: u32,
        /// The number or name of its node
        #[arg(long, value_name = "NODE")]
        on: String,
        /// Change nothing, only say whether something speaks against it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

/// What is looked for.
#[derive(Debug, Args)]
pub(crate) struct Resolve {
    /// The hub
    name: String,
    /// The id or name; it need not exist [default: all partitions]
    id: Option<String>,
    /// A partition's number in place of it
    #[arg(long, value_name = "NUMBER", conflicts_with = "id")]
    partition: Option<u32>,
    /// This node was given as the leader and does not lead: wait a moment for another
    #[arg(long, value_name = "NODE")]
    not_at: Option<String>,
}

impl Resolve {
    async fn run(self, api: &Api, global: &Global) -> Result<Exit, Failed> {
        let partition = self.partition.map(|number| number.to_string());
        let query = path::query(&[("name", self.id), ("partition", partition), ("not_at", self.not_at)]);
        let (document, look) =
            (api.get(&(path::hub(&self.name) + "/resolve" + &query)).await?, Look::of(global));
        let items = document["partitions"].as_array().map_or(&[][..], Vec::as_slice);
        let columns = &COLUMNS[..COLUMNS_OF_PLACE];
        output::print(&List { document: &document, items, columns, id: "partition" }.text(&look))?;
        if !global.quiet {
            note(&format!("the catalog was heard: {}", cell::time(&document["as_of"], &look)));
        }
        Ok(Exit::Done)
    }
}

/// So many of the columns say where a partition is.
const COLUMNS_OF_PLACE: usize = 3;
/// Numbers of replicas from here on are those of witnesses.
const WITNESSES_FROM: u64 = 1_000_000_000_000;

const COLUMNS: &[Column] = &[
    column("PARTITION", |it, _| cell::plain(&it["partition"])),
    column("NODES", |it, _| nodes(it)),
    column("LEADER", |it, _| leader(it)),
    column("REPLICAS", |it, _| replicas(it)),
    column("VOTERS", |it, _| voters(it)),
    wide("LAG", |it, _| of_replicas(it, |replica| cell::plain(&replica["lag"]))),
    wide("FIRST", |it, _| cell::plain(&it["first"])),
    wide("VERSION", |it, _| cell::plain(&it["version"])),
];

fn of_replicas(partition: &Value, cell: impl Fn(&Value) -> String) -> String {
    let replicas = partition["replicas"].as_array().map_or(&[][..], Vec::as_slice);
    replicas.iter().map(cell).collect::<Vec<String>>().join(" ")
}

/// The names of its nodes, or their numbers where they have not said who they are.
fn nodes(partition: &Value) -> String {
    of_replicas(partition, |replica| {
        let name = &replica["node_name"];
        cell::plain(if name.is_null() { &replica["node"] } else { name })
    })
}

fn leader(partition: &Value) -> String {
    let leader = &partition["leader"];
    let replicas = partition["replicas"].as_array().map_or(&[][..], Vec::as_slice);
    let found =
        replicas.iter().find(|replica| replica["node"] == *leader && replica["node_name"].is_string());
    cell::plain(found.map_or(leader, |replica| &replica["node_name"]))
}

fn replicas(partition: &Value) -> String {
    of_replicas(partition, |replica| number(&replica["replica"]))
}

/// A replica's number; those of witnesses begin with a `w`, and count from there.
fn number(replica: &Value) -> String {
    let of_witness = replica.as_u64().and_then(|number| number.checked_sub(WITNESSES_FROM));
    of_witness.map_or_else(|| cell::plain(replica), |number| format!("w{number}"))
}

/// Who votes now; not known where nobody leads.
fn voters(partition: &Value) -> String {
    let Some(voters) = partition["voters"].as_array() else { return "-".to_owned() };
    voters.iter().map(number).collect::<Vec<String>>().join(" ")
}

impl Partition {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let look = Look::of(global);
        let at = |hub: &str| format!("{}/partitions", path::hub(hub));
        let hub = match self {
            Self::Show { name, partition: Some(number) } => {
                return show(&api.get(&format!("{}/{number}", at(&name))).await?, &look);
            }
            Self::MoveLeader { name, partition, to } => {
                let query = path::query(&[("to", Some(to))]);
                let path = format!("{}/{partition}/move-leader{query}", at(&name));
                return show(&api.post(&path, None).await?, &look);
            }
            Self::AddReplica { name, partition, on, instead_of, dry_run } => {
                let dry = dry_run.then(|| "true".to_owned());
                let query = path::query(&[("on", Some(on)), ("instead_of", instead_of), ("dry_run", dry)]);
                let path = format!("{}/{partition}/add-replica{query}", at(&name));
                let placed = api.dry_if(dry_run).post(&path, None).await?;
                return show(&placed, &look).inspect(|_| tell_dry_run(dry_run, global));
            }
            Self::Rebuild { name, partition, on, dry_run, consent } => {
                if !dry_run {
                    let risk = "its rows are removed before the new one has any";
                    consent.check(&format!(
                        "give up the replica of {name}/{partition} on node {on:?} ({risk})"
                    ))?;
                }
                let dry = dry_run.then(|| "true".to_owned());
                let query = path::query(&[("on", Some(on)), ("dry_run", dry)]);
                let path = format!("{}/{partition}/rebuild{query}", at(&name));
                let placed = api.dry_if(dry_run).post(&path, None).await?;
                return show(&placed, &look).inspect(|_| tell_dry_run(dry_run, global));
            }
            Self::Show { name, partition: None } => name,
            Self::Resolve(resolve) => return resolve.run(&api, global).await,
            Self::List { name } => name.unwrap_or_else(|| global.hub.clone()),
        };
        let document = api.get(&at(&hub)).await?;
        let items = document["partitions"].as_array().map_or(&[][..], Vec::as_slice);
        output::print(&List { document: &document, items, columns: COLUMNS, id: "partition" }.text(&look))?;
        tell_heard(&document, global);
        Ok(Exit::Done)
    }
}

fn show(partition: &Value, look: &Look) -> Result<Exit, Failed> {
    output::print(&Single { item: partition, columns: COLUMNS, id: "partition" }.text(look))?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_without_a_name_are_shown_by_number() {
        let partition = json!({ "replicas": [
            { "replica": 1, "node": 1 },
            { "replica": 4, "node": 2, "node_name": "n2" },
        ], "leader": 2, "voters": [1] });
        assert_eq!((nodes(&partition).as_str(), replicas(&partition).as_str()), ("1 n2", "1 4"));
        assert_eq!((leader(&partition).as_str(), voters(&partition).as_str()), ("n2", "1"));
    }

    #[test]
    fn a_witness_is_marked() {
        let partition = json!({ "replicas": [
            { "replica": 4, "node": 2 },
            { "replica": 1_000_000_000_005_u64, "node": 3, "witness": true },
        ], "voters": [4, 1_000_000_000_005_u64] });
        assert_eq!((replicas(&partition), voters(&partition)), ("4 w5".to_owned(), "4 w5".to_owned()));
    }
}
