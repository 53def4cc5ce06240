//! Calls the router in process, in front of a real node on a simulated disk.
//!
//! The node runs no controllers and has no workers, so its state changes only when a test changes it.

use std::sync::Arc;
use std::time::Duration;

use api::Status;
use axum::body::Body;
use engine::catalog::{self, Mode, PlaceReplicas, RegisterNode};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt as _;
use ingress::auth::ListenerAuth;
use node::cluster::Place;
use node::{Hub, Node, Platform};
use platform::Clock;
use platform::fault::{SimDisk, SimEntropy};
use platform::real::RealClock;
use runtime::config::{Loader, Profile};
use runtime::observe::metrics::Metrics;
use serde_json::Value;
use tonic::codegen::Service as _;

use super::worker;
use crate::admission::Admission;
use crate::{Addresses, App, NodeApi, router_of};

/// Real time that starts on 1 January 2026.
#[derive(Debug)]
struct NewYear(RealClock, Duration);

impl Clock for NewYear {
    fn wall(&self) -> Duration {
        Duration::from_secs(1_767_225_600) + (self.monotonic() - self.1)
    }

    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }
}

/// Stops its node when dropped.
struct Running(Arc<Node>);

impl Drop for Running {
    fn drop(&mut self) {
        drop(tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(self.0.stop())));
    }
}

pub(crate) struct Api {
    pub(crate) app: App,
    pub(crate) node: Arc<Node>,
    router: axum::Router,
    _running: Option<Running>,
}

impl Api {
    /// Serves a node that the caller stops. The handlers measure durations with `clock`.
    pub(crate) fn of(node: &Arc<Node>, clock: Arc<dyn Clock>) -> Self {
        let (config, metrics) = (node.config(), Arc::clone(node.metrics()));
        let platform = Platform { clock, ..node.platform().clone() };
        let api =
            Arc::new(NodeApi::new(config.clone(), platform, Arc::clone(&metrics), Addresses::default()));
        api.serve_node(Arc::clone(node));
        let app = App {
            api,
            metrics,
            http: Arc::new(config.http.clone()),
            auth: ListenerAuth::Open,
            refusals: Arc::default(),
            admission: Arc::default(),
        };
        Self { router: router_of(app.clone()), app, node: Arc::clone(node), _running: None }
    }

    /// Replaces the listener's limits.
    pub(crate) fn limited(mut self, admission: Admission) -> Self {
        self.app.admission = Arc::new(admission);
        self.router = router_of(self.app.clone());
        self
    }

    async fn without_hubs(site: &str) -> Self {
        let loader = Loader::new(Profile::Dev)
            .flag("test", "node.data_dir", "/data")
            .flag("test", "location.site", site)
            .flag("test", "storage.segment_bytes", "1MiB")
            .flag("test", "hubs.partitions", "1")
            .flag("test", "runner.threads", "1");
        let real = RealClock::new();
        let started = real.monotonic();
        let platform = Platform {
            disk: Arc::new(SimDisk::new(1)),
            clock: Arc::new(NewYear(real, started)),
            entropy: Arc::new(SimEntropy::new(1)),
            calm: || {},
        };
        let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
        let config = loader.load().unwrap().config;
        let place = Place::alone(&config.location.site);
        let node = Box::pin(Node::start(config, platform, metrics, place)).await.unwrap();
        Self { _running: Some(Running(Arc::clone(&node))), ..Self::of(&node, node.time().clock()) }
    }

    /// A single node with the empty hub `orders`.
    pub(crate) async fn start() -> Self {
        Self::with(&[]).await
    }

    /// Like [`Self::start`], with instances in `orders`.
    pub(crate) async fn with(instances: &[(&str, Status)]) -> Self {
        let api = Self::without_hubs("none").await;
        let hub = api.hub("orders").await;
        for (id, status) in instances {
            worker::create(&hub, id, *status).await;
        }
        api
    }

    /// The node `n1` at `west`, whose catalog also lists `n2` at `east` and `n3` at `north`. Those two never start.
    /// Partition 0 of `orders` is placed on all three, and partition 1 on `n1`.
    pub(crate) async fn with_three_nodes() -> Self {
        let api = Self::without_hubs("west").await;
        let register = |number: u8, site: &str, zone: &str| {
            api.commit(catalog::Command::RegisterNode(RegisterNode {
                name: format!("n{number}"),
                address: format!("127.0.0.{number}:4003"),
                site: site.to_owned(),
                fault_domain: format!("/eu/{zone}"),
                join: vec![number; 16].into(),
                ..RegisterNode::default()
            }))
        };
        register(1, "west", "a").await;
        Box::pin(api.node.hub_admin().create("orders", (2, Mode::Conservative), "ann")).await.unwrap();
        register(2, "east", "b").await;
        register(3, "north", "b").await;
        api.place(&[1, 2, 3]).await;
        api
    }

    /// Sets the desired nodes of partition 0 of `orders`.
    pub(crate) async fn place(&self, nodes: &[u64]) {
        let (hub, layout) = (self.hub("orders").await.id(), self.node.layouts().read().await.unwrap());
        let version = layout.placement(hub, engine::id::PartitionId(0)).unwrap().version;
        self.commit(catalog::Command::PlaceReplicas(PlaceReplicas {
            hub: hub.0,
            partition: 0,
            version,
            nodes: nodes.to_vec(),
        }))
        .await;
    }

    /// Applies a command that the catalog must accept.
    pub(crate) async fn commit(&self, command: catalog::Command) {
        let reply = self.node.catalog().propose(command).await.unwrap();
        assert!(!matches!(reply, catalog::Reply::Refused(_)), "{reply:?}");
    }

    /// Opens or creates a hub.
    pub(crate) async fn hub(&self, name: &str) -> Arc<Hub> {
        Box::pin(self.node.hubs().get_or_create(name)).await.unwrap()
    }

    pub(crate) async fn send(&self, request: Request<Body>) -> Reached {
        let (parts, body) = self.router.clone().call(request).await.unwrap().into_parts();
        let text = String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap();
        Reached { status: parts.status, headers: parts.headers, text }
    }

    pub(crate) async fn get(&self, path: &str) -> Reached {
        self.plain("GET", path).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> Reached {
        let request = request("POST", path).header("content-type", "application/json");
        self.send(request.body(Body::from(body.to_string())).unwrap()).await
    }

    pub(crate) async fn plain(&self, method: &str, path: &str) -> Reached {
        self.send(request(method, path).body(Body::empty()).unwrap()).await
    }

    /// Returns the status and the JSON body. In both directions, `null` stands for no body.
    pub(crate) async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
        let response = self
            .send(request(method, path).header("content-type", "application/json").body(body).unwrap())
            .await;
        (response.status.as_u16(), if response.text.is_empty() { Value::Null } else { response.json() })
    }

    /// The instances of a hub, as listed.
    pub(crate) async fn instances(&self, hub: &str) -> Vec<Value> {
        self.get(&format!("/api/v1/hubs/{hub}/instances")).await.json()["instances"]
            .as_array()
            .unwrap()
            .clone()
    }

    /// The audit log, as text.
    pub(crate) async fn audit_log(&self) -> String {
        format!("{:?}", self.node.catalog().audit_events(0, 100).await.unwrap())
    }
}

pub(crate) fn request(method: &str, path: &str) -> http::request::Builder {
    Request::builder().method(method).uri(path).header("host", "localhost:4002")
}

pub(crate) struct Reached {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) text: String,
}

impl Reached {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }

    pub(crate) fn code(&self) -> Option<String> {
        let body: Value = serde_json::from_str(&self.text).ok()?;
        body["code"].as_str().map(str::to_owned)
    }
}
