//! Entity calls, events with a start and the code check, with published SDKs on a cluster that loses its leader.

use std::process::Command;
use std::time::Duration;

use outlast_sdk::{Client, Context, Error, Failure, Worker, entity, orchestration};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::check_code::{Check, words};
use crate::cluster::Cluster;
use crate::program::{Program, node, python};
use crate::scratch::Scratch;
use crate::server::{OUTCOME_UNKNOWN, Server, UNAVAILABLE};
use crate::until::until;

const CHANGES: [&str; 6] = ["renamed", "removed", "reordered", "returns", "skips", "throws"];
/// More than the check reads ahead, so that it reads some during the election.
const ORDERS: usize = 180;

#[test]
fn python_gets_replies_and_checks_code_across_leader_kills() {
    across_leader_kills(|| python("replies.py"));
}

#[test]
fn javascript_gets_replies_and_checks_code_across_leader_kills() {
    across_leader_kills(|| node("replies.mjs"));
}

fn across_leader_kills(program: fn() -> Command) {
    let mut cluster = Cluster::of_three_with(&[]);
    let ids = Vec::from_iter((0..ORDERS).map(|it| format!("{}-{it}", CHANGES[it % CHANGES.len()])));
    let mut worker = Program::start(program().args([&cluster.grpc(2), "first"]).args(&ids));
    worker.wait_for_lines(1, "waiting");
    cluster.move_leaders("n1");
    let ten = Vec::from_iter((0..10).map(|it| call(&cluster, &format!("--idempotency-key early-{it}"))));
    assert_eq!(results(ten), Vec::from_iter(1..=10));
    let failed = cluster.run_expecting_exit(2, &words("entity call @counter@a add --data=-1"), 1);
    assert!(failed.contains("negative amount") && failed.contains("OL-2259"), "{failed}");
    drop(worker);

    // The leader dies with calls waiting, events in flight and a check that has read some of the histories.
    let timed_out = call(&cluster, "--idempotency-key slow --timeout 100ms").failed_with(OUTCOME_UNKNOWN);
    assert!(timed_out.contains("--idempotency-key slow"), "{timed_out}");
    let mut callers =
        Vec::from_iter((0..4).map(|it| call(&cluster, &format!("--idempotency-key late-{it}"))));
    cluster.poll_json(2, &words("entity show @counter@a"), |it| it["backlog"] == 5);
    let check = Check::start(cluster.nodes[2].server(), "--name order");
    let events = Vec::from_iter((0..5).map(|item| raise(&cluster, &item.to_string())));
    cluster.kill(0);
    let mut candidate = Program::start(program().args([&check.address, "bad"]));
    check_causes(&check.failed());
    assert!(!candidate.so_far().contains("activity"));
    drop((candidate, events));

    let check = Check::start(cluster.nodes[2].server(), "--name order");
    let mut candidate = Program::start(program().args([&check.address, "compatible"]));
    assert_eq!(check.passed()["replayed"], ORDERS);
    assert!(!candidate.so_far().contains("activity"));
    drop(candidate);
    let waiting =
        cluster.poll_json(2, &words("instance list --name order --status running --all"), Value::is_object);
    let lengths =
        waiting["instances"].as_array().expect("a list").iter().map(|it| &it["waiting_for"]["kind"]);
    assert_eq!(lengths.filter(|it| *it == "tasks" || *it == "worker").count(), ORDERS);

    let _worker = Program::start(program().args([&cluster.grpc(2), "first"]));
    callers.extend(["slow", "early-3"].map(|key| call(&cluster, &format!("--idempotency-key {key}"))));
    let mut all = results(callers);
    assert!(all.remove(0) <= 10, "an earlier key has its earlier result");
    assert_eq!(all, Vec::from_iter(11..=15));
    cluster.poll_json(2, &words("entity show @counter@a"), |it| it["state"] == 15 && it["backlog"] == 0);
    finish_cart(&cluster);
}

/// Repeats the events that were sent around the kill. Each must arrive once, and one must have started the cart.
fn finish_cart(cluster: &Cluster) {
    let started = ["0", "1", "2", "3", "4", "\"done\""].map(|item| {
        until(|| {
            let mut program = raise(cluster, item);
            match program.ended().code() {
                Some(UNAVAILABLE | OUTCOME_UNKNOWN) => Err(program.transcript()),
                _ => Ok(parse(program)["instances"][0]["started"] == true),
            }
        })
    });
    assert_eq!(started.iter().filter(|it| **it).count(), 1);
    let cart = cluster.poll_json(2, &words("instance show cart"), |it| it["status"] == "completed");
    assert_eq!(cart["output"], json!(["ann", [0, 1, 2, 3, 4]]));
    let again = "instance raise cart add --or-start cart";
    assert!(cluster.run_expecting_exit(2, &words(again), 1).contains("OL-2161"));
    let replaced = cluster.run_json(2, &words(&format!("{again} --replace completed")));
    assert_eq!(replaced["instances"][0]["started"], true);
}

/// Every order is a mismatch, and no group mixes those that the history explains differently.
fn check_causes(report: &Value) {
    assert_eq!((&report["mismatched"], &report["complete"]), (&json!(ORDERS), &json!(true)), "{report}");
    let groups = report["causes"].as_array().expect("a list");
    assert!(groups.len() <= CHANGES.len(), "{report}");
    for (change, cause) in
        CHANGES.into_iter().zip(["bill", "reserve", "reserve", "", "ends where", "fails where"])
    {
        let group = groups.iter().find(|it| it["instances"].to_string().contains(change)).expect("a group");
        assert!(group["cause"].to_string().contains(cause), "{change}: {group}");
        assert_eq!(group["instances"].to_string().matches(change).count(), ORDERS / CHANGES.len());
    }
}

fn call(cluster: &Cluster, options: &str) -> Program {
    let timeout = if options.contains("--timeout") { "" } else { " --timeout 10m" };
    cluster.nodes[2]
        .server()
        .outlast(&words(&format!("-qojson entity call @counter@a add --data 1 {options}{timeout}")))
}

fn raise(cluster: &Cluster, item: &str) -> Program {
    let line = format!(
        "-qojson instance raise cart add --data {item} --or-start cart --input \"ann\" --idempotency-key {item}"
    );
    cluster.nodes[2].server().outlast(&words(&line))
}

fn parse(program: Program) -> Value {
    serde_json::from_str(&program.succeeded()).expect("JSON")
}

fn results(callers: Vec<Program>) -> Vec<u64> {
    let mut results =
        Vec::from_iter(callers.into_iter().map(|it| parse(it)["result"].as_u64().expect("a number")));
    results.sort_unstable();
    results
}

#[derive(Default, Serialize, Deserialize)]
struct Text(String);

#[entity]
impl Text {
    #[expect(clippy::needless_pass_by_value, reason = "an operation owns its input")]
    fn append(&mut self, more: String) -> Result<String, Failure> {
        if more.is_empty() {
            return Err(Failure::new("Empty", "nothing to append"));
        }
        self.0.push_str(&more);
        Ok(self.0.clone())
    }
}

#[orchestration]
async fn pair(ctx: Context, owner: String) -> Result<(String, u32, u32), Failure> {
    Ok((owner, ctx.wait_event::<u32>("add").await?, ctx.wait_event::<u32>("add").await?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_calls_entities_and_starts_with_an_event() {
    const DEADLINE: Duration = crate::program::DEADLINE;
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let client = Client::new(&server.grpc()).expect("the address is valid").deadline(DEADLINE);
    // Above the size from which values are stored out of line.
    let long = "x".repeat(100_000);
    let append = |text: &str| client.call::<Text>("a").append(text.to_owned());
    let late = append(&long).idempotency_key("k").timeout(Duration::from_millis(100)).await;
    assert!(matches!(late, Err(Error::TimedOut(_))), "{late:?}");
    let _worker = Worker::new(server.grpc())
        .entity::<Text>()
        .orchestration(pair)
        .start()
        .expect("the address is valid");
    assert!(append(&long).idempotency_key("k").await.expect("an answer") == Ok(long.clone()));
    assert!(append("y").await.expect("an answer") == Ok(format!("{long}y")));
    assert_eq!(append("").await.expect("an answer").expect_err("a failure").kind, "Empty");
    let reused = append("z").idempotency_key("k").await.expect_err("another input");
    assert!(!reused.is_outcome_unknown(), "{reused}");

    let add =
        async |owner: &str, number: u32| client.start(pair, owner).id("p").and_raise("add", number).await;
    let run = add("ann", 1).await.expect("it starts");
    add("bob", 2).await.expect("it is raised");
    let output = run.wait(DEADLINE).await.expect("it ends").output().expect("it completes");
    assert_eq!(output, ("ann".to_owned(), 1, 2));
    assert!(matches!(add("cy", 3).await, Err(Error::Refused(_))));
    assert!(matches!(client.start(pair, "dee").and_raise("add", 4).await, Err(Error::Invalid(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_calls_and_results_survive_a_resize() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let worker = || Worker::new(server.grpc()).entity::<Text>().start().expect("the address is valid");
    let file = scratch.join("long.json");
    let long = "x".repeat(100_000);
    std::fs::write(&file, json!(long).to_string()).expect("the folder is writable");
    let done = format!("entity call @text@a append --data @{} --idempotency-key done", file.display());
    let waiting = r#"entity call @text@a append --data "y" --idempotency-key waiting"#;
    let first = worker();
    server.run_json(&words(&done));
    first.stop().await;
    server.outlast(&words(&format!("{waiting} --timeout 1ms"))).failed_with(OUTCOME_UNKNOWN);

    server.run_json(&words("hub resize default --partitions 3 --yes"));
    assert!(server.poll_json(&words(&done), Value::is_object)["result"] == long);
    server.outlast(&words(&format!("{waiting} --timeout 1ms"))).failed_with(OUTCOME_UNKNOWN);
    assert_eq!(server.run_json(&words("entity show @text@a"))["backlog"], 1);
    let _second = worker();
    assert!(server.run_json(&words(waiting))["result"] == format!("{long}y"));
}
