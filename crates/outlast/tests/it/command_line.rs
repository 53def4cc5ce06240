//! Tests the command line as a newcomer types it.

use serde_json::{Value, json};

use crate::backup::{file_url, words};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, UNAVAILABLE, outlast};

#[test]
fn a_hub_is_found_in_any_case_and_mistakes_get_usable_advice() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let run = |line: &str| server.run_json(&words(line));
    run("hub create --hub Orders --partitions 1");
    run("instance start greet --id a --hub ORDERS");
    assert_eq!(run("instance describe a --hub Orders")["status"], "pending");
    assert_eq!(run("lease failover-timeout 5s --hub orders")["hub"], "Orders");
    run("credential create ann --role viewer --hub orders");
    assert_eq!(run("credential list")["credentials"][0]["hubs"], json!(["Orders"]));

    let would_purge =
        || run("instance purge a --dry-run --yes --hub orders")["instances"][0]["would_change"].clone();
    assert_eq!(would_purge(), false);
    let mut terminate = server.outlast(&words("instance terminate - --yes --hub orders"));
    terminate.write_line("\u{feff}a\r");
    terminate.close_stdin();
    terminate.succeeded();
    run("instance wait a --hub orders");
    assert_eq!(would_purge(), true);

    for (line, code, advice) in [
        ("instance raise a late --hub orders", 1, "`outlast instance history a --hub Orders`"),
        ("hub limit orders --max-work-item 3Gi", 2, "error: --max-work-item: "),
        ("instance start greet --input @/no/such/file", 2, "`outlast instance start --help`"),
    ] {
        let output = server.outlast(&words(line)).failed_with(code);
        assert!(output.contains(advice) && !output.contains("openapi"), "{output}");
    }
    let secure = server.http().replace("http:", "https:");
    let output = Program::start(outlast().args(["status", "--server", &secure])).failed_with(UNAVAILABLE);
    assert!(output.contains(&format!("--server {}", server.http())), "{output}");

    run(&format!("backup enable --hub orders --to {}", file_url(&scratch.join("store"))));
    run("backup create --hub orders");
    assert_eq!(run("backup list --hub orders")["archives"].as_array().unwrap().len(), 1);

    assert!(server.outlast(&words("hub delete orders --yes")).failed_with(4).contains("hubs: Orders"));
    run("hub delete --hub orders --yes");
    run("hub undelete ORDERS");
    run("hub create orders --partitions 1");
    assert_eq!(run("hub show orders")["name"], "orders");
    assert!(server.outlast(&words("hub delete ORDERS --yes")).failed_with(4).contains("Orders, orders"));
}

#[test]
fn a_token_from_a_pipe_serves_every_request_of_a_command() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    server.run_json(&words("hub create Orders --partitions 1"));
    let created = server.run_json(&words("credential create ops --role operator"));
    let mut freeze = server.outlast(&words("hub freeze orders --yes --token-file /dev/stdin"));
    freeze.write_line(created["token"].as_str().unwrap());
    freeze.close_stdin();
    freeze.succeeded();
    assert_eq!(server.run_json(&words("hub show Orders"))["freezes"], json!(["manual"]));
}

#[test]
fn a_cluster_file_declares_the_app_and_limits_of_a_hub() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let path = scratch.join("cluster.toml");
    let plan = ["cluster", "apply", path.to_str().unwrap()];
    let write = |keys: &str| {
        std::fs::write(&path, format!("locked = true\n[hubs.a]\npartitions = 1\n{keys}")).unwrap()
    };
    let apply = |keys: &str| {
        write(keys);
        let planned = server.run_json(&plan);
        server.run_json(&[&plan[..], &["--plan", planned["plan"].as_str().unwrap()]].concat());
        assert_eq!(server.run_json(&plan)["changes"], json!([]));
        server.run_json(&words("hub limit a"))
    };
    let limits =
        apply("app = 'shop'\nmax_work_item = '64Mi'\nactivities = { x.rate = '5/s', y.timeout = 30 }");
    assert_eq!([&limits["max_work_item"], &limits["activities"][1]["timeout"]], ["64MiB", "30s"]);
    assert_eq!(server.run_json(&words("lease show a"))["app"], "shop");

    let limits = apply("max_work_item = 'none'\nactivities = { x.max_concurrent = 2, y = {} }");
    assert_eq!(limits["max_work_item"], Value::Null);
    assert_eq!(
        limits["activities"],
        json!([{ "name": "x", "after_backup": false, "max_concurrent": 2, "rate": null, "timeout": null }])
    );

    let limits =
        apply("fair_by_tag = 'tenant'\npriority_by_tag = 'p'\nactivities = { x.heartbeat_timeout = 30 }");
    assert_eq!([&limits["fair_by_tag"], &limits["activities"][0]["heartbeat_timeout"]], ["tenant", "30s"]);
    let limits = apply("fair_by_tag = ''");
    assert_eq!([&limits["fair_by_tag"], &limits["priority_by_tag"]], [&Value::Null, &json!("p")]);

    write("[hubs.A]");
    assert!(server.outlast(&plan).succeeded().contains("differs from task hub a only in case"));
    write("app = 'other'");
    assert!(server.outlast(&plan).failed_with(2).contains("outlast lease handover a --app other"));
}

#[test]
fn piped_ids_are_complete_and_exact_and_json_passes_unchanged() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let (file, input) = (scratch.join("steps.json"), r#"{"stop": "app", "export": 1.50, "drop": "db"}"#);
    std::fs::write(
        &file,
        Vec::from_iter(format!("\u{feff}{input}\r\n").encode_utf16().flat_map(u16::to_le_bytes)),
    )
    .unwrap();
    let odd = "order-\u{202a}1";
    server.run_json(&[
        "instance",
        "start",
        "migrate",
        "--id",
        odd,
        "--input",
        &format!("@{}", file.display()),
    ]);
    assert!(server.get("/api/v1/hubs/default/instances?values=true").contains(input));
    for number in 0..100 {
        server.request("POST", &format!("/runtime/webhooks/durabletask/orchestrators/order/ticket-{number}"));
    }
    let list =
        |options: &str| server.outlast(&words(&format!("--quiet instance list {options}"))).succeeded();
    assert_eq!(["-o jsonl", "-o ids --limit 7"].map(|it| list(it).lines().count()), [101, 7]);
    let ids = list("-o ids");
    assert!(ids.lines().any(|it| it == odd), "{ids}");

    let terminate = |lines: &str, code| {
        let mut program = server.outlast(&words("--quiet instance terminate --yes -"));
        program.write_line(lines);
        program.close_stdin();
        program.failed_with(code)
    };
    assert!(terminate(&format!("{odd}\na\tb"), 2).contains("line 2 of the list"));
    assert_eq!(server.run_json(&["instance", "show", odd])["status"], "pending");
    let preview =
        server.outlast(&["instance", "terminate", "--dry-run", "purged", "ticket-0"]).failed_with(4);
    assert!(preview.contains("this would terminate 1 instance"), "{preview}");
    let output = terminate(&format!("purged\n  \n{ids}"), 4);
    assert!(output.contains("101 of 102 succeeded; 1 not found"), "{output}");
    server.poll_json(&words("instance count --status terminated"), |it| it["count"] == 101);
}
