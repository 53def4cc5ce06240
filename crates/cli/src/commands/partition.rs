//! `outlast partition`: the replicas and leaders of a task hub's partitions.
//!
//! `cluster plan` shows pending replica moves.

use api::Operation as _;
use clap::Subcommand;

use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::commands::node::hint_cached;
use crate::commands::recovery::recover::Recover;
use crate::commands::recovery::replicas;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, wide};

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
    Resolve(Op<api::ResolvePartitions>),
    /// Show the Raft state, errors and last panic of each replica. Works without quorum
    Dump(Op<api::DumpPartition>),
    /// Close a replica and open it again from its disk. Works without quorum
    Restart(Confirmed<api::RestartReplica>),
    /// Transfer the leadership of a partition, and pin it for ten minutes
    MoveLeader(Op<api::MoveLeader>),
    /// Add a replica of a partition on another node
    AddReplica(Op<api::AddReplica>),
    /// Recover partitions that have permanently lost their quorum. May lose acknowledged writes
    Recover(Recover),
    /// Discard a replica and rebuild it from the others, on the same node or another
    Rebuild(Confirmed<api::RebuildReplica>),
}

fn show_locations(list: &Document<api::ResolvedPartitions>, global: &Global) -> Result<Exit, Failed> {
    output::show_list(list, "partitions", &list.partitions, &COLUMNS[..LOCATION_COLUMNS], global)?;
    global.hint(&format!(
        "last contact with the catalog: {}",
        cell::time(&list.as_of, &FormatOptions::of(global))
    ));
    Ok(Exit::Done)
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
        let request = match self {
            Self::List { name } => return list(&client, name.as_ref().unwrap_or(&global.hub), global).await,
            Self::Show { name, partition: None } => return list(&client, &name, global).await,
            Self::Show { name, partition: Some(partition) } => {
                driver::send(api::show_partition(&name, partition))
            }
            Self::Resolve(op) => return show_locations(&client.send(op.request()).await?, global),
            Self::Recover(recover) => return recover.run(global).await,
            Self::Dump(op) => return replicas::show(&client.send(op.request()).await?, global),
            Self::Restart(restart) => return replicas::restart(restart, global).await,
            Self::MoveLeader(op) => driver::send(op.request()),
            Self::AddReplica(op) => driver::send(op.request()),
            Self::Rebuild(Confirmed { op, consent }) => {
                let api::RebuildReplica { hub, partition, query } = &*op;
                let risk = "its data is deleted before the new replica has any";
                let question =
                    format!("rebuild the replica of {hub}/{partition} on node {:?} ({risk})", query.on);
                driver::send(op.request()).confirm(consent, question)
            }
        };
        let show = async |partition: Document<api::Partition>| {
            output::show(&partition, COLUMNS, global)
                .inspect(|_| hint_cached(partition.cached_at.as_deref(), global))
        };
        request.then(global, show).await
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
