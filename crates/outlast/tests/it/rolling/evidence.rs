//! Which workers count for the release of a service.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::{io, thread};

use super::services::{HOSTING, create_worker};
use super::{ends_as, poll, start, words};
use crate::cluster::Cluster;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;

/// Starts an upgrade that no deadline ends, and waits for the new process.
fn observe(server: &Server, id: u32, variable: &str) {
    start(
        server,
        id,
        &format!("service upgrade app --no-wait --observe 1h --unhealthy-timeout 1h --env {variable}"),
    );
    poll(server, &format!("upgrade status {id}"), |it| it["nodes"][0]["state"] == "observing");
}

fn until_reported(server: &Server, line: &str, text: &str) {
    poll(server, line, |it| it.to_string().contains(text));
}

/// Returns the address of a proxy, which hides the process behind a connection as a container does.
fn proxy_to(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || -> io::Result<()> {
        for client in listener.incoming().take(100) {
            let (client, server) = (client?, TcpStream::connect(&target)?);
            for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
                thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
            }
        }
        Ok(())
    });
    address
}

#[test]
fn a_worker_on_another_nodes_listener_is_judged_and_must_keep_its_hub() {
    let cluster = Cluster::of_each(&[HOSTING, &[], &[]]);
    cluster.is_at_rest();
    cluster.run_json(0, &words("hub create default --partitions 1"));
    cluster.run_json(0, &words("hub create other --partitions 1"));
    let server = cluster.nodes[0].server();
    create_worker(server, &format!("OUTLAST_GRPC_ADDRESS={}", cluster.grpc(1)));
    until_reported(server, "service logs app", "version 1 connected a worker");

    observe(server, 1, "HUB=other");
    cluster.run_json(0, &words("instance start greet --hub other"));
    // Its work succeeds, but in the wrong hub.
    poll(server, "upgrade status 1", |it| it["id"] == 1 && it["unjudged_domains"].is_null());
    until_reported(server, "upgrade status 1", "has connected no worker");
    cluster.run_json(0, &words("upgrade rollback 1 --no-wait"));
    ends_as(server, 1, "rolled_back");

    observe(server, 2, "RELEASE=unpaid");
    cluster.run_json(0, &words("instance start order"));
    until_reported(server, "upgrade status 2", "activities failed on n1");
}

#[test]
fn a_failing_worker_behind_a_proxy_is_rolled_back() {
    let scratch = Scratch::new();
    let server = &Server::start_with(&scratch.join("data"), HOSTING);
    server.run_json(&words("instance start greet --id before"));
    create_worker(server, &format!("OUTLAST_GRPC_ADDRESS={}", proxy_to(server.grpc())));
    poll(server, "instance show before", |it| it["status"] == "completed");
    let file = scratch.join("cluster.toml").display().to_string();
    std::fs::write(&file, "services.app.run.env.RELEASE = 'failing'").unwrap();
    server.poll_json(&["cluster", "apply", &file], |it| it["warnings"].to_string().contains("can be traced"));

    observe(server, 1, "RELEASE=failing");
    server.run_json(&words("instance start greet"));
    let failure = ends_as(server, 1, "rolled_back");
    assert!(failure.contains("1 orchestration instances failed"), "{failure}");
}

#[test]
fn another_workers_held_instance_does_not_count_against_a_service_without_filters() {
    let scratch = Scratch::new();
    let server = &Server::start_with(&scratch.join("data"), HOSTING);
    let other_worker = |release: &str| {
        let mut worker = python("upgraded_worker.py");
        worker.envs([("RELEASE", release), ("PART", "waits")]);
        Program::start(worker.env("OUTLAST_GRPC_ADDRESS", server.grpc()))
    };
    server.run_json(&words("instance start waits --id open"));
    server.run_json(&words("hub limit default --on-nondeterminism hold"));
    let mut compatible = other_worker("first");
    poll(server, "instance show open", |it| it["status"] == "running");
    compatible.kill();
    let _incompatible = other_worker("incompatible");
    create_worker(server, "PART=rest");
    until_reported(server, "service logs app", "connected a worker");

    observe(server, 1, "RELEASE=hanging");
    server.run_json(&words("instance raise open go"));
    until_reported(server, "status", "1 instance is held");
    server.run_json(&words("instance start order"));
    // A violation would take precedence over this.
    until_reported(server, "upgrade status 1", "ship has not succeeded");
}

#[test]
fn a_release_that_has_done_no_work_is_held_if_its_predecessor_did_some() {
    let scratch = Scratch::new();
    let server = &Server::start_with(&scratch.join("data"), HOSTING);
    let upgrade =
        |options: &str| server.outlast(&words(&format!("service upgrade app --observe 0s {options}")));
    server.run_json(&words("hub create default --partitions 1"));
    create_worker(server, "PART=all");
    until_reported(server, "service logs app", "connected a worker");
    upgrade("--env RELEASE=unused").succeeded();
    server.run_json(&words("instance start greet --id first"));
    poll(server, "instance show first", |it| it["status"] == "completed");
    upgrade("--env RELEASE=trusted --allow-idle").succeeded();

    // Its predecessor has done no work, but the one before has.
    upgrade("--env RELEASE=idle --no-wait").succeeded();
    until_reported(server, "upgrade status 3", "has done no work yet");
    server.outlast(&words("upgrade resume --service app --allow-idle")).succeeded();
    until_reported(server, "audit list", "upgrade 3 of service app may pass without having done any work");

    upgrade("--env RELEASE=tested --no-wait").succeeded();
    until_reported(server, "upgrade status 4", "has done no work yet");
    server.run_json(&words("upgrade pause"));
    server.run_json(&words("instance start greet --id second"));
    poll(server, "instance show second", |it| it["output"] == "tested");
    server.run_json(&words("upgrade resume --no-wait"));
    ends_as(server, 4, "completed");
}

#[test]
fn work_that_fails_while_a_release_is_paused_for_lack_of_it_rolls_the_release_back() {
    let scratch = Scratch::new();
    let server = &Server::start_with(&scratch.join("data"), HOSTING);
    server.run_json(&words("instance start greet --id before"));
    create_worker(server, "PART=all");
    poll(server, "instance show before", |it| it["status"] == "completed");

    start(server, 1, "service upgrade app --no-wait --observe 0s --ready-timeout 20s --env RELEASE=failing");
    ends_as(server, 1, "paused");
    until_reported(server, "upgrade status 1", "has done no work yet");
    server.run_json(&words("instance start greet --id during"));
    poll(server, "instance show during", |it| it["status"] == "failed");
    server.run_json(&words("upgrade resume --allow-idle --no-wait"));
    ends_as(server, 1, "rolled_back");
}
