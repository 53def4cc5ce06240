//! Transcript tests of the Durable Functions API.
//!
//! `tests/functions/*.txt` hold requests (`>`) and responses (`<`). `UPDATE=1` regenerates the responses. Every request
//! sees the state of [`populated`]. Times and generated ids are replaced with fixed ones.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::{Instance, Status};
use axum::body::Body;
use engine::event::{ActionKind, CreateTimer};
use engine::partition::StatusName;
use engine::partition::command::{Command, PurgeFilter};
use node::testing::cluster::{instance, until};
use platform::Clock;
use platform::fault::SimClock;
use serde_json::Value;

use super::description::document;
use super::*;
use crate::tests::{Api, Reached, request, worker};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/functions");
/// Headers that are part of the contract.
const HEADERS: [&str; 4] = ["content-type", "location", "retry-after", "x-ms-continuation-token"];

/// Instances that are named after their status, and three entities.
async fn populated() -> Api {
    let api = Api::with(&[("pending", Status::Pending), ("running", Status::Running)]).await;
    for (id, state) in [("@counter@", Some("0")), ("@counter@a", Some(r#"{"n":1}"#)), ("@counter@b", None)] {
        worker::create_entity(&api, "default", id, state).await;
    }
    let (hub, id) = (&*api.hub("default").await, "completed");
    worker::create(hub, id, Status::Pending).await;
    let mut activities = worker::schedule(hub, id, &["Reserve", "Charge", "Ship"]).await;
    api.post(&format!("{BASE}/instances/{id}/raiseEvent/approved"), true.into()).await;
    worker::apply(hub, id, Command::CompleteActivity(activities.remove(1))).await;
    worker::turn(hub, id, vec![timer(&api, Duration::ZERO)]).await;
    worker::turn(hub, id, Vec::new()).await;
    worker::apply(hub, id, worker::succeed(activities.remove(0), "[1]")).await;
    worker::finish(hub, id, Status::Completed).await;
    for status in Status::ALL.into_iter().filter(|status| *status != Status::Completed) {
        worker::create(hub, status.as_str(), status).await;
    }
    api
}

fn timer(api: &Api, delay: Duration) -> ActionKind {
    ActionKind::CreateTimer(CreateTimer { fire_at: Some(api.app.api.wall().plus(delay).into()) })
}

/// Sends a request. If it starts `completed` or `failed` again, the new execution ends as its id says.
async fn send_with_worker(api: &Api, request: http::Request<Body>) -> Reached {
    let hub = api.hub("default").await;
    let finish = |status: Status| worker::finish(&hub, status.as_str(), status);
    let work = async { tokio::join!(finish(Status::Completed), finish(Status::Failed)) };
    tokio::select! {
        biased;
        response = api.send(request) => response,
        _ = Box::pin(work) => panic!("one request restarted both"),
    }
}

/// The response with midnight for every time of day, and a fixed id for a generated one.
fn normalized(response: &Reached) -> String {
    let mut text = String::new();
    append_outcome(&mut text, response);
    let body: Value = serde_json::from_str(&response.text).unwrap_or_default();
    if let Some(id) = body["id"].as_str().filter(|id| id.len() == 32) {
        text = text.replace(id, "0123456789abcdef0123456789abcdef");
    }
    let midnight = |part: &str| match part.split_once("2026-01-01T") {
        Some(("", time)) => format!("2026-01-01T{}", time.replace(|it: char| it.is_ascii_digit(), "0")),
        Some(_) | None => part.to_owned(),
    };
    text.split_inclusive('"').map(midnight).collect()
}

/// Sends a transcript's requests, and returns it with the actual responses.
async fn played(transcript: &str) -> String {
    let mut api = populated().await;
    let mut output = String::new();
    for block in transcript.split("\n\n").map(str::trim).filter(|block| !block.is_empty()) {
        let sent: Vec<&str> = block.lines().filter(|line| !line.starts_with('<')).collect();
        let request_lines: Vec<&str> = sent.iter().filter_map(|line| line.strip_prefix("> ")).collect();
        output.push_str(&sent.join("\n"));
        output.push('\n');
        if let Some((line, rest)) = request_lines.split_first() {
            let response = send_with_worker(&api, parsed(line, rest)).await;
            output.push_str(&normalized(&response));
            if response.status.is_success() && !line.starts_with("GET") {
                api = populated().await;
            }
        }
        output.push('\n');
    }
    output
}

/// Every instance of the default hub, with its status and number of unprocessed events.
async fn snapshot(api: &Api) -> String {
    let all = partition::query::Instances { filter: Default::default(), after: None, limit: 100 };
    let page = api.hub("default").await.query(engine::id::PartitionId(0), all).await.unwrap();
    assert_eq!(page.instances.len(), Status::ALL.len());
    format!("{page:?}")
}

/// Reads the history of `a` in `orders` as of an earlier read of its status, which `edit` describes.
async fn history_as_of(api: &Api, edit: impl FnOnce(&mut Instance)) -> Result<Option<Value>, StatusCode> {
    let mut found = api.app.api.instance("orders".to_owned(), instance("a")).await.unwrap().unwrap();
    edit(&mut found);
    let items = history::read(&api.app, ("orders", &instance("a")), &found, false, 0).await;
    Ok(items.map_err(|refused| refused.0.status())?.map(|items| serde_json::json!(items)))
}

fn parsed(line: &str, rest: &[&str]) -> http::Request<Body> {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    let path = if path.starts_with("/runtime") { path.to_owned() } else { format!("{BASE}{path}") };
    let mut building = request(method, &path);
    let mut body = String::new();
    for line in rest {
        match line.split_once(": ") {
            Some((name, value)) if !name.contains(['{', '"', '[']) => building = building.header(name, value),
            Some(_) | None => body.push_str(line),
        }
    }
    building.body(Body::from(body)).expect("a request")
}

fn append_outcome(output: &mut String, reached: &Reached) {
    let _infallible = writeln!(output, "< {}", reached.status.as_u16());
    for name in HEADERS {
        if let Some(value) = reached.headers.get(name) {
            let _infallible = writeln!(output, "< {name}: {}", value.to_str().expect("headers are text"));
        }
    }
    let body = match serde_json::from_str::<Value>(&reached.text) {
        // Only a problem's code matters here, not its text.
        Ok(problem) if problem.get("code").is_some() => {
            format!("{} {}: {}", problem["code"], problem["status"], problem["detail"])
        }
        Ok(_) | Err(_) => reached.text.clone(),
    };
    body.lines().for_each(|line| output.push_str(&format!("< {line}\n")));
}

#[expect(clippy::disallowed_methods, reason = "a test reads and writes files of the repository")]
async fn check(name: &str) {
    let file = Path::new(FOLDER).join(name);
    let before = std::fs::read_to_string(&file).expect("the transcript is there");
    let after = format!("{}\n", played(&before).await.trim_end());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&file, &after).expect("write the transcript");
        return;
    }
    assert_eq!(before, after, "{name}: read the difference; UPDATE=1 writes it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn starting_is_answered_as_durable_functions_does() {
    check("start.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_is_answered_as_durable_functions_does() {
    check("status.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_answered_as_durable_functions_does() {
    check("list.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actions_are_answered_as_durable_functions_does() {
    check("actions.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purges_are_answered_as_durable_functions_does() {
    check("purge.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entities_are_answered_as_durable_functions_does() {
    check("entities.txt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_reaches_the_empty_key_as_the_client_libraries_spell_it() {
    let api = Api::start().await;
    assert_eq!(api.send(parsed("POST /entities/Counter?op=add", &[])).await.status, 405);
    assert_eq!(api.send(parsed("POST /entities/Counter/?op=add", &[])).await.status, 202);
    assert_eq!(api.get("/api/v1/hubs/default/entities/@counter@").await.json()["backlog"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_is_part_of_its_requests_trace() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let api = Api::start().await;
    api.send(parsed("POST /entities/Counter/a?op=add", &[format!("traceparent: {PARENT}").as_str()])).await;
    let (_, batch) = worker::take(&*api.hub("default").await, "@counter@a", 1).await.remove(0);
    assert!(batch.contains(PARENT), "{batch}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openapi_document_matches_the_routes() {
    let api = Api::start().await;
    let document: Value = serde_json::from_str(document()).expect("the description is JSON");
    let described = document["paths"].as_object().expect("there are paths");
    assert!(TABLE.routes.iter().all(|it| described.contains_key(it.path)));
    for (path, item) in described {
        let concrete = path.replace("{name}", "Order").replace("{id}", "running").replace("{event}", "go");
        let concrete = concrete.replace("{key}", "k");
        for method in ["get", "post", "delete", "put"] {
            let reached = api.plain(&method.to_uppercase(), &concrete).await;
            let unknown = reached.code().is_some_and(|code| code == "OL-2024" || code == "OL-2025");
            assert_eq!(item.get(method).is_none(), unknown, "{method} {path}: {}", reached.text);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_with_a_filter_that_is_empty_or_misspelt_removes_nothing() {
    let api = populated().await;
    let before = snapshot(&api).await;
    for filter in [
        "createdTimeTo=",
        "createdTimeUntil=2001-01-01",
        "runtimeStatus=",
        "runtimeStatus=,",
        "taskHub=",
        "createdTimeFrom=2030-01-01",
        "createdTimeTo=2001-01-01T00:00:00%5BAsia/Tokyo%5D",
    ] {
        let path = format!("/runtime/webhooks/durabletask/instances?createdTimeFrom=2000-01-01&{filter}");
        assert_eq!(api.plain("DELETE", &path).await.status, 400, "{filter}");
        assert_eq!(snapshot(&api).await, before, "{filter}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misspelt_hub_parameter_destroys_nothing_in_the_default_hub() {
    let api = populated().await;
    let before = snapshot(&api).await;
    for (method, rest) in [
        ("DELETE", "completed?task_hub=orders"),
        ("DELETE", "completed?taskHub="),
        ("POST", "running/terminate?taskHub="),
        ("POST", "running/terminate?task_hub=orders"),
        ("POST", "running/suspend?taskHub=default&taskHub=orders"),
    ] {
        let path = format!("/runtime/webhooks/durabletask/instances/{rest}");
        assert_eq!(api.plain(method, &path).await.status, 400, "{rest}");
        assert_eq!(snapshot(&api).await, before, "{rest}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_is_shown_whole_up_to_its_limit() {
    let api = Api::with(&[("a", Status::Pending)]).await;
    let timers = vec![timer(&api, Duration::from_secs(86_400)); history::EVENTS_MAX];
    worker::turn(&*api.hub("orders").await, "a", timers).await;
    for (count, error) in
        [(history::EVENTS_MAX, None), (history::EVENTS_MAX + 1, Some(StatusCode::PAYLOAD_TOO_LARGE))]
    {
        assert_eq!(history_as_of(&api, |found| found.history_events = count as u64).await.err(), error);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_in_a_history_count_towards_its_limit_only_where_they_are_shown() {
    let api = Api::with(&[("a", Status::Pending)]).await;
    let (hub, quarter) = (api.hub("orders").await, format!("\"{}\"", "x".repeat(history::BYTES_MAX / 4 - 2)));
    let status = async |shows: bool| {
        api.get(&format!("{BASE}/instances/a?taskHub=orders&showHistory=true&showHistoryOutput={shows}"))
            .await
            .status
            .as_u16()
    };
    let mut activities = worker::schedule(&hub, "a", &["Fetch"; 5]).await;
    let mut complete = async |result| {
        worker::apply(&hub, "a", worker::succeed(activities.remove(0), result)).await;
        worker::turn(&hub, "a", Vec::new()).await;
    };
    for _ in 0..4 {
        complete(quarter.as_str()).await;
    }
    assert_eq!(status(true).await, 202);
    complete("1").await;
    assert_eq!((status(true).await, status(false).await), (413, 202));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_and_history_are_consistent() {
    let api = Api::with(&[("a", Status::Completed)]).await;
    let running = history_as_of(&api, |found| found.history_events = 2).await.unwrap().unwrap();
    assert_eq!((&running[0]["EventType"], &running[1]), (&"ExecutionStarted".into(), &Value::Null));
    assert_eq!(history_as_of(&api, |found| found.execution = "earlier".to_owned()).await, Ok(None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_has_the_time_of_its_scheduling_event() {
    let api = populated().await;
    let stored = api
        .app
        .api
        .history("default".to_owned(), instance("completed"), None, 100)
        .await
        .unwrap()
        .unwrap()
        .events;
    let at = |kind: &str| stored.iter().find(|event| event.kind == kind).unwrap().at.as_str();
    let shown = api.get(&format!("{BASE}/instances/completed?showHistory=true")).await.json();
    let result = shown["historyEvents"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["EventType"] == "TaskCompleted")
        .unwrap();
    assert_eq!([&result["ScheduledTime"], &result["Timestamp"]], [at("TaskScheduled"), at("TaskCompleted")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_a_mutating_path_changes_nothing() {
    let api = populated().await;
    let before = snapshot(&api).await;
    for path in ["orchestrators/Order", "instances/running/terminate", "instances/running/raiseEvent/go"] {
        assert_eq!(api.plain("GET", &format!("{BASE}/{path}")).await.status, StatusCode::METHOD_NOT_ALLOWED);
    }
    assert_eq!(snapshot(&api).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_spares_a_listed_instance_that_no_longer_matches() {
    let api = Api::with(&[("a", Status::Failed), ("b", Status::Completed)]).await;
    let listed =
        api.app.api.instances("orders".to_owned(), Default::default(), None, 9).await.unwrap().instances;
    let only = PurgeFilter { statuses: vec![StatusName::Failed.wire()], ..Default::default() };
    assert_eq!(purge::purge_page(&api.app, "orders", &listed, &only).await.unwrap(), 1);
    assert_eq!(api.instances("orders").await[0]["id"], "b");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_log_records_why_a_filtered_purge_failed() {
    let api = Api::start().await;
    api.plain("DELETE", "/api/v1/hubs/orders").await;
    let failed =
        api.plain("DELETE", &format!("{BASE}/instances?taskHub=orders&createdTimeFrom=2000-01-01")).await;
    assert!(!failed.status.is_success());
    let log = api.audit_log().await;
    assert!(log.split_once("purge-broke-off").is_some_and(|(_, rest)| rest.contains("deleted")), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_wait_after_a_start_returns_the_instances_location() {
    let api = Api::start().await;
    let delete = async {
        until(async || api.instances("orders").await.len() == 1).await;
        api.plain("DELETE", "/api/v1/hubs/orders").await
    };
    let path = format!("{BASE}/orchestrators/Pay/p1?taskHub=orders&timeout=60");
    let (started, _) = tokio::join!(api.plain("POST", &path), delete);
    assert_eq!((started.status.as_u16(), &started.json()["id"]), (202, &"p1".into()), "{}", started.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_that_runs_out_of_time_is_marked_incomplete() {
    /// A minute passes between any two readings.
    #[derive(Debug)]
    struct Racing(SimClock);

    impl Clock for Racing {
        fn wall(&self) -> Duration {
            self.0.wall()
        }

        fn monotonic(&self) -> Duration {
            self.0.advance(Duration::from_secs(60));
            self.0.monotonic()
        }
    }

    let owner = Api::start().await;
    for id in 0..70 {
        worker::create(&*owner.hub("default").await, &id.to_string(), Status::Terminated).await;
    }
    let api = Api::of(&owner.node, Arc::new(Racing(SimClock::new(Duration::ZERO))));
    let purged = api.plain("DELETE", &format!("{BASE}/instances?createdTimeFrom=2000-01-01")).await;
    assert_eq!(purged.text, r#"{"instancesDeleted":64,"isComplete":false}"#);
}
