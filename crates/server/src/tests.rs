//! Tests a full server on a simulated disk, including its metrics after every kind of work.

use std::collections::BTreeMap;

use engine::event::FailureDetails;
use engine::id::InstanceId;
use engine::partition::command::{
    ActivityKey, Command, CompleteActivity, Purge, StartOrchestration, Terminate,
};
use engine::partition::effect::Reply;
use outlast_proto::durable_task as proto;
use partition::messages::Unavailable;
use peers::identity::bootstrap;
use peers::identity::files::Files;
use platform::{Clock as _, Disk as _};
use proto::OrchestrationStatus as Shown;
use proto::orchestrator_action::OrchestratorActionType as Asked;
use proto::task_hub_sidecar_service_client::TaskHubSidecarServiceClient;
use proto::work_item::Request as Work;
use runtime::config::{Loader, Profile};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Streaming;
use tonic::transport::Channel;

use super::*;

/// Timeout for every step.
const DEADLINE: Duration = Duration::from_secs(60);

/// Metrics that a healthy run does not change, each with the reason.
const UNMOVED: &[(&str, &str)] = &[
    ("outlast_build_info", "says what runs, and that does not change"),
    ("outlast_up_since_timestamp_seconds", "set once, at the start"),
    ("outlast_instances_held", "needs a bad deployment: `outlast/tests/sdk/python/holding.py`"),
    ("outlast_instances_stuck", "this run's worker can take all: `http-api/src/routes/node.rs`"),
    ("outlast_entities_stuck", "as above: below one gets stuck"),
    ("outlast_entity_locks_troubled", "lost or restored data: `server/src/node_tests/locks.rs`"),
    ("outlast_instances_expired_total", "this run keeps everything: `retention/tests.rs`"),
    ("outlast_lifecycle_events_total", "nobody has subscribed: `suites/events.rs` has receivers"),
    ("outlast_lifecycle_posts_failed_total", "as above, with receivers that fail"),
    ("outlast_schedule_ticks_dropped_total", "this run has no schedule: `it/schedules.rs`"),
    ("outlast_schedule_ticks_blocked", "as above"),
    ("outlast_work_items_without_worker", "this run's worker takes everything: `waiting` and `board`"),
    ("outlast_activities_awaiting_backup", "a store outage: `it/backup/after_backup.rs`"),
    ("outlast_workers_refused_total", "no hub of this run belongs to an app: `strangers_tests`"),
    ("outlast_log_poisoned", "a failed sync: `storage/tests/storage/log_fault.rs` and `log_writer`"),
    ("outlast_disk_full", "a full disk: `log_writer`"),
    ("outlast_stalled", "a disk that hangs: `it/namespaces/stalls.rs`"),
    ("outlast_disk_slow", "a slow disk: `it/namespaces/stalls.rs`"),
    ("outlast_tables_scrubbed_timestamp_seconds", "the first pass is an hour away: `mending_tests`"),
    ("outlast_tables_rotted", "as above"),
    ("outlast_partitions_halted", "damage: `partition/tests.rs`"),
    ("outlast_links_slow", "slow links: `it/namespaces/narrow.rs`"),
    (
        "outlast_partitions_witness_full",
        "a node alone is no witness: `replication/tests/replication/witness.rs`",
    ),
    (
        "outlast_partitions_disputed",
        "a node alone compares with nobody: `partition/replica/consistency_tests.rs`",
    ),
    ("outlast_partitions_in_doubt", "a torn write in a cluster: `it: broken_disk`"),
    ("outlast_catalog_older", "nodes that are put back: `believing_tests`"),
    ("outlast_partitions_quorum_lost", "a single node is its own quorum: `it: recovery::diagnosis`"),
    ("outlast_catalog_quorum_lost", "as above"),
    ("outlast_writes_queued", "a node alone leads all it has: `it: cluster`"),
    ("outlast_writes_undecided", "as above: `queued/store.rs`"),
    ("outlast_replica_messages_sent_total", "a node alone has nobody to write to: `node/cluster`"),
    ("outlast_peer_frames_sent_total", "as above: `net/session.rs`"),
    ("outlast_peer_sent_bytes_total", "as above"),
    ("outlast_replica_copied_bytes_total", "as above"),
    ("outlast_lease_unowned_seconds", "a node alone never loses its site: `it: sites`"),
    ("outlast_lease_moving_seconds", "as above"),
    ("outlast_lease_partitions_behind", "as above"),
    ("outlast_partitions_without_leader", "as above"),
    ("outlast_nodes_silent", "a node alone hears itself"),
    ("outlast_upgrade_state", "nothing is upgraded in this run: `it: rolling`"),
    ("outlast_upgrade_nodes", "as above"),
    ("outlast_certificate_ends_timestamp_seconds", "a node alone shows none: below one does"),
    ("outlast_faults_injected_total", "no fault or drill runs here: `it: drills`"),
    ("outlast_faults_active", "as above"),
    ("outlast_drill_failed", "as above"),
    ("outlast_drill_due_timestamp_seconds", "as above"),
    ("outlast_drill_rto_seconds", "as above"),
    ("outlast_drill_rpo_seconds", "as above"),
    ("outlast_backup_rpo_seconds", "backup is not enabled in this run"),
    ("outlast_backup_problem", "as above"),
    ("outlast_backup_log_bytes_total", "as above"),
    ("outlast_backup_gaps_total", "as above"),
    ("outlast_link_owner", "no hub is linked in this run"),
    ("outlast_link_lag_seconds", "as above"),
    ("outlast_link_degraded", "as above"),
    ("outlast_link_transfers_total", "as above"),
    ("outlast_service_ready", "hosting is not enabled in this run"),
    ("outlast_service_failures_total", "as above"),
    ("outlast_service_output_bytes_total", "as above"),
    ("outlast_service_memory_bytes", "as above"),
    ("outlast_service_oom_kills_total", "as above"),
    ("outlast_service_instances_desired", "as above"),
    ("outlast_service_instances_ready", "as above"),
];

async fn start() -> Server {
    start_on(platform::fault::SimDisk::new(1), &[]).await
}

async fn start_on(disk: platform::fault::SimDisk, more: &[(&str, &str)]) -> Server {
    let loader = Loader::new(Profile::Dev)
        .flag("--data", "node.data_dir", "/data")
        .flag("--grpc", "grpc.listen", "127.0.0.1:0")
        .flag("--grpc-if-free", "grpc.listen_if_free", "")
        .flag("--http", "http.listen", "127.0.0.1:0")
        .flag("--partitions", "hubs.partitions", "2")
        .flag("--segment", "storage.segment_bytes", "1MiB")
        .flag("--checkpoint", "storage.checkpoint_bytes", "1MiB");
    let loader = more.iter().fold(loader, |loader, (key, value)| loader.flag("--more", key, value));
    let config = loader.load().expect("the settings are valid").config;
    let platform = Platform {
        disk: Arc::new(disk),
        clock: Arc::new(platform::real::RealClock::new()),
        entropy: Arc::new(platform::fault::SimEntropy::new(1)),
        calm: || {},
    };
    Server::start(config, platform).await.expect("the server starts")
}

/// The samples of `/metrics` by name, summed over labels.
async fn scrape(server: &Server) -> BTreeMap<String, f64> {
    let mut stream = tokio::net::TcpStream::connect(server.http()[0]).await.expect("a connection");
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.expect("it is written");
    let mut text = String::new();
    stream.read_to_string(&mut text).await.expect("an answer");
    let mut samples = BTreeMap::new();
    for line in text.lines().filter(|line| line.starts_with("outlast_")) {
        let (series, value) = line.rsplit_once(' ').expect("a name and a value");
        let name = series.split('{').next().expect("a name");
        *samples.entry(name.to_owned()).or_default() += value.parse::<f64>().expect("a number");
    }
    samples
}

/// A client and a scripted worker.
struct Bench {
    client: TaskHubSidecarServiceClient<Channel>,
    items: Streaming<proto::WorkItem>,
}

impl Bench {
    async fn connect(server: &Server) -> Self {
        let address = format!("http://{}", server.grpc()[0]);
        let mut client = TaskHubSidecarServiceClient::connect(address).await.expect("a connection");
        let one =
            proto::GetWorkItemsRequest { max_concurrent_orchestration_work_items: 1, ..Default::default() };
        // With this header, dropping the worker is a crash even if its stream ends before its connection.
        let mut one = tonic::Request::new(one);
        one.metadata_mut().insert("outlast-keeps-work", "v1".parse().expect("ASCII"));
        let items = client.get_work_items(one).await;
        Self { client, items: items.expect("a stream").into_inner() }
    }

    async fn start(&mut self, id: &str, input: String) {
        let request = proto::CreateInstanceRequest {
            instance_id: id.into(),
            name: "order".into(),
            input: Some(input),
            ..Default::default()
        };
        self.client.start_instance(request).await.expect("it starts");
    }

    async fn next(&mut self) -> (Work, String) {
        let next = tokio::time::timeout(DEADLINE, self.items.message()).await.expect("in time");
        let item = next.expect("the stream is open").expect("it has not ended");
        (item.request.expect("a known kind"), item.completion_token)
    }

    async fn answer(&mut self, token: &str, kinds: Vec<Asked>) {
        let action = |(id, kinds)| proto::OrchestratorAction { id, orchestrator_action_type: Some(kinds) };
        let response = proto::OrchestratorResponse {
            actions: (1..).zip(kinds).map(action).collect(),
            completion_token: token.into(),
            ..Default::default()
        };
        self.client.complete_orchestrator_task(response).await.expect("accepted");
    }

    async fn answer_activity(&mut self, token: String, name: &str) {
        let failure = proto::TaskFailureDetails { error_type: "E".into(), ..Default::default() };
        let response = proto::ActivityResponse {
            completion_token: token,
            result: (name == "good").then(|| "1".into()),
            failure_details: (name != "good").then_some(failure),
            ..Default::default()
        };
        self.client.complete_activity_task(response).await.expect("accepted");
    }

    /// Signals an entity and completes its batch.
    async fn one_operation(&mut self) {
        let signal = proto::SignalEntityRequest {
            instance_id: "@counter@a".into(),
            name: "add".into(),
            ..Default::default()
        };
        self.client.signal_entity(signal).await.expect("accepted");
        let (work, token) = self.next().await;
        assert!(matches!(work, Work::EntityRequestV2(_)), "{work:?}");
        let success = proto::operation_result::ResultType::Success(proto::OperationResultSuccess::default());
        let done = proto::EntityBatchResult {
            completion_token: token,
            results: vec![proto::OperationResult { result_type: Some(success) }],
            entity_state: Some("1".into()),
            ..Default::default()
        };
        self.client.complete_entity_task(done).await.expect("accepted");
    }

    /// Answers work items until the instance finishes. It schedules a succeeding and a failing activity, a timer and a
    /// child, and completes after the child.
    async fn work_until_ended(&mut self, id: &str, child: &str) {
        let mut begun = false;
        loop {
            let (work, token) = self.next().await;
            match work {
                Work::ActivityRequest(activity) => self.answer_activity(token, &activity.name).await,
                Work::OrchestratorRequest(turn) if turn.instance_id == child => {
                    self.answer(&token, vec![ended(Shown::Failed)]).await;
                }
                Work::OrchestratorRequest(turn) if turn.instance_id == id => {
                    let events = turn.new_events.iter().filter_map(|event| event.event_type.as_ref());
                    let is_last = |event| {
                        matches!(event, &proto::history_event::EventType::SubOrchestrationInstanceFailed(_))
                    };
                    let kinds = match (begun, events.into_iter().any(is_last)) {
                        (false, _) => vec![task("good"), task("bad"), timer(), sub_orchestration(child)],
                        (true, false) => Vec::new(),
                        (true, true) => vec![ended(Shown::Completed)],
                    };
                    begun = true;
                    let last = kinds.len() == 1;
                    self.answer(&token, kinds).await;
                    if last {
                        return;
                    }
                }
                other => panic!("unexpected work {other:?}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orchestration_that_crashes_every_worker_is_stuck_and_listed_until_resumed() {
    const INSTANCES: &str = "/api/v1/hubs/default/instances";
    let server = start_on(platform::fault::SimDisk::new(1), &[("work.redeliveries_max", "1")]).await;
    let http = suites::Client(server.http()[0]);
    let is_of =
        |work: &Work, id: &str| matches!(work, Work::OrchestratorRequest(turn) if turn.instance_id == id);
    let mut dying = Bench::connect(&server).await;
    dying.start("poison", "1".into()).await;
    dying.next().await;
    drop(dying);

    let mut bench = Bench::connect(&server).await;
    bench.start("other", "1".into()).await;
    let (work, token) = bench.next().await;
    assert!(is_of(&work, "other"), "{work:?}");
    bench.answer(&token, vec![ended(Shown::Completed)]).await;
    let stuck = format!("{INSTANCES}?status=stuck");
    let listed = async { while http.get(&stuck).await.1["instances"][0]["id"] != "poison" {} };
    tokio::time::timeout(DEADLINE, listed).await.expect("it is listed");
    let (_, shown) = http.get(&format!("{INSTANCES}/poison")).await;
    assert_eq!(shown["waiting_for"]["code"], "OL-3009", "{shown}");

    http.call("POST", &format!("{INSTANCES}/poison/resume"), None).await;
    let (work, token) = bench.next().await;
    assert!(is_of(&work, "poison"), "{work:?}");
    bench.answer(&token, vec![ended(Shown::Completed)]).await;
    drop(bench);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_entity_is_reported_in_status_and_metrics_until_resumed() {
    let server = start_on(platform::fault::SimDisk::new(1), &[("work.redeliveries_max", "1")]).await;
    let http = suites::Client(server.http()[0]);
    let fetch = async || {
        let warnings = http.get("/api/v1/status").await.1["warnings"].to_string();
        (warnings.contains("OL-3016"), scrape(&server).await.get("outlast_entities_stuck").copied())
    };
    let mut dying = Bench::connect(&server).await;
    let signal = proto::SignalEntityRequest {
        instance_id: "@counter@a".into(),
        name: "add".into(),
        ..Default::default()
    };
    dying.client.signal_entity(signal).await.expect("accepted");
    dying.next().await;
    drop(dying);

    let bench = Bench::connect(&server).await;
    let stuck = async { while fetch().await != (true, Some(1.0)) {} };
    tokio::time::timeout(DEADLINE, stuck).await.expect("it is reported");
    drop(bench);
    http.call("POST", "/api/v1/hubs/default/entities/@counter@a/resume", None).await;
    let resumed = async { while fetch().await != (false, Some(0.0)) {} };
    tokio::time::timeout(DEADLINE, resumed).await.expect("it is no longer reported");
    server.stop().await.expect("it stops");
}

fn task(name: &str) -> Asked {
    Asked::ScheduleTask(proto::ScheduleTaskAction { name: name.into(), ..Default::default() })
}

fn timer() -> Asked {
    Asked::CreateTimer(proto::CreateTimerAction { fire_at: Some(long_past()) })
}

fn long_past() -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: 1, nanos: 0 }
}

fn sub_orchestration(id: &str) -> Asked {
    Asked::CreateSubOrchestration(proto::CreateSubOrchestrationAction {
        instance_id: id.into(),
        name: "child".into(),
        ..Default::default()
    })
}

fn ended(status: Shown) -> Asked {
    Asked::CompleteOrchestration(proto::CompleteOrchestrationAction {
        orchestration_status: status as i32,
        ..Default::default()
    })
}

/// An id in the other of two partitions from `id`.
fn elsewhere(id: &str) -> String {
    let partition = |id: &str| InstanceId::parse(id).expect("an id").partition(2);
    let ids = (0..).map(|number| format!("child-{number}"));
    ids.into_iter().find(|other| partition(other) != partition(id)).expect("one in two is")
}

/// Returns a worker with one turn in flight and another queued.
async fn work_of_every_kind(server: &Server) -> Bench {
    let mut bench = Bench::connect(server).await;
    let child = elsewhere("order");
    bench.start("order", "x".repeat(1 << 20)).await;
    bench.work_until_ended("order", &child).await;
    // A disconnected worker's turn is redelivered.
    bench.start("left", "x".repeat(1 << 20)).await;
    let (_, late) = bench.next().await;
    drop(bench);
    let mut bench = Bench::connect(server).await;
    let (_, token) = bench.next().await;
    bench.answer(&token, Vec::new()).await;
    let stale = proto::OrchestratorResponse { completion_token: late, ..Default::default() };
    bench.client.complete_orchestrator_task(stale).await.expect_err("another worker has answered");
    let raise =
        proto::RaiseEventRequest { instance_id: "left".into(), name: "e".into(), ..Default::default() };
    bench.client.raise_event(raise).await.expect("accepted");
    let (_, token) = bench.next().await;
    let terminate = proto::TerminateRequest { instance_id: "left".into(), ..Default::default() };
    bench.client.terminate_instance(terminate).await.expect("accepted");
    bench.answer(&token, vec![ended(Shown::Completed)]).await;
    let purge = proto::PurgeInstancesRequest {
        request: Some(proto::purge_instances_request::Request::InstanceId("order".into())),
        ..Default::default()
    };
    bench.client.purge_instances(purge).await.expect("accepted");
    bench.one_operation().await;
    let http = suites::Client(server.http()[0]);
    http.call("DELETE", "/api/v1/hubs/default/dictionaries/stock/bolts", None).await;
    let volatile = serde_json::json!({ "name": "cache", "partitions": 1, "volatile": true });
    http.call("POST", "/api/v1/hubs", Some(volatile)).await;
    bench.start("in hand", String::new()).await;
    bench.start("waiting", String::new()).await;
    bench
}

/// A gauge that may be back at its initial value whenever it is read. `log_writer` tests it.
const RETURNS: &str = "outlast_log_segments";

/// Gauges that may or may not change during a run.
const OF_THE_MACHINE: [&str; 3] =
    ["outlast_disk_free_bytes", "outlast_disk_size_bytes", "outlast_process_resident_memory_bytes"];

/// A sample, or a histogram's number of samples.
fn value(samples: &BTreeMap<String, f64>, name: &str) -> f64 {
    let found = samples.get(name).or_else(|| samples.get(&format!("{name}_count")));
    found.copied().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_changes_in_a_run_or_is_exempt() {
    let server = start().await;
    let before = scrape(&server).await;
    let _bench = work_of_every_kind(&server).await;
    let expected: Vec<&str> = UNMOVED.iter().map(|(name, _)| *name).collect();
    let mut unmoved = server.node().metrics().names();
    unmoved.retain(|name| *name != RETURNS && !OF_THE_MACHINE.contains(name));
    let moving = async {
        while unmoved.len() > expected.len() {
            let after = scrape(&server).await;
            unmoved.retain(|name| value(&before, name) == value(&after, name));
        }
    };
    // A checkpoint may come a little later.
    let _late = tokio::time::timeout(DEADLINE, moving).await;
    assert_eq!(unmoved, expected);
    server.stop().await.expect("an orderly stop");
}

#[tokio::test]
async fn open_node_warning_repeats() {
    let (said, mut heard) = tokio::sync::mpsc::channel(1);
    let repeating = tokio::spawn(repeat(Duration::from_millis(1), move || {
        // The receiver is dropped at the end of the test.
        let _gone = said.try_send(());
    }));
    for _ in 0..3 {
        heard.recv().await.expect("it is reported again");
    }
    repeating.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_cluster_node_stops_before_the_drain_timeout() {
    let disk = platform::fault::SimDisk::new(1);
    let files = Files::new(Arc::new(disk.clone()), "/data".as_ref());
    let clock = platform::real::RealClock::new();
    let entropy = platform::fault::SimEntropy::new(1);
    bootstrap::found(&files, "a", "a.example:4003", clock.wall(), &entropy).expect("a new cluster");
    let settings = [("peers.listen", "127.0.0.1:0"), ("node.drain_timeout", "10m")];
    let server = start_on(disk, &settings).await;
    assert!(server.peers().is_some(), "it listens for others");
    let stopped = tokio::time::timeout(DEADLINE, server.stop()).await;
    stopped.expect("long before it expires").expect("nothing is broken");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_node_certificate_is_renewed_at_startup_and_its_expiry_reported() {
    let disk = platform::fault::SimDisk::new(1);
    let files = Files::new(Arc::new(disk.clone()), "/data".as_ref());
    let (now, year) = (platform::real::RealClock::new().wall(), Duration::from_secs(365 * 86_400));
    let entropy = platform::fault::SimEntropy::new(1);
    bootstrap::found(&files, "a", "a.example:4003", now - year * 11, &entropy).expect("a new cluster");
    let server = start_on(disk, &[("peers.listen", "127.0.0.1:0")]).await;
    let reported = async {
        // The CA was issued for twenty years, and the node's certificate is valid for ten from now.
        let both = (Duration::from_secs(now.as_secs()) * 2 + year * 19).as_secs_f64();
        while value(&scrape(&server).await, "outlast_certificate_ends_timestamp_seconds") < both {}
    };
    tokio::time::timeout(DEADLINE, reported).await.expect("it has a new certificate");
    assert_eq!(health::ending(server.node().metrics(), now), []);
    server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn critical_task_panic_is_reported_and_the_server_stops_gracefully() {
    let server = start().await;
    server.listeners.spawn_critical("finite", Box::pin(async {}));
    server.tasks.spawn_critical("buggy", Box::pin(async { panic!("a bug") }));
    let said = tokio::time::timeout(DEADLINE, server.broken()).await.expect("it is noticed");
    assert!(said.contains("a bug"), "{said}");
    server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_log_entry_stops_only_its_partition() {
    let disk = platform::fault::SimDisk::new(1);
    let server = start_on(disk.clone(), &[]).await;
    let hub = server.node().hubs().get_or_create("default").await.expect("it is open");
    let in_partition = |partition: u32| {
        let ids = (0..).map(|number| InstanceId::parse(&format!("order-{number}")).expect("an id"));
        ids.into_iter().find(|id| id.partition(hub.partitions()).0 == partition).expect("there are many")
    };
    let (lost, other) = (in_partition(0), in_partition(1));
    // Nested beyond the decoder's limit. Validation keeps worker responses below it.
    let deep = (0..120).fold(FailureDetails::default(), |inner, _| FailureDetails {
        inner_failure: Some(Box::new(inner)),
        ..FailureDetails::default()
    });
    let activity = ActivityKey { instance: lost.as_str().into(), ..ActivityKey::default() };
    let outcome = CompleteActivity { activity, failure: Some(deep), ..CompleteActivity::default() };
    hub.submit(&lost, Command::CompleteActivity(outcome)).await.expect("it is in the log");
    disk.restart(platform::fault::Restart::ProcessKilled);
    drop(hub);
    drop(server.stop().await);
    let server = start_on(disk, &[]).await;
    assert_eq!(scrape(&server).await["outlast_partitions_halted"], 1.0);
    Bench::connect(&server).await.start(other.as_str(), "1".to_owned()).await;
    server.stop().await.expect("it stops");
}

async fn submit(
    server: &Server,
    number: u32,
    command: impl FnOnce(String) -> Command,
) -> Result<Reply, Unavailable> {
    let id = InstanceId::parse(&format!("order-{number}")).expect("an id");
    let hub = server.node().hubs().get_or_create("default").await.expect("it is open");
    hub.submit(&id, command(id.as_str().to_owned())).await
}

fn order(instance: String) -> Command {
    Command::StartOrchestration(StartOrchestration {
        instance,
        execution: "e".repeat(32),
        name: "order".to_owned(),
        input: Some(runtime::testing::noise(1, 60_000)),
        ..StartOrchestration::default()
    })
}

async fn end_and_purge(server: &Server, number: u32) {
    let end = |instance| Command::Terminate(Terminate { instance, ..Terminate::default() });
    assert_eq!(submit(server, number, end).await, Ok(Reply::Done));
    let purge = |instance| Command::Purge(Purge { instance, ..Purge::default() });
    let purged = submit(server, number, purge).await;
    assert!(matches!(purged, Ok(Reply::Purged { .. })), "order {number}: {purged:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_full_of_old_instances_can_be_purged() {
    let disk = platform::fault::SimDisk::new(1);
    let server = start_on(disk.clone(), &[]).await;
    for number in 0..60 {
        submit(&server, number, order).await.expect("there is room");
    }
    for number in 0..30 {
        end_and_purge(&server, number).await;
    }
    // Stopping writes everything to the tables.
    server.stop().await.expect("it stops");
    let server = start_on(disk.clone(), &[]).await;
    disk.set_capacity(Some(1 << 30));
    let used = (1 << 30) - disk.free_bytes("/".as_ref()).expect("a working disk");
    // Less than a log file and four checkpoints, of 1 MiB each.
    disk.set_capacity(Some(used + (9 << 19)));
    assert_eq!(submit(&server, 60, order).await, Err(Unavailable::DiskFull));
    assert_eq!(scrape(&server).await["outlast_disk_full"], 1.0);
    for number in 30..60 {
        end_and_purge(&server, number).await;
    }
    disk.set_capacity(None);
    submit(&server, 60, order).await.expect("space is free again");
    assert_eq!(scrape(&server).await["outlast_disk_full"], 0.0);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_table_file_closes_only_its_partition() {
    let disk = platform::fault::SimDisk::new(1);
    let server = start_on(disk.clone(), &[]).await;
    let hub = server.node().hubs().get_or_create("default").await.expect("it is open");
    let file = format!("/data/tables/hub-{}-partition-0.redb", hub.id());
    let ids = (0..).map(|number| InstanceId::parse(&format!("order-{number}")).expect("an id"));
    let (lost, others): (Vec<_>, Vec<_>) = ids.take(20).partition(|id| id.partition(2).0 == 0);
    drop(hub);
    server.stop().await.expect("it stops");
    let corrupted = disk.open(file.as_ref(), platform::Mode::ReadWrite).expect("it is there");
    corrupted.set_len(100).expect("it can be cut");
    let server = start_on(disk, &[]).await;
    assert_eq!(scrape(&server).await["outlast_partitions_halted"], 1.0);
    let hub = server.node().hubs().get_or_create("default").await.expect("it is open");
    let refused = hub.instance(&lost[0], false).await.expect_err("it has no rows");
    assert!(matches!(&refused, Unavailable::Halted(why) if why.contains(&file)), "{refused}");
    Bench::connect(&server).await.start(others[0].as_str(), "1".to_owned()).await;
    let both = proto::InstanceBatch { instance_ids: vec![others[0].to_string(), lost[0].to_string()] };
    let mut client = Bench::connect(&server).await.client;
    let end = proto::SkipGracefulOrchestrationTerminationsRequest {
        instance_batch: Some(both.clone()),
        reason: None,
    };
    let ended = client.skip_graceful_orchestration_terminations(end).await.map(drop);
    let request = Some(proto::purge_instances_request::Request::InstanceBatch(both));
    let purged = client.purge_instances(proto::PurgeInstancesRequest { request, ..Default::default() }).await;
    for interrupted in [ended, purged.map(drop)] {
        let message = interrupted.expect_err("one has no rows").message().to_owned();
        assert!(message.contains("partly applied") && !message.contains("nothing was changed"), "{message}");
    }
    drop(hub);
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filtered_purge_that_hits_a_corrupt_partition_audits_its_failure() {
    let disk = platform::fault::SimDisk::new(1);
    let server = start_on(disk.clone(), &[]).await;
    let hub = server.node().hubs().get_or_create("default").await.expect("it is open").id();
    server.stop().await.expect("it stops");
    let file = format!("/data/tables/hub-{hub}-partition-0.redb");
    let corrupted = disk.open(file.as_ref(), platform::Mode::ReadWrite).expect("it is there");
    corrupted.set_len(100).expect("it can be cut");
    let server = start_on(disk, &[]).await;
    let all =
        proto::purge_instances_request::Request::PurgeInstanceFilter(proto::PurgeInstanceFilter::default());
    let all = proto::PurgeInstancesRequest { request: Some(all), ..Default::default() };
    Bench::connect(&server).await.client.purge_instances(all).await.expect_err("a partition has no rows");
    let page = server.node().catalog().audit_events(0, 100).await.expect("the catalog answers");
    let verbs: Vec<&str> = page.audit_events.iter().map(|audit_event| audit_event.verb.as_str()).collect();
    assert!(verbs.ends_with(&["purge", "purge-broke-off"]), "{verbs:?}");
    server.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_deleted_on_a_full_disk_is_closed_once_space_is_free() {
    let disk = platform::fault::SimDisk::new(1);
    let server = start_on(disk.clone(), &[]).await;
    let node = server.node();
    node.hubs().get_or_create("default").await.expect("it is open");
    disk.set_capacity(Some(0));
    // Bypass admission control and write until the WAL itself is out of space.
    let hub = node.hubs().get_or_create("default").await.expect("it is open");
    let id = InstanceId::parse("nobody").expect("an id");
    let filler = Terminate {
        instance: id.to_string(),
        output: Some(runtime::testing::noise(1, 100_000)),
        ..Terminate::default()
    };
    while hub.submit(&id, Command::Terminate(filler.clone())).await.is_ok() {}
    let deleted = node.hub_admin().delete("default", "ann").await;
    assert!(matches!(deleted, Err(node::HubError::Unavailable(Unavailable::Unknown))), "{deleted:?}");
    let mut changes = node.hub_registry().changes();
    disk.set_capacity(None);
    let closed = changes.wait_for(|_| node.hub_registry().list().is_empty());
    drop(tokio::time::timeout(Duration::from_secs(60), closed).await.expect("it is closed"));
    drop(hub);
    server.stop().await.expect("it stops");
}
