//! Runs the manual's tutorials against real servers, and checks what their prose promises.
//!
//! Commands and programs come from the pages. The tests add only the steps given in prose: kills and waits.

mod changing_code;
mod getting_started;
mod multi_site;
mod page;
mod production;
mod reader;
mod testing;

use serde_json::Value;

use crate::server::Server;

const FIRST_ORCHESTRATION: &str = "docs/getting-started/first-orchestration.md";

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Waits until three nodes respond, no replica is moving, and every hub survives the loss of a node.
fn wait_until_redundant(server: &Server) {
    server.poll_json(&["node", "list"], |list| {
        items(&list["nodes"]).iter().filter(|node| node["silent_since"].is_null()).count() == 3
    });
    server.poll_json(&["cluster", "plan"], |plan| {
        let survives = items(&plan["hubs"]).iter().all(|hub| hub["losses"].as_u64() > Some(1));
        survives && plan["moves"].as_array().is_some_and(Vec::is_empty)
    });
}

fn wait_for_owner(server: &Server, site: &str) {
    server.poll_json(&["lease", "show", "orders"], |lease| lease["owner"] == site);
}

/// The instance's output, once it has completed.
fn output(server: &Server, hub: &str, id: &str) -> Value {
    server.poll_json(&["instance", "show", id, "--hub", hub], |it| it["status"] == "completed")["output"]
        .take()
}
