//! Who has changed an instance, and who has read it.

use serde_json::Value;

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;

#[test]
fn histories_name_callers_that_workers_never_see_and_reads_are_logged() {
    let scratch = Scratch::new();
    let mut server = Server::start_with(&scratch.join("data"), &[("OUTLAST_HUBS__LOG_READS", "default")]);
    let [ann, bob] = ["ann", "bob"].map(|name| {
        let created = server.run_json(&["credential", "create", name, "--role", "operator"]);
        created["token"].as_str().expect("a token").to_owned()
    });
    std::fs::write(scratch.join("bob"), bob).expect("the directory is writable");
    let file = scratch.join("bob").display().to_string();
    let as_bob =
        |line: &str| server.run_json(&Vec::from_iter(line.split(' ').chain(["--token-file", &file])));

    let mut ann = Program::start(python("callers.py").args([&server.grpc(), &ann]));
    ann.wait_for_lines(1, "waiting");
    for line in ["suspend pay", "resume --name payment --yes", "raise pay approval --data 5"] {
        as_bob(&format!("instance {line}"));
    }
    ann.succeeded();

    let history = as_bob("instance history pay");
    let events = history["events"].as_array().expect("a list").iter().filter(|it| it["kind"] == "Request");
    let said = |it: &Value| {
        format!("{} by {}", it["name"].as_str().expect("a name"), it["caller"].as_str().expect("a name"))
    };
    assert_eq!(
        Vec::from_iter(events.map(said)),
        ["start by ann", "suspend by bob", "resume by bob", "raise approval by bob"]
    );
    let table = server.outlast(&["instance", "history", "pay"]).succeeded();
    assert!(table.lines().any(|it| it.contains("raise approval") && it.ends_with("by bob")), "{table}");

    as_bob("entity signal @till@1 open");
    assert_eq!(said(&as_bob("entity show @till@1")["requests"][0]), "signal open by bob");

    server.says("/entities/{id}\"");
    let log = server.log();
    let reads = log
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok())
        .filter(|it| it["target"] == "reads");
    let reads = Vec::from_iter(reads.map(|it| format!("{} {} {}", it["caller"], it["request"], it["id"])));
    for expected in [
        r#""ann" "StreamInstanceHistory" "pay""#,
        r#""bob" "GET /api/v1/hubs/{hub}/instances/{id}/history" "pay""#,
        r#""local" "GET /api/v1/hubs/{hub}/instances/{id}/history" "pay""#,
    ] {
        assert!(reads.iter().any(|it| it == expected), "{expected}: {reads:#?}");
    }
    assert!(!reads.iter().any(|it| it.contains("StartInstance") || it.contains("/suspend")), "{reads:#?}");
}
