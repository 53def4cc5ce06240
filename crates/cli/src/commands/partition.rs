//! `outlast partition`: the replicas and leaders of a task hub's partitions.
//!
//! `cluster plan` shows pending replica moves.

use clap::{Args, Subcommand};

use crate::args::Global;
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::commands::node::hint_cached;
use crate::commands::recovery::recover::Recover;
use crate::commands::recovery::replicas::{Dump, Restart};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, FormatOptions, cell, column, wide};

/// Subcommands of `outlast partition`.
#[derive(Debug, Subcommand)]
pub(crate) enum Partition {
    /// List the partitions of a task hub
    List {
        /// Task hub name [default: the value of --hub]
        #[arg(value_name = "HUB")]
        name: Option<String>,
    },
    /// Show a partition
    Show {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Partition number, from 0 [default: all]
        partition: Option<u32>,
    },
    /// Find the partition and leader of an instance, entity, schedule or singleton. Works without catalog
    /// quorum
    Resolve(Resolve),
    /// Show the Raft state, errors and last panic of each replica. Works without quorum
    Dump(Dump),
    /// Close a replica and open it again from its disk. Works without quorum
    Restart(Restart),
    /// Transfer the leadership of a partition, and pin it for ten minutes
    MoveLeader {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Partition number, from 0
        partition: u32,
        /// Id or name of a node that has a replica
        #[arg(long, value_name = "NODE")]
        to: String,
    },
    /// Add a replica of a partition on another node
    AddReplica {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Partition number, from 0
        partition: u32,
        /// Id or name of the target node
        #[arg(long = "node", alias = "on", value_name = "NODE")]
        on: String,
        /// Remove the replica on this node once the new one is a voter
        #[arg(long, value_name = "NODE")]
        instead_of: Option<String>,
        /// Check for blockers without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Recover partitions that have permanently lost their quorum. May lose acknowledged writes
    Recover(Recover),
    /// Discard a replica and rebuild it from the others, on the same node or another
    Rebuild {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Partition number, from 0
        partition: u32,
        /// Id or name of the replica's node
        #[arg(long = "node", alias = "on", value_name = "NODE")]
        on: String,
        /// Check for blockers without changing anything
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Arguments of `outlast partition resolve`.
#[derive(Debug, Args)]
pub(crate) struct Resolve {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Id or name to locate; it need not exist [default: all partitions]
    id: Option<String>,
    /// Locate this partition instead
    #[arg(long, value_name = "NUMBER", conflicts_with = "id")]
    partition: Option<u32>,
    /// Node that was reported as leader but no longer leads. Waits briefly for a new leader
    #[arg(long, alias = "not-at", value_name = "NODE")]
    stale_leader: Option<String>,
}

impl Resolve {
    async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let query = api::ResolveQuery { name: self.id, partition: self.partition, not_at: self.stale_leader };
        let list = client.send(api::resolve(&self.name, &query)).await?;
        output::show_list(&list, "partitions", &list.partitions, &COLUMNS[..LOCATION_COLUMNS], global)?;
        global.hint(&format!(
            "last contact with the catalog: {}",
            cell::time(&list.as_of, &FormatOptions::of(global))
        ));
        Ok(Exit::Done)
    }
}

/// The number of leading columns that give a partition's location.
const LOCATION_COLUMNS: usize = 3;
/// The lowest replica id of a witness.
const WITNESSES_FROM: u64 = 1_000_000_000_000;

const COLUMNS: &[Column<api::Partition>] = &[
    column("PARTITION", |it, _| cell::plain(&it.partition)),
    column("NODES", |it, _| nodes(it)),
    column("LEADER", |it, _| leader(it)),
    column("REPLICAS", |it, _| replicas(it)),
    column("VOTERS", |it, _| voters(it)),
    wide("LAG", |it, _| of_replicas(it, |replica| cell::plain(&replica.lag))),
    wide("INITIAL REPLICAS", |it, _| cell::plain(&it.first)),
    wide("VERSION", |it, _| cell::plain(&it.version)),
];

fn of_replicas(partition: &api::Partition, cell: impl Fn(&api::Replica) -> String) -> String {
    partition.replicas.iter().map(cell).collect::<Vec<String>>().join(" ")
}

/// The name of a replica's node, or its id if the name is unknown.
fn node(replica: &api::Replica) -> String {
    replica.node_name.as_ref().map_or_else(|| replica.node.to_string(), cell::plain)
}

fn nodes(partition: &api::Partition) -> String {
    of_replicas(partition, node)
}

fn leader(partition: &api::Partition) -> String {
    let replica = partition.replicas.iter().find(|replica| Some(replica.node) == partition.leader);
    replica.map_or_else(|| cell::plain(&partition.leader), node)
}

fn replicas(partition: &api::Partition) -> String {
    of_replicas(partition, |replica| number(replica.replica))
}

/// A replica id. Those of witnesses are shortened to `w1`, `w2` and so on.
pub(super) fn number(replica: u64) -> String {
    replica.checked_sub(WITNESSES_FROM).map_or_else(|| replica.to_string(), |number| format!("w{number}"))
}

/// The current voters, which are unknown without a leader.
fn voters(partition: &api::Partition) -> String {
    cell::plain(&partition.voters.iter().flatten().copied().map(number).collect::<Vec<String>>().join(" "))
}

impl Partition {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let (request, dry_run) = match self {
            Self::List { name } => return list(&client, name.as_ref().unwrap_or(&global.hub), global).await,
            Self::Show { name, partition: None } => return list(&client, &name, global).await,
            Self::Show { name, partition: Some(partition) } => (api::show_partition(&name, partition), false),
            Self::Resolve(resolve) => return resolve.run(&client, global).await,
            Self::Recover(recover) => return recover.run(global).await,
            Self::Dump(dump) => return dump.run(global).await,
            Self::Restart(restart) => return restart.run(global).await,
            Self::MoveLeader { name, partition, to } => {
                (api::move_leader(&name, partition, &api::MoveLeaderQuery { to }), false)
            }
            Self::AddReplica { name, partition, on, instead_of, dry_run } => {
                let query = api::AddReplicaQuery { on, instead_of, dry_run };
                (api::add_replica(&name, partition, &query), dry_run)
            }
            Self::Rebuild { name, partition, on, dry_run, consent } => {
                if !dry_run {
                    let risk = "its data is deleted before the new replica has any";
                    consent.check(&format!(
                        "rebuild the replica of {name}/{partition} on node {on:?} ({risk})"
                    ))?;
                }
                (api::rebuild_replica(&name, partition, &api::RebuildReplicaQuery { on, dry_run }), dry_run)
            }
        };
        let partition = client.dry_if(dry_run).send(request).await?;
        output::show(&partition, COLUMNS, global)?;
        hint_cached(partition.cached_at.as_deref(), global);
        hint_dry_run(dry_run, global);
        Ok(Exit::Done)
    }
}

async fn list(client: &Client, hub: &str, global: &Global) -> Result<Exit, Failed> {
    let list = client.send(api::list_partitions(hub)).await?;
    output::show_list(&list, "partitions", &list.partitions, COLUMNS, global)?;
    hint_cached(list.cached_at.as_deref(), global);
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas on nodes 1 and 2. Node 2 leads, and is the only one with a name.
    fn partition([first, second]: [u64; 2], voters: &[u64]) -> api::Partition {
        let replicas = vec![
            api::Replica { replica: first, node: 1, ..Default::default() },
            api::Replica { replica: second, node: 2, node_name: Some("n2".into()), ..Default::default() },
        ];
        api::Partition { replicas, leader: Some(2), voters: Some(voters.to_vec()), ..Default::default() }
    }

    #[test]
    fn nodes_without_a_name_are_shown_by_number() {
        let partition = partition([1, 4], &[1]);
        assert_eq!((nodes(&partition).as_str(), replicas(&partition).as_str()), ("1 n2", "1 4"));
        assert_eq!((leader(&partition).as_str(), voters(&partition).as_str()), ("n2", "1"));
    }

    #[test]
    fn a_witness_is_marked() {
        let partition = partition([4, 1_000_000_000_005], &[4, 1_000_000_000_005]);
        assert_eq!((replicas(&partition), voters(&partition)), ("4 w5".to_owned(), "4 w5".to_owned()));
    }
}
