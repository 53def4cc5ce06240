//! Runs each command of the CLI tour and checks the output that its pages show.
//!
//! `UPDATE_DOCS=1` writes the output into the pages. Addresses, directories and ages are normalised to those of a
//! default node started a second ago.

use std::fmt::Write as _;
use std::path::Path;

use outlast_sdk::{ActivityContext, Context, Event, Failure, Running, Worker, activity, orchestration};
use serde_json::Value;

use crate::open::shell;
use crate::scratch::Scratch;
use crate::server::Server;

const ANSWER: Event<String> = Event::new("answer");
const PROMPT: &str = "$ ";
/// Each continues with the data of the one before.
const PAGES: [&str; 3] = ["command-line.md", "task-hubs.md", "scripts.md"];

#[activity]
async fn hello(_: ActivityContext, name: String) -> Result<String, Failure> {
    Ok(format!("hello {name}"))
}

#[orchestration]
async fn greet(ctx: Context, name: String) -> Result<(String, String), Failure> {
    let greeting = ctx.call(hello, &name).await?;
    Ok((greeting, ctx.wait_event(ANSWER).await?))
}

#[test]
fn cli_tour_shows_the_actual_output() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let worker = runtime.block_on(worker(&server));
    for name in PAGES {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides").join(name);
        let written = std::fs::read_to_string(&page).expect("the page is there");
        let run = with_output(&written, &server, &scratch.join(""));
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&page, run).expect("the page can be written");
        } else {
            assert!(
                run == written,
                "{name} is stale: run this test with `UPDATE_DOCS=1`. It would be:\n{run}"
            );
        }
    }
    runtime.block_on(worker.stop());
}

/// The page with what its commands print now.
fn with_output(written: &str, server: &Server, dir: &Path) -> String {
    let mut run = String::new();
    let mut is_code = false;
    for line in written.lines() {
        is_code ^= line.starts_with("```");
        match line.strip_prefix(PROMPT) {
            Some(command) if is_code => {
                let output = answer(server, dir, command);
                write!(run, "{line}\n{output}").expect("writing to a string cannot fail");
            }
            // Previously recorded output.
            _ if is_code && !line.starts_with("```") => {}
            _ => run = run + line + "\n",
        }
    }
    run
}

async fn worker(server: &Server) -> Running {
    let worker = Worker::new(server.grpc()).orchestration(greet).activity(hello);
    let running = worker.start().expect("the address is valid");
    running.connected().await;
    running
}

/// A command's output, once the work that it started has settled.
fn answer(server: &Server, dir: &Path, command: &str) -> String {
    let code = "; code=$?; [ $code = 0 ] || echo \"(exit code $code)\"";
    let output = shell(dir, &server.http(), &format!("set +e; {command}{code}")).succeeded();
    rest(server);
    let output = output.replace(&server.grpc(), "127.0.0.1:4001");
    let output = output.replace(server.http().trim_start_matches("http://"), "127.0.0.1:4002");
    let output = output.replace(&dir.join("data").display().to_string(), ".outlast");
    output.lines().fold(String::new(), |text, line| text + young(fixed_size(line)).trim_end() + "\n")
}

/// The size of a history depends on the timestamps in it.
fn fixed_size(line: &str) -> &str {
    let is_size = line.starts_with("history size") && line.ends_with(" bytes") && !line.ends_with(" 0 bytes");
    if is_size { "history size   275 bytes" } else { line }
}

/// Waits until no greeting waits for the worker.
fn rest(server: &Server) {
    let is_under_way = |it: &Value| it["name"] == "greet" && is_with_worker(&it["waiting_for"]);
    server.poll_json(&["instance", "list"], |listed| {
        !listed["instances"].as_array().expect("a list").iter().any(is_under_way)
    });
}

fn is_with_worker(waiting: &Value) -> bool {
    waiting["kind"] == "worker" || waiting["detail"].as_str().is_some_and(|it| it.contains("activity"))
}

/// Replaces every age with one second, keeping column widths.
fn young(line: &str) -> String {
    let is_age = |word: &str| {
        word.strip_suffix('s').is_some_and(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()))
    };
    let mut words = line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    for at in 0..words.len() {
        if is_age(&words[at]) {
            let is_in_column = words.get(at + 1).is_some_and(String::is_empty);
            let pad = if is_in_column { words[at].len() - 2 } else { 0 };
            words[at] = format!("1s{}", " ".repeat(pad));
        }
    }
    words.join(" ")
}
