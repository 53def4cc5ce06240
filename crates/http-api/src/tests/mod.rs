//! Tests routing, errors and response formats against a fake node.

mod client;
mod fake_backend;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::node::cluster::leases::preflight::Preflight;
use ::node::cluster::leases::status::LeaseStatus;
use ::node::layout::{Layout, VotersOf};
use ::node::queued::Queued;
use ::node::testing::layout::layout;
use api::{
    DeadLetter, Entity, History, HistoryEvent, Hub, HubMode, HubState, HubSurvive, LockSummary, NewHub,
    NodeStatus, Resend, SCHEMA, Schedule, Status, SubscriptionStatus,
};
use axum::body::Body;
use engine::catalog::{self, CredentialView, Lease, LeaseChange};
use engine::id::{EntityId, HubId, InstanceId, LogId, NodeId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::schedules::command::{ChangeSchedule, PutSchedule};
use engine::partition::singletons::Singleton;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt as _;
use runtime::config;
use serde_json::{Value, json};
use tonic::codegen::Service as _;

use super::convert::stored_json;
use super::*;

/// A fake node with one hub, `orders`, and the given instances.
pub(super) struct Fake {
    /// The simulated shortage: `data`, `seeds`, `patience` or `time`.
    lacks: &'static str,
    /// The reply to every command. With `None`, it follows from the target instance.
    reply: Option<Reply>,
    instances: BTreeMap<String, Instance>,
    history: Vec<HistoryEvent>,
    entities: Vec<Entity>,
    leased: leases::tests::Leased,
    pub(super) layout: Layout,
    asked: Mutex<Vec<Command>>,
    noted: Mutex<Vec<catalog::Command>>,
    queued: Arc<Queued>,
}

impl Default for Fake {
    fn default() -> Self {
        let (instances, history) = (BTreeMap::new(), (1..=5).map(event).collect());
        let (entities, asked) = (Vec::new(), Mutex::default());
        let (layout, leased) = (layout(), leases::tests::Leased::default());
        let clock = Arc::new(platform::fault::SimClock::new(Duration::ZERO));
        let queued = Queued::open(Arc::new(platform::fault::SimDisk::new(1)), "".as_ref(), clock);
        let (lacks, reply, queued) = ("", Some(Reply::Done), Arc::new(queued));
        Self {
            lacks,
            reply,
            instances,
            history,
            entities,
            leased,
            layout,
            asked,
            noted: Mutex::default(),
            queued,
        }
    }
}

fn event(number: u64) -> HistoryEvent {
    HistoryEvent {
        number,
        at: "2026-01-01T00:00:01.500000Z".to_owned(),
        kind: "TaskCompleted".to_owned(),
        task: None,
        ..HistoryEvent::default()
    }
}

impl Fake {
    /// A node that lacks `data`, `seeds` or `patience`.
    pub(super) fn without(lacks: &'static str) -> Self {
        Self { lacks, ..Self::default() }
    }

    pub(super) fn leased(leased: leases::tests::Leased) -> Self {
        Self { leased, ..Self::default() }
    }

    /// A node whose replies follow from its instances.
    pub(super) fn natural(instances: BTreeMap<String, Instance>, history: Vec<HistoryEvent>) -> Self {
        Self { reply: None, instances, history, ..Self::default() }
    }

    /// The same node, on which each command takes a second.
    pub(super) fn slow(self) -> Self {
        Self { lacks: "time", ..self }
    }

    /// The same node with entities.
    pub(super) fn with_entities(self, entities: Vec<Entity>) -> Self {
        Self { entities, ..self }
    }
}

/// Models the reply of a partition that holds this instance.
fn natural_reply(instance: Option<&Instance>, id: InstanceId, command: &Command) -> Reply {
    let by = LogId { term: 1, index: 7 };
    match (command, instance.map(|instance| instance.status.is_final())) {
        (Command::StartOrchestration(_), Some(false)) => Reply::Refused(Refusal::InstanceExists),
        (Command::StartOrchestration(_), None | Some(true)) => Reply::Started { instance: id, by },
        (Command::SignalEntity(_), _) => Reply::Done,
        (Command::Purge(_), finished) => Reply::Purged { count: u32::from(finished == Some(true)) },
        (_, None) => Reply::Refused(Refusal::InstanceNotFound),
        (Command::Restart(_), Some(false)) => Reply::Refused(Refusal::NotEnded),
        (Command::Restart(_), Some(true)) => Reply::Started { instance: id, by },
        (Command::Rewind(_), _) if instance.is_some_and(|found| found.status == Status::Failed) => {
            Reply::Done
        }
        (Command::Rewind(_), _) => Reply::Refused(Refusal::NotFailed),
        (_, Some(true)) => Reply::Unchanged,
        (_, Some(false)) => Reply::Done,
    }
}

fn hub(name: &str, state: HubState) -> Hub {
    let instances = (state == HubState::Active).then(|| BTreeMap::from([(Status::Running, 3)]));
    Hub {
        placement: None,
        owner: None,
        freezes: Vec::new(),
        backup: None,
        workers: Vec::new(),
        name: name.to_owned(),
        state,
        partitions: 8,
        mode: HubMode::Conservative,
        volatile: false,
        survive: HubSurvive::Host,
        replicas: 3,
        replicas_min: 2,
        created_at: None,
        deleted_at: None,
        kept_until: None,
        stuck: instances.as_ref().map(|_| 2),
        stuck_entities: None,
        locks: LockSummary::Unknown,
        instances,
        as_of: None,
    }
}

pub(super) fn instance(id: &str, status: Status) -> Instance {
    Instance {
        id: id.to_owned(),
        name: "Order".to_owned(),
        version: None,
        status,
        waiting_for: None,
        execution: "e1".to_owned(),
        partition: 0,
        created_at: "2026-01-01T00:00:00.000000Z".to_owned(),
        updated_at: "2026-01-01T00:00:00.000000Z".to_owned(),
        completed_at: None,
        scheduled_at: None,
        input: Some(stored_json("{\"big\": 12345678901234567890123}")),
        output: Some(stored_json("not json")),
        custom_status: None,
        failure: None,
        tags: BTreeMap::new(),
        parent: None,
        history_events: 2,
        as_of: None,
    }
}

fn answer<T: Send + 'static>(value: T) -> Answer<'static, T> {
    Box::pin(async move { Ok(value) })
}

pub(super) struct Reached {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) text: String,
}

impl Reached {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }

    pub(super) fn code(&self) -> Option<String> {
        let body: Value = serde_json::from_str(&self.text).ok()?;
        body["code"].as_str().map(str::to_owned)
    }
}

pub(super) struct Api {
    node: Arc<Fake>,
    metrics: Arc<Metrics>,
}

impl Api {
    pub(super) fn new(fake: Fake) -> Self {
        Self { node: Arc::new(fake), metrics: Arc::new(Metrics::new("0.1.0", Duration::ZERO)) }
    }

    pub(super) fn with(instances: &[(&str, Status)]) -> Self {
        let instances =
            instances.iter().map(|(id, status)| ((*id).to_owned(), instance(id, *status))).collect();
        Self::new(Fake { instances, ..Fake::default() })
    }

    pub(super) async fn send(&self, request: Request<Body>) -> Reached {
        let settings = config::Http {
            listen: Vec::new(),
            body_bytes_max: 12 << 20,
            hosts_allowed: Vec::new(),
            wait_max: Duration::from_secs(60),
        };
        let mut router = router(self.node.clone(), self.metrics.clone(), &settings, &ListenerAuth::Open);
        let (parts, body) = router.call(request).await.expect("a router cannot fail").into_parts();
        let bytes = body.collect().await.expect("the body is in memory").to_bytes();
        let text = String::from_utf8(bytes.to_vec()).expect("answers are text");
        Reached { status: parts.status, headers: parts.headers, text }
    }

    pub(super) async fn get(&self, path: &str) -> Reached {
        self.send(request("GET", path).body(Body::empty()).expect("a request")).await
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> Reached {
        let request = request("POST", path).header("content-type", "application/json");
        self.send(request.body(Body::from(body.to_string())).expect("a request")).await
    }

    pub(super) async fn plain(&self, method: &str, path: &str) -> Reached {
        self.send(request(method, path).body(Body::empty()).expect("a request")).await
    }

    /// The recorded audit events, as text.
    pub(super) fn noted(&self) -> String {
        format!("{:?}", self.node.noted.lock().expect("no test panics with the lock"))
    }

    pub(super) fn asked(&self) -> Vec<Command> {
        self.node.asked.lock().expect("no test panics with the lock").clone()
    }
}

pub(super) fn request(method: &str, path: &str) -> http::request::Builder {
    Request::builder().method(method).uri(path).header("host", "localhost:4002")
}

#[tokio::test]
async fn openapi_document_matches_the_routes() {
    let api = Api::with(&[("x", Status::Completed)]);
    let document: Value = serde_json::from_str(document()).expect("the description is JSON");
    assert_eq!(document["openapi"].as_str().map(|version| &version[..3]), Some("3.1"));
    let described = document["paths"].as_object().expect("there are paths");
    for (_, path, _) in &routes::TABLE.permits {
        assert!(described.contains_key(path), "{path} is not described");
    }
    for (path, item) in described {
        let id = if path.contains("/entities/") { "@counter@a" } else { "x" };
        let concrete = path.replace("{hub}", "orders").replace("{id}", id).replace("{code}", "OL-2001");
        let concrete = concrete.replace("{name}", "approved");
        for method in ["get", "post", "delete", "put", "patch"] {
            let reached = api.plain(&method.to_uppercase(), &concrete).await;
            let unknown = reached.code().is_some_and(|code| code == "OL-2024" || code == "OL-2025");
            // A verb after a colon shares its route with the hub, which has other methods.
            let shared = path.contains(':') && item.get(method).is_none();
            assert_eq!(
                !shared && item.get(method).is_none(),
                !shared && unknown,
                "{method} {path}: {} {}",
                reached.status,
                reached.text
            );
            assert!(shared || unknown || item[method]["responses"]["default"].is_object(), "{method} {path}");
        }
    }
}

#[tokio::test]
async fn every_refusal_is_a_problem_with_code_and_next_step() {
    let api = Api::replying(Reply::Refused(Refusal::InstanceNotFound));
    let reached = api.plain("POST", "/api/v1/hubs/orders/instances/x/suspend").await;
    assert_eq!(reached.status, StatusCode::NOT_FOUND);
    assert_eq!(reached.headers["content-type"], "application/problem+json");
    let body = reached.json();
    assert_eq!(body["code"], "OL-2010");
    assert_eq!(body["title"], "instance not found");
    assert_eq!(body["status"], 404);
    assert_eq!(body["type"], "/api/v1/errors/OL-2010");
    assert!(body["next"].as_str().is_some_and(|next| !next.is_empty()));
}

impl Api {
    /// A node that gives this reply to every command.
    pub(super) fn replying(reply: Reply) -> Self {
        Self::new(Fake { reply: Some(reply), ..Fake::default() })
    }
}

#[tokio::test]
async fn bad_requests_get_distinct_errors() {
    let api = Api::with(&[]);
    let start = "/api/v1/hubs/orders/instances";
    let body = |kind: &'static str, text: String| {
        let request = request("POST", start).header("content-type", kind);
        api.send(request.body(Body::from(text)).expect("a request"))
    };
    let packed = request("POST", start).header("content-type", "application/json");
    let packed = packed.header("content-encoding", "gzip").body(Body::from("{}")).expect("a request");
    let packed = api.send(packed);
    let large = json!({"name": "Order", "input": "x".repeat(10 << 20)}).to_string();
    let deep = "[".repeat(100_000);
    let cases = [
        (api.get("/api/v2").await, 404, "OL-2024"),
        (api.get("/api/v1/hubs/orders/instances/nobody").await, 404, "OL-2010"),
        (api.get("/api/v1/hubs/nobody").await, 404, "OL-2001"),
        (api.plain("PUT", "/api/v1/hubs").await, 405, "OL-2025"),
        (api.plain("POST", "/api/v1/hubs/orders/lease/move?dry_run=true").await, 400, "OL-2023"),
        (api.plain("POST", &format!("{start}/a/terminate?recursive=false")).await, 400, "OL-2023"),
        (api.post("/api/v1/nodes/n1/drain", json!({"dry_run": true})).await, 422, "OL-2021"),
        (api.plain("POST", "/api/v1/hubs/orders").await, 405, "OL-2025"),
        (api.plain("POST", "/api/v1/hubs/orders/rename").await, 404, "OL-2024"),
        (body("text/plain", "{}".to_owned()).await, 415, "OL-2022"),
        (packed.await, 415, "OL-2022"),
        (body("application/json", "{".to_owned()).await, 422, "OL-2021"),
        (body("application/json", deep).await, 422, "OL-2021"),
        (body("application/json", "[\"Order\"]".to_owned()).await, 422, "OL-2021"),
        (api.post(start, json!({"name": "Order", "nmae": 1})).await, 422, "OL-2021"),
        (api.post(start, json!({"name": ""})).await, 422, "OL-2014"),
        (api.post(start, json!({"name": "Order", "id": "x".repeat(101)})).await, 422, "OL-2012"),
        (api.post(start, json!({"name": "Order", "tags": {"": "1"}})).await, 422, "OL-2015"),
        (api.post(start, json!({"name": "Order", "start_at": "soon"})).await, 400, "OL-2023"),
        (body("application/json", large).await, 413, "OL-2020"),
        (body("application/json", "x".repeat(13 << 20)).await, 413, "OL-2020"),
        (api.get(&format!("{start}?limit=0")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?status=runing")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?page=2")).await, 400, "OL-2023"),
        (api.get(&format!("{start}?cursor=00")).await, 400, "OL-2029"),
        (api.get(&format!("{start}/a%0Ab")).await, 422, "OL-2012"),
        (api.get(&format!("{start}/a%FFb")).await, 400, "OL-2023"),
        (api.get(&format!("{start}/x/wait?timeout=1y")).await, 400, "OL-2023"),
    ];
    for (reached, status, code) in cases {
        assert_eq!(
            (reached.status.as_u16(), reached.code().as_deref()),
            (status, Some(code)),
            "{}",
            reached.text
        );
    }
    assert_eq!(api.plain("PUT", "/api/v1/hubs").await.headers["allow"], "GET,HEAD,POST");
    assert!(api.asked().is_empty(), "nothing reached the node");
}

#[tokio::test]
async fn an_id_with_a_slash_is_one_segment() {
    let api = Api::with(&[("a/b", Status::Running)]);
    assert_eq!(api.get("/api/v1/hubs/orders/instances/a%2Fb").await.json()["id"], "a/b");
}

#[tokio::test]
async fn stored_values_are_returned_verbatim() {
    let api = Api::with(&[("x", Status::Completed)]);
    let reached = api.get("/api/v1/hubs/orders/instances/x").await;
    assert!(reached.text.contains(r#""input":{"big": 12345678901234567890123}"#), "{}", reached.text);
    assert!(reached.text.contains(r#""output":"not json""#), "{}", reached.text);
    assert!(reached.text.contains(r#""status":"completed""#), "{}", reached.text);
}

#[tokio::test]
async fn permanent_hub_removal_requires_repeating_the_name() {
    let api = Api::with(&[]);
    assert_eq!(api.plain("DELETE", "/api/v1/hubs/orders").await.json()["state"], "deleted");
    assert_eq!(api.plain("POST", "/api/v1/hubs/orders/undelete").await.json()["state"], "active");
    let refused = api.plain("DELETE", "/api/v1/hubs/orders?final=true&confirm=order").await;
    assert_eq!((refused.status, refused.code().as_deref()), (StatusCode::CONFLICT, Some("OL-2006")));
    let removed = api.plain("DELETE", "/api/v1/hubs/orders?final=true&confirm=orders").await;
    assert_eq!(removed.status, StatusCode::NO_CONTENT);
}

#[tokio::test]
async fn failed_purges_get_distinct_errors() {
    let instances = BTreeMap::from([("open".to_owned(), instance("open", Status::Running))]);
    let api = Api::new(Fake { reply: Some(Reply::Purged { count: 0 }), instances, ..Fake::default() });
    let code =
        async |id: &str| api.plain("DELETE", &format!("/api/v1/hubs/orders/instances/{id}")).await.code();
    assert_eq!(code("open").await.as_deref(), Some("OL-2013"));
    assert_eq!(code("gone").await.as_deref(), Some("OL-2010"));
}
