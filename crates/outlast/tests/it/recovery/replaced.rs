//! A hub that was replaced without a quorum stays frozen after its recovery.

use super::online::{SETTINGS, holders, instances, run, says};
use crate::backup::file_url;
use crate::cluster::Cluster;
use crate::scratch::Scratch;

#[test]
fn a_replaced_hub_stays_frozen_after_its_recovery() {
    let (mut cluster, scratch) = (Cluster::of_each(&[SETTINGS; 3]), Scratch::new());
    cluster.run_json(0, &["hub", "create", "orders", "--partitions", "1", "--replicas", "1"]);
    let lost = holders(&cluster, "orders")[0][0];
    let server = cluster.nodes[lost].server();
    run(server, "--hub orders instance start unhandled --id first");
    run(server, &format!("backup enable orders --to {}", file_url(&scratch.join("store"))));
    run(server, "backup create orders");
    cluster.kill(lost);

    let server = cluster.nodes[(lost + 1) % 3].server();
    says(server, "partition recover orders 0 --dry-run", "Plan ");
    let receipt = run(server, "hub restore orders --replace --no-preview --yes");
    let old = receipt["restores"][0]["replaced"].as_str().unwrap();
    run(server, "hub thaw orders --yes");
    run(server, &format!("hub undelete {old}"));
    says(server, &format!("partition recover {old} 0 --yes"), "recovery decide");
    assert_eq!(run(server, &format!("recovery decide {old} keep --yes"))["stage"], "done");
    assert!(instances(server, old).contains_key("first"));
    says(server, &format!("--hub {old} instance start unhandled"), "OL-6001");
    run(server, &format!("hub thaw {old} --yes"));
    run(server, &format!("--hub {old} instance start unhandled"));
}
