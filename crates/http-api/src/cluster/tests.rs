//! Tests node and placement routes against a fake three-node cluster.

use axum::body::Body;
use engine::catalog::placement::Absence;
use engine::catalog::{ClusterSettings, Command, NodeState, NodeView, Refusal, Reply, Survive};
use engine::id::{HubId, NodeId, PartitionId};
use node::layout::Layout;
use node::testing::layout::layout;
use operations::admin::lookup::find_node;
use operations::admin::tolerance;
use serde_json::{Value, json};

use crate::tests::{Api, Fake, request};

/// A catalog version that the fake always rejects as outdated.
const OUTDATED: u64 = 7;

/// Models the catalog's reply.
pub(crate) fn changed(layout: &Layout, command: &Command) -> Reply {
    let Command::Audited(audited) = command else { panic!("{command:?} comes without a name") };
    let (id, state) = match audited.command.as_ref().expect("it is a command") {
        Command::SetNodeState(set) if set.version == Some(OUTDATED) => {
            return Reply::Refused(Refusal::PlanOutdated);
        }
        Command::SetNodeState(set) => (set.node, set.state()),
        Command::RemoveNode(remove) => (remove.node, NodeState::Removed),
        other => panic!("{other:?} is no change of a node"),
    };
    let found = layout.nodes.iter().find(|node| node.id.0 == id);
    found
        .map_or(Reply::Refused(Refusal::NodeNotFound), |node| Reply::Node(NodeView { state, ..node.clone() }))
}

async fn ask(method: &str, path: &str) -> (u16, Value) {
    let request = request(method, path).body(Body::empty()).expect("a request");
    let reached = Api::new(Fake::default()).send(request).await;
    (reached.status.as_u16(), reached.json())
}

#[tokio::test]
async fn nodes_are_found_by_number_and_by_name() {
    let (status, list) = ask("GET", "/api/v1/nodes").await;
    assert_eq!((status, list["nodes"].as_array().map(Vec::len)), (200, Some(3)));
    let expected = json!({
        "id": 1, "name": "n1", "state": "active", "witness": false, "address": "10.0.0.1:4003", "fault_domain": "/eu/a",
        "replicas": 3, "incarnation": 1, "joined_at": "1970-01-01T00:00:00.000000Z"
    });
    for node in ["1", "n1"] {
        assert_eq!(ask("GET", &format!("/api/v1/nodes/{node}")).await, (200, expected.clone()));
    }
    let (status, problem) = ask("GET", "/api/v1/nodes/n9").await;
    assert_eq!((status, &problem["code"]), (404, &json!("OL-2060")));
}

#[tokio::test]
async fn cached_layout_is_listed_with_its_time_when_the_catalog_is_unavailable() {
    for (path, items) in [("/api/v1/nodes", "nodes"), ("/api/v1/hubs/orders/partitions", "partitions")] {
        let request = request("GET", path).body(Body::empty()).expect("a request");
        let told = Api::new(Fake::without("seeds")).send(request).await.json();
        assert_eq!(told["heard_at"], "1970-01-01T00:00:01.000Z", "{told}");
        assert!(told[items].as_array().is_some_and(|items| !items.is_empty()), "{told}");
        assert_eq!(ask("GET", path).await.1["heard_at"], Value::Null);
    }
}

#[tokio::test]
async fn plan_checks_a_drain_against_its_own_replica_counts() {
    let danger = async |hubs: Value| {
        let body = json!({"specification": {"hubs": hubs, "nodes": {"n3": {"state": "draining"}}}});
        let request = request("POST", "/api/v1/cluster/apply").header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).expect("a request");
        let planned = Api::new(Fake::default()).send(request).await.json();
        let drain = planned["changes"].as_array().and_then(|all| all.last());
        drain.unwrap_or_else(|| panic!("{planned}"))["danger"].to_string()
    };
    assert!(danger(json!({})).await.contains("could not leave n3"));
    assert!(!danger(json!({"orders": {"replicas": 1}})).await.contains("could not leave n3"));
}

#[tokio::test]
async fn a_lease_that_the_catalog_would_refuse_is_not_planned() {
    for (lease, part) in
        [(json!({"grants": [{}]}), "grants"), (json!({"activities": {"": "owner"}}), "activities")]
    {
        let body = json!({"specification": {"hubs": {"orders": {"lease": lease}}}});
        let request = request("POST", "/api/v1/cluster/apply").header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).expect("a request");
        let problem = Api::new(Fake::default()).send(request).await.json();
        assert!(problem["detail"].to_string().contains(&format!("lease.{part}")), "{problem}");
    }
}

#[tokio::test]
async fn node_is_drained_only_if_all_its_replicas_can_move() {
    let (status, problem) = ask("POST", "/api/v1/nodes/n3/drain").await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2062")));
    assert_eq!(
        problem["detail"],
        "1 replicas could not leave n3, such as partition 0 of hub orders: \
         3 replicas need one node each, but only 2 of 3 nodes are eligible: \"n3\" is draining"
    );
    let (status, node) = ask("POST", "/api/v1/nodes/n3/drain?force=true").await;
    assert_eq!((status, &node["state"]), (200, &json!("draining")));
    let (status, node) = ask("POST", "/api/v1/nodes/3/resume").await;
    assert_eq!((status, &node["state"]), (200, &json!("active")));
}

#[tokio::test]
async fn locked_cluster_accepts_a_drain_only_for_a_node_that_a_plan_drained() {
    let mut fake = Fake::default();
    fake.layout.cluster_settings.lock = engine::catalog::Lock::Locked.into();
    fake.layout.nodes[1].state = NodeState::Draining;
    let api = Api::new(fake);
    let drain = async |rest: &str| {
        let request = request("POST", &format!("/api/v1/nodes/{rest}")).body(Body::empty());
        api.send(request.expect("a request")).await.json()
    };
    assert_eq!(drain("n2/drain").await["state"], "draining");
    assert_eq!(drain("n3/drain?force=true&dry_run=true").await["code"], "OL-2080");
}

#[tokio::test]
async fn a_node_that_holds_replicas_is_not_removed() {
    let (status, problem) = ask("DELETE", "/api/v1/nodes/n1").await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2061")));
    assert_eq!(problem["detail"], "3 replicas are placed on n1: the catalog, orders/0, orders/1");
}

#[tokio::test]
async fn node_is_removed_once_no_partition_needs_it_and_its_queued_writes_are_sent() {
    let mut layout = layout();
    layout.placements[1].replicas.truncate(2);
    let remove = async |layout: &Layout, query: &str| {
        let mut fake = Fake::default();
        fake.layout = layout.clone();
        let request = request("DELETE", &format!("/api/v1/nodes/n3{query}")).body(Body::empty());
        let reached = Api::new(fake).send(request.expect("a request")).await;
        (reached.status.as_u16(), reached.json())
    };
    let needed = "may still have a voter on n3: its leader has not confirmed the removal";
    let (catalog, orders) = ((HubId(0), PartitionId(0)), (HubId(1), PartitionId(0)));
    assert_eq!(
        remove(&layout, "").await.1["detail"],
        format!("the catalog {needed}"),
        "nobody could be asked"
    );
    layout.voters.extend([(catalog, vec![1]), (orders, vec![1, 2, 3])]);
    assert_eq!(remove(&layout, "?force=true").await.1["detail"], format!("orders/0 {needed}"));
    layout.voters.insert(orders, vec![1, 2]);
    layout.queued.insert(NodeId(3), 2);
    let (status, problem) = remove(&layout, "").await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2061")));
    assert_eq!(problem["detail"], "2 writes are queued on n3 and not sent yet");
    let (status, removed) = remove(&layout, "?force=true").await;
    assert_eq!((status, &removed["state"], &removed["queued"]), (200, &json!("removed"), &json!(2)));
}

#[tokio::test]
async fn partitions_show_their_desired_placement() {
    let (status, list) = ask("GET", "/api/v1/hubs/orders/partitions").await;
    assert_eq!((status, list["partitions"].as_array().map(Vec::len)), (200, Some(2)));
    let (_, one) = ask("GET", "/api/v1/hubs/orders/partitions/1").await;
    let replicas = json!([{ "replica": 1, "node": 1, "node_name": "n1", "witness": false, "lag": 0 }]);
    let shown = json!({ "partition": 1, "version": 0, "first": [1], "replicas": replicas, "voters": [1], "leader": 1 });
    assert_eq!(one, shown);
    assert_eq!(ask("GET", "/api/v1/hubs/orders/partitions/2").await.1["code"], "OL-2064");
    assert_eq!(ask("GET", "/api/v1/hubs/orders/partitions/x").await.1["code"], "OL-2023");
    assert_eq!(ask("GET", "/api/v1/hubs/bills/partitions").await.1["code"], "OL-2001");
}

#[tokio::test]
async fn leadership_moves_only_to_an_eligible_node() {
    let path = |partition: u32| format!("/api/v1/hubs/orders/partitions/{partition}/move-leader");
    assert_eq!(ask("POST", &(path(0) + "?to=n1")).await.0, 200);
    assert_eq!(ask("POST", &(path(0) + "?to=n9")).await.1["code"], "OL-2060");
    assert_eq!(ask("POST", &path(0)).await.0, 400);
    for (path, why) in [
        (path(0) + "?to=n2", "n2 is not at the site that owns the task hub, \"east\""),
        (path(1) + "?to=n2", "n2 has no replica of this partition; its replicas are on: n1"),
        (path(1) + "?to=n1", "n1 did not become the leader: it is too far behind or unreachable"),
    ] {
        let (status, problem) = ask("POST", &path).await;
        assert_eq!((status, &problem["code"], &problem["detail"]), (409, &json!("OL-2069"), &json!(why)));
    }
}

#[test]
fn learner_adds_no_fault_tolerance() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    for (voters, losses) in [(vec![1, 2, 3], 2), (vec![1, 3], 1)] {
        layout.voters.insert((HubId(0), PartitionId(0)), voters);
        let catalog = tolerance::plan(&layout).hubs.into_iter().find(|hub| hub.hub.is_none());
        assert_eq!(catalog.map(|it| it.losses), Some(losses));
    }
}

#[test]
fn replica_on_a_full_disk_adds_no_fault_tolerance() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    layout.absent.full.insert(NodeId(3));
    let catalog = tolerance::plan(&layout).hubs.into_iter().find(|hub| hub.hub.is_none());
    assert_eq!(catalog.map(|it| it.losses), Some(1));
}

#[test]
fn losing_the_seed_node_quorum_is_fatal_regardless_of_voters() {
    let mut layout = layout();
    layout.placements[0].replicas = layout.placements[1].replicas.clone();
    layout.placements.truncate(1);
    layout.voters.insert((HubId(0), PartitionId(0)), vec![1]);
    layout.absent.nodes.insert(NodeId(3), Absence { since: std::time::Duration::ZERO, replaced_at: None });
    let stops: Vec<usize> = tolerance::plan(&layout).levels[0].domains.iter().map(|it| it.stops).collect();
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
        let plan = tolerance::plan(&layout);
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
        let absence = Absence { since: std::time::Duration::ZERO, replaced_at: None };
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
        let plan = tolerance::plan(&with_voters(&sets, None));
        let nodes = &plan.levels[0];
        let found: Vec<usize> = nodes.domains.iter().map(|it| it.stops).collect();
        assert_eq!(found, stops, "{sets:?}");
        assert_eq!(nodes.pairs_survived, 0, "{sets:?}");
        assert_eq!(nodes.domains[0].replicas, 1, "{sets:?}");
    }
    assert_eq!(tolerance::plan(&with_voters(&[vec![1, 2, 3], vec![1]], Some(1))).hubs[0].losses, 0);
}

/// The texts of the health findings for a subject.
async fn found_of(layout: Layout, subject: &str) -> Vec<String> {
    let mut fake = Fake::default();
    fake.layout = layout;
    let told = Api::new(fake).get("/api/v1/health").await.json();
    let subjects = told["subjects"].as_array().expect("subjects");
    let subject = subjects.iter().find(|it| it["subject"] == subject).expect("it is there");
    let findings = subject["findings"].as_array().expect("findings");
    findings.iter().map(|it| it["description"].as_str().expect("a text").to_owned()).collect()
}

#[tokio::test]
async fn health_distinguishes_a_failed_wal_from_an_unreachable_node() {
    let mut layout = with_voters(&[vec![1, 2, 3]], Some(3));
    assert_eq!(found_of(layout.clone(), "node/n3").await, ["unreachable from all other nodes"]);
    layout.absent.failed.insert(NodeId(3));
    assert_eq!(found_of(layout, "node/n3").await, ["its WAL has failed (OL-S001) or stalled (OL-S016)"]);
}

#[tokio::test]
async fn replica_move_is_healthy_while_the_old_replica_is_a_reachable_voter() {
    for (voters, silent, is_well) in
        [(vec![1, 2, 4], None, true), (vec![1, 2, 4], Some(4), false), (vec![1, 2], None, false)]
    {
        // Replica 3 is replacing replica 4, which is on a fourth node.
        let mut layout = with_voters(&[voters], silent);
        layout.nodes = with_spare_node().layout.nodes;
        layout.hubs[0].survive = Survive::Host;
        layout.placements[0].left = vec![NodeId(4)];
        let found = found_of(layout, "hub/orders/0").await;
        assert_eq!(found.is_empty(), is_well, "{found:?}");
    }
}

#[tokio::test]
async fn health_reports_a_voter_set_without_a_quorum() {
    let cases = [
        (vec![vec![1, 2, 3]], 1, None),
        (vec![vec![1, 2, 3], vec![1]], 3, None),
        (vec![vec![1, 2, 3], vec![1]], 1, Some("error")),
        (vec![vec![1, 2, 3, 4]], 1, Some("warning")),
    ];
    for (sets, silent, health) in cases {
        let mut fake = Fake::default();
        fake.layout = with_voters(&sets, Some(silent));
        let told = Api::new(fake).get("/api/v1/health").await.json();
        let subjects = told["subjects"].as_array().expect("subjects");
        let partition = subjects.iter().find(|it| it["subject"] == "hub/orders/0").expect("it is there");
        let findings = partition["findings"].as_array().expect("findings");
        let of_voters = findings.iter().find(|it| it["property"] == "voters");
        assert_eq!(of_voters.and_then(|it| it["health"].as_str()), health, "{partition}");
    }
}

#[tokio::test]
async fn plan_reports_tolerated_losses_and_the_remaining_margin() {
    let (status, plan) = ask("GET", "/api/v1/cluster/plan").await;
    assert_eq!(status, 200);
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
        json!({ "nodes": [1], "stops_cluster": true, "stopped_hubs": ["orders"], "destroyed_hubs": ["orders"] })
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

#[tokio::test]
async fn node_with_unknown_queued_writes_is_removed_only_by_force() {
    let mut layout = layout();
    layout.placements[1].replicas.truncate(2);
    layout.voters.extend([((HubId(0), PartitionId(0)), vec![1]), ((HubId(1), PartitionId(0)), vec![1, 2])]);
    let remove = async |layout: &Layout, query: &str| {
        let mut fake = Fake::default();
        fake.layout = layout.clone();
        Api::new(fake).plain("DELETE", &format!("/api/v1/nodes/n3{query}")).await.json()
    };
    let unknown = "n3 has not reported whether it has queued writes";
    assert_eq!(remove(&layout, "").await["detail"], unknown, "it was never heard");
    layout.queued.insert(NodeId(3), 0);
    assert_eq!(remove(&layout, "").await["state"], "removed");
    layout.absent.nodes.insert(NodeId(3), Absence { since: std::time::Duration::ZERO, replaced_at: None });
    assert_eq!(remove(&layout, "").await["detail"], unknown, "it is not heard any more");
    assert_eq!(remove(&layout, "?force=true").await["state"], "removed");
}

#[tokio::test]
async fn partition_with_unknown_voters_is_not_healthy() {
    let group = (HubId(1), PartitionId(0));
    for (voters, health) in [(Some(vec![1, 2, 3]), "ok"), (None, "warning")] {
        let mut fake = Fake::default();
        fake.layout.hubs[0].survive = Survive::Host;
        fake.layout.leaders.insert(group, NodeId(1));
        fake.layout.voters.extend(voters.map(|voters| (group, voters)));
        let told = Api::new(fake).get("/api/v1/health").await.json();
        let subjects = told["subjects"].as_array().expect("subjects");
        let partition = subjects.iter().find(|it| it["subject"] == "hub/orders/0").expect("it is there");
        assert_eq!(partition["health"], health, "{partition}");
    }
}

#[tokio::test]
async fn drain_is_not_applied_on_an_outdated_check() {
    for (version, query, status) in [(1, "", 200), (OUTDATED, "", 409), (OUTDATED, "?force=true", 200)] {
        let mut fake = Fake::default();
        fake.layout.placements[1].replicas.truncate(2);
        fake.layout.cluster_settings =
            ClusterSettings { agreed: engine::catalog::EDITION, version, ..ClusterSettings::default() };
        let reached = Api::new(fake).plain("POST", &format!("/api/v1/nodes/n3/drain{query}")).await;
        assert_eq!(reached.status.as_u16(), status, "{}", reached.text);
    }
}

/// Adds a fourth node in a third zone. Partition 0 of `orders` has no change in progress.
fn with_spare_node() -> Fake {
    let mut fake = Fake::default();
    let (name, fault_domain) = ("n4".to_owned(), "/eu/c".to_owned());
    let spare = NodeView { id: NodeId(4), name, fault_domain, ..fake.layout.nodes[0].clone() };
    fake.layout.nodes.push(spare);
    fake.layout.voters.insert((HubId(1), PartitionId(0)), vec![1, 2, 3]);
    fake
}

const ADD_SPARE: &str = "/api/v1/hubs/orders/partitions/0/add-replica?dry_run=true&on=n4&instead_of=";

#[tokio::test]
async fn a_dry_run_does_not_promise_a_second_witness() {
    let mut fake = with_spare_node();
    fake.layout.nodes[2..].iter_mut().for_each(|node| node.witness = true);
    let api = Api::new(fake);
    let second = api.plain("POST", &format!("{ADD_SPARE}n2")).await;
    assert!(second.text.contains("n4 is a witness"), "{}", second.text);
    let other = api.plain("POST", &format!("{ADD_SPARE}n3")).await;
    assert_eq!(other.status.as_u16(), 200, "{}", other.text);
}

#[tokio::test]
async fn manual_placement_rejects_a_node_with_a_full_disk() {
    for (node, status) in [(4, 409), (2, 200)] {
        let mut fake = with_spare_node();
        fake.layout.absent.full.insert(NodeId(node));
        let reached = Api::new(fake).plain("POST", &format!("{ADD_SPARE}n2")).await;
        assert_eq!(reached.status.as_u16(), status, "{}", reached.text);
    }
}

#[tokio::test]
async fn replica_is_rejected_only_if_it_worsens_the_placement() {
    // Two of three are in zone b, and five are wanted.
    for (zone, instead, status) in [("/eu/c", "", 200), ("/eu/a", "", 409), ("/eu/b", "&instead_of=n1", 409)]
    {
        let mut fake = with_spare_node();
        fake.layout.hubs[0].replicas_target = 5;
        fake.layout.nodes[3].fault_domain = zone.to_owned();
        let path = ADD_SPARE.replace("&instead_of=", instead);
        let reached = Api::new(fake).plain("POST", &path).await;
        assert_eq!(reached.status.as_u16(), status, "{zone}: {}", reached.text);
    }
}
