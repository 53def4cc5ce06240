//! Tests node and placement routes on a node, and their checks on layouts that are hard to hold still.

use engine::catalog::placement::UnresponsiveNode;
use engine::catalog::{NodeState, NodeView, Refusal, Reply, Survive};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use node::testing::cluster::{Net, three, until};
use node::testing::layout::layout;
use operations::admin::health::{HealthInputs, evaluate_health};
use operations::admin::lookup::find_node;
use operations::admin::{nodes, replicas};
use operations::prediction::tolerance;
use serde_json::{Value, json};

use crate::tests::Api;

async fn submit(api: &Api, method: &str, path: &str) -> (u16, Value) {
    api.call(method, path, Value::Null).await
}

/// Why `n3` cannot be removed.
fn removal_blocker(layout: &Layout, force: bool) -> Option<String> {
    nodes::check_removal_safe(layout, &layout.nodes[2], force).err().map(|why| why.to_string())
}

/// One subject of the health report for a layout.
fn health_of(layout: Layout, subject: &str) -> Value {
    let inputs = HealthInputs {
        layout,
        cached_at: None,
        reports: Some(Vec::new()),
        locks: Vec::new(),
        leases: Vec::new(),
        work: Vec::new(),
        node: NodeId(1),
        node_findings: Vec::new(),
        diagnosis: Vec::new(),
    };
    let health = json!(evaluate_health(inputs, Default::default(), Timestamp::ZERO));
    health["subjects"].as_array().unwrap().iter().find(|it| it["subject"] == subject).unwrap().clone()
}

fn plan_of(layout: &Layout) -> api::ClusterPlan {
    tolerance::plan(layout, &operations::prediction::Facts::default(), None)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_found_by_number_and_by_name() {
    let api = Api::with_three_nodes().await;
    let (status, list) = submit(&api, "GET", "/api/v1/nodes").await;
    assert_eq!((status, list["nodes"].as_array().map(Vec::len)), (200, Some(3)));
    let expected = json!({
        "id": 1, "name": "n1", "state": "active", "witness": false, "address": "127.0.0.1:4003", "fault_domain": "/eu/a",
        "replicas": 3, "incarnation": 1, "site": "west", "joined_at": list["nodes"][0]["joined_at"]
    });
    for node in ["1", "n1"] {
        assert_eq!(submit(&api, "GET", &format!("/api/v1/nodes/{node}")).await, (200, expected.clone()));
    }
    let (status, problem) = submit(&api, "GET", "/api/v1/nodes/n9").await;
    assert_eq!((status, &problem["code"]), (404, &json!("OL-2060")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_quorum_is_unready_and_lists_its_cached_layout() {
    let net = Net::with_leases(std::time::Duration::from_secs(3));
    let mut members = three(&net).await;
    let last = members.remove(0);
    let api = Api::of(&last.node, last.node.time().clock());
    until(async || {
        let list = api.get("/api/v1/nodes").await.json();
        list["nodes"].is_array() && list["heard_at"].is_null()
    })
    .await;
    let orders = last.hub().await.id();
    last.node.catalog().watch().wait_for(|it| it.placements.iter().any(|it| it.hub == orders)).await;
    for member in members {
        member.end(&net).await;
    }
    last.serves(false).await;
    until(async || api.get("/readyz").await.code().as_deref() == Some("OL-4009")).await;
    for (path, items) in [("/api/v1/nodes", "nodes"), ("/api/v1/hubs/orders/partitions", "partitions")] {
        // The node may lead the catalog for a moment longer than its lease lasts.
        until(async || {
            let list = api.get(path).await.json();
            list["heard_at"].is_string() && list[items][0].is_object()
        })
        .await;
    }
    last.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_checks_a_drain_against_its_own_replica_counts() {
    let api = Api::with_three_nodes().await;
    let danger = async |hubs: Value| {
        let body = json!({"specification": {"hubs": hubs, "nodes": {"n3": {"state": "draining"}}}});
        let planned = api.post("/api/v1/cluster/apply", body).await.json();
        let drain = planned["changes"].as_array().and_then(|all| all.last());
        drain.unwrap_or_else(|| panic!("{planned}"))["danger"].to_string()
    };
    assert!(danger(json!({})).await.contains("could not leave n3"));
    assert!(!danger(json!({"orders": {"replicas": 1}})).await.contains("could not leave n3"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_the_catalog_would_refuse_is_not_planned() {
    let api = Api::with_three_nodes().await;
    for (lease, part) in
        [(json!({"grants": [{}]}), "grants"), (json!({"activities": {"": "owner"}}), "activities")]
    {
        let body = json!({"specification": {"hubs": {"orders": {"lease": lease}}}});
        let problem = api.post("/api/v1/cluster/apply", body).await.json();
        assert!(problem["detail"].to_string().contains(&format!("the lease's {part}")), "{problem}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_is_drained_only_if_all_its_replicas_can_move() {
    let api = Api::with_three_nodes().await;
    let (status, problem) = submit(&api, "POST", "/api/v1/nodes/n3/drain").await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2062")));
    assert_eq!(
        nodes::check_drain_safe(&layout(), &layout().nodes[2]).unwrap_err().to_string(),
        "1 replicas could not leave n3, such as partition 0 of hub orders: \
         3 replicas need one node each, but only 2 of 3 nodes are eligible: \"n3\" is draining"
    );
    let (status, node) = submit(&api, "POST", "/api/v1/nodes/n3/drain?force=true").await;
    assert_eq!((status, &node["state"]), (200, &json!("draining")));
    let (status, node) = submit(&api, "POST", "/api/v1/nodes/3/resume").await;
    assert_eq!((status, &node["state"]), (200, &json!("active")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locked_cluster_accepts_a_drain_only_for_a_draining_node() {
    let api = Api::with_three_nodes().await;
    let drain = async |rest: &str| api.plain("POST", &format!("/api/v1/nodes/{rest}")).await.json();
    drain("n2/drain?force=true").await;
    let lock = async |plan: &Value| {
        api.post("/api/v1/cluster/apply", json!({"specification": {"locked": true}, "plan": plan}))
            .await
            .json()
    };
    assert_eq!(lock(&lock(&Value::Null).await["plan"]).await["applied"], true);
    assert_eq!(drain("n2/drain").await["state"], "draining");
    assert_eq!(drain("n3/drain?force=true&dry_run=true").await["code"], "OL-2080");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_holds_replicas_is_not_removed() {
    let api = Api::with_three_nodes().await;
    let (status, problem) = submit(&api, "DELETE", "/api/v1/nodes/n1").await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2061")));
    assert_eq!(problem["detail"], "3 replicas are placed on n1: the catalog, orders/0, orders/1");
    api.place(&[1, 2]).await;
    assert_eq!(submit(&api, "DELETE", "/api/v1/nodes/n3").await.1["code"], "OL-2061", "its queue is unknown");
    // A removal is refused if a leader reports its voters late.
    until(async || submit(&api, "DELETE", "/api/v1/nodes/n3?force=true").await.1["state"] == "removed").await;
}

#[test]
fn node_is_removed_once_no_partition_needs_it_and_its_queued_writes_are_sent() {
    let mut layout = layout();
    layout.placements[1].replicas.truncate(2);
    let needed = "may still have a voter on n3: its leader has not confirmed the removal";
    let (catalog, orders) = ((HubId(0), PartitionId(0)), (HubId(1), PartitionId(0)));
    assert_eq!(
        removal_blocker(&layout, false).unwrap(),
        format!("the catalog {needed}"),
        "no node was reachable"
    );
    layout.voters.extend([(catalog, vec![1]), (orders, vec![1, 2, 3])]);
    assert_eq!(removal_blocker(&layout, true).unwrap(), format!("orders/0 {needed}"));
    layout.voters.insert(orders, vec![1, 2]);
    layout.queued.insert(NodeId(3), 2);
    assert_eq!(removal_blocker(&layout, false).unwrap(), "2 writes are queued on n3 and not sent yet");
    assert_eq!(removal_blocker(&layout, true), None);
    assert_eq!(super::convert::node(&layout.nodes[2], &layout, &Default::default()).queued, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_show_their_desired_placement() {
    let api = Api::with_three_nodes().await;
    let (status, list) = submit(&api, "GET", "/api/v1/hubs/orders/partitions").await;
    assert_eq!((status, list["partitions"].as_array().map(Vec::len)), (200, Some(2)));
    let replicas = json!([{ "replica": 1, "node": 1, "node_name": "n1", "witness": false, "lag": 0 }]);
    let shown = json!({ "partition": 1, "version": 0, "first": [1], "replicas": replicas, "voters": [1], "leader": 1 });
    // Voters that are reported late are omitted.
    until(async || submit(&api, "GET", "/api/v1/hubs/orders/partitions/1").await.1 == shown).await;
    assert_eq!(submit(&api, "GET", "/api/v1/hubs/orders/partitions/2").await.1["code"], "OL-2064");
    assert_eq!(submit(&api, "GET", "/api/v1/hubs/orders/partitions/x").await.1["code"], "OL-2023");
    assert_eq!(submit(&api, "GET", "/api/v1/hubs/bills/partitions").await.1["code"], "OL-2001");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_only_to_an_eligible_node() {
    let api = Api::with_three_nodes().await;
    let path = |partition: u32| format!("/api/v1/hubs/orders/partitions/{partition}/move-leader");
    assert_eq!(submit(&api, "POST", &(path(0) + "?to=n1")).await.0, 200);
    assert_eq!(submit(&api, "POST", &(path(0) + "?to=n9")).await.1["code"], "OL-2060");
    assert_eq!(submit(&api, "POST", &path(0)).await.0, 400);
    for (path, why) in [
        (path(0) + "?to=n2", "n2 is unresponsive"),
        (path(1) + "?to=n2", "n2 has no replica of this partition; its replicas are on: n1"),
    ] {
        let (status, problem) = submit(&api, "POST", &path).await;
        assert_eq!((status, &problem["code"], &problem["detail"]), (409, &json!("OL-2069"), &json!(why)));
    }
    let (mut layout, lease) =
        (layout(), engine::catalog::Lease { owner: "east".to_owned(), ..Default::default() });
    layout.nodes[0].site.clone_from(&lease.owner);
    let why = replicas::cannot_lead(&layout, &layout.placements[1], &layout.nodes[1], &lease);
    assert_eq!(why.unwrap(), r#"n2 is not at the site that owns the task hub, "east""#);
}

#[test]
fn learner_adds_no_fault_tolerance() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    for (voters, losses) in [(vec![1, 2, 3], 2), (vec![1, 3], 1)] {
        layout.voters.insert((HubId(0), PartitionId(0)), voters);
        let catalog = plan_of(&layout).hubs.into_iter().find(|hub| hub.hub.is_none());
        assert_eq!(catalog.map(|it| it.losses), Some(losses));
    }
}

#[test]
fn replica_on_a_full_disk_adds_no_fault_tolerance() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    layout.absent.full.insert(NodeId(3));
    let catalog = plan_of(&layout).hubs.into_iter().find(|hub| hub.hub.is_none());
    assert_eq!(catalog.map(|it| it.losses), Some(1));
}

#[test]
fn losing_the_seed_node_quorum_is_fatal_regardless_of_voters() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    layout.placements.truncate(1);
    layout.voters.insert((HubId(0), PartitionId(0)), vec![1]);
    layout
        .absent
        .nodes
        .insert(NodeId(3), UnresponsiveNode { since: std::time::Duration::ZERO, replaced_at: None });
    let stops: Vec<usize> = plan_of(&layout).levels[0].domains.iter().map(|it| it.stops).collect();
    assert_eq!(stops, [1, 1, 0]);
}

#[test]
fn no_fault_tolerance_is_claimed_while_voters_are_changing_or_unknown() {
    let catalog = (HubId(0), PartitionId(0));
    for (voters, is_joint, losses) in [
        (Some(vec![1, 2, 3]), false, 2),
        (None, false, 1),
        (Some(vec![1, 2, 3]), true, 1),
        (Some(vec![1, 2, 3, 4]), false, 1),
    ] {
        let mut layout = layout();
        layout.placements[0].replicas = layout.placements[1].replicas.clone();
        layout.voters.extend(voters.map(|voters| (catalog, voters)));
        layout.joint.extend(is_joint.then(|| (catalog, vec![vec![1, 2, 3], vec![1, 2]])));
        let plan = plan_of(&layout);
        assert_eq!(plan.hubs.iter().find(|hub| hub.hub.is_none()).map(|it| it.losses), Some(losses));
        assert_eq!(plan.warnings.iter().any(|it| it.starts_with("the catalog: voters")), losses == 1);
    }
}

/// A layout with only partition 0 of `orders`, its replicas 1 to 3 on nodes 1 to 3, and the given voter sets.
fn with_voters(sets: &[Vec<u64>], silent: Option<u64>) -> Layout {
    let (mut layout, group) = (layout(), (HubId(1), PartitionId(0)));
    layout.placements.retain(|it| (it.hub, it.partition) == group);
    layout.leaders.insert(group, NodeId(2));
    let mut voters: Vec<u64> = sets.concat();
    voters.sort_unstable();
    voters.dedup();
    layout.voters.insert(group, voters);
    if sets.len() > 1 {
        layout.joint.insert(group, sets.to_vec());
    }
    if let Some(node) = silent {
        let absence = UnresponsiveNode { since: std::time::Duration::ZERO, replaced_at: None };
        layout.absent.nodes.insert(NodeId(node), absence);
    }
    layout
}

#[test]
fn domain_loss_is_tolerated_only_if_each_voter_set_keeps_a_quorum() {
    // Replica 4 is no longer in the placement.
    let cases: [(Vec<Vec<u64>>, [usize; 3]); 5] = [
        (vec![vec![1, 2, 3]], [0, 0, 0]),
        (vec![vec![1, 2, 3], vec![1]], [1, 0, 0]),
        (vec![vec![1, 2, 3, 4]], [1, 1, 1]),
        (vec![vec![1, 2, 3, 4], vec![1, 2, 4]], [1, 1, 1]),
        (vec![vec![1, 4], vec![4]], [1, 1, 1]),
    ];
    for (sets, stops) in cases {
        let plan = plan_of(&with_voters(&sets, None));
        let nodes = &plan.levels[0];
        let found: Vec<usize> = nodes.domains.iter().map(|it| it.stops).collect();
        assert_eq!(found, stops, "{sets:?}");
        assert_eq!(nodes.pairs_survived, 0, "{sets:?}");
        assert_eq!(nodes.domains[0].replicas, 1, "{sets:?}");
    }
    assert_eq!(plan_of(&with_voters(&[vec![1, 2, 3], vec![1]], Some(1))).hubs[0].losses, 0);
}

/// The texts of the health findings for a subject.
fn found_of(layout: Layout, subject: &str) -> Vec<String> {
    let subject = health_of(layout, subject);
    let findings = subject["findings"].as_array().expect("findings");
    findings.iter().map(|it| it["description"].as_str().expect("a text").to_owned()).collect()
}

#[test]
fn health_distinguishes_a_failed_wal_from_an_unreachable_node() {
    let mut layout = with_voters(&[vec![1, 2, 3]], Some(3));
    assert_eq!(found_of(layout.clone(), "node/n3"), ["unreachable from all other nodes"]);
    layout.absent.failed.insert(NodeId(3));
    assert_eq!(found_of(layout, "node/n3"), ["its WAL has failed (OL-S001) or stalled (OL-S016)"]);
}

#[test]
fn replica_move_is_healthy_while_the_old_replica_is_a_reachable_voter() {
    for (voters, silent, is_healthy) in
        [(vec![1, 2, 4], None, true), (vec![1, 2, 4], Some(4), false), (vec![1, 2], None, false)]
    {
        // Replica 3 is replacing replica 4, which is on a fourth node.
        let mut layout = with_voters(&[voters], silent);
        layout.nodes = with_spare_node().nodes;
        layout.hubs[0].survive = Survive::Host;
        layout.placements[0].left = vec![NodeId(4)];
        let found = found_of(layout, "hub/orders/0");
        assert_eq!(found.is_empty(), is_healthy, "{found:?}");
    }
}

#[test]
fn health_reports_a_voter_set_without_a_quorum() {
    let cases = [
        (vec![vec![1, 2, 3]], 1, None),
        (vec![vec![1, 2, 3], vec![1]], 3, None),
        (vec![vec![1, 2, 3], vec![1]], 1, Some("error")),
        (vec![vec![1, 2, 3, 4]], 1, Some("warning")),
    ];
    for (sets, silent, health) in cases {
        let partition = health_of(with_voters(&sets, Some(silent)), "hub/orders/0");
        let findings = partition["findings"].as_array().expect("findings");
        let of_voters = findings.iter().find(|it| it["property"] == "voters");
        assert_eq!(of_voters.and_then(|it| it["health"].as_str()), health, "{partition}");
    }
}

#[test]
fn plan_reports_tolerated_losses_and_the_remaining_margin() {
    let plan = json!(plan_of(&layout()));
    let levels: Vec<(&str, u64, u64)> = plan["levels"]
        .as_array()
        .expect("levels")
        .iter()
        .map(|level| {
            let number = |name: &str| level[name].as_u64().expect("a number");
            (level["level"].as_str().expect("a name"), number("survived"), number("pairs_survived"))
        })
        .collect();
    // Node 1 has the catalog and partition 1; zone b has two of three replicas of partition 0.
    assert_eq!(levels, [("node", 2, 0), ("zone", 0, 0), ("region", 0, 0)]);
    assert_eq!(plan["levels"][0]["fatal_pairs"], json!([["n2", "n3"]]));
    assert_eq!(
        plan["levels"][0]["domains"][0]["impact"],
        json!({ "nodes": [1], "stops_cluster": true, "stopped_hubs": ["orders"], "destroyed_hubs": ["orders"], "hubs": [] })
    );
    assert_eq!(
        plan["hubs"],
        json!([
            { "replicas": 1, "losses": 1, "uncertain": true },
            { "hub": "orders", "survive": "zone", "replicas": 1, "losses": 1, "uncertain": true }
        ])
    );
    let moves: Vec<&Value> = plan["moves"].as_array().expect("moves").iter().map(|it| &it["why"]).collect();
    assert_eq!(moves, ["missing", "missing"]);
    assert_eq!(
        plan["warnings"],
        json!([
            "the catalog: voters are changing or unknown, so fault tolerance may be lower than shown",
            "hub orders: voters are changing or unknown, so fault tolerance may be lower than shown",
            "hub orders: 1 replicas, below the target of 3",
            "hub orders: losing the zone /eu/a would lose 1 of 1 replicas, leaving no quorum",
            "hub orders: losing the zone /eu/b would lose 2 of 3 replicas, leaving no quorum"
        ])
    );
}

#[test]
fn text_matching_one_nodes_number_and_anothers_name_is_rejected() {
    let mut layout = layout();
    layout.nodes[2].name = "2".to_owned();
    let found = |text| find_node(&layout, text).ok().map(|node| node.id.0);
    assert_eq!(["2", "02", "03", "n2"].map(found), [None, Some(2), Some(3), Some(2)]);
}

#[test]
fn node_with_unknown_queued_writes_is_removed_only_by_force() {
    let mut layout = layout();
    layout.placements[1].replicas.truncate(2);
    layout.voters.extend([((HubId(0), PartitionId(0)), vec![1]), ((HubId(1), PartitionId(0)), vec![1, 2])]);
    let unknown = "n3 has not reported whether it has queued writes";
    assert_eq!(removal_blocker(&layout, false).unwrap(), unknown, "it was never reachable");
    layout.queued.insert(NodeId(3), 0);
    assert_eq!(removal_blocker(&layout, false), None);
    layout
        .absent
        .nodes
        .insert(NodeId(3), UnresponsiveNode { since: std::time::Duration::ZERO, replaced_at: None });
    assert_eq!(removal_blocker(&layout, false).unwrap(), unknown, "it is no longer reachable");
    assert_eq!(removal_blocker(&layout, true), None);
}

#[test]
fn partition_with_unknown_voters_is_not_healthy() {
    let group = (HubId(1), PartitionId(0));
    for (voters, health) in [(Some(vec![1, 2, 3]), "ok"), (None, "warning")] {
        let mut layout = layout();
        layout.hubs[0].survive = Survive::Host;
        layout.leaders.insert(group, NodeId(1));
        layout.voters.extend(voters.map(|voters| (group, voters)));
        let partition = health_of(layout, "hub/orders/0");
        assert_eq!(partition["health"], health, "{partition}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_is_not_applied_on_an_outdated_check() {
    let api = Api::with_three_nodes().await;
    api.place(&[1]).await;
    let checked = api.node.layouts().read().await.unwrap().cluster_settings.version;
    assert_eq!(submit(&api, "POST", "/api/v1/nodes/n2/drain").await.1["state"], "draining");
    let late = super::routes::set(&api.app, NodeId(3), NodeState::Draining, Some(checked)).await;
    assert_eq!(late.unwrap(), Reply::Refused(Refusal::PlanOutdated));
}

/// Adds a fourth node in a third zone. Partition 0 of `orders` has no change in progress.
fn with_spare_node() -> Layout {
    let mut layout = layout();
    let (name, fault_domain) = ("n4".to_owned(), "/eu/c".to_owned());
    let spare = NodeView { id: NodeId(4), name, fault_domain, ..layout.nodes[0].clone() };
    layout.nodes.push(spare);
    layout.voters.insert((HubId(1), PartitionId(0)), vec![1, 2, 3]);
    layout
}

fn add_spare(layout: &Layout, instead_of: Option<&str>) -> Result<(), String> {
    replicas::plan_add(layout, "orders", 0, "n4", instead_of).map(drop).map_err(|why| why.to_string())
}

#[test]
fn manual_placement_rejects_a_second_witness() {
    let mut layout = with_spare_node();
    layout.nodes[2..].iter_mut().for_each(|node| node.witness = true);
    assert!(add_spare(&layout, Some("n2")).unwrap_err().contains("n4 is a witness"));
    assert_eq!(add_spare(&layout, Some("n3")), Ok(()));
}

#[test]
fn manual_placement_rejects_a_node_with_a_full_disk() {
    for (node, is_ok) in [(4, false), (2, true)] {
        let mut layout = with_spare_node();
        layout.absent.full.insert(NodeId(node));
        assert_eq!(add_spare(&layout, Some("n2")).is_ok(), is_ok, "{node}");
    }
}

#[test]
fn replica_is_rejected_only_if_it_worsens_the_placement() {
    // Two of three are in zone b, and five are wanted.
    for (zone, instead, is_ok) in
        [("/eu/c", None, true), ("/eu/a", None, false), ("/eu/b", Some("n1"), false)]
    {
        let mut layout = with_spare_node();
        layout.hubs[0].replicas_target = 5;
        layout.nodes[3].fault_domain = zone.to_owned();
        assert_eq!(add_spare(&layout, instead).is_ok(), is_ok, "{zone}");
    }
}
