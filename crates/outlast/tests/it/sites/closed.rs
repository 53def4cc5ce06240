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
    let ask = |line| cluster.ask(0, &words(line));
    ask("hub create default --partitions 1");
    cluster.ask_until(2, &words("instance list"), |_| true);
    ask("lease prefer default north");
    ask("lease grant default --site north");
    ask("node drain n3 --force");
    assert_eq!(ask("node decommission n3 --yes")["state"], "removed");

    let removed = cluster.nodes[2].server();
    crate::until::until_it_is(|| removed.status().to_string(), |output| output.contains("OL-5017"));
    let output =
        cluster.ask_expecting_exit(2, &words("instance start order --queue-when-unreachable"), UNAVAILABLE);
    assert!(output.contains("OL-5017"), "{output}");
    assert_eq!(cluster.ask(2, &words("node queued list"))["queued"], serde_json::json!([]));

    assert!(ask("lease pause-failover default --for 1h")["failover_paused_until"].is_string());
    assert_eq!(ask("lease prefer default west")["preferred"], "west");
    ask("lease revoke default --site north");
    let output = cluster.ask_expecting_exit(0, &words("lease prefer default north"), 2);
    assert!(output.contains(r#"is at site "north"; known sites: "east", "west""#), "{output}");
}
