//! Transcript tests of the Durable Functions API.
//!
//! `tests/functions/*.txt` hold requests (`>`) and responses (`<`). `UPDATE=1` regenerates the responses. The node is a
//! fake (`super::super::tests::Fake`).

use std::fmt::Write as _;
use std::path::Path;

use api::{Failure, HistoryEvent, Instance, Status};
use axum::body::Body;
use engine::event::EventKind;
use engine::partition::StatusName;
use engine::partition::command::Command;
use serde_json::Value;

use super::description::document;
use super::*;
use crate::convert::stored_json;
use crate::entities::tests::entity;
use crate::tests::{Api, Fake, Reached, instance, request};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/functions");
/// Headers that are part of the contract.
const HEADERS: [&str; 4] = ["content-type", "location", "retry-after", "x-ms-continuation-token"];

/// One instance in each status, named after it, and a history.
fn node() -> Fake {
    let mut instances: std::collections::BTreeMap<String, Instance> = Status::ALL
        .into_iter()
        .map(|status| (status.as_str().to_owned(), with_events(status.as_str(), status, history().len())))
        .collect();
    for open in ["pending", "running", "suspended"] {
        instances.get_mut(open).expect("it is there").output = None;
    }
    let failed = instances.get_mut("failed").expect("it is there");
    failed.output = None;
    let cause = Failure { kind: "E".to_owned(), message: "no stock".to_owned(), ..Failure::default() };
    failed.failure = Some(cause);
    let entities = vec![entity("", Some("0")), entity("a", Some("{\"n\":1}")), entity("b", None)];
    Fake::natural(instances, history()).with_entities(entities)
}

fn with_events(id: &str, status: Status, count: usize) -> Instance {
    Instance { history_events: count.try_into().expect("it fits"), ..instance(id, status) }
}

fn history() -> Vec<HistoryEvent> {
    let at = |second: u64| format!("2026-01-01T00:00:{second:02}.000000Z");
    let event = |number: u64, kind: &str, task| HistoryEvent {
        number,
        at: at(number),
        kind: kind.to_owned(),
        task,
        ..HistoryEvent::default()
    };
    let named = |event: HistoryEvent, name: &str| HistoryEvent { name: Some(name.to_owned()), ..event };
    let valued = |event: HistoryEvent, value: &str| HistoryEvent { value: Some(stored_json(value)), ..event };
    let failure = Failure { kind: "E".to_owned(), message: "no stock".to_owned(), ..Failure::default() };
    vec![
        event(1, "OrchestratorStarted", None),
        valued(named(event(2, "ExecutionStarted", None), "Order"), "{}"),
        named(event(3, "TaskScheduled", Some(1)), "Reserve"),
        named(event(4, "TaskScheduled", Some(2)), "Charge"),
        named(event(5, "TaskScheduled", Some(3)), "Ship"),
        HistoryEvent { fire_at: Some(at(9)), ..event(6, "TimerCreated", Some(4)) },
        valued(named(event(7, "EventRaised", None), "approved"), "true"),
        HistoryEvent { failure: Some(failure), ..event(8, "TaskFailed", Some(2)) },
        HistoryEvent { fire_at: Some(at(9)), ..event(9, "TimerFired", Some(4)) },
        valued(event(10, "TaskCompleted", Some(1)), "[1]"),
        valued(event(11, "ExecutionCompleted", None), "\"done\""),
    ]
}

/// Sends a transcript's requests, and returns it with the actual responses.
async fn played(transcript: &str) -> String {
    let api = Api::new(node());
    let mut told = String::new();
    for block in transcript.split("\n\n").map(str::trim).filter(|block| !block.is_empty()) {
        let sent: Vec<&str> = block.lines().filter(|line| !line.starts_with('<')).collect();
        let said: Vec<&str> = sent.iter().filter_map(|line| line.strip_prefix("> ")).collect();
        told.push_str(&sent.join("\n"));
        told.push('\n');
        if let Some((line, rest)) = said.split_first() {
            let reached = api.send(parsed(line, rest)).await;
            tell(&mut told, &reached);
        }
        told.push('\n');
    }
    told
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

fn tell(told: &mut String, reached: &Reached) {
    let _infallible = writeln!(told, "< {}", reached.status.as_u16());
    for name in HEADERS {
        if let Some(value) = reached.headers.get(name) {
            let _infallible = writeln!(told, "< {name}: {}", value.to_str().expect("headers are text"));
        }
    }
    let body = match serde_json::from_str::<Value>(&reached.text) {
        // Only a problem's code matters here, not its text.
        Ok(problem) if problem.get("code").is_some() => {
            format!("{} {}: {}", problem["code"], problem["status"], problem["detail"])
        }
        Ok(_) | Err(_) => reached.text.clone(),
    };
    body.lines().for_each(|line| told.push_str(&format!("< {line}\n")));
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

#[tokio::test]
async fn starting_is_answered_as_durable_functions_does() {
    check("start.txt").await;
}

#[tokio::test]
async fn status_is_answered_as_durable_functions_does() {
    check("status.txt").await;
}

#[tokio::test]
async fn lists_are_answered_as_durable_functions_does() {
    check("list.txt").await;
}

#[tokio::test]
async fn actions_are_answered_as_durable_functions_does() {
    check("actions.txt").await;
}

#[tokio::test]
async fn purges_are_answered_as_durable_functions_does() {
    check("purge.txt").await;
}

#[tokio::test]
async fn entities_are_answered_as_durable_functions_does() {
    check("entities.txt").await;
}

#[tokio::test]
async fn a_signal_reaches_the_empty_key_as_the_client_libraries_spell_it() {
    let api = Api::new(node());
    assert_eq!(api.send(parsed("POST /entities/Counter?op=add", &[])).await.status, 405);
    assert_eq!(api.send(parsed("POST /entities/Counter/?op=add", &[])).await.status, 202);
    let asked = api.asked();
    assert!(matches!(asked.as_slice(), [Command::SignalEntity(it)] if it.entity == "@counter@"), "{asked:?}");
}

#[tokio::test]
async fn a_signal_is_part_of_its_requests_trace() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let api = Api::new(node());
    api.send(parsed("POST /entities/Counter/a?op=add", &[format!("traceparent: {PARENT}").as_str()])).await;
    let asked = api.asked();
    let [Command::SignalEntity(signal)] = asked.as_slice() else { panic!("not one signal: {asked:?}") };
    let Some(EventKind::EntityOperationSignaled(signal)) = &signal.event.kind else { panic!("{signal:?}") };
    assert_eq!(signal.trace.as_ref().map(|trace| trace.trace_parent.as_str()), Some(PARENT));
}

#[tokio::test]
async fn openapi_document_matches_the_routes() {
    let api = Api::new(node());
    let document: Value = serde_json::from_str(document()).expect("the description is JSON");
    let described = document["paths"].as_object().expect("there are paths");
    assert!(TABLE.permits.iter().all(|(_, path, _)| described.contains_key(path)));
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

#[tokio::test]
async fn a_purge_with_a_filter_that_is_empty_or_misspelt_removes_nothing() {
    for filter in [
        "createdTimeTo=",
        "createdTimeUntil=2001-01-01",
        "runtimeStatus=",
        "runtimeStatus=,",
        "taskHub=",
        "createdTimeFrom=2030-01-01",
        "createdTimeTo=2001-01-01T00:00:00%5BAsia/Tokyo%5D",
    ] {
        let api = Api::new(node());
        let path = format!("/runtime/webhooks/durabletask/instances?createdTimeFrom=2000-01-01&{filter}");
        assert_eq!(api.plain("DELETE", &path).await.status, 400, "{filter}");
        assert!(api.asked().is_empty(), "{filter}");
    }
}

#[tokio::test]
async fn misspelt_hub_parameter_destroys_nothing_in_the_default_hub() {
    for (method, rest) in [
        ("DELETE", "a?task_hub=orders"),
        ("DELETE", "a?taskHub="),
        ("POST", "a/terminate?taskHub="),
        ("POST", "a/terminate?task_hub=orders"),
        ("POST", "a/suspend?taskHub=default&taskHub=orders"),
    ] {
        let api = Api::new(node());
        let path = format!("/runtime/webhooks/durabletask/instances/{rest}");
        assert_eq!(api.plain(method, &path).await.status, 400, "{rest}");
        assert!(api.asked().is_empty(), "{rest}");
    }
}

#[tokio::test]
async fn a_history_is_shown_whole_up_to_its_limit() {
    for (count, status) in [(history::EVENTS_MAX, 200), (history::EVENTS_MAX + 1, 413)] {
        let instances = [("a".to_owned(), with_events("a", Status::Completed, count))].into();
        let api = Api::new(Fake::natural(instances, vec![history().swap_remove(6); count]));
        let shown = api.get("/runtime/webhooks/durabletask/instances/a?showHistory=true").await;
        assert_eq!(shown.status, status, "{count} events");
    }
}

#[tokio::test]
async fn results_in_a_history_count_towards_its_limit_only_where_they_are_shown() {
    let half = Some(stored_json(&format!("{:?}", "x".repeat(history::BYTES_MAX / 2 - 2))));
    let event = HistoryEvent { kind: "TaskCompleted".to_owned(), value: half, ..history().swap_remove(0) };
    for (count, shows, status) in [(2, true, 200), (3, true, 413), (3, false, 200)] {
        let instances = [("a".to_owned(), with_events("a", Status::Completed, count))].into();
        let api = Api::new(Fake::natural(instances, vec![event.clone(); count]));
        let path =
            format!("/runtime/webhooks/durabletask/instances/a?showHistory=true&showHistoryOutput={shows}");
        assert_eq!(api.get(&path).await.status, status, "{count} results");
    }
}

#[tokio::test]
async fn status_and_history_are_consistent() {
    // By the time their history is read, one has finished and the other has a new execution.
    let ends = with_events("a", Status::Running, 3);
    let begins = Instance { execution: "e0".to_owned(), ..instance("b", Status::Failed) };
    let api = Api::new(Fake::natural([("a".to_owned(), ends), ("b".to_owned(), begins)].into(), history()));
    let shown = api.get("/runtime/webhooks/durabletask/instances/a?showHistory=true").await.json();
    let events = shown["historyEvents"].as_array().expect("there is a history");
    let kinds: Vec<&str> = events.iter().filter_map(|event| event["EventType"].as_str()).collect();
    assert_eq!(kinds, ["ExecutionStarted", "TaskScheduled"], "{shown}");
    let shown = api.get("/runtime/webhooks/durabletask/instances/b?showHistory=true").await;
    assert_eq!(shown.status, 503, "{}", shown.text);
}

#[tokio::test]
async fn reading_a_mutating_path_changes_nothing() {
    let api = Api::new(node());
    for path in ["orchestrators/Order", "instances/running/terminate", "instances/running/raiseEvent/go"] {
        assert_eq!(api.plain("GET", &format!("{BASE}/{path}")).await.status, StatusCode::METHOD_NOT_ALLOWED);
    }
    assert!(api.asked().is_empty());
}

#[tokio::test]
async fn a_purge_by_filter_gives_its_filter_to_the_partition() {
    let api = Api::new(node());
    let path = "/runtime/webhooks/durabletask/instances?createdTimeFrom=2000-01-01&runtimeStatus=Failed";
    assert_eq!(api.plain("DELETE", path).await.status, 200);
    let asked = api.asked();
    let [Command::Purge(purge)] = asked.as_slice() else { panic!("not one purge: {asked:?}") };
    let only = purge.only.as_ref().expect("a filter");
    assert_eq!(only.statuses, [StatusName::Failed.wire()]);
    assert!(only.created_from.is_some() && only.created_to.is_none());
}

#[tokio::test]
async fn audit_log_records_why_a_filtered_purge_failed() {
    let api = Api::new(Fake::without("patience"));
    let path = "/runtime/webhooks/durabletask/instances?createdTimeFrom=2000-01-01";
    assert!(api.plain("DELETE", path).await.status.is_server_error());
    let noted = api.noted();
    assert!(noted.contains("purge-broke-off") && noted.contains("it stops"), "{noted}");
}

#[tokio::test]
async fn failed_wait_after_a_start_returns_the_instances_location() {
    let api = Api::new(Fake::without("patience"));
    let started = api.plain("POST", "/runtime/webhooks/durabletask/orchestrators/Pay/p1?timeout=30").await;
    assert_eq!((started.status.as_u16(), &started.json()["id"]), (202, &"p1".into()), "{}", started.text);
}

#[tokio::test]
async fn a_purge_that_runs_out_of_time_is_marked_incomplete() {
    let instances = (0..70).map(|id: u8| (id.to_string(), instance(&id.to_string(), Status::Completed)));
    let api = Api::new(Fake::natural(instances.collect(), Vec::new()).slow());
    let purged = api.plain("DELETE", &format!("{BASE}/instances?createdTimeFrom=2000-01-01")).await;
    assert_eq!(purged.text, r#"{"instancesDeleted":64,"isComplete":false}"#);
}
