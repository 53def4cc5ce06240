//! Bad deployments with each SDK, and conversations near the work item limit.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use outlast_sdk::{Client, Context, Ended, Failure, Worker, orchestration};

use crate::program::{Program, go, java, node, python};
use crate::scratch::Scratch;
use crate::server::{Server, outlast};
use crate::until::until_it_is;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn holding_server(scratch: &Scratch) -> Server {
    let server = Server::start(&scratch.join("data"));
    server.run_json(&words("instance list"));
    assert_eq!(server.run_json(&words("hub limit default"))["on_nondeterminism"], "fail");
    server.run_json(&words("hub limit default --on-nondeterminism hold"));
    server
}

#[test]
fn a_bad_release_is_reported_across_a_restart_and_undone_by_rolling_back() {
    let scratch = Scratch::new();
    let mut server = holding_server(&scratch);
    let release =
        |server: &Server, name: &str| Program::start(python("holding.py").args([&server.grpc(), name]));
    release(&server, "first").succeeded();
    let mut bad = release(&server, "bad");
    server.poll_json(&words("hub show default"), |hub| hub["held"] == 4);
    // The SDK hides this mismatch, and the turn consumes the approval.
    server.poll_json(&words("instance history returns"), |it| it.to_string().contains("approval"));
    bad.kill();
    server.kill_and_restart();

    for (id, cause) in
        [("renames", "NonDeterminismError"), ("throws", "<missing>"), ("continues", "finished before")]
    {
        let waiting = &server.run_json(&["instance", "show", id])["waiting_for"];
        let detail = waiting["detail"].to_string();
        assert!(
            waiting["kind"] == "held" && detail.contains(cause) && detail.contains("grpc-python"),
            "{waiting}"
        );
    }
    until_it_is(|| server.get("/api/v1/health"), |it| it.contains("OL-3040") && it.contains("[worker 127."));
    until_it_is(|| server.get("/metrics"), |it| it.contains(r#"outlast_instances_held{hub="default"} 4"#));
    let page = || server.get("/ui/instance?hub=default&id=throws");
    until_it_is(page, |it| it.contains("&lt;missing&gt;") && it.contains(">Held<"));
    server.run_json(&words("instance terminate cancelled --yes"));
    server.run_json(&words("instance purge cancelled --yes"));
    for (status, count) in [("held", 3), ("running", 4), ("stuck", 0)] {
        let list = server.run_json(&["instance", "list", "--status", status]);
        assert_eq!(list["instances"].as_array().map(Vec::len), Some(count), "{status}");
    }

    release(&server, "rolled_back").succeeded();
    server.poll_json(&words("hub show default"), |hub| hub["held"] == 0);
}

#[test]
fn new_hubs_hold_unless_the_command_or_cluster_file_says_otherwise() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&words("hub create a --partitions 1"));
    assert_eq!(
        server.run_json(&words("hub create b --partitions 1 --on-nondeterminism fail"))["on_nondeterminism"],
        "fail"
    );
    let file = scratch.join("cluster.toml");
    let hubs = "[hubs.b]\non_nondeterminism = 'hold'\n[hubs.c]\n[hubs.d]\non_nondeterminism = 'fail'\n";
    std::fs::write(&file, hubs).expect("the folder is writable");
    let file = file.to_str().expect("UTF-8");
    let planned = server.run_json(&["cluster", "apply", file]);
    server.run_json(&[
        "cluster",
        "apply",
        file,
        "--plan",
        planned["plan"].as_str().expect("a plan has an id"),
    ]);
    for (hub, policy) in [("a", "hold"), ("b", "hold"), ("c", "hold"), ("d", "fail")] {
        assert_eq!(server.run_json(&["hub", "limit", hub])["on_nondeterminism"], policy, "{hub}");
    }
}

#[test]
fn a_hub_of_serve_holds_if_its_first_use_creates_it() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let settings = [
        ("OUTLAST_HUBS__CREATE_ON_USE", "true"),
        ("OUTLAST_GRPC__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_HTTP__LISTEN", "127.0.0.1:0"),
        ("OUTLAST_PEERS__LISTEN", "127.0.0.1:0"),
    ];
    let program = Program::start(outlast().args(["serve", "--data"]).arg(&data).envs(settings));
    let server = Server::ready(&data, program);
    server.run_json(&words("instance list"));
    assert_eq!(server.run_json(&words("hub limit default"))["on_nondeterminism"], "hold");
}

/// In each program, the first replays have incompatible code.
#[test]
fn javascript_go_and_java_instances_outlive_incompatible_code() {
    let scratch = Scratch::new();
    let server = holding_server(&scratch);
    Program::start(node("holding.mjs").arg(server.grpc())).succeeded();
    Program::start(go("holding.go").args([&server.grpc(), "holding"])).succeeded();
    Program::start(java("Holding").arg(server.grpc())).succeeded();
}

#[orchestration]
async fn changing(ctx: Context) -> Result<u32, Failure> {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let run = RUNS.fetch_add(1, Ordering::Relaxed);
    match run {
        1 => {}
        2 => return Err(Failure::new("Broken", "this release fails in replay")),
        _ => ctx.timer(Duration::from_millis(1)).await,
    }
    Ok(run)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_instance_outlives_incompatible_code() {
    let scratch = Scratch::new();
    let server = holding_server(&scratch);
    let _worker = Worker::new(server.grpc()).orchestration(changing).start().expect("the address is valid");
    let client = Client::new(&server.grpc()).expect("the address is valid");
    let run = client.start(changing, ()).await.expect("it starts");
    let ended = run.wait(Duration::from_secs(60)).await.expect("it ends");
    assert!(matches!(ended, Ended::Completed(3..)), "{ended:?}");
}

#[orchestration]
async fn quoting(ctx: Context, card: String) -> Result<(), Failure> {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    if RUNS.fetch_add(1, Ordering::Relaxed) > 0 {
        return Err(Failure::new("BadCard", format!("cannot parse {card}")));
    }
    ctx.timer(Duration::from_millis(1)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn findings_and_the_log_have_the_type_of_an_exception_but_not_its_message() {
    const CARD: &str = "4111-1111";
    let scratch = Scratch::new();
    let mut server = holding_server(&scratch);
    let _worker = Worker::new(server.grpc()).orchestration(quoting).start().expect("the address is valid");
    let client = Client::new(&server.grpc()).expect("the address is valid");
    client.start(quoting, CARD.to_owned()).await.expect("it starts");
    server.poll_json(&words("instance list --status held"), |it| it.to_string().contains(CARD));
    for path in ["/api/v1/health", "/api/v1/status"] {
        let shown = until_it_is(|| server.get(path), |it| it.contains("BadCard"));
        assert!(!shown.contains(CARD), "{shown}");
    }
    server.says("BadCard");
    assert!(!server.log().contains(CARD));
}

#[test]
fn long_conversations_run_and_undeliverable_values_fail_their_operation() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(python("conversations.py").arg(server.grpc())).succeeded();
    let agent = server.poll_json(&words("instance show agent"), |it| it["work_item"].is_object());
    assert!(agent["history_bytes"].as_u64() > Some(8_000_000), "{agent}");
    assert_eq!(agent["work_item"]["code"], "OL-3041");
    until_it_is(|| server.get("/api/v1/health"), |it| it.contains("OL-3041") && it.contains("@memory@a"));
    server.poll_json(&words("hub show default"), |hub| hub["stuck"] == 0 && hub["stuck_entities"] == 0);
}
