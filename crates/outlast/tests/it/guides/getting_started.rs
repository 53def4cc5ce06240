//! The README's program, the getting-started tutorials and the ported Durable Functions app.

use serde_json::json;

use super::reader::{DEV, Reader};
use super::{FIRST_ORCHESTRATION, items, output, wait_for_owner, wait_until_redundant};

#[test]
fn the_readme_program_completes() {
    let mut reader = Reader::new();
    reader.save_files("README.md");
    reader.run("outlast dev");
    reader.run("python hello.py");
    let list = reader.server(DEV).run_json(&["instance", "list", "--values"]);
    assert_eq!(list["instances"][0]["output"], json!(["hello you", "hello me"]));
}

#[test]
fn the_first_orchestration_survives_a_crash() {
    Reader::new().follow(FIRST_ORCHESTRATION, |reader| {
        reader.section("Start a server");
        reader.section("Start a worker");
        reader.section("Start an instance");
        reader.server(DEV).poll_json(&["instance", "history", "greet-1"], |history| {
            items(&history["events"]).iter().any(|event| event["kind"] == "TaskCompleted")
        });
        reader.kill(DEV);
        reader.section("Crash the server");
        assert_eq!(output(reader.server(DEV), "default", "greet-1"), json!(["hello world", "come in"]));
    });
}

#[test]
fn the_first_cluster_has_a_named_owner_and_survives_a_node_loss() {
    let mut reader = Reader::new();
    reader.save_files(FIRST_ORCHESTRATION);
    reader.follow("docs/getting-started/first-cluster.md", |reader| {
        reader.section("Start three nodes");
        wait_until_redundant(reader.server("n2"));
        reader.section("Create a task hub");
        wait_until_redundant(reader.server("n2"));
        wait_for_owner(reader.server("n2"), "west");
        reader.section("Start an instance");
        reader.kill("n1");
        reader.section("Lose a node");
        assert_eq!(output(reader.server("n1"), "orders", "greet-1"), json!(["hello cluster", "still here"]));
    });
}

#[test]
fn the_ported_function_app_serves_a_durable_functions_caller() {
    Reader::new().follow("docs/guides/port-a-function-app.md", |reader| {
        reader.section("Port the app");
        reader.section("Call it over HTTP");
        assert_eq!(output(reader.server(DEV), "default", "expense-1"), "paid 120, approved by finance");
    });
}
