//! What other SDKs and HTTP clients send. The scenarios are in `dapr_sdk.py`, `java_imitation.py` and
//! `client_habits.py`.

use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;

#[test]
fn the_published_dapr_sdk_is_served() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(python("dapr_sdk.py").arg(server.grpc())).succeeded();
}

#[test]
fn workers_like_those_of_newer_java_sdks_are_served() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(python("java_imitation.py").arg(server.grpc())).succeeded();
}

#[test]
fn requests_that_other_servers_accept_are_accepted() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    server.run_json(&["hub", "create", "Reusing", "--partitions", "2"]);
    server.run_json(&["hub", "limit", "Reusing", "--id-reuse-policy", "replace_finished"]);
    server.kill_and_restart();
    Program::start(python("client_habits.py").args([server.grpc(), server.http()])).succeeded();

    let input = &server.run_json(&["instance", "show", "unusual"])["input"];
    assert_eq!((input["half"].as_str(), input["plain"].as_u64()), (Some(r#""\ud83d""#), Some(1)));
    for command in ["show", "history"] {
        assert!(server.outlast(&["instance", command, "unusual"]).succeeded().contains("[[["));
    }
}
