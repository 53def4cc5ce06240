//! Hub limits and crash isolation with the published Python SDK. The scenarios are in `isolation.py`.

use serde_json::json;

use crate::cluster::Cluster;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until_it_is;

fn limit(arguments: &str) -> Vec<&str> {
    ["hub", "limit", "default"].into_iter().chain(arguments.split_whitespace()).collect()
}

fn scenario(name: &str, address: &str) {
    Program::start(python("isolation.py").args([name, address])).succeeded();
}

#[test]
fn limits_and_crash_isolation_hold_across_partition_leaders() {
    let cluster = Cluster::of_three_with(&[("OUTLAST_WORK__REDELIVERIES_MAX", "2")]);
    cluster.run_json(1, &limit("--activity fragile --max-concurrent 2 --rate 50/s"));
    cluster.run_json(2, &limit("--activity hang --timeout 1s"));
    cluster.is_at_rest();
    for (partition, node) in [("0", "n1"), ("1", "n2"), ("2", "n3"), ("3", "n1")] {
        cluster.move_leader(partition, node);
    }
    for name in ["throttled", "hung", "poisoned", "declared_size"] {
        scenario(name, &cluster.grpc(1));
    }
}

#[test]
fn limits_are_validated_merged_and_kept_across_a_restart() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    scenario("backlog", &server.grpc());
    scenario("oversized", &server.grpc());
    let stuck = server.poll_json(&["instance", "show", "large"], |it| it["waiting_for"]["code"] == "OL-3009");
    assert!(stuck["waiting_for"].to_string().contains("--max-work-item"), "{stuck}");
    until_it_is(|| server.get("/api/v1/health"), |it| it.contains("OL-3009") && it.contains("[worker 127."));

    server.run_json(&limit("--max-work-item 16MiB"));
    server.run_json(&limit("--activity mail --max-concurrent 2 --timeout 90s"));
    server.run_json(&limit("--activity mail --rate 30/min"));
    for (invalid, field) in [
        ("--activity mail --rate 0/s", "rate"),
        ("--activity mail --timeout 0s", "timeout"),
        ("--max-work-item 1KiB", "--max-work-item"),
    ] {
        let error = server.outlast(&limit(invalid)).failed_with(2);
        assert!(error.contains(field), "{error}");
    }
    server.kill_and_restart();
    let mail =
        json!({"name": "mail", "max_concurrent": 2, "rate": "30/m", "timeout": "90s", "after_backup": false});
    assert_eq!(server.run_json(&limit(""))["activities"], json!([mail]));
    server.run_json(&["instance", "resume", "large"]);
    scenario("resumed", &server.grpc());

    let cleared = server.run_json(&limit("--activity mail --clear"));
    assert_eq!((&cleared["activities"], &cleared["max_work_item"]), (&json!([]), &json!("16MiB")));
    assert!(server.run_json(&limit("--clear"))["max_work_item"].is_null());
}
