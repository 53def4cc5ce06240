//! Tests lease routes on a node at `west`. The tests play the lease controller, so they decide how a move ends.

use std::collections::BTreeSet;

use engine::catalog::{
    Command, CredentialView, GrantLease, Lease, LeaseMove, LeaseOwner, MoveLease, NodeView, NoteReturn, Role,
};
use engine::id::NodeId;
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use node::leases::claim::Claim;
use node::leases::preflight::Preflight;
use node::leases::status::LeaseStatus;
use node::testing::cluster::until;
use node::testing::layout::layout;
use operations::admin::handover::{self, successors};
use operations::admin::lease_move::take_over;
use partition::dispatch::{Needed, NeededKind, PerKind, Worker};
use runtime::auth::Principal;
use serde_json::{Value, json};

use crate::tests::{Api, worker};

const MOVE: &str = "/api/v1/hubs/orders/lease/move";
const POLICY: &str = "/api/v1/hubs/orders/lease/policy";
const MAKE_PRIMARY: &str = "/runtime/webhooks/durabletask/makeprimary?taskHub=orders";

/// A cluster in which `east` owns `orders` at epoch 2.
async fn standby() -> Api {
    let api = Api::with_three_nodes().await;
    begin_move(&api, "east", LeaseCause::HandOver).await;
    grant(&api).await;
    api
}

async fn lease_of(api: &Api) -> Lease {
    api.node.leases().status("orders").await.unwrap().unwrap().lease
}

async fn begin_move(api: &Api, to: &str, cause: LeaseCause) {
    let Lease { hub, version, .. } = lease_of(api).await;
    let command = MoveLease { hub, version, to: to.to_owned(), cause: cause.into(), ..MoveLease::default() };
    api.node.catalog().change_lease(Command::MoveLease(command)).await.unwrap();
}

/// Waits for a move and completes it.
async fn grant(api: &Api) {
    until(async || lease_of(api).await.moving.is_some()).await;
    let lease = lease_of(api).await;
    let LeaseMove { epoch, to, app, .. } = lease.moving.unwrap();
    api.commit(Command::GrantLease(GrantLease { hub: lease.hub, epoch, to, app, ..GrantLease::default() }))
        .await;
}

/// Waits until the catalog lets a move end with this cause, and returns the hub to `east`.
async fn turn_back(api: &Api, cause: LeaseCause) {
    until(async || {
        begin_move(api, "east", cause).await;
        lease_of(api).await.moving.is_some_and(|moving| moving.to == "east")
    })
    .await;
    grant(api).await;
}

/// Sends a request, and completes the move that it starts, if any.
async fn submit(api: &Api, method: &str, path: &str, body: Value) -> (u16, Value) {
    let mut response = Box::pin(api.call(method, path, body));
    tokio::select! {
        biased;
        response = &mut response => response,
        () = Box::pin(grant(api)) => response.await,
    }
}

/// Three sites, of which `east` owns the hub and `north` is unreachable.
fn three_sites() -> LeaseStatus {
    let mut layout = layout();
    for (node, site) in layout.nodes.iter_mut().zip(["east", "west", "north"]) {
        site.clone_into(&mut node.site);
    }
    let lease = Lease { hub: 1, epoch: 1, owner: "east".to_owned(), ..Lease::default() };
    LeaseStatus { lease, drained: Vec::new(), layout, up: [1, 2].map(NodeId).into(), here: "west".to_owned() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handover_receipt_records_the_source_and_cause() {
    let api = standby().await;
    let body = json!({ "to": "west", "by": "ann" });
    let (status, moved) = submit(&api, "POST", MOVE, body).await;
    assert_eq!((status, &moved["go"]), (200, &json!(true)), "{moved}");
    let receipt = &moved["receipt"];
    assert_eq!(
        (&receipt["from"], &receipt["to"], &receipt["by"]),
        (&json!("east"), &json!("west"), &json!("ann"))
    );
    assert_eq!((&receipt["epoch_before"], &receipt["epoch"]), (&json!(2), &json!(3)));
    let (_, lease) = submit(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await;
    assert_eq!((&lease["owner"], &lease["epoch"]), (&json!("west"), &json!(3)));
    assert_eq!(moved["lease"], lease, "beside the receipt is the lease as the move has left it");
    let (_, changes) = submit(&api, "GET", "/api/v1/hubs/orders/lease/changes", Value::Null).await;
    assert_eq!(changes["changes"].as_array().unwrap().last(), Some(receipt));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_is_handed_over_to_another_app_at_the_same_site() {
    let api = Api::with_three_nodes().await;
    let path = "/api/v1/hubs/orders/lease/move";
    let (status, moved) = submit(&api, "POST", path, json!({ "app": "shop" })).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("west")), "{moved}");
    assert_eq!((&moved["receipt"]["from_app"], &moved["receipt"]["to_app"]), (&Value::Null, &json!("shop")));
    let (status, problem) = submit(&api, "POST", path, json!({ "app": "shop" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")));
    let detail = r#"cannot move orders to site "west", app "shop": it is at site "west", app "shop" already"#;
    assert_eq!(problem["detail"], detail);
    let (_, moved) = submit(&api, "POST", path, json!({ "to": "east", "mode": "forced" })).await;
    assert_eq!(moved["receipt"]["to_app"], "shop", "it keeps its app");
    let policy = json!({ "other_apps": "stand_by" });
    let (_, lease) = submit(&api, "POST", POLICY, policy).await;
    assert_eq!((&lease["app"], &lease["other_apps"]), (&json!("shop"), &json!("stand_by")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_run_reports_blockers_and_changes_nothing() {
    let api = standby().await;
    let path = "/api/v1/hubs/orders/lease/move";
    let (status, dry) = submit(&api, "POST", path, json!({ "to": "north", "mode": "dry_run" })).await;
    assert_eq!((status, &dry["go"]), (200, &json!(false)));
    assert_eq!(dry["against"], json!([r#"none of the 1 nodes at site "north" is reachable"#]));
    assert_eq!(
        dry["notes"],
        json!([r#"1 of 2 partitions have no replica at site "north" and are led elsewhere"#])
    );
    let (status, problem) = submit(&api, "POST", path, json!({ "to": "south" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")));
    assert_eq!(
        problem["detail"],
        r#"cannot move orders to site "south": no node is at site "south"; the cluster has site "east", site "north", site "west""#
    );
    assert_eq!(submit(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1["epoch"], 2);
    assert_eq!(submit(&api, "POST", path, json!({ "to": "north", "mode": "forced" })).await.0, 200);
}

#[test]
fn replica_on_an_unreachable_node_cannot_lead_even_if_its_site_is_up() {
    let mut status = three_sites();
    let to = LeaseOwner { site: "north", app: "" };
    let empty = NodeView { id: NodeId(9), ..status.layout.nodes[2].clone() };
    status.layout.nodes.push(empty);
    status.up.insert(NodeId(9));
    let message =
        handover::Blocker::ReplicasUnreachable { site: r#"site "north""#.to_owned(), partitions: 1 };
    assert_eq!(handover::check_site_eligible(&status, to).blockers, [message]);
    status.up.insert(NodeId(3));
    assert!(handover::check_site_eligible(&status, to).blockers.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_to_a_site_without_workers_needs_an_override() {
    let needed = |kind: NeededKind, name: &str, version: &str| Needed {
        kind: kind.into(),
        name: name.to_owned(),
        version: version.to_owned(),
    };
    let untaken = [needed(NeededKind::Orchestration, "Order", "2"), needed(NeededKind::Activity, "Pay", "")];
    let preflight = Preflight { untaken: untaken.into(), activities: 3, ..Preflight::default() };
    let mut assessment = handover::Assessment::default();
    handover::check_partitions(&preflight, "west", &mut assessment);
    assert_eq!(
        assessment.blockers[0].to_string(),
        r#"no worker at west handles orchestration "Order" version "2", activity "Pay""#
    );
    assert_eq!(
        assessment.notes,
        ["3 running activities will finish where they are, and their results will be accepted"]
    );

    let (api, path) = (standby().await, MOVE);
    worker::create(&*api.hub("orders").await, "a", api::Status::Pending).await;
    let (_, dry) = submit(&api, "POST", path, json!({ "to": "west", "mode": "dry_run" })).await;
    assert_eq!(dry["against"], json!([r#"no worker at site "west" handles orchestration "Order""#]));
    assert_eq!(dry["prospect"]["without_worker"][0], r#"orchestration "Order""#);
    let (status, problem) = submit(&api, "POST", path, json!({ "to": "west" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")), "what a dry run refuses is refused");
    let (status, moved) = submit(&api, "POST", path, json!({ "to": "west", "mode": "forced" })).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("west")));
    assert!(api.audit_log().await.contains("force-lease"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_from_a_named_site_does_not_take_the_hub_from_another() {
    let (api, path) = (standby().await, "/api/v1/hubs/orders/lease/move");
    let release = |from: &str| json!({ "release": true, "from": from, "mode": "forced" });
    let (status, problem) = submit(&api, "POST", path, release("north")).await;
    let why = r#"orders is not at site "north": its owner is site "east""#;
    assert_eq!((status, &problem["detail"]), (409, &json!(why)));
    let (status, moved) = submit(&api, "POST", path, release("east")).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("west")), "{moved}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hub_that_is_released_goes_to_a_site_with_workers() {
    let api = standby().await;
    let (hub, sites) = (api.hub("orders").await, ["west", "north"].map(str::to_owned));
    let choice = async || api.node.leases().first_with_workers(&hub, &sites, "").await.unwrap();
    assert_eq!(choice().await, "west");
    let _worker = hub.connect(Worker::of_all(PerKind { turns: 1, activities: 1, batches: 1 }, "north"));
    until(async || choice().await == "north").await;
}

#[test]
fn released_hub_never_goes_to_a_witness() {
    let mut status = three_sites();
    status.up.insert(NodeId(3));
    status.layout.nodes[1].witness = true;
    assert_eq!(successors(&status), ["north"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_move_is_not_reported_as_success() {
    let api = standby().await;
    let moved = api.call("POST", MOVE, json!({ "seconds_max": 1, "mode": "forced" }));
    let ((status, problem), ()) = tokio::join!(moved, turn_back(&api, LeaseCause::Expired));
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2066")));
    assert_eq!(problem["detail"], r#"the move timed out; the owner is site "east", epoch 4"#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn makeprimary_returns_after_the_takeover_or_reports_its_blockers() {
    let api = standby().await;
    let ((status, problem), ()) =
        tokio::join!(api.call("POST", MAKE_PRIMARY, Value::Null), turn_back(&api, LeaseCause::GivenUp));
    assert_eq!((status, &problem["code"]), (400, &json!("OL-2066")));
    for _ in 0..2 {
        assert_eq!(submit(&api, "POST", MAKE_PRIMARY, Value::Null).await.0, 200);
        let lease = lease_of(&api).await;
        assert_eq!((lease.owner.as_str(), lease.epoch), ("west", 5));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_credential_moves_a_hub_only_to_a_site_with_workers() {
    let api = standby().await;
    let credential = CredentialView {
        name: "shop".to_owned(),
        app: "shop".to_owned(),
        secret_hash: Vec::new().into(),
        roles: vec![Role::Worker],
        hubs: Vec::new(),
        created: Timestamp::ZERO,
        expires: None,
        oidc_grants: Vec::new(),
    };
    let caller = Principal::Known(credential.into());
    let claim =
        Claim { hub: "orders".to_owned(), caller, site: "west".to_owned(), app: Some("shop".to_owned()) };
    let refusal = take_over(api.node.clone(), claim.clone()).await.unwrap_err().to_string();
    assert!(refusal.contains(r#"no worker is connected at site "west""#), "{refusal}");
    assert_eq!(lease_of(&api).await.owner, "east");

    let hub = api.hub("orders").await;
    let _worker = hub.connect(Worker::of_all(PerKind { turns: 1, activities: 1, batches: 1 }, "west"));
    assert_eq!(tokio::join!(take_over(api.node.clone(), claim), grant(&api)).0.unwrap().owner, "west");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn makeprimary_waits_only_for_a_move_to_this_site() {
    let api = standby().await;
    begin_move(&api, "north", LeaseCause::HandOver).await;
    assert_eq!(api.plain("POST", MAKE_PRIMARY).await.status, 400);
    grant(&api).await;
    begin_move(&api, "west", LeaseCause::HandOver).await;
    let reads = || api.node.metrics().leases.messages.get();
    let before = reads();
    let grant_later = async {
        until(async || reads() >= before + 2).await;
        grant(&api).await;
    };
    assert_eq!(tokio::join!(api.plain("POST", MAKE_PRIMARY), grant_later).0.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn omitted_policy_fields_are_unchanged() {
    let api = standby().await;
    let path = "/api/v1/hubs/orders/lease/policy";
    submit(&api, "POST", path, json!({ "preferred": "west" })).await;
    let (_, lease) = submit(&api, "POST", path, json!({ "failover_paused_for": "1h" })).await;
    assert_eq!(lease["preferred"], "west");
    assert!(lease["failover_paused_until"].as_str().unwrap().starts_with("2026-01-01T01:"), "{lease}");
    let (_, dry) = submit(&api, "POST", path, json!({ "failover_paused_for": "0", "dry_run": true })).await;
    assert_eq!(dry["failover_paused_until"], Value::Null);
    assert_eq!(submit(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1, lease);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_update_survives_a_concurrent_move_but_not_a_concurrent_update() {
    let api = standby().await;
    let read = lease_of(&api).await;
    let prefer = |site: &str| {
        let wanted = engine::catalog::LeasePolicy { preferred: Some(site.to_owned()), ..read.policy.clone() };
        super::routes::set_policy(&api.app, read.clone(), wanted)
    };
    begin_move(&api, "west", LeaseCause::HandOver).await;
    grant(&api).await;
    let lease = prefer("north").await.unwrap();
    assert_eq!((lease.owner.as_str(), lease.policy.preferred.as_deref()), ("west", Some("north")));
    assert_eq!(prefer("east").await.unwrap_err().code().id, "OL-2065");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_operations_work_in_both_ownership_modes() {
    for ownership in ["one_site", "every_site"] {
        let api = standby().await;
        let path = |verb: &str| format!("/api/v1/hubs/orders/lease{verb}");
        let policy = json!({ "ownership": ownership });
        assert_eq!(submit(&api, "POST", &path("/policy"), policy).await.0, 200);
        for body in [
            json!({ "to": "west" }),
            json!({ "app": "shop" }),
            json!({ "to": "east", "app": "", "mode": "forced" }),
        ] {
            let (status, moved) = submit(&api, "POST", &path("/move"), body).await;
            assert_eq!(status, 200, "{ownership}: {moved}");
        }
        let (_, list) = submit(&api, "GET", &path("/changes"), Value::Null).await;
        assert_eq!(list["changes"].as_array().unwrap().last().unwrap()["from_app"], "shop");
        let (status, problem) = submit(&api, "DELETE", &path("/move"), Value::Null).await;
        let message = r#"orders has no move in progress: its owner is site "east""#;
        assert_eq!((status, &problem["detail"]), (409, &json!(message)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn activities_are_placed_by_name() {
    let api = standby().await;
    let path = "/api/v1/hubs/orders/lease/policy";
    let wanted = json!({ "mail": "every-site", "print": "site=west" });
    submit(&api, "POST", path, json!({ "activities": wanted })).await;
    let (_, lease) = submit(&api, "POST", path, json!({ "activities": { "mail": "prefer-owner" } })).await;
    assert_eq!(lease["activities"], json!({ "mail": "prefer-owner", "print": "site=west" }));
    let (status, problem) = submit(&api, "POST", path, json!({ "activities": { "mail": "moon" } })).await;
    assert_eq!((status, &problem["code"]), (422, &json!("OL-2021")), "{problem}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failback_is_approved_in_the_callers_name_and_only_if_proposed() {
    let path = "/api/v1/hubs/orders/lease/approve";
    let api = standby().await;
    let (status, problem) = submit(&api, "POST", path, Value::Null).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2078")), "{problem}");
    let fail_back = json!({ "stable_seconds": 60, "times_a_day": 1, "approved_first": true });
    submit(&api, "POST", POLICY, json!({ "preferred": "west", "fail_back": fail_back })).await;
    let Lease { hub, version, .. } = lease_of(&api).await;
    api.commit(Command::NoteReturn(NoteReturn { hub, version, ..NoteReturn::default() })).await;
    let (status, lease) = submit(&api, "POST", path, Value::Null).await;
    assert_eq!((status, &lease["returning"]["approved_by"]), (200, &json!("local")), "{lease}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_was_mistyped_is_named_by_a_dry_run_and_by_a_plan() {
    let api = standby().await;
    let planned = |lease: Value| json!({ "specification": { "hubs": { "orders": { "lease": lease } } } });
    for (path, body) in [
        ("hubs/orders/lease/policy", json!({ "preferred": "wset", "dry_run": true })),
        ("cluster/apply", planned(json!({ "preferred": "wset" }))),
        ("cluster/apply", planned(json!({ "grants": [{ "site": "wset" }] }))),
        ("cluster/apply", planned(json!({ "activities": { "print": "site=wset" } }))),
    ] {
        let (status, problem) = submit(&api, "POST", &format!("/api/v1/{path}"), body).await;
        let why = problem["detail"].as_str().unwrap_or_default();
        assert!(
            status == 422 && why.starts_with(r#"no node that could lead is at site "wset""#),
            "{problem}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_site_is_not_given_the_hub_until_it_is_resumed() {
    let api = standby().await;
    let (policy, to_west) = ("/api/v1/hubs/orders/lease/policy", json!({ "to": "west", "mode": "dry_run" }));
    let (status, problem) = submit(&api, "POST", policy, json!({ "drain": "wset" })).await;
    let why = r#"no node is at site "wset"; known sites: "east", "north", "west""#;
    assert_eq!((status, &problem["detail"]), (422, &json!(why)));
    let (_, lease) = submit(&api, "POST", policy, json!({ "drain": "west" })).await;
    assert_eq!(lease["drained"], json!(["west"]));
    let (_, dry) = submit(&api, "POST", MOVE, to_west.clone()).await;
    let why = r#"site "west" is drained; run `outlast lease resume west` first"#;
    assert_eq!((&dry["go"], &dry["against"]), (&json!(false), &json!([why])));
    let (_, lease) = submit(&api, "POST", policy, json!({ "resume": "west" })).await;
    assert_eq!(lease["drained"], Value::Null);
    assert_eq!(submit(&api, "POST", MOVE, to_west).await.1["go"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_settings_for_workers_gates_and_failure_timeout_round_trip() {
    let api = standby().await;
    let path = "/api/v1/hubs/orders/lease/policy";
    for site in ["west", "north"] {
        submit(&api, "POST", path, json!({ "grant": { "site": site } })).await;
    }
    let back = json!({ "stable_seconds": 60, "times_a_day": 1, "ask": "https://localhost/", "approved_first": true });
    let body =
        json!({ "revoke": { "site": "north" }, "preferred": "west", "silence_max": "5s", "fail_back": back });
    let (_, lease) = submit(&api, "POST", path, body).await;
    assert_eq!((&lease["grants"], &lease["silence_ms"]), (&json!([{ "site": "west" }]), &json!(5_000)));
    assert_eq!(lease["fail_back"], back);
    submit(&api, "POST", path, json!({ "grant": { "site": "north", "app": "shop" } })).await;
    let (_, lease) = submit(&api, "POST", path, json!({ "revoke": { "app": "shop" } })).await;
    assert_eq!(lease["grants"], json!([{ "site": "west" }]));
    let (status, _) =
        submit(&api, "POST", path, json!({ "revoke": { "site": "west", "app": "shop" } })).await;
    assert_eq!(status, 422, "they would keep their work");
    let elsewhere = json!({ "stable_seconds": 60, "times_a_day": 1, "ask": "http://10.0.0.1/" });
    let (status, problem) = submit(&api, "POST", path, json!({ "fail_back": elsewhere })).await;
    assert_eq!((status, &problem["code"]), (422, &json!("OL-2021")), "{problem}");
}

#[test]
fn released_hub_goes_to_a_reachable_site() {
    let mut status = three_sites();
    assert_eq!(successors(&status), ["west"]);
    status.lease.policy.preferred = Some("north".to_owned());
    assert_eq!(successors(&status), ["west"], "north is unreachable");
    status.up.insert(NodeId(3));
    assert_eq!(successors(&status), ["north", "west"]);
    status.up = BTreeSet::new();
    assert!(successors(&status).is_empty());
}

#[test]
fn one_move_at_a_time() {
    let mut status = three_sites();
    status.lease.moving = Some(LeaseMove { to: "north".to_owned(), ..LeaseMove::default() });
    assert_eq!(
        handover::check_site_eligible(&status, LeaseOwner { site: "west", app: "" }).blockers,
        [handover::Blocker::MoveInProgress(r#"site "north""#.to_owned())]
    );
}
