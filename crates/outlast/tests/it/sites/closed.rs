//! A site is closed permanently: its last node is removed, although its process may keep running.
//!
//! `drained` and `outages` cover sites that return.

use crate::cluster::Cluster;

const SITE: &str = "OUTLAST_LOCATION__SITE";
/// The CLI's exit code when the server is unavailable.
const UNAVAILABLE: i32 = 6;

#[test]
fn the_last_node_of_a_site_is_removed_and_nothing_waits_for_it() {
    let cluster =
        Cluster::of_each(&[&[(SITE, "east")], &[(SITE, "west")], &[(SITE, "north")], &[(SITE, "west")]]);
    cluster.is_at_rest();
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let run_json = |line| cluster.run_json(0, &words(line));
    run_json("hub create default --partitions 1");
    cluster.poll_json(2, &words("instance list"), |_| true);
    run_json("lease prefer default north");
    run_json("lease grant default --site north");
    run_json("node drain n3 --force");
    assert_eq!(run_json("node decommission n3 --yes")["state"], "removed");

    let removed = cluster.nodes[2].server();
    crate::until::until_it_is(|| removed.status().to_string(), |output| output.contains("OL-5017"));
    let output =
        cluster.run_expecting_exit(2, &words("instance start order --queue-when-unreachable"), UNAVAILABLE);
    assert!(output.contains("OL-5017"), "{output}");
    assert_eq!(cluster.run_json(2, &words("node queued list"))["queued"], serde_json::json!([]));

    assert!(run_json("lease pause-failover default --for 1h")["failover_paused_until"].is_string());
    assert_eq!(run_json("lease prefer default west")["preferred"], "west");
    run_json("lease revoke default --site north");
    let output = cluster.run_expecting_exit(0, &words("lease prefer default north"), 2);
    assert!(output.contains(r#"is at site "north"; known sites: "east", "west""#), "{output}");
}
