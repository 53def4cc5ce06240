//! Tests lease routes against a fake three-site cluster whose moves complete immediately.

use std::collections::BTreeSet;
use std::sync::Mutex;

use axum::body::Body;
use engine::catalog::{
    Command, Lease, LeaseCause, LeaseChange, LeaseMove, LeaseReturn, NodeView, Party, Refusal, Reply,
};
use engine::id::NodeId;
use node::cluster::leases::preflight::Preflight;
use node::cluster::leases::status::LeaseStatus;
use node::testing::layout::layout;
use operations::admin::handover::{self, successors};
use partition::dispatch::{Needed, NeededKind};
use serde_json::{Value, json};

use crate::tests::{Api, Fake, request};

/// The lease of `orders` and `default`, owned by the first node's site, `east`. Requests go to a node at `west`.
#[derive(Debug)]
pub(crate) struct Leased {
    now: Mutex<(Lease, Vec<LeaseChange>)>,
    /// Results of the next lease reads, to model a move that ends before the receipts are read.
    on_its_way: Mutex<Vec<Lease>>,
    /// The cause with which a move fails, if it does.
    ends: Option<LeaseCause>,
    /// The partitions' preflight result.
    pub(crate) prospect: Preflight,
    /// The site reported as having workers when a target is chosen.
    pub(crate) workers_at: Option<&'static str>,
    /// The reachable nodes.
    up: BTreeSet<NodeId>,
    /// The site whose node is a witness.
    witness_at: Option<&'static str>,
}

impl Default for Leased {
    fn default() -> Self {
        let lease = Lease { hub: 1, epoch: 1, owner: "east".to_owned(), version: 1, ..Lease::default() };
        let prospect = Preflight { has_workers: true, ..Preflight::default() };
        Self {
            now: Mutex::new((lease, Vec::new())),
            on_its_way: Mutex::default(),
            ends: None,
            prospect,
            workers_at: None,
            witness_at: None,
            up: [NodeId(1), NodeId(2)].into(),
        }
    }
}

impl Leased {
    pub(crate) fn now(&self) -> (Lease, Vec<LeaseChange>) {
        let (lease, changes) = self.now.lock().expect("no test panics with the lock").clone();
        (self.on_its_way.lock().expect("no test panics with the lock").pop().unwrap_or(lease), changes)
    }

    pub(crate) fn status(&self, hub: &str) -> Option<LeaseStatus> {
        let mut layout = layout();
        for (node, site) in layout.nodes.iter_mut().zip(["east", "west", "north"]) {
            site.clone_into(&mut node.site);
            node.witness = self.witness_at == Some(site);
        }
        let up = self.up.clone();
        ["orders", "default"].contains(&hub).then(|| LeaseStatus {
            lease: self.now().0,
            drained: Vec::new(),
            layout,
            up,
            here: "west".to_owned(),
        })
    }

    /// Models the catalog's reply, and a controller that completes moves immediately.
    pub(crate) fn change(&self, command: &Command) -> Reply {
        let Command::Audited(audited) = command else { panic!("{command:?} comes without a name") };
        let command = audited.command.as_ref().expect("it is a command");
        let mut now = self.now.lock().expect("no test panics with the lock");
        let (lease, changes) = &mut *now;
        match command {
            Command::MoveLease(asked) if asked.cause() == LeaseCause::GivenUp => {
                return Reply::Refused(Refusal::LeaseChanged);
            }
            Command::MoveLease(asked) => {
                let moving = Some(LeaseMove { operation: asked.operation.clone(), ..LeaseMove::default() });
                let on_its_way = Lease { moving, ..lease.clone() };
                *self.on_its_way.lock().expect("no test panics with the lock") = vec![on_its_way];
                let (from, epoch_before) = (lease.owner.clone(), lease.epoch);
                let from_app = lease.app.clone();
                lease.app = asked.app.clone().unwrap_or_else(|| from_app.clone());
                lease.epoch += if self.ends.is_some() { 2 } else { 1 };
                let to = if self.ends.is_some() { from.clone() } else { asked.to.clone() };
                lease.owner.clone_from(&to);
                changes.push(LeaseChange {
                    epoch: lease.epoch,
                    epoch_before,
                    from,
                    to,
                    from_app,
                    to_app: lease.app.clone(),
                    cause: self.ends.map_or(asked.cause, i32::from),
                    by: asked.by.clone(),
                    operation: asked.operation.clone(),
                    ..LeaseChange::default()
                });
            }
            Command::SetLeasePolicy(asked) if asked.version != lease.version => {
                return Reply::Refused(Refusal::LeaseChanged);
            }
            Command::SetLeasePolicy(asked) => lease.policy = asked.policy.clone(),
            Command::NoteReturn(asked) => match &mut lease.returning {
                Some(returning) => returning.approved_by.clone_from(&asked.by),
                None => return Reply::Refused(Refusal::ReturnNotProposed),
            },
            other => panic!("{other:?} is no change of a lease"),
        }
        lease.version += 1;
        Reply::Lease(lease.clone())
    }
}

async fn ask(api: &Api, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
    let request = request(method, path).header("content-type", "application/json").body(body);
    let reached = api.send(request.expect("a request")).await;
    (reached.status.as_u16(), reached.json())
}

#[tokio::test]
async fn handover_receipt_records_the_source_and_cause() {
    let api = Api::new(Fake::default());
    let body = json!({ "to": "west", "by": "ann" });
    let (status, moved) = ask(&api, "POST", "/api/v1/hubs/orders/lease/move", body).await;
    assert_eq!((status, &moved["go"]), (200, &json!(true)), "{moved}");
    let receipt = &moved["receipt"];
    assert_eq!(
        (&receipt["from"], &receipt["to"], &receipt["by"]),
        (&json!("east"), &json!("west"), &json!("ann"))
    );
    assert_eq!((&receipt["epoch_before"], &receipt["epoch"]), (&json!(1), &json!(2)));
    let (_, lease) = ask(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await;
    assert_eq!((&lease["owner"], &lease["epoch"]), (&json!("west"), &json!(2)));
    assert_eq!(moved["lease"], lease, "beside the receipt is the lease as the move has left it");
    let (_, changes) = ask(&api, "GET", "/api/v1/hubs/orders/lease/changes", Value::Null).await;
    assert_eq!(changes["changes"], json!([receipt]));
}

#[tokio::test]
async fn hub_is_handed_over_to_another_app_at_the_same_site() {
    let api = Api::new(Fake::default());
    let path = "/api/v1/hubs/orders/lease/move";
    let (status, moved) = ask(&api, "POST", path, json!({ "app": "shop" })).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("east")), "{moved}");
    assert_eq!((&moved["receipt"]["from_app"], &moved["receipt"]["to_app"]), (&Value::Null, &json!("shop")));
    let (status, problem) = ask(&api, "POST", path, json!({ "app": "shop" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")));
    let detail = r#"cannot move orders to site "east", app "shop": it is at site "east", app "shop" already"#;
    assert_eq!(problem["detail"], detail);
    let (_, moved) = ask(&api, "POST", path, json!({ "to": "west" })).await;
    assert_eq!(moved["receipt"]["to_app"], "shop", "it keeps its app");
    let policy = json!({ "other_apps": "stand_by" });
    let (_, lease) = ask(&api, "POST", "/api/v1/hubs/orders/lease/policy", policy).await;
    assert_eq!((&lease["app"], &lease["other_apps"]), (&json!("shop"), &json!("stand_by")));
}

#[tokio::test]
async fn dry_run_reports_blockers_and_changes_nothing() {
    let api = Api::new(Fake::default());
    let path = "/api/v1/hubs/orders/lease/move";
    let (status, dry) = ask(&api, "POST", path, json!({ "to": "north", "mode": "dry_run" })).await;
    assert_eq!((status, &dry["go"]), (200, &json!(false)));
    assert_eq!(dry["against"], json!([r#"none of the 1 nodes at site "north" is reachable"#]));
    assert_eq!(
        dry["notes"],
        json!([r#"1 of 2 partitions have no replica at site "north" and are led elsewhere"#])
    );
    let (status, problem) = ask(&api, "POST", path, json!({ "to": "south" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")));
    assert_eq!(
        problem["detail"],
        r#"cannot move orders to site "south": no node is at site "south"; the cluster has site "east", site "north", site "west""#
    );
    assert_eq!(ask(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1["epoch"], 1);
    assert_eq!(ask(&api, "POST", path, json!({ "to": "north", "mode": "forced" })).await.0, 200);
}

#[test]
fn replica_on_an_unreachable_node_cannot_lead_even_if_its_site_is_up() {
    let mut status = Leased::default().status("orders").expect("it is there");
    let to = Party { site: "north", app: "" };
    let empty = NodeView { id: NodeId(9), ..status.layout.nodes[2].clone() };
    status.layout.nodes.push(empty);
    status.up.insert(NodeId(9));
    let told = handover::Blocker::ReplicasUnreachable { site: r#"site "north""#.to_owned(), partitions: 1 };
    assert_eq!(handover::check_site_eligible(&status, to).blockers, [told]);
    status.up.insert(NodeId(3));
    assert!(handover::check_site_eligible(&status, to).blockers.is_empty());
}

#[tokio::test]
async fn move_to_a_site_without_workers_needs_an_override() {
    let needed = |kind: NeededKind, name: &str, version: &str| Needed {
        kind: kind.into(),
        name: name.to_owned(),
        version: version.to_owned(),
    };
    let untaken = [needed(NeededKind::Orchestration, "Order", "2"), needed(NeededKind::Activity, "Pay", "")];
    let prospect = Preflight { untaken: untaken.into(), activities: 3, ..Preflight::default() };
    let api = Api::new(Fake::leased(Leased { prospect, ..Leased::default() }));
    let path = "/api/v1/hubs/orders/lease/move";
    let why = r#"no worker at site "west" handles orchestration "Order" version "2", activity "Pay""#;
    let (_, dry) = ask(&api, "POST", path, json!({ "to": "west", "mode": "dry_run" })).await;
    assert_eq!((&dry["go"], &dry["against"]), (&json!(false), &json!([why])), "{dry}");
    assert_eq!(
        dry["notes"][1],
        "3 running activities will finish where they are, and their results will be accepted"
    );
    assert_eq!(dry["prospect"]["without_worker"][0], r#"orchestration "Order" version "2""#);
    let (status, problem) = ask(&api, "POST", path, json!({ "to": "west" })).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")), "what a dry run refuses is refused");
    let (status, moved) = ask(&api, "POST", path, json!({ "to": "west", "mode": "forced" })).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("west")));
    assert!(api.noted().contains("force-lease"), "{}", api.noted());
}

#[tokio::test]
async fn move_from_a_named_site_does_not_take_the_hub_from_another() {
    let (api, path) = (Api::new(Fake::default()), "/api/v1/hubs/orders/lease/move");
    let release = |from: &str| json!({ "release": true, "from": from, "mode": "forced" });
    let (status, problem) = ask(&api, "POST", path, release("north")).await;
    let why = r#"orders is not at site "north": its owner is site "east""#;
    assert_eq!((status, &problem["detail"]), (409, &json!(why)));
    let (status, moved) = ask(&api, "POST", path, release("east")).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("west")), "{moved}");
}

#[tokio::test]
async fn a_hub_that_is_released_goes_to_a_site_with_workers() {
    for (workers_at, to) in [(None, "west"), (Some("north"), "north")] {
        let leased = Leased { workers_at, up: [1, 2, 3].map(NodeId).into(), ..Leased::default() };
        let (api, release) = (Api::new(Fake::leased(leased)), json!({ "release": true }));
        let (status, moved) = ask(&api, "POST", "/api/v1/hubs/orders/lease/move", release).await;
        assert_eq!((status, &moved["receipt"]["to"]), (200, &json!(to)), "{moved}");
    }
}

#[tokio::test]
async fn released_hub_never_goes_to_a_witness() {
    let leased = Leased { witness_at: Some("west"), up: [1, 2, 3].map(NodeId).into(), ..Leased::default() };
    let (api, release) = (Api::new(Fake::leased(leased)), json!({ "release": true }));
    let (status, moved) = ask(&api, "POST", "/api/v1/hubs/orders/lease/move", release).await;
    assert_eq!((status, &moved["receipt"]["to"]), (200, &json!("north")), "{moved}");
}

#[tokio::test]
async fn unfinished_move_is_not_reported_as_success() {
    let leased = Leased { ends: Some(LeaseCause::Expired), ..Leased::default() };
    let api = Api::new(Fake::leased(leased));
    let (status, problem) = ask(&api, "POST", "/api/v1/hubs/orders/lease/move", Value::Null).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2066")));
    assert_eq!(problem["detail"], r#"the move timed out; the owner is site "east", epoch 3"#);
}

#[tokio::test]
async fn makeprimary_returns_after_the_takeover_or_reports_its_blockers() {
    let api = Api::new(Fake::default());
    let path = |hub: &str| format!("/runtime/webhooks/durabletask/makeprimary?taskHub={hub}");
    let reached = api.send(request("POST", &path("orders")).body(Body::empty()).expect("a request")).await;
    assert_eq!(reached.status.as_u16(), 200);
    assert_eq!(ask(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1["owner"], "west");
    let again = api.send(request("POST", &path("orders")).body(Body::empty()).expect("a request")).await;
    assert_eq!(again.status.as_u16(), 200);
    assert_eq!(ask(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1["epoch"], 2, "it is here");
    let leased = Leased { ends: Some(LeaseCause::GivenUp), ..Leased::default() };
    let (status, problem) = ask(&Api::new(Fake::leased(leased)), "POST", &path("orders"), Value::Null).await;
    assert_eq!((status, &problem["code"]), (400, &json!("OL-2066")));
}

#[tokio::test]
async fn makeprimary_waits_only_for_a_move_to_this_site() {
    for (to, looks, status) in [("west", 1, 200), ("west", 3, 200), ("north", 3, 400)] {
        let mut leased = Leased::default();
        let now = &mut leased.now.get_mut().expect("nobody has it").0;
        let moving = Some(LeaseMove { to: to.to_owned(), ..LeaseMove::default() });
        leased.on_its_way = Mutex::new(vec![Lease { moving, ..now.clone() }; looks]);
        now.owner = to.to_owned();
        let api = Api::new(Fake::leased(leased));
        let path = "/runtime/webhooks/durabletask/makeprimary?taskHub=orders";
        let reached = api.send(request("POST", path).body(Body::empty()).expect("a request")).await;
        assert_eq!(reached.status.as_u16(), status, "on its way to {to} for {looks} looks");
    }
}

#[tokio::test]
async fn omitted_policy_fields_are_unchanged() {
    let api = Api::new(Fake::default());
    let path = "/api/v1/hubs/orders/lease/policy";
    ask(&api, "POST", path, json!({ "preferred": "west" })).await;
    let (_, lease) = ask(&api, "POST", path, json!({ "failover_paused_for": "1h" })).await;
    assert_eq!(lease["preferred"], "west");
    assert_eq!(lease["failover_paused_until"], "1970-01-01T01:00:00.000000Z");
    let (_, dry) = ask(&api, "POST", path, json!({ "failover_paused_for": "0", "dry_run": true })).await;
    assert_eq!(dry["failover_paused_until"], Value::Null);
    assert_eq!(ask(&api, "GET", "/api/v1/hubs/orders/lease", Value::Null).await.1, lease);
}

#[tokio::test]
async fn policy_update_survives_a_concurrent_move_but_not_a_concurrent_update() {
    async fn pause(meanwhile: fn(&mut Lease)) -> (u16, Value) {
        let mut leased = Leased::default();
        let now = &mut leased.now.get_mut().expect("nobody has it").0;
        leased.on_its_way = Mutex::new(vec![now.clone()]);
        meanwhile(now);
        now.version += 1;
        let (api, wanted) = (Api::new(Fake::leased(leased)), json!({ "failover_paused_for": "1h" }));
        ask(&api, "POST", "/api/v1/hubs/orders/lease/policy", wanted).await
    }
    let (status, lease) = pause(|lease| lease.owner = "west".to_owned()).await;
    assert_eq!((status, &lease["owner"]), (200, &json!("west")), "{lease}");
    assert!(lease["failover_paused_until"].is_string(), "{lease}");
    let (status, problem) = pause(|lease| lease.policy.drained.push("north".to_owned())).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2065")), "{problem}");
}

#[tokio::test]
async fn lease_operations_work_in_both_ownership_modes() {
    for ownership in ["one_site", "every_site"] {
        let api = Api::new(Fake::default());
        let path = |verb: &str| format!("/api/v1/hubs/orders/lease{verb}");
        let policy = json!({ "ownership": ownership });
        assert_eq!(ask(&api, "POST", &path("/policy"), policy).await.0, 200);
        for body in [json!({ "to": "west" }), json!({ "app": "shop" }), json!({ "to": "east", "app": "" })] {
            let (status, moved) = ask(&api, "POST", &path("/move"), body).await;
            assert_eq!(status, 200, "{ownership}: {moved}");
        }
        assert_eq!(
            ask(&api, "GET", &path("/changes"), Value::Null).await.1["changes"][2]["from_app"],
            "shop"
        );
        let (status, problem) = ask(&api, "DELETE", &path("/move"), Value::Null).await;
        let told = r#"orders has no move in progress: its owner is site "east""#;
        assert_eq!((status, &problem["detail"]), (409, &json!(told)));
    }
}

#[tokio::test]
async fn activities_are_placed_by_name() {
    let api = Api::new(Fake::default());
    let path = "/api/v1/hubs/orders/lease/policy";
    let wanted = json!({ "mail": "every-site", "print": "site=west" });
    ask(&api, "POST", path, json!({ "activities": wanted })).await;
    let (_, lease) = ask(&api, "POST", path, json!({ "activities": { "mail": "prefer-owner" } })).await;
    assert_eq!(lease["activities"], json!({ "mail": "prefer-owner", "print": "site=west" }));
    let (status, problem) = ask(&api, "POST", path, json!({ "activities": { "mail": "moon" } })).await;
    assert_eq!((status, &problem["code"]), (422, &json!("OL-2021")), "{problem}");
}

#[tokio::test]
async fn failback_is_approved_in_the_callers_name_and_only_if_proposed() {
    let path = "/api/v1/hubs/orders/lease/approve";
    let (status, problem) = ask(&Api::new(Fake::default()), "POST", path, Value::Null).await;
    assert_eq!((status, &problem["code"]), (409, &json!("OL-2078")), "{problem}");
    let leased = Leased::default();
    leased.now.lock().expect("nobody has it").0.returning = Some(LeaseReturn::default());
    let (status, lease) = ask(&Api::new(Fake::leased(leased)), "POST", path, Value::Null).await;
    assert_eq!((status, &lease["returning"]["approved_by"]), (200, &json!("local")), "{lease}");
}

#[tokio::test]
async fn a_site_that_was_mistyped_is_named_by_a_dry_run_and_by_a_plan() {
    let api = Api::new(Fake::default());
    let planned = |lease: Value| json!({ "specification": { "hubs": { "orders": { "lease": lease } } } });
    for (path, body) in [
        ("hubs/orders/lease/policy", json!({ "preferred": "wset", "dry_run": true })),
        ("cluster/apply", planned(json!({ "preferred": "wset" }))),
        ("cluster/apply", planned(json!({ "grants": [{ "site": "wset" }] }))),
        ("cluster/apply", planned(json!({ "activities": { "print": "site=wset" } }))),
    ] {
        let (status, problem) = ask(&api, "POST", &format!("/api/v1/{path}"), body).await;
        let why = problem["detail"].as_str().unwrap_or_default();
        assert!(
            status == 422 && why.starts_with(r#"no node that could lead is at site "wset""#),
            "{problem}"
        );
    }
}

#[tokio::test]
async fn a_drained_site_is_not_given_the_hub_until_it_is_resumed() {
    let api = Api::new(Fake::default());
    let (policy, to_west) = ("/api/v1/hubs/orders/lease/policy", json!({ "to": "west", "mode": "dry_run" }));
    let (status, problem) = ask(&api, "POST", policy, json!({ "drain": "wset" })).await;
    let why = r#"no node is at site "wset"; known sites: "east", "north", "west""#;
    assert_eq!((status, &problem["detail"]), (422, &json!(why)));
    let (_, lease) = ask(&api, "POST", policy, json!({ "drain": "west" })).await;
    assert_eq!(lease["drained"], json!(["west"]));
    let (_, dry) = ask(&api, "POST", "/api/v1/hubs/orders/lease/move", to_west.clone()).await;
    let why = r#"site "west" is drained; run `outlast lease resume west` first"#;
    assert_eq!((&dry["go"], &dry["against"]), (&json!(false), &json!([why])));
    let (_, lease) = ask(&api, "POST", policy, json!({ "resume": "west" })).await;
    assert_eq!(lease["drained"], Value::Null);
    assert_eq!(ask(&api, "POST", "/api/v1/hubs/orders/lease/move", to_west).await.1["go"], true);
}

#[tokio::test]
async fn policy_settings_for_workers_gates_and_failure_timeout_round_trip() {
    let api = Api::new(Fake::default());
    let path = "/api/v1/hubs/orders/lease/policy";
    for site in ["west", "north"] {
        ask(&api, "POST", path, json!({ "grant": { "site": site } })).await;
    }
    let back = json!({ "stable_seconds": 60, "times_a_day": 1, "ask": "https://probe.example/", "approved_first": true });
    let said = json!({ "revoke": { "site": "north" }, "silence_max": "5s", "fail_back": back });
    let (_, lease) = ask(&api, "POST", path, said).await;
    assert_eq!((&lease["grants"], &lease["silence_ms"]), (&json!([{ "site": "west" }]), &json!(5_000)));
    assert_eq!(lease["fail_back"], back);
    ask(&api, "POST", path, json!({ "grant": { "site": "north", "app": "shop" } })).await;
    let (_, lease) = ask(&api, "POST", path, json!({ "revoke": { "app": "shop" } })).await;
    assert_eq!(lease["grants"], json!([{ "site": "west" }]));
    let (status, _) = ask(&api, "POST", path, json!({ "revoke": { "site": "west", "app": "shop" } })).await;
    assert_eq!(status, 422, "they would keep their work");
    let elsewhere = json!({ "stable_seconds": 60, "times_a_day": 1, "ask": "http://10.0.0.1/" });
    let (status, problem) = ask(&api, "POST", path, json!({ "fail_back": elsewhere })).await;
    assert_eq!((status, &problem["code"]), (422, &json!("OL-2021")), "{problem}");
}

#[test]
fn released_hub_goes_to_a_reachable_site() {
    let mut status = Leased::default().status("orders").expect("a hub");
    assert_eq!(successors(&status), ["west"]);
    status.lease.policy.preferred = Some("north".to_owned());
    assert_eq!(successors(&status), ["west"], "nobody answers in the north");
    status.up.insert(NodeId(3));
    assert_eq!(successors(&status), ["north", "west"]);
    status.up = BTreeSet::new();
    assert!(successors(&status).is_empty());
}

#[test]
fn one_move_at_a_time() {
    let mut status = Leased::default().status("orders").expect("a hub");
    status.lease.moving = Some(LeaseMove { to: "north".to_owned(), ..LeaseMove::default() });
    assert_eq!(
        handover::check_site_eligible(&status, Party { site: "west", app: "" }).blockers,
        [handover::Blocker::MoveInProgress(r#"site "north""#.to_owned())]
    );
}
