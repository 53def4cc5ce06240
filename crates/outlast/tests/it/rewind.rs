//! Rewinds, resets and stopped entities, with real workers.

use std::sync::atomic::{AtomicU32, Ordering};

use outlast_sdk::{ActivityContext, Context, Failure, Worker, activity, orchestration};
use serde_json::json;

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, outlast};

fn run_script(name: &str) {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(python(name).args([server.grpc(), server.http()]).arg(outlast().get_program()))
        .succeeded();
}

#[test]
fn repairs_repeat_only_what_they_name() {
    run_script("repairs.py");
}

#[test]
fn destructive_actions_keep_to_their_preview_or_ask() {
    run_script("previews.py");
}

#[activity]
async fn draw(_ctx: ActivityContext, step: u32) -> Result<u32, Failure> {
    static DRAWN: AtomicU32 = AtomicU32::new(0);
    Ok(DRAWN.fetch_add(step, Ordering::Relaxed) + step)
}

#[orchestration]
async fn lottery(ctx: Context, _padding: String) -> Result<(u32, u32), Failure> {
    let drawn = (ctx.call(draw, 1).await?, ctx.call(draw, 1).await?);
    ctx.set_custom_status(drawn);
    ctx.wait_event::<u32>("close").await?;
    Ok(drawn)
}

#[test]
fn a_reset_replaces_the_history_that_a_worker_has_cached() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime starts");
    let worker =
        runtime.block_on(async { Worker::new(server.grpc()).orchestration(lottery).activity(draw).start() });
    let _worker = worker.expect("the address is valid");
    // Long histories are always cached.
    let input = json!("x".repeat(30_000)).to_string();
    server.run_json(&["instance", "start", "lottery", "--id", "a", "--input", &input]);
    server.poll_json(&["instance", "show", "a"], |it| it["custom_status"] == json!([1, 2]));
    server.run_json(&["instance", "rewind", "a", "--to", "6", "--yes"]);
    server.poll_json(&["audit", "list"], |log| log.to_string().contains("to event 6"));
    server.run_json(&["instance", "raise", "a", "close", "--data", "0"]);
    assert_eq!(server.run_json(&["instance", "wait", "a"])["output"], json!([1, 3]));
}
