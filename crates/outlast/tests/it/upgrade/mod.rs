//! A rolling upgrade between two real binaries while orders run. Their cluster versions are equal or one apart.
//!
//! The hub has a backup and a link throughout. Its standby is upgraded first.
//!
//! `cargo xtask upgrade` runs it. `OUTLAST_BIN` is the *older* binary, which creates the cluster and serves as the CLI;
//! `OUTLAST_NEWER` is built from this tree.

mod standby;
pub(crate) mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::backup::{instances, run};
use crate::cluster::Cluster;
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, outlast as older};
use crate::until::{until, until_it_is};
use standby::Standby;
use work::{ORDERS, Work};

/// Partitions of the hub `default`.
const PARTITIONS: usize = 4;
/// Log entries between consistency checks.
const COMPARED_EVERY: u32 = 1_024;
/// Codes for a replica that has halted, is replaced as corrupt, or has an unresolved state mismatch.
const DAMAGE: [&str; 3] = ["OL-4005", "OL-4008", "OL-4013"];
/// Counts the snapshot bytes that a node has received.
const SNAPSHOT_BYTES: &str = "outlast_replica_copied_bytes_total ";
/// A node binds its addresses before it opens its data.
const ANY_PORTS: [(&str, &str); 3] = [
    ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
    ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
];

fn newer() -> Command {
    Command::new(std::env::var_os("OUTLAST_NEWER").expect("OUTLAST_NEWER is set: run `cargo xtask upgrade`"))
}

/// The cluster version recorded in a data directory.
fn cluster_version_in(data: &Path) -> u32 {
    let format = std::fs::read_to_string(data.join("log/format")).expect("the node has a WAL");
    format.trim().split_once(", edition ").and_then(|(_, number)| number.parse().ok()).expect("a version")
}

fn start_standalone(mut binary: Command, data: &Path) -> Server {
    Server::ready(data, Program::start(binary.args(["serve", "--data"]).arg(data).envs(ANY_PORTS)))
}

/// The highest cluster version of a binary, which a standalone node adopts at startup.
fn cluster_version_of(binary: Command) -> u32 {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    assert!(start_standalone(binary, &data).stop().success());
    cluster_version_in(&data)
}

/// The cluster, its workload and its standby. Nodes are identified by index: 0 is `n1`.
struct Upgrade {
    cluster: Cluster,
    work: Work,
    standby: Standby,
}

impl Upgrade {
    /// Runs a command against the first node, and returns its JSON or its error text.
    fn run_json(&self, mut binary: Command, line: &str) -> Result<Value, String> {
        let server = self.cluster.nodes[0].server().http();
        binary.args(["--server", &server, "--quiet", "-o", "json"]).args(line.split(' '));
        let mut program = Program::start(&mut binary);
        if !program.ended().success() {
            return Err(program.transcript());
        }
        Ok(serde_json::from_str(&program.so_far()).unwrap_or_else(|error| panic!("{line}: {error}")))
    }

    /// Ends a node while new orders run, and restarts it with this binary.
    fn replace(&mut self, node: usize, end: fn(&mut Cluster, usize), binary: Command) {
        self.work.begin();
        is_sound(&mut self.cluster);
        end(&mut self.cluster, node);
        self.cluster.nodes[node].start_as(binary, &[]);
        self.cluster.has_leaders();
        self.back_up();
    }

    /// Waits until the backup and the standby have everything acknowledged so far. Returns that restore point.
    fn back_up(&self) -> String {
        let created = until(|| self.run_json(older(), "backup create default"));
        let at = created["at"].as_str().expect("a restore point");
        self.standby.wait_for(at);
        at.to_owned()
    }

    /// Checks that the hub has kept its backup, and that `first` restores the first batch of orders.
    fn check_backup(&self, first: &str) {
        self.back_up();
        let owner = self.cluster.nodes[0].server();
        assert_eq!(run(owner, "backup status default")["hubs"][0]["freezes"], Value::Array(Vec::new()));
        run(owner, "backup verify default");
        run(owner, &format!("hub restore default --at {first} --as earlier --no-preview --yes"));
        let restored = instances(owner, "earlier");
        let numbers = restored.iter().filter_map(|id| id.strip_prefix("order-")?.parse::<usize>().ok());
        assert_eq!(BTreeSet::from_iter(numbers), BTreeSet::from_iter(0..ORDERS), "{restored:?}");
    }

    /// Makes a node the leader of every partition, with new orders.
    fn lead(&mut self, node: usize) {
        for partition in 0..PARTITIONS {
            let line = format!("partition move-leader default {partition} --to n{}", node + 1);
            until(|| self.run_json(older(), &line));
        }
        self.work.begin();
    }

    /// Rebuilds a node's replica from another node's snapshot.
    fn copy(&mut self, partition: usize, from: usize, to: usize) {
        self.lead(from);
        let show = format!("partition show default {partition}");
        let before = until(|| self.run_json(older(), &show))["version"].as_u64().expect("a version");
        let received = self.snapshot_bytes(to);
        let rebuild = format!("partition rebuild default {partition} --node n{} --yes", to + 1);
        until(|| self.run_json(older(), &rebuild));
        until(|| {
            let shown = self.run_json(older(), &show)?;
            let replicas = shown["replicas"].as_array().into_iter().flatten();
            let votes =
                |it: &&Value| shown["voters"].as_array().is_some_and(|all| all.contains(&it["replica"]));
            let is_whole = shown["version"].as_u64() > Some(before) && replicas.filter(votes).count() == 3;
            if is_whole { Ok(()) } else { Err(shown.to_string()) }
        });
        assert!(self.snapshot_bytes(to) > received, "the replica was rebuilt without a snapshot");
    }

    fn snapshot_bytes(&self, node: usize) -> u64 {
        let metrics = self.cluster.nodes[node].server().metrics();
        metrics
            .iter()
            .find_map(|line| line.strip_prefix(SNAPSHOT_BYTES)?.parse().ok())
            .expect("the counter exists")
    }

    fn cluster_versions(&self) -> Vec<u32> {
        self.cluster.nodes.iter().map(|node| cluster_version_in(&node.data)).collect()
    }

    /// Advances each partition past a consistency check, whose digests cover everything applied so far.
    fn compare(&self, name: &str) {
        let mut ids = BTreeMap::new();
        for number in 0..100 {
            let id = format!("{name}-{number}");
            let found = until(|| self.run_json(newer(), &format!("partition resolve default {id}")));
            ids.insert(found["partitions"][0]["partition"].as_u64().expect("a partition"), id);
            if ids.len() == PARTITIONS {
                return self.work.write_entries(&ids.into_values().collect::<Vec<_>>(), COMPARED_EVERY);
            }
        }
        panic!("not an id for each partition: {ids:?}");
    }

    /// Checks that the cluster version stays, even when an upgraded node leads.
    fn check_version_kept(&mut self, from: u32) {
        self.lead(0);
        assert!(self.work.keeps_a_trace());
        assert_eq!(self.cluster_versions(), [from; 3], "an older node is still a member");
    }
}

/// Checks that no node has logged corruption since its last start.
fn is_sound(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        let log = node.log();
        assert!(!DAMAGE.iter().any(|code| log.contains(code)), "{log}");
    }
}

#[test]
fn orders_finish_once_during_an_upgrade_from_the_previous_cluster_version() {
    let (from, to) = (cluster_version_of(older()), cluster_version_of(newer()));
    assert!(to == from || to == from + 1, "cluster version {from} cannot be upgraded directly to {to}");
    let cluster = Cluster::of_three_with(&[
        ("OUTLAST_PLACEMENT__REPLACE_AFTER", "10m"),
        // A new replica needs a snapshot only once the log has been compacted.
        ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1s"),
    ]);
    let work = Work::at(&[0, 1, 2].map(|node| cluster.grpc(node)));
    let standby = Standby::link_to(cluster.nodes[0].server());
    let mut upgrade = Upgrade { cluster, work, standby };
    upgrade.work.begin();
    let first = upgrade.back_up();

    upgrade.standby.upgrade();
    upgrade.back_up();

    // One node is upgraded.
    upgrade.replace(0, Cluster::stop, newer());
    upgrade.check_version_kept(from);
    upgrade.compare("one-new");
    upgrade.copy(0, 1, 0);

    // Two are upgraded, and one of them is downgraded. After a kill, each replays the other version's log.
    upgrade.replace(1, Cluster::kill, newer());
    upgrade.copy(1, 1, 2);
    upgrade.replace(1, Cluster::kill, older());
    upgrade.lead(1);
    upgrade.compare("one-back");
    upgrade.replace(1, Cluster::stop, newer());
    upgrade.check_version_kept(from);
    upgrade.lead(2);

    // All are upgraded, so the cluster version is raised.
    upgrade.replace(2, Cluster::stop, newer());
    until_it_is(|| upgrade.cluster_versions(), |cluster_versions| *cluster_versions == [to; 3]);
    upgrade.compare("all-new");
    upgrade.check_backup(&first);

    // The unpaid orders move to the standby and back.
    let Upgrade { mut cluster, work, standby } = upgrade;
    standby.switch_over_and_back(cluster.nodes[0].server());
    cluster.has_leaders();
    work.finish();
    is_sound(&mut cluster);

    // A downgrade is possible only if the cluster version was not raised.
    cluster.stop(2);
    if from == to {
        cluster.start_again(2);
        cluster.has_leaders();
        return is_sound(&mut cluster);
    }
    let back = Program::start(older().arg("serve").arg("--data").arg(&cluster.nodes[2].data).envs(ANY_PORTS));
    let output = back.failed_with(1);
    assert!(output.contains("OL-S005"), "{output}");
}
