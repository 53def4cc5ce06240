//! Tests fault domain constraints, replica counts and node capacity.

use serde_json::Value;

use crate::cluster::{Cluster, ORDERS, Shop};
use crate::scratch::Scratch;
use crate::until::until_it_is;

const DOMAIN: &str = "OUTLAST_LOCATION__FAULT_DOMAIN";

/// Waits until each partition has exactly these voters and this leader.
fn is_on<const N: usize>(cluster: &Cluster, nodes: [u64; N], leader: u64) {
    let is_placed = |partition: &Value| {
        let (Some(replicas), Some(voters)) =
            (partition["replicas"].as_array(), partition["voters"].as_array())
        else {
            return false;
        };
        let votes_on =
            |node: &u64| replicas.iter().any(|it| it["node"] == *node && voters.contains(&it["replica"]));
        voters.len() == nodes.len() && nodes.iter().all(votes_on) && partition["leader"] == leader
    };
    cluster.poll_json(0, &["partition", "list", "default"], |listed| {
        listed["partitions"].as_array().is_some_and(|all| all.iter().all(is_placed))
    });
}

#[test]
fn a_hub_follows_its_placement_policy_while_orders_finish_once() {
    let cluster = Cluster::of_each(&[
        &[(DOMAIN, "/eu/a"), ("OUTLAST_LOCATION__LABELS", "disk=nvme")],
        &[(DOMAIN, "/eu/b")],
        &[(DOMAIN, "/eu/c")],
        &[(DOMAIN, "/us/a")],
    ]);
    cluster.is_at_rest();
    let run_json = |line: &str| cluster.run_json(0, &line.split(' ').collect::<Vec<_>>());
    let is_refused = |line: &str, why: &str| {
        let output = cluster.run_expecting_exit(0, &line.split(' ').collect::<Vec<_>>(), 1);
        assert!(output.contains(why), "{output}");
    };
    assert_eq!(run_json("node show n1")["labels"]["disk"], "nvme");
    is_refused("hub create default --invalid-domain /usa", "no node is in /usa");
    is_refused("hub create default --required-domain /us", r#""n1" is outside the required domains"#);
    is_refused("hub create default --replicas 5 --replicas-min 5", "cannot be placed");
    let output = cluster.run_expecting_exit(0, &["hub", "create", "default", "--replicas-min", "4"], 2);
    assert!(output.contains("must be 1 to its 3 replicas"), "{output}");
    run_json("hub create default --partitions 2 --required-domain /eu --preferred-leader-domain /eu/b");
    is_on(&cluster, [1, 2, 3], 2);
    // Until the leader has reported its voters, the command fails for another reason.
    let add = ["partition", "add-replica", "default", "0", "--node", "n4", "--instead-of", "n3"];
    until_it_is(
        || cluster.run_expecting_exit(0, &add, 1),
        |output| output.contains("n4 is outside the required"),
    );

    let mut shop = Shop::open(&cluster, (0, 0));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    let elsewhere = "hub place default --invalid-domain /eu/b --preferred-leader-domain /us";
    run_json("node capacity n4 --replicas 0");
    is_refused(elsewhere, r#""n2" is in an invalid domain, "n4" is full"#);
    run_json("node capacity n4 --unlimited");
    run_json(elsewhere);
    is_on(&cluster, [1, 3, 4], 4);
    shop.close();
}

#[test]
fn replica_count_grows_and_shrinks_while_orders_finish_once() {
    let cluster = Cluster::of_each(&[&[(DOMAIN, "/eu/a")], &[(DOMAIN, "/eu/b")], &[(DOMAIN, "/eu/c")]]);
    cluster.is_at_rest();
    let run_json = |line: &str| cluster.run_json(0, &line.split(' ').collect::<Vec<_>>());
    let why_not =
        |line: &str, exit| cluster.run_expecting_exit(0, &line.split(' ').collect::<Vec<_>>(), exit);
    run_json("hub create default --partitions 2 --replicas 1 --preferred-leader-domain /eu/b");
    let mut shop = Shop::open(&cluster, (0, 0));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    // Two concurrent changes must not undo each other.
    let begin = |change: [&str; 2]| {
        cluster.nodes[0]
            .server()
            .outlast(&[&["hub", "replicate", "default", "--force"], &change[..]].concat())
    };
    for change in [["--replicas", "3"], ["--survive", "zone"]].map(begin) {
        change.succeeded();
    }
    let grown = run_json("hub show default");
    assert!(grown["replicas"] == 3 && grown["survive"] == "zone", "{grown}");
    is_on(&cluster, [1, 2, 3], 2);

    assert!(why_not("hub replicate default --replicas 1", 1).contains("would tolerate fewer failures"));
    assert!(why_not("hub replicate default --survive region", 1).contains("/eu would lose 3 of 3"));
    assert!(why_not("hub replicate default --replicas 5 --replicas-min 4", 1).contains("4 replicas need"));
    assert!(why_not("hub replicate default --replicas-min 4", 2).contains("1 to its 3 replicas"));

    let scratch = Scratch::new();
    let file = scratch.join("cluster.toml");
    std::fs::write(&file, "[hubs.default]\nreplicas = 1\n").expect("it is written");
    let plan = || {
        cluster.run_json(0, &["cluster", "apply", file.to_str().expect("a UTF-8 path")])["changes"].clone()
    };
    let changes = plan();
    assert!(changes[0]["verb"] == "set-replication" && changes[0]["danger"].is_string(), "{changes}");
    run_json("hub replicate default --replicas 1 --force");
    is_on(&cluster, [2], 2);
    assert_eq!(plan().as_array().map(Vec::len), Some(0));
    std::fs::write(&file, "[hubs.new]\npartitions = 1\nreplicas = 9\nmode = 'speculative'\n")
        .expect("it is written");
    let whole = "1 partitions, speculative, replicas=9 replicas_min=2 survive=host (target not met yet: only 3 eligible nodes)";
    assert_eq!(plan()[0]["detail"], whole);
    std::fs::write(&file, "[hubs.new]\nmode = 'quick'\n").expect("it is written");
    assert!(why_not(&format!("cluster apply {}", file.display()), 2).contains("line 2"));
    // Replicas of the catalog and of another hub.
    let has = run_json("node show n3")["replicas"].as_u64().expect("a count");
    for (beside, shortfall) in [
        (format!("nodes.n3.capacity.replicas = {}", has + 2), None),
        (format!("nodes.n3.capacity.replicas = {}", has + 1), Some("partition 1 has only 2 eligible nodes")),
        ("nodes.n3.state = 'draining'".to_owned(), Some("partition 0 has only 2 eligible nodes")),
    ] {
        std::fs::write(&file, format!("hubs.default.replicas = 3\n{beside}\n")).expect("it is written");
        let changes = plan();
        let detail = changes[0]["detail"].as_str().expect("a text");
        assert_eq!(detail.split("target not met yet: ").nth(1), shortfall, "{beside}: {detail}");
    }
    shop.close();
}

#[test]
fn plan_creates_hubs_within_the_capacity_left_by_its_other_changes() {
    let (cluster, scratch) = (Cluster::of_three_with(&[]), Scratch::new());
    let file = scratch.join("cluster.toml");
    let apply = ["cluster", "apply", file.to_str().expect("a UTF-8 path")];
    let wanted = |replicas: u32| {
        let hubs = "[hubs.a]\npartitions = 4\nreplicas_min = 3\n[hubs.b]\npartitions = 4\nreplicas_min = 3\n";
        let text = format!("{hubs}[nodes.n3]\ncapacity = {{ replicas = {replicas} }}\n");
        std::fs::write(&file, text).expect("it is written");
    };
    let listed = cluster.poll_json(0, &["node", "show", "n3"], |node| node["replicas"] != 0);
    let has = u32::try_from(listed["replicas"].as_u64().expect("a count")).expect("a few");
    wanted(has + 7);
    let output = cluster.run_expecting_exit(0, &apply, 1);
    assert!(output.contains(r#""n3" is full"#), "{output}");
    wanted(has + 8);
    assert_eq!(cluster.run_json(0, &apply)["changes"].as_array().map(Vec::len), Some(3));
}
