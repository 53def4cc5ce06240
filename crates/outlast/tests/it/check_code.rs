//! What `instance check-code` reports for each kind of SDK, instance and source. `replies` runs it on a cluster.

use std::process::Command;

use outlast_sdk::{ActivityContext, Context, Failure, Worker, activity, orchestration};
use serde_json::{Value, json};

use crate::program::{Program, go, java};
use crate::scratch::Scratch;
use crate::server::Server;

const NOT_PASSED: i32 = 8;

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// A check that waits for its worker.
pub(crate) struct Check {
    program: Program,
    pub(crate) address: String,
}

impl Check {
    pub(crate) fn start(server: &Server, options: &str) -> Self {
        let timeout = if options.contains("--timeout") { "" } else { "--timeout 2m" };
        let line = format!("-o jsonl instance check-code --listen 127.0.0.1:0 {timeout} {options}");
        let mut program = server.outlast(&words(&line));
        let address =
            program.wait_for("the address", |line| Some(line.split_once("worker to ")?.1.to_owned()));
        Self { program, address }
    }

    pub(crate) fn passed(self) -> Value {
        report(&self.program.succeeded(), true)
    }

    pub(crate) fn failed(self) -> Value {
        report(&self.program.failed_with(NOT_PASSED), false)
    }
}

fn report(output: &str, has_passed: bool) -> Value {
    let report: Value = output.lines().find_map(|line| serde_json::from_str(line).ok()).expect("a report");
    assert_eq!(report["passed"], has_passed, "{output}");
    report
}

fn start_waiting(server: &Server, name: &str, id: &str, steps: usize) {
    server.run_json(&["instance", "start", name, "--id", id]);
    server.poll_json(&["instance", "history", id], |it| {
        it.to_string().matches("TaskCompleted").count() == steps
    });
}

/// Runs the release "first" until its order waits, and returns a function that checks a release.
fn with_waiting_order(
    server: &Server,
    release: fn(&str, &str) -> Command,
) -> impl Fn(&str, &str) -> (Check, Program) {
    let _first = Program::start(&mut release(&server.grpc(), "first"));
    start_waiting(server, "order", "a", 2);
    move |name, options| {
        let check = Check::start(server, options);
        let candidate = Program::start(&mut release(&check.address, name));
        (check, candidate)
    }
}

#[test]
fn java_passes_only_if_its_hidden_mismatches_are_allowed() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let check = with_waiting_order(&server, |address, release| {
        let mut command = java("Candidate");
        command.args([address, release]);
        command
    });
    let (same, _candidate) = check("first", "");
    assert_eq!(same.failed()["causes"][0]["outcome"], "unverified");
    let (allowed, _candidate) = check("first", "--allow-unverified");
    assert_eq!(allowed.passed()["unverified"], 1);
    let (bad, _candidate) = check("bad", "--allow-unverified");
    assert_eq!(bad.failed()["mismatched"], 1);
}

#[test]
fn a_renamed_activity_is_found_although_go_ignores_it() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let check = with_waiting_order(&server, |address, release| {
        let mut command = go("candidate.go");
        command.args([address, "candidate", release]);
        command
    });
    let (same, _candidate) = check("first", "");
    assert_eq!(same.passed()["replayed"], 1);
    let (bad, _candidate) = check("bad", "");
    let report = bad.failed();
    assert!(report["causes"][0]["cause"].to_string().contains("plusTwo"), "{report}");
}

#[activity]
async fn fetch(_: ActivityContext, bytes: usize) -> Result<String, Failure> {
    Ok("x".repeat(bytes))
}

/// The history of "long" exceeds a work item, so the worker streams it.
#[orchestration]
async fn archive(ctx: Context) -> Result<(), Failure> {
    for _ in 0..2 {
        ctx.call(fetch, if ctx.instance_id() == "long" { 2_500_000 } else { 1 }).await?;
    }
    ctx.wait_event::<()>("close").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_instance_is_accounted_for() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let worker = |address: &str| {
        Worker::new(address).orchestration(archive).activity(fetch).start().expect("an address")
    };
    let _first = worker(&server.grpc());
    ["long", "short", "closed"].iter().for_each(|id| start_waiting(&server, "archive", id, 2));
    server.run_json(&words("instance raise closed close"));
    server.run_json(&words("instance wait closed"));
    server.run_json(&["instance", "start", "archive", "--id", "later", "--at", "in 1h"]);
    server.run_json(&words("instance start unknown --id other"));

    let check = Check::start(&server, "");
    let _candidate = worker(&check.address);
    let report = check.failed();
    let counts = ["instances", "replayed", "not_started", "unchecked"].map(|it| report[it].as_u64());
    assert_eq!(
        (counts, &report["causes"][0]["instances"]),
        ([4, 2, 1, 1].map(Some), &json!(["other"])),
        "{report}"
    );

    let check = Check::start(&server, "--status completed");
    let _candidate = worker(&check.address);
    assert_eq!(check.passed()["replayed"], 1);

    assert_eq!(Check::start(&server, "--timeout 100ms").failed()["complete"], false);

    let file = scratch.join("export.jsonl");
    let from = format!("--from {} --name archive", file.display());
    server.run_json(&words(&format!("hub export default --to {}", file.display())));
    let check = Check::start(&server, &from);
    let _candidate = worker(&check.address);
    let report = check.passed();
    assert_eq!([&report["replayed"], &report["not_started"]], [2, 1], "{report}");

    let whole = std::fs::read_to_string(&file).expect("an export is text");
    std::fs::write(&file, whole.trim_end().rsplit_once('\n').expect("several lines").0)
        .expect("it is writable");
    let check = Check::start(&server, &from);
    let _candidate = worker(&check.address);
    assert!(check.program.failed_with(1).contains("incomplete"));
}
