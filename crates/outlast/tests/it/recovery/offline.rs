//! `cluster recover` after the loss of most nodes. `released::data` does the same with the last release's data.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::backup::hub_settings::{KEY, check_both, subscribe, with_secret};
use crate::backup::{Orders, file_url, instances, refused, run, run_remedy, start, words};
use crate::cluster::free;
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{NOT_PASSED, Server, Settings, outlast};
use crate::sites::receiver::Receiver;
use crate::until::until_it_is;

/// A takeover waits for 15 upload intervals of the previous owner.
const SHORT_INTERVAL: Settings = &[("OUTLAST_BACKUP__INTERVAL", "500ms")];

/// Nodes whose data directories have their names. Commands run beside those directories.
struct Nodes {
    running: BTreeMap<&'static str, Server>,
    settings: Settings,
    scratch: Scratch,
}

impl Nodes {
    fn found(first: &'static str, others: &[&'static str]) -> Self {
        Self::found_with(first, others, &[])
    }

    fn found_with(first: &'static str, others: &[&'static str], settings: Settings) -> Self {
        let mut nodes = Self { running: BTreeMap::new(), settings, scratch: Scratch::new() };
        nodes.json(&format!("cluster init --data {first} --name {first} --address {}", free()));
        nodes.serve(first, "");
        others.iter().for_each(|name| nodes.join(first, name, ""));
        nodes
    }

    fn outlast(&self, line: &str) -> Program {
        let mut command = outlast();
        command.envs([("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"), ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0")]);
        command.envs(self.settings.iter().copied());
        Program::start(command.args(line.split_whitespace()).current_dir(self.scratch.join(".")))
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.outlast(&format!("{line} --quiet -o json")).succeeded())
            .expect("it is JSON")
    }

    #[track_caller]
    fn refuses(&self, line: &str, expected: &str) {
        let mut program = self.outlast(&format!("cluster recover {line}"));
        let (status, output) = (program.ended(), program.so_far());
        assert!(
            !status.success() && output.contains(expected),
            "`{line}` should fail with {expected}: {output}"
        );
    }

    fn serve(&mut self, name: &'static str, more: &str) {
        let program = self.outlast(&format!("serve --data {name} {more}"));
        self.running.insert(name, Server::ready(&self.scratch.join(name), program));
    }

    fn join(&mut self, through: &str, name: &'static str, more: &str) {
        let token = self.json(&format!("cluster token --data {through}"));
        let token = token["token"].as_str().expect("a token");
        self.serve(name, &format!("--join {token} --name {name} --address {} {more}", free()));
    }

    fn kill(&mut self, names: &[&str]) {
        names.iter().for_each(|name| self.running.remove(*name).expect("it runs").kill());
    }

    /// Waits until `node` has every entry of a hub, which has three voters like the catalog.
    fn await_replicas(&self, node: &str, hub: &str, partitions: u32) {
        for partition in 0..partitions {
            self.running[node].poll_json(&words(&format!("partition show {hub} {partition}")), |shown| {
                let mut replicas = shown["replicas"].as_array().into_iter().flatten();
                replicas.any(|it| it["node_name"] == node && it["lag"] == 0) && shown["voters"][2].is_number()
            });
        }
    }

    fn create_orders(&self) {
        run(&self.running["north"], "hub create orders --partitions 2");
        self.running["north"].poll_json(&words("cluster plan"), |plan| plan["hubs"][0]["losses"] == 2);
        self.await_replicas("north", "orders", 2);
    }

    /// Waits until the cached catalog of a node contains a text.
    fn await_cached(&self, name: &str, text: &str) {
        let cache = self.scratch.join(name).join("cluster/catalog");
        until_it_is(|| String::from_utf8_lossy(&std::fs::read(&cache).unwrap()).contains(text), |it| *it);
    }

    /// The file in which a store records the recovery of a plan.
    fn record(&self, store: &str, plan: &Value) -> PathBuf {
        self.scratch.join(store).join("recoveries").join(plan["cluster"].as_str().expect("a cluster id"))
    }

    fn await_expulsion(&self, name: &str) {
        until_it_is(|| self.running[name].status().to_string(), |status| status.contains("OL-5017"));
        assert!(self.running[name].get("/readyz").contains(" 503 "));
        until_it_is(|| self.scratch.join(name).join("cluster/expelled").exists(), |exists| *exists);
    }
}

#[test]
fn a_recovered_hub_has_its_retention_and_webhooks() {
    let (secrets, mut receiver) = (Scratch::new(), Receiver::verifying(KEY));
    let mut nodes = Nodes::found_with("west", &["east", "north"], with_secret(&secrets, &[]));
    nodes.create_orders();
    run(&nodes.running["west"], "hub retention orders 1h --yes");
    subscribe(&nodes.running["west"], "orders", &receiver);
    nodes.await_cached("north", receiver.url());
    nodes.await_replicas("north", "orders", 2);
    nodes.kill(&["west", "east", "north"]);
    nodes.json("cluster recover plan --data north --dead west,east --accept-single-copy --out plan.json");
    nodes.json("cluster recover apply --data north --plan plan.json --yes");
    nodes.serve("north", "");
    run(&nodes.running["north"], "recovery decide orders keep --yes");
    check_both(&nodes.running["north"], &mut receiver, "recovered");
}

#[test]
fn one_survivor_of_three_finishes_the_orders_and_becomes_a_healthy_cluster_again() {
    let mut nodes = Nodes::found("west", &["east", "north"]);
    nodes.create_orders();
    nodes.refuses("plan --data north --dead west,east", "is running a server");
    nodes.kill(&["north"]);
    nodes.refuses("plan --data north --dead west,east", "OL-7021");
    nodes.kill(&["west", "east"]);
    nodes.json("cluster recover plan --data north --dead west,east --out stale.json");

    // The quorum returns. Without east, every write that it acknowledges is on north.
    nodes.serve("west", "");
    nodes.refuses("apply --data north --plan stale.json --yes", "OL-7021");
    nodes.serve("north", "");
    nodes.await_replicas("north", "orders", 2);
    let mut orders = Orders::place(&nodes.running["north"], "orders");
    let acknowledged = orders.advance(7);
    nodes.kill(&["west", "north"]);
    drop(orders);
    nodes.refuses("apply --data north --plan stale.json --yes", "OL-7024");
    nodes.refuses("plan --data north --data west --dead east", "OL-7020");
    nodes.refuses("plan --data north --dead west", "neither inspected nor declared dead: east");
    nodes.refuses("plan --data north --dead west,east,north", "OL-7022");

    nodes
        .outlast("cluster recover plan --data north --dead west,east --accept-single-copy --out plan.json")
        .succeeded();
    let plan = std::fs::read_to_string(nodes.scratch.join("plan.json")).unwrap();
    std::fs::write(nodes.scratch.join("edited.json"), plan.replace("\"east\"", "\"south\"")).unwrap();
    nodes.refuses("apply --data north --plan edited.json --yes", "OL-7023");
    nodes.refuses("apply --data west --plan plan.json --yes", "OL-7023");
    nodes.refuses("apply --data north --plan plan.json", "--yes");
    nodes.json("cluster recover apply --data north --plan plan.json --dry-run");
    assert!(!nodes.scratch.join("north/quarantine").exists());
    nodes.outlast("cluster recover apply --data north --plan plan.json --yes").succeeded();
    nodes.serve("north", "");
    run(&nodes.running["north"], "recovery decide orders keep --yes");
    Orders::finish(&nodes.running["north"], "orders", acknowledged);

    nodes.join("north", "south", "");
    nodes.join("north", "centre", "");
    nodes.await_replicas("south", "orders", 2);
    let south = &nodes.running["south"];
    south.poll_json(&words("cluster plan"), |plan| plan["hubs"][0]["losses"] == 2);
    let health = || south.outlast(&words("--quiet -o jsonl health show")).succeeded_or(NOT_PASSED);
    let is_ok = |it: Value| it["subject"] == "cluster" && it["health"] == "ok";
    until_it_is(health, |all| all.lines().flat_map(serde_json::from_str).any(is_ok));
    run(south, "audit verify");
    assert!(run(south, "audit list").to_string().contains("recover-cluster"));

    // The dead nodes return under the old CA, and stay stopped once north is out of reach.
    for name in ["west", "east"] {
        nodes.serve(name, "");
        nodes.await_expulsion(name);
    }
    nodes.kill(&["west", "east", "north"]);
    nodes.serve("west", "");
    nodes.await_expulsion("west");
    assert_eq!(nodes.json("cluster recover apply --data north --plan plan.json --yes")["changed"], false);
    nodes.outlast("doctor --data north").succeeded();
    nodes.await_replicas("south", "orders", 2);
    start(&nodes.running["south"], "orders", "without-the-founder");
}

#[test]
fn stale_catalog_keeps_updates_known_to_a_survivor_on_another_machine() {
    let mut nodes = Nodes::found("north", &["west", "east"]);
    run(&nodes.running["north"], "credential create revoked --role viewer");
    nodes.create_orders();
    nodes.kill(&["north"]);
    std::fs::copy(nodes.scratch.join("north/cluster/ca.key"), nodes.scratch.join("west/cluster/ca.key"))
        .unwrap();
    nodes.running["west"].poll_json(&words("node list"), |it| it["nodes"][0]["silent_since"].is_string());
    nodes.join("west", "south", "");
    let (south, store) = (&nodes.running["south"], nodes.scratch.join("store"));
    south.poll_json(&words("node list"), |it| {
        (1..4).all(|at| it["nodes"][at].is_object() && it["nodes"][at]["silent_since"].is_null())
    });
    run(south, "credential revoke revoked --yes");
    run(south, "credential create granted --role viewer");
    run(south, "hub create late --partitions 1");
    run(south, &format!("backup enable late --to {}", file_url(&store)));
    start(south, "late", "kept");
    nodes.await_replicas("south", "late", 1);
    for (file, text) in [
        ("south/cluster/credentials", "granted"),
        ("south/cluster/catalog", "file:"),
        ("west/cluster/catalog", "file:"),
    ] {
        let cached =
            || String::from_utf8_lossy(&std::fs::read(nodes.scratch.join(file)).unwrap()).contains(text);
        until_it_is(cached, |is_cached| *is_cached);
    }
    nodes.kill(&["west", "east", "south"]);

    for name in ["north", "south"] {
        nodes.json(&format!("cluster recover inspect --data {name} --out {name}.json"));
    }
    let reports = "--report north.json --report south.json";
    let plan = nodes.json(&format!(
        "cluster recover plan {reports} --dead west,east --accept-single-copy --allow-unencrypted --out plan.json"
    ));
    assert!(plan["merged"].as_array().unwrap().contains(&json!("task hub \"late\"")), "{plan}");
    assert_eq!(plan["replaces_ca"], false);
    for name in ["north", "south"] {
        nodes.json(&format!("cluster recover apply --data {name} --plan plan.json --yes"));
        nodes.serve(name, "");
    }
    let north = &nodes.running["north"];
    run(north, "recovery decide late keep --yes");
    start(north, "late", "new");
    assert_eq!(instances(north, "late"), ["kept", "new"]);
    let credentials = run(north, "credential list").to_string();
    assert!(credentials.contains("\"granted\"") && !credentials.contains("\"revoked\""), "{credentials}");

    // Only the backup store can tell west now.
    until_it_is(|| nodes.record("store", &plan).exists(), |exists| *exists);
    nodes.kill(&["north", "south"]);
    nodes.serve("west", "");
    nodes.await_expulsion("west");
    for command in ["backup status orders", "backup create orders", "instance start order --hub orders"] {
        let output = refused(&nodes.running["west"], command, "OL-5017");
        assert!(!output.contains("quorum"), "{output}");
    }
}

#[test]
fn a_lagging_survivor_is_offered_newer_backups_and_is_not_blocked_by_a_damaged_one() {
    let mut nodes = Nodes::found("west", &["east", "north"]);
    nodes.create_orders();
    let (west, store) = (&nodes.running["west"], nodes.scratch.join("store"));
    run(west, &format!("backup enable orders --to {}", file_url(&store)));
    start(west, "orders", "kept");
    let archive = run(west, "backup create orders")["archive"].as_str().unwrap().to_owned();
    nodes.await_replicas("north", "orders", 2);
    nodes.await_cached("north", "file:");
    nodes.kill(&["north"]);
    let west = &nodes.running["west"];
    west.poll_json(&words("node list"), |it| it["nodes"][2]["silent_since"].is_string());
    west.poll_json(&words("backup create orders"), |it| it["at"].is_string());
    run(west, "hub create late --partitions 1 --replicas 1");
    run(west, &format!("backup enable late --to {}", file_url(&store)));
    start(west, "late", "newer");
    run(west, "backup create late");
    nodes.kill(&["west", "east"]);
    for page in std::fs::read_dir(store.join("data").join(archive).join("1/0/pages")).unwrap() {
        let path = page.unwrap().path();
        std::fs::write(&path, vec![0; std::fs::read(&path).unwrap().len()]).unwrap();
    }

    let plan =
        nodes.json("cluster recover plan --data north --dead west,east --accept-single-copy --allow-unencrypted --out plan.json");
    nodes.json("cluster recover apply --data north --plan plan.json --yes");
    nodes.serve("north", "");
    let north = &nodes.running["north"];
    let receipt = run(north, "recovery decide orders keep --yes");
    let damaged = &receipt["partitions"][0];
    assert_eq!((&damaged["from_backup"], &damaged["data_loss"]), (&json!(false), &json!("certain")));
    assert_eq!(receipt["partitions"][1]["from_backup"], true);
    assert_eq!(instances(north, "orders"), ["kept"]);
    assert_eq!(receipt["missed"][0], plan["missed"][0]);
    run_remedy(north, &plan["missed"][0]);
    assert_eq!(instances(north, "late"), ["newer"]);
}

/// Moves the backup while north is down, and then loses the other nodes. Returns the old and the new location.
fn miss_a_move() -> (Nodes, [String; 2]) {
    let mut nodes = Nodes::found_with("west", &["east", "north"], SHORT_INTERVAL);
    nodes.create_orders();
    let (west, urls) = (&nodes.running["west"], ["old", "new"].map(|it| file_url(&nodes.scratch.join(it))));
    run(west, &format!("backup enable orders --to {}", urls[0]));
    start(west, "orders", "kept");
    run(west, "backup create orders");
    nodes.await_replicas("north", "orders", 2);
    nodes.await_cached("north", "file:");
    nodes.kill(&["north"]);
    let west = &nodes.running["west"];
    west.poll_json(&words("node list"), |it| it["nodes"][2]["silent_since"].is_string());
    west.poll_json(&words("backup create orders"), |it| it["at"].is_string());
    run(west, &format!("backup enable orders --to {}", urls[1]));
    run(west, "backup create orders");
    start(west, "orders", "moved");
    run(west, "backup create orders");
    west.poll_json(&words(&format!("backup list orders --from {}", urls[0])), |it| {
        it["history"][1]["moved_to"] == urls[1]
    });
    nodes.kill(&["west", "east"]);
    (nodes, urls)
}

/// Returns the plan.
fn recover_north(nodes: &mut Nodes) -> Value {
    let plan =
        nodes.json("cluster recover plan --data north --dead west,east --accept-single-copy --allow-unencrypted --out plan.json");
    nodes.json("cluster recover apply --data north --plan plan.json --yes");
    nodes.serve("north", "");
    plan
}

#[test]
fn a_survivor_that_has_missed_a_move_yields_to_a_takeover_in_the_new_location() {
    let (mut nodes, [old, new]) = miss_a_move();
    let other = Server::start_with(&nodes.scratch.join("other"), SHORT_INTERVAL);
    run(&other, &format!("cluster restore --from {new} --yes"));
    run(&other, "hub thaw orders --yes");
    let missed = recover_north(&mut nodes)["missed"].take();
    assert!(missed.to_string().contains("another cluster has owned"), "{missed}");
    let north = &nodes.running["north"];
    run(north, "recovery decide orders keep --yes");
    north.poll_json(&words("backup status orders"), |it| it["hubs"][0]["problem"]["code"] == "OL-6016");
    let next = run(north, "recovery decide orders keep --yes")["next"].to_string();
    assert!(next.contains("still frozen: the history of task hub"), "{next}");
    let advice = refused(north, "hub thaw orders --yes --force --accept-single-copy", "OL-6016");
    assert!(advice.contains("outlast hub restore orders --replace"), "{advice}");
    refused(north, "--hub orders instance start unhandled", "OL-6");
    start(&other, "orders", "taken");
    run(&other, "backup create orders");

    // The printed remedy takes the hub back with the owner's writes.
    run(north, "hub restore orders --replace --no-preview --yes");
    assert_eq!(instances(north, "orders"), ["kept", "moved", "taken"]);
    let thaw = run(north, "hub thaw orders --yes --force --accept-single-copy");
    assert!(thaw["supersedes"].is_string(), "{thaw}");
    refused(&other, "--hub orders instance start unhandled", "OL-6");
    other.poll_json(&words("backup status orders"), |it| it["hubs"][0]["problem"]["code"] == "OL-6016");
    start(north, "orders", "back");
    run(north, "backup create orders");
    refused(
        &other,
        &format!("hub restore orders --from {new} --replace --yes"),
        &format!("pass --from {old}"),
    );
    run(&other, "hub restore orders --replace --no-preview --yes");
    assert_eq!(instances(&other, "orders"), ["back", "kept", "moved", "taken"]);
}

#[test]
fn a_survivor_whose_only_known_store_is_lost_says_so_and_restores_from_the_new_one() {
    let (mut nodes, [old, new]) = miss_a_move();
    std::fs::remove_dir_all(nodes.scratch.join("old")).unwrap();
    let unknown = format!("it is unknown whether {old} holds newer");
    assert!(recover_north(&mut nodes)["missed"].to_string().contains(&unknown));
    let north = &nodes.running["north"];
    let list =
        north.poll_json(&words("recovery list"), |it| it["recoveries"][0]["stage"] == "awaiting_decision");
    let receipt = run(north, &format!("recovery show {}", list["recoveries"][0]["id"]));
    assert!(receipt["missed"].to_string().contains(&unknown), "{receipt}");

    run(north, &format!("hub restore orders --from {new} --replace --no-preview --yes"));
    refused(north, "hub thaw orders --yes --accept-single-copy", &format!("{old} has not recorded"));
    run(north, "hub thaw orders --yes --accept-single-copy --force");
    run(north, &format!("backup enable orders --to {new} --allow-incomplete-backup"));
    start(north, "orders", "later");
    run(north, "backup create orders");
    assert_eq!(instances(north, "orders"), ["kept", "later", "moved"]);
}

#[test]
fn a_survivor_that_has_missed_a_move_takes_over_and_replays_the_new_location() {
    let (mut nodes, [old, new]) = miss_a_move();
    let missed = recover_north(&mut nodes)["missed"].take();
    assert!(
        missed[1]["remedy"].to_string().contains(&format!("hub restore orders --from {new}")),
        "{missed}"
    );
    let north = &nodes.running["north"];
    let receipt = run(north, "recovery decide orders keep --yes");
    north.poll_json(&words("backup status orders"), |it| it["hubs"][0]["problem"]["code"] == "OL-6016");
    refused(north, "--hub orders instance start unhandled", "OL-6");
    run(north, "hub thaw orders --yes --accept-single-copy");
    north.poll_json(&words(&format!("backup list orders --from {new}")), |it| {
        it["history"][2]["moved_to"] == old
    });
    assert_eq!(instances(north, "orders"), ["kept"]);
    let receipt = run(north, &format!("recovery show {}", receipt["id"]));
    let replay = receipt["missed"][1]["remedy"].as_str().unwrap().strip_prefix("outlast ").unwrap();
    refused(north, &format!("{replay} --yes"), "may lack requests");
    assert_eq!(instances(north, "orders"), ["kept", "moved"]);

    let other = Server::start(&nodes.scratch.join("other"));
    let restore = format!("hub restore orders --from {new} --as orders --yes");
    refused(&other, &restore, &format!("pass --from {old}"));
    start(north, "orders", "unaffected");
}

#[test]
fn dead_nodes_find_their_expulsion_in_a_location_that_they_have_left() {
    let (mut nodes, _) = miss_a_move();
    let plan = recover_north(&mut nodes);
    until_it_is(|| nodes.record("old", &plan).exists(), |exists| *exists);
    assert!(!nodes.record("new", &plan).exists());
    nodes.kill(&["north"]);
    for name in ["west", "east"] {
        nodes.serve(name, "");
        nodes.await_expulsion(name);
    }
}

#[test]
fn dead_nodes_find_their_expulsion_in_the_former_location_of_a_removed_hub() {
    let mut nodes = Nodes::found("west", &["east", "north"]);
    nodes.create_orders();
    let west = &nodes.running["west"];
    run(west, "hub create bills --partitions 1");
    run(west, &format!("backup enable bills --to {}", file_url(&nodes.scratch.join("store"))));
    run(west, "backup create bills");
    nodes.await_replicas("north", "bills", 1);
    run(west, "backup disable bills --yes");
    run(west, "hub create marker --partitions 1");
    nodes.await_replicas("north", "marker", 1);
    nodes.await_cached("north", "marker");
    nodes.kill(&["north"]);
    let west = &nodes.running["west"];
    west.poll_json(&words("node list"), |it| it["nodes"][2]["silent_since"].is_string());
    run(west, "hub delete bills --yes");
    run(west, "hub remove bills --confirm bills");
    for name in ["west", "east"] {
        let cache = nodes.scratch.join(name).join("cluster/catalog");
        until_it_is(|| String::from_utf8_lossy(&std::fs::read(&cache).unwrap()).contains("file:"), |it| !it);
    }
    nodes.kill(&["west", "east"]);

    // North has no backup in use, and neither have the others.
    let plan = recover_north(&mut nodes);
    until_it_is(|| nodes.record("store", &plan).exists(), |exists| *exists);
    nodes.kill(&["north"]);
    nodes.serve("west", "");
    nodes.serve("east", "");
    // The first to stop ends their quorum.
    let is_expelled = |name: &&str| nodes.scratch.join(name).join("cluster/expelled").exists();
    let expelled = until_it_is(|| ["west", "east"].into_iter().find(is_expelled), Option::is_some);
    nodes.await_expulsion(expelled.unwrap());
}

#[test]
fn a_survivor_that_knows_no_store_stops_the_dead_nodes_once_it_is_given_theirs() {
    let mut nodes = Nodes::found_with("west", &["east", "north"], SHORT_INTERVAL);
    nodes.create_orders();
    nodes.kill(&["north"]);
    let (west, url) = (&nodes.running["west"], file_url(&nodes.scratch.join("store")));
    west.poll_json(&words("node list"), |it| it["nodes"][2]["silent_since"].is_string());
    run(west, &format!("backup enable orders --to {url}"));
    west.poll_json(&words("backup create orders"), |it| it["at"].is_string());
    start(west, "orders", "missed");
    run(west, "backup create orders");
    nodes.kill(&["west", "east"]);

    let plan = recover_north(&mut nodes);
    assert!(plan["warnings"].to_string().contains("know no backup"), "{plan}");
    let north = &nodes.running["north"];
    north.poll_json(&words("recovery status"), |it| it.to_string().contains("awaiting_decision"));
    let restore = format!("hub restore orders --from {url} --replace --no-preview --yes");
    let output = north.outlast(&words(&restore)).succeeded();
    let thaw = output.lines().find_map(|it| it.split_once("too few replicas: outlast ")).expect(&output).1;
    run(north, &format!("{thaw} --force"));
    assert_eq!(instances(north, "orders"), ["missed"]);
    until_it_is(|| nodes.record("store", &plan).exists(), |exists| *exists);
    nodes.kill(&["north"]);
    nodes.serve("west", "");
    nodes.await_expulsion("west");
}

#[test]
fn a_witness_alone_is_refused() {
    let mut nodes = Nodes::found("west", &[]);
    nodes.running["west"].poll_json(&words("upgrade status"), |it| it["version"].as_u64() > Some(1));
    nodes.join("west", "third", "--witness");
    nodes.running["third"].poll_json(&["status"], |status| status["ready"] == true);
    nodes.kill(&["west", "third"]);
    nodes.refuses("plan --data third --dead west", "only a witness survives");
}

#[test]
fn a_survivor_that_may_have_missed_the_encryption_key_uploads_no_plaintext() {
    let mut nodes = Nodes::found("west", &["east", "north"]);
    nodes.create_orders();
    run(
        &nodes.running["west"],
        &format!("backup enable orders --to {}", file_url(&nodes.scratch.join("store"))),
    );
    nodes.await_cached("north", "file:");
    nodes.kill(&["north", "west", "east"]);
    let plan = "plan --data north --dead west,east --accept-single-copy --out plan.json";
    nodes.refuses(plan, "OL-6260");

    std::fs::write(nodes.scratch.join("keys"), "a".repeat(64)).unwrap();
    std::fs::write(nodes.scratch.join("keyed.toml"), "backup.encryption_key_file = 'keys'").unwrap();
    nodes.json(&format!("cluster recover {plan} --config keyed.toml"));
    nodes.json("cluster recover apply --data north --plan plan.json --yes");
    nodes.serve("north", "");
    until_it_is(|| nodes.running["north"].status().to_string(), |it| it.contains("OL-6040"));
}
