//! Two sites and a witness. Whichever site is killed, the other takes over automatically, even if it has just returned
//! and lacks entries that only the lost site and the witness have.

use serde_json::Value;

use super::has_one_owner;
use super::receiver::Receiver;
use crate::cluster::{Cluster, ORDERS, Shop, orders};
use crate::program::Program;
use crate::server::{OUTCOME_UNKNOWN, UNAVAILABLE};
use crate::until::until;

/// Each partition has a witness on the last node, which leads none.
fn has_witness(cluster: &Cluster) {
    let listed = cluster.run_json(2, &["partition", "list", "default"]);
    for partition in listed["partitions"].as_array().expect("a list") {
        let replicas = partition["replicas"].as_array().cloned().unwrap_or_default();
        let witnesses: Vec<&Value> = replicas.iter().filter(|replica| replica["witness"] == true).collect();
        assert_eq!((replicas.len(), witnesses.len()), (3, 1), "{partition}");
        assert_eq!(witnesses[0]["node_name"], "n3", "{partition}");
        assert_ne!(partition["leader"], witnesses[0]["node"], "{partition}");
    }
}

#[test]
fn orders_finish_once_whichever_of_two_sites_is_killed() {
    let webhook = Receiver::start();
    let mut cluster = Cluster::of_two_sites_and_a_witness(webhook.url(), "2s");
    has_witness(&cluster);
    let refused = cluster.run_expecting_exit(2, &["lease", "handover", "default", "--to", "third"], 1);
    assert!(refused.contains("OL-2065"), "{refused}");
    let mut shop = Shop::open(&cluster, (0, 2));
    let standby = Program::start(&mut orders(&cluster, "worker", 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    has_one_owner(&cluster, "west");
    cluster.kill(0);
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    has_one_owner(&cluster, "east");
    cluster.start_again(0);
    // The latest writes are only on the node killed here and in the witness's log.
    cluster.kill(1);
    has_one_owner(&cluster, "west");
    shop.close();
    has_witness(&cluster);
    drop(standby);
}

#[test]
fn permanently_lost_site_is_replaced_although_the_witness_is_full() {
    const SITE: &str = "OUTLAST_LOCATION__SITE";
    let third =
        &[(SITE, "third"), ("OUTLAST_NODE__WITNESS", "true"), ("OUTLAST_NODE__WITNESS_BYTES_MAX", "1MiB")];
    let mut cluster = Cluster::of_each(&[&[(SITE, "west")], &[(SITE, "east")], third]);
    cluster.run_json(0, &["hub", "create", "default", "--partitions", "1"]);
    let input = format!("{:?}", runtime::testing::noise(1, 50_000));
    let starts = |cluster: &Cluster, number: usize| {
        let start = ["instance", "start", "order", "--id", &number.to_string(), "--input", &input];
        // The gateway repeats a refused start until its deadline, which may fall into an attempt.
        until(|| {
            let mut program = cluster.nodes[0].server().outlast(&start);
            match program.ended().code() {
                Some(OUTCOME_UNKNOWN) => Err(program.transcript()),
                _ => Ok(program.succeeded_unless(UNAVAILABLE).is_some()),
            }
        })
    };
    assert!(starts(&cluster, 0));
    cluster.kill(1);
    cluster.poll_json(0, &["partition", "list", "default"], |listed| listed["partitions"][0]["leader"] == 1);
    let refused = (1..40).find(|number| !starts(&cluster, *number)).expect("a witness has its limit");
    assert!(refused > 10, "only {refused} were taken");
    cluster.poll_json(2, &["status"], |status| {
        status["warnings"].as_array().is_some_and(|all| all.iter().any(|it| it["code"] == "OL-4011"))
    });
    // Reads still work.
    cluster.run_json(0, &["instance", "show", "1"]);
    cluster.add_with(&[(SITE, "east")]);
    cluster.does_without("n2", 0);
    // More than the witness could hold without compacting. The rejected start was not applied.
    assert!((refused..50).all(|number| starts(&cluster, number)));
    cluster.kill(0);
    let has_all = |listed: &Value| listed["instances"].as_array().is_some_and(|all| all.len() == 50);
    cluster.poll_json(3, &["instance", "list", "--limit", "100"], has_all);
}

#[test]
fn witness_replaces_a_permanently_lost_node() {
    let mut cluster = Cluster::of_three_with(&[]);
    cluster.is_at_rest();
    cluster.kill(2);
    cluster.run_json(0, &["instance", "start", "order", "--id", "since"]);
    cluster.add_with(&[("OUTLAST_NODE__WITNESS", "true")]);
    cluster.does_without("n3", 0);
    cluster.kill(0);
    cluster.poll_json(1, &["instance", "show", "since"], |shown| shown["id"] == "since");
}
