//! Backup and restore on three nodes, while nodes are killed.

use super::*;
use crate::cluster::Cluster;

#[test]
fn a_new_leader_continues_the_archive_and_a_restored_hub_survives_its_founder() {
    let (mut cluster, store) = (Cluster::of_three_with(FREQUENT), Scratch::new());
    let url = file_url(&store.join("store"));
    cluster.move_leaders("n1");
    run(cluster.nodes[1].server(), &format!("backup enable default --to {url}"));
    create(cluster.nodes[1].server(), "default");
    let mut orders = Orders::place(cluster.nodes[1].server(), "default");
    orders.advance(6);
    cluster.kill(0);
    let acknowledged = orders.advance(6);
    let at = create(cluster.nodes[2].server(), "default");
    let later = orders.advance(4);
    drop(orders);
    cluster.start_again(0);
    assert_eq!(run(cluster.nodes[2].server(), "backup list default")["archives"][0]["gaps"], json!([]));

    start(cluster.nodes[1].server(), "default", "discarded");
    run(cluster.nodes[2].server(), &format!("hub restore default --at {at} --replace --yes"));
    assert!(!instances(cluster.nodes[1].server(), "default").contains(&"discarded".to_owned()));
    run(cluster.nodes[1].server(), "hub thaw default --yes");
    cluster.has_leaders();
    cluster.kill(2);
    let finished = Orders::finish(cluster.nodes[1].server(), "default", acknowledged);
    assert!(finished < later);
    create(cluster.nodes[1].server(), "default");

    drop(cluster);
    let alone = Server::start_with(&store.join("alone"), FREQUENT);
    run(&alone, &format!("cluster restore --from {url} --skip attic --yes"));
    run(&alone, "hub thaw default --yes");
    assert_eq!(Orders::finish(&alone, "default", acknowledged), finished);
}

#[test]
fn another_node_finishes_the_restore_of_a_lost_founder() {
    let BackedUp { server, store, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    server.kill();
    let mut cluster = Cluster::of_three_with(FREQUENT);
    let page = &objects(&store, "pages")[0];
    let unblock = block_reads(page);
    let command = format!("hub restore orders --from {} --as orders --no-preview --yes", file_url(&store));
    let waiting = cluster.nodes[2].server().outlast(&words(&command));
    cluster.poll_json(0, &words("backup restores"), |listed| listed["restores"][0].is_object());
    drop(waiting);
    cluster.kill(2);
    unblock();
    cluster.poll_json(0, &words("backup restores"), |listed| listed["restores"][0]["state"] == "done");
    assert_eq!(instances(cluster.nodes[0].server(), "orders"), ["first"]);
}

#[test]
fn a_new_replica_leaves_no_gap_in_the_backup_of_an_idle_hub() {
    let (cluster, store) = (Cluster::of_three_with(FREQUENT), Scratch::new());
    let server = cluster.nodes[0].server();
    cluster.is_at_rest();
    cluster.move_leader("0", "n1");
    run(server, &format!("backup enable default --to {}", file_url(&store.join("store"))));
    let before = run(server, "backup create default")["indexes"][0].as_u64().unwrap();
    run(server, "partition rebuild default 0 --node n2 --yes");
    server.poll_json(&words("backup verify default"), |it| it["indexes"][0].as_u64() > Some(before));
    cluster.has_leaders();
    cluster.move_leader("0", "n2");
    create(server, "default");
    assert_eq!(run(server, "backup list default")["archives"][0]["gaps"], json!([]));
}
