//! Tests operator mistakes and the resulting errors.
//!
//! An error must name its cause and its object, so each test also checks the message. `broken_disk` covers corrupt
//! files, and `tokens.py` invalid worker responses.

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, UNAVAILABLE, dev, outlast};
use crate::until::until_it_is;

const ANY_PORT: &str = "127.0.0.1:0";
const FAILURE: i32 = 1;
const USAGE: i32 = 2;
const NOT_FOUND: i32 = 4;
pub(crate) const REFUSED_FOR_SAFETY: i32 = 5;

#[track_caller]
fn contains(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "`{part}` is not in:\n{output}");
    }
}

#[test]
fn two_servers_on_one_directory_are_refused() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let first = Server::start(&data);
    let output = Program::start(&mut dev(&data, ANY_PORT, ANY_PORT)).failed_with(FAILURE);
    contains(&output, &[&data.to_string_lossy(), &first.id().to_string()]);
    std::fs::remove_file(data.join("log/lock")).expect("it can be removed as if stale");
    let output = Program::start(&mut dev(&data, ANY_PORT, ANY_PORT)).failed_with(FAILURE);
    contains(&output, &[&data.to_string_lossy(), "another process"]);
    // The first one is not disturbed.
    first.run_json(&["status"]);
}

#[test]
fn sighup_does_not_stop_a_server_without_a_terminal() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    server.signal("HUP");
    server.run_json(&["status"]);
    assert!(server.stop().success());
}

#[test]
fn partly_failed_batch_reports_what_was_done() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    for id in ["first", "last"] {
        server.run_json(&["instance", "start", "nobody-runs-this", "--id", id]);
    }
    let output =
        server.outlast(&["instance", "terminate", "first", "none", "last", "-y"]).failed_with(NOT_FOUND);
    contains(&output, &["first", "last", "not found: \"none\"", "2 of 3 succeeded; 1 not found"]);
    let dry = server.outlast(&["lease", "failover-timeout", "default", "5s", "--dry-run"]).succeeded();
    contains(&dry, &["nothing was changed"]);
    server.outlast(&["instance", "list", "--status", ""]).failed_with(USAGE);
    server.outlast(&["instance", "list", "--limit", "0"]).failed_with(USAGE);
}

#[test]
fn revoking_a_credential_or_rebuilding_a_replica_needs_confirmation() {
    let explained = |command: &str| Program::start(outlast().arg("--explain").args(command.split(' ')));
    for command in ["credential revoke ann", "partition rebuild default 0 --node a"] {
        contains(&explained(command).failed_with(REFUSED_FOR_SAFETY), &["--yes"]);
    }
    explained("partition rebuild default 0 --node a --dry-run").succeeded();
}

#[test]
fn explain_changes_nothing() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let output = server.outlast(&["hub", "create", "orders", "--explain"]).succeeded();
    contains(&output, &[&format!("POST {}/api/v1/hubs", server.http()), r#""name":"orders""#, "not sent"]);
    let output = server.outlast(&["hub", "list", "--explain"]).succeeded();
    assert!(output.contains("GET ") && !output.contains("orders"), "{output}");
    let other = scratch.join("other");
    Program::start(dev(&other, ANY_PORT, ANY_PORT).arg("--explain")).failed_with(USAGE);
    assert!(!other.exists());
}

#[test]
fn port_in_use_error_names_the_process() {
    let scratch = Scratch::new();
    let first = Server::start(&scratch.join("first"));
    let second = scratch.join("second");
    let output = Program::start(&mut dev(&second, &first.grpc(), ANY_PORT)).failed_with(FAILURE);
    contains(&output, &[&first.grpc(), &first.id().to_string(), "outlast"]);
}

#[test]
fn port_held_by_another_program_is_also_reported() {
    let scratch = Scratch::new();
    let taken = TcpListener::bind(ANY_PORT).expect("some port is free");
    let address = taken.local_addr().expect("it is bound").to_string();
    let output = Program::start(&mut dev(&scratch.join("data"), ANY_PORT, &address)).failed_with(FAILURE);
    contains(&output, &[&address, &std::process::id().to_string()]);
}

#[test]
fn a_first_start_does_not_warn_that_others_can_read_the_data() {
    let scratch = Scratch::new();
    let mut server = Program::start(&mut dev(&scratch.join("data"), ANY_PORT, ANY_PORT));
    server.wait_for_lines(1, "outlast ");
    assert!(!server.transcript().contains("OL-S011"), "{}", server.transcript());
}

#[test]
fn a_server_that_was_killed_leaves_no_lock_behind() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    Server::start(&data).kill();
    Server::start(&data).run_json(&["status"]);
}

#[test]
fn not_found_has_its_own_exit_code() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let output = server.outlast(&["instance", "show", "nobody"]).failed_with(NOT_FOUND);
    contains(&output, &["nobody", "nothing was changed", "next:", "code:"]);
    server.outlast(&["--hub", "no-such-hub", "instance", "list"]).failed_with(NOT_FOUND);
    server.run_json(&["hub", "create", "short-lived"]);
    server.run_json(&["hub", "delete", "short-lived", "--yes"]);
    let output = server.outlast(&["--hub", "short-lived", "instance", "list"]).failed_with(NOT_FOUND);
    contains(&output, &["short-lived", "deleted"]);
    server.outlast(&["--hub", "no/hub", "instance", "list"]).failed_with(USAGE);
    server.outlast(&["instance", "raise", "nobody", "event"]).failed_with(NOT_FOUND);
}

#[test]
fn a_hub_that_was_never_created_is_unknown_to_a_production_server() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let mut serve = outlast();
    serve.arg("serve").env("OUTLAST_NODE__DATA_DIR", &data);
    serve.env("OUTLAST_GRPC__LISTEN", ANY_PORT).env("OUTLAST_HTTP__LISTEN", ANY_PORT);
    let server = Server::ready(&data, Program::start(&mut serve));
    for hub in ["default", "orders"] {
        let output = server.outlast(&["--hub", hub, "instance", "start", "greeting"]).failed_with(NOT_FOUND);
        contains(&output, &[hub, "does not exist", "outlast hub create", "code:"]);
    }
    let output = Program::start(python("unknown_hub.py").args([&server.grpc(), "orders"])).succeeded();
    contains(&output, &["start: NOT_FOUND", "worker: NOT_FOUND", "orders"]);
    let hubs = server.run_json(&["hub", "list"]).to_string();
    assert!(!hubs.contains("orders"), "asking for it has created it: {hubs}");
    server.run_json(&["hub", "create", "orders"]);
    server.run_json(&["--hub", "orders", "instance", "start", "greeting", "--id", "greeting-1"]);
}

#[test]
fn only_the_nodes_user_can_create_a_join_token() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let on_disk = |verb| Program::start(outlast().args(["cluster", verb, "--data"]).arg(&data));
    on_disk("init").succeeded();
    // Only root can change the owner.
    match std::os::unix::fs::chown(data.join("cluster"), Some(65_534), None) {
        Ok(()) => contains(&on_disk("token").failed_with(FAILURE), &["OL-1004", "sudo -u '#65534'"]),
        Err(_) => assert!(!on_disk("token").succeeded().is_empty()),
    }
}

#[test]
fn file_size_limit_is_reported() {
    let scratch = Scratch::new();
    let (server, mut limited) =
        (dev(&scratch.join("data"), ANY_PORT, ANY_PORT), std::process::Command::new("sh"));
    limited
        .args(["-c", "ulimit -f 64 && exec \"$@\"", "sh"])
        .arg(server.get_program())
        .args(server.get_args());
    contains(&Program::start(&mut limited).failed_with(FAILURE), &["File too large"]);
}

#[test]
fn offline_commands_use_the_configured_data_directory() {
    let scratch = Scratch::new();
    let (data, file) = (scratch.join("data"), scratch.join("outlast.toml"));
    std::fs::write(&file, format!("[node]\ndata_dir = \"{}\"\n", data.display()))
        .expect("the scratch directory can be written to");
    let run = |variable: &str, value: &std::path::Path, words: &[&str]| {
        Program::start(outlast().current_dir(scratch.join("")).env(variable, value).args(words))
    };
    contains(&run("OUTLAST_CONFIG", &file, &["doctor"]).failed_with(NOT_FOUND), &[&data.to_string_lossy()]);
    run("OUTLAST_NODE__DATA_DIR", &data, &["cluster", "init"]).succeeded();
    run("OUTLAST_CONFIG", &file, &["cluster", "token"]).succeeded();
    run("OUTLAST_CONFIG", &file, &["cluster", "certificate", "a.example"]).succeeded();
    assert!(!scratch.join(".outlast").exists());
    let shown = |words: &[&str]| run("OUTLAST_CONFIG", &file, words).succeeded();
    contains(&shown(&["config", "show"]), &[&data.to_string_lossy()]);
    contains(&shown(&["config", "show", "--dev"]), &[".outlast"]);
}

#[test]
fn config_show_lists_a_renamed_setting_under_both_keys_in_json() {
    let mut show = outlast();
    show.args(["config", "show", "-o", "json"]).env("OUTLAST_PEERS__FAILURE_TIMEOUT", "7s");
    let document: serde_json::Value =
        serde_json::from_str(&Program::start(&mut show).succeeded()).expect("valid JSON");
    let settings = document["settings"].as_array().expect("a list of settings");
    let find = |key: &str| settings.iter().find(|item| item["setting"] == key).expect(key);
    assert_eq!(find("peers.failure_timeout")["value"], "7s");
}

#[test]
fn offline_commands_have_reliable_output_for_scripts() {
    let scratch = Scratch::new();
    let run = |words: &[&str]| {
        Program::start(outlast().current_dir(scratch.join("")).args(["--quiet", "-o", "json"]).args(words))
    };
    contains(&run(&["cluster", "init", "--address", "bad"]).failed_with(USAGE), &["HOST:PORT"]);
    for line in [
        "cluster init",
        "cluster token",
        "cluster certificate a.example",
        "cluster create-ca new.pem",
        "cluster install-ca new.pem --keep-key",
        "explain OL-2010",
    ] {
        contains(&run(&line.split(' ').collect::<Vec<_>>()).succeeded(), &["\"schema\": 1"]);
    }
    run(&["cluster", "certificate", "node.outlast"]).failed_with(USAGE);
}

#[test]
fn hub_reports_when_its_activities_may_run() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let mode = |hub: &str| server.run_json(&["hub", "show", hub])["mode"].clone();
    server.run_json(&["hub", "create", "careful"]);
    assert_eq!(mode("careful"), "conservative");
    server.run_json(&["hub", "create", "fast", "--mode", "speculative"]);
    assert_eq!(mode("fast"), "speculative");
    contains(&server.outlast(&["hub", "list"]).succeeded(), &["MODE", "conservative", "speculative"]);
    server.outlast(&["hub", "create", "other", "--mode", "reckless"]).failed_with(USAGE);
    server.outlast(&["hub", "show", "other"]).failed_with(NOT_FOUND);
}

#[test]
fn unreachable_server_is_reported() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let grpc = server.grpc();
    server.kill();
    let output = Program::start(outlast().args(["--server", &grpc, "status"])).failed_with(UNAVAILABLE);
    contains(&output, &[&grpc]);
}

#[test]
fn interrupted_write_reports_an_unknown_outcome() {
    let mute = TcpListener::bind(ANY_PORT).expect("some port is free");
    let address = mute.local_addr().expect("it is bound").to_string();
    let mut create = Program::start(outlast().args(["-v", "--server", &address, "hub", "create", "orders"]));
    create.wait_for_lines(1, "POST ");
    let (mut connection, _) = mute.accept().expect("it connects");
    connection.read_exact(&mut [0]).expect("it asks");
    create.signal("INT");
    contains(&create.failed_with(130), &["interrupted", "may or may not have been applied"]);
}

#[test]
fn interrupted_dry_run_reports_no_change() {
    for command in ["node drain a", "lease failover-timeout default 5s", "lease take-over default"] {
        let mute = TcpListener::bind(ANY_PORT).expect("some port is free");
        let address = mute.local_addr().expect("it is bound").to_string();
        let mut dry = Program::start(
            outlast().args(["-v", "--server", &address]).args(command.split(' ')).arg("--dry-run"),
        );
        dry.wait_for_lines(1, "POST ");
        let (mut connection, _) = mute.accept().expect("it connects");
        connection.read_exact(&mut [0]).expect("it asks");
        dry.signal("INT");
        let output = dry.failed_with(130);
        assert!(!output.contains("interrupted"), "{output}");
    }
}

#[test]
fn interrupted_wait_after_a_write_does_not_report_an_unknown_outcome() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let mut start = server.outlast(&["-v", "instance", "start", "greeting", "--wait"]);
    start.wait_for_lines(1, "GET ");
    start.signal("INT");
    let output = start.failed_with(130);
    assert!(output.contains("not rolled back") && !output.contains("may or may not"), "{output}");
}

#[test]
fn using_the_grpc_port_suggests_the_http_port() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let grpc = format!("http://{}", server.grpc());
    let output = Program::start(outlast().args(["--server", &grpc, "status"])).failed_with(FAILURE);
    contains(&output, &[&grpc, "HTTP", "4002"]);
}

#[test]
fn wait_continues_through_a_server_outage() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    server.run_json(&["instance", "start", "greeting", "--id", "greeting-1"]);
    let mut wait = server.outlast(&["instance", "wait", "greeting-1"]);
    server.signal("KILL");
    wait.wait_for("that it waits on", |line| line.contains("still waiting").then_some(()));
    server.kill_and_restart();
    server.run_json(&["instance", "terminate", "greeting-1", "--yes"]);
    contains(&wait.succeeded(), &["terminated"]);
    let gone = server.http();
    server.kill();
    let arguments = ["--server", &gone, "instance", "wait", "greeting-1", "--timeout", "1s"];
    Program::start(outlast().args(arguments)).failed_with(UNAVAILABLE);
}

#[test]
fn instances_are_driven_from_the_command_line() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&[
        "instance",
        "start",
        "greeting",
        "--id",
        "greeting-1",
        "--input",
        "{\"name\":\"you\"}",
    ]);
    server.outlast(&["instance", "start", "greeting", "--id", "greeting-1"]).failed_with(FAILURE);
    server.run_json(&["instance", "raise", "greeting-1", "wave", "--data", "1"]);
    server.run_json(&["instance", "suspend", "greeting-1"]);
    let shown = server.run_json(&["instance", "show", "greeting-1"]);
    contains(&shown.to_string(), &["greeting-1", "you"]);
    server.run_json(&["instance", "resume", "greeting-1"]);
    server.run_json(&["instance", "terminate", "greeting-1", "--yes"]);
    let ended = server.run_json(&["instance", "wait", "greeting-1", "--timeout", "60s"]);
    contains(&ended.to_string().to_lowercase(), &["terminated"]);
    contains(&server.run_json(&["instance", "list"]).to_string(), &["greeting-1"]);
    contains(
        &server.run_json(&["instance", "history", "greeting-1"]).to_string(),
        &["ExecutionSuspended", "ExecutionResumed", "ExecutionCompleted"],
    );
    server.run_json(&["instance", "purge", "greeting-1", "--yes"]);
    server.outlast(&["instance", "show", "greeting-1"]).failed_with(NOT_FOUND);
}

#[test]
fn an_unknown_setting_or_command_is_refused_before_anything_starts() {
    let scratch = Scratch::new();
    let file = scratch.join("outlast.toml");
    std::fs::write(&file, "[server]\nno_such_setting = 1\n")
        .expect("the scratch directory can be written to");
    let output = Program::start(outlast().args(["serve", "--config"]).arg(&file)).failed_with(USAGE);
    contains(&output, &["no_such_setting", &file.to_string_lossy()]);
    Program::start(outlast().arg("no-such-command")).failed_with(USAGE);
}

#[test]
fn each_setting_is_shown_with_its_source() {
    let scratch = Scratch::new();
    let file = scratch.join("outlast.toml");
    std::fs::write(&file, "[work]\nredeliveries_max = 3\ntermination_wait = \"1s\"\n")
        .expect("the scratch directory can be written to");
    let mut show = outlast();
    show.args(["config", "show", "--dev", "--origin", "--config"]).arg(&file);
    let output = Program::start(show.env("OUTLAST_WORK__REDELIVERIES_MAX", "5")).succeeded();
    let line = |setting: &str| output.lines().find(|line| line.starts_with(setting)).unwrap_or_default();
    contains(line("work.redeliveries_max"), &[" 5 ", "OUTLAST_WORK__REDELIVERIES_MAX"]);
    contains(line("work.termination_wait"), &["outlast.toml:3"]);
    contains(line("hubs.mode"), &["default"]);
}

#[test]
fn work_without_a_worker_is_reported_everywhere() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&["instance", "start", "nobody-runs-this", "--id", "lonely", "--version", "7"]);
    let output = server.outlast(&["instance", "show", "lonely"]).succeeded();
    contains(&output, &["nobody-runs-this", "\"7\"", "none is connected"]);
    let output = server.outlast(&["status"]).succeeded();
    contains(&output, &["OL-3005", "nobody-runs-this", "no worker handles 1 turn"]);
}

#[test]
fn restart_and_rewind_reject_instances_in_the_wrong_state() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.outlast(&["instance", "rewind", "nobody"]).failed_with(NOT_FOUND);
    server.run_json(&["instance", "start", "nobody-runs-this", "--id", "a"]);
    let text = server.outlast(&["instance", "restart", "a", "--yes"]).failed_with(FAILURE);
    contains(&text, &["OL-2013", "nothing was changed"]);
    server.run_json(&["instance", "terminate", "a", "--yes"]);
    let text = server.outlast(&["instance", "rewind", "a"]).failed_with(FAILURE);
    contains(&text, &["OL-2041"]);
    server.run_json(&["instance", "restart", "a", "--yes"]);
    let output = server.outlast(&["instance", "show", "a"]).succeeded();
    contains(&output, &["pending"]);
}

#[test]
fn paused_worker_loses_its_work_to_another() {
    let scratch = Scratch::new();
    let mut command = dev(&scratch.join("data"), ANY_PORT, ANY_PORT);
    command.env("OUTLAST_GRPC__KEEPALIVE", "1s");
    let server = Server::ready(&scratch.join("data"), Program::start(&mut command));
    let (grpc, effects) = (server.grpc(), scratch.join("effects"));
    std::fs::write(&effects, "").expect("the scratch directory can be written to");
    let worker = || Program::start(python("orders.py").args(["worker", &grpc]).arg(&effects));
    let mut still = worker();
    let mut client = Program::start(python("orders.py").args(["client", &grpc]).arg(&effects).arg("40"));
    client.wait_for_lines(10, "acknowledged");
    // Its connection stays open but unresponsive.
    still.signal("STOP");
    let mut second = worker();
    client.wait_for("the verdict", |line| serde_json::from_str::<serde_json::Value>(line).ok());
    second.close_stdin();
    still.kill();
}

#[test]
fn more_connections_than_file_descriptors_block_neither_the_wal_nor_the_cli() {
    let scratch = Scratch::new();
    let data = scratch.join("data");
    let (server, mut limited) = (dev(&data, ANY_PORT, ANY_PORT), std::process::Command::new("sh"));
    limited.args(["-c", "ulimit -Sn 64 && ulimit -Hn 256 && exec \"$@\"", "sh"]);
    limited.arg(server.get_program()).args(server.get_args()).env("OUTLAST_STORAGE__SEGMENT_BYTES", "1MiB");
    let mut server = Server::ready(&data, Program::start(&mut limited));
    let mut too_many = server.outlast(&["hub", "create", "default", "--partitions", "128"]);
    assert!(!too_many.ended().success());
    contains(
        &too_many.so_far(),
        &["OL-2063", "would hold 129 replicas, but its file descriptor limit allows 128"],
    );
    server.run_json(&["hub", "create", "default"]);
    let _crowd: Vec<_> = (0..256).map(|_| TcpStream::connect(server.grpc()).expect("it listens")).collect();
    until_it_is(|| server.log(), |log| log.contains("of 256 file descriptors"));
    // Enough for the log to need new files.
    let input = format!("{:?}", runtime::testing::noise(1, 60_000));
    for _ in 0..40 {
        server.run_json(&["instance", "start", "nobody-runs-this", "--input", &input]);
    }
}
