//! Tests name resolution after the loss of a leader, and then of the catalog's quorum.

use crate::cluster::Cluster;

#[test]
fn a_name_is_resolved_after_its_leader_died_and_without_the_catalog() {
    let mut cluster = Cluster::of_three_with(&[]);
    let resolve = ["partition", "resolve", "default", "order-7"];
    cluster.run_json(0, &["instance", "start", "order", "--id", "order-7"]);
    let partition = cluster.run_json(0, &["instance", "show", "order-7"])["partition"].clone();
    cluster.move_leader(&partition.to_string(), "n3");
    let audited = cluster.run_json(0, &["audit", "list"]);
    let verbs: Vec<_> =
        audited["deeds"].as_array().expect("a list").iter().map(|audit_event| &audit_event["verb"]).collect();
    assert!(verbs.windows(2).any(|pair| pair == ["move-leader", "leader-moved"]), "{verbs:?}");
    let found = cluster.poll_json(0, &resolve, |found| found["partitions"][0]["leader"] == 3);
    assert_eq!(found["partitions"][0]["partition"], partition);

    cluster.kill(2);
    let complaint = [&resolve[..], &["--stale-leader", "n3"]].concat();
    cluster
        .poll_json(0, &complaint, |found| matches!(found["partitions"][0]["leader"].as_u64(), Some(1 | 2)));

    cluster.kill(1);
    let last = cluster.poll_json(0, &complaint, |found| found["partitions"][0]["leader"].is_null());
    assert_eq!(last["partitions"][0]["replicas"], found["partitions"][0]["replicas"]);
    assert_eq!(
        cluster.run_json(0, &resolve)["as_of"],
        last["as_of"],
        "it is no newer than the last catalog contact"
    );
}

#[test]
fn audit_log_shows_names_for_hubs_and_nodes_stored_by_id() {
    let cluster = Cluster::of_three_with(&[]);
    cluster.is_at_rest();
    cluster.run_json(0, &["partition", "rebuild", "default", "0", "--node", "n2", "--yes"]);
    cluster.run_json(0, &["node", "drain", "n3", "--force"]);
    let audited = cluster.run_json(0, &["audit", "list"]);
    let audit_events = audited["deeds"].as_array().expect("a list");
    for (on, name) in [("2/0", "default/0"), ("3", "n3")] {
        assert!(
            audit_events.iter().any(|audit_event| audit_event["on"] == on && audit_event["on_name"] == name),
            "{audited}"
        );
    }
    cluster.run_json(0, &["audit", "verify"]);
}
