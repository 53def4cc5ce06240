//! The core guarantee: every acknowledged order finishes exactly once although the server is killed.
//!
//! The workload is `tests/sdk/python/orders.py`. Its client retries calls whose response was lost. Acknowledged orders
//! must finish, each recorded result must come from a run of the activity, and nothing may be recorded twice.

use std::process::Command;

use serde_json::Value;

use crate::program::{Program, java, node, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::sites::receiver::Receiver;
use crate::until::until_it_is;

const ORDERS: usize = 60;

/// A server, a worker for it and a client that places orders.
struct Shop {
    scratch: Scratch,
    server: Server,
    worker: Program,
    client: Program,
}

impl Shop {
    fn open(worker: fn() -> Command) -> Self {
        let scratch = Scratch::new();
        let server = Server::start(&scratch.join("data"));
        Self::at(scratch, server, worker)
    }

    fn at(scratch: Scratch, server: Server, worker: fn() -> Command) -> Self {
        let effects = scratch.join("effects");
        std::fs::write(&effects, "").expect("the scratch directory can be written to");
        let worker = Program::start(worker().arg(server.grpc()).arg(&effects));
        let client = Program::start(
            python("orders.py").args(["client", &server.grpc()]).arg(&effects).arg(ORDERS.to_string()),
        );
        Self { scratch, server, worker, client }
    }

    /// Waits for the client's verdict, which must pass.
    fn close(&mut self) {
        let verdict = self.client.wait_for("the verdict", |line| serde_json::from_str::<Value>(line).ok());
        assert_eq!(verdict["wrong"], Value::Array(Vec::new()), "{verdict}");
        assert_eq!(verdict["orders"], ORDERS, "{verdict}");
        // Five activities per order. The number of reruns depends on the timing of the kill.
        assert_eq!(verdict["activities"], 5 * ORDERS, "{verdict}");
        self.worker.close_stdin();
    }
}

fn python_worker() -> Command {
    let mut command = python("orders.py");
    command.arg("worker");
    command
}

fn javascript_worker() -> Command {
    node("orders_worker.mjs")
}

#[test]
fn orders_survive_two_kills_of_the_server_with_a_python_worker() {
    let mut shop = Shop::open(python_worker);
    shop.client.wait_for_lines(ORDERS / 3, "acknowledged");
    shop.server.kill_and_restart();
    shop.client.wait_for_lines(ORDERS / 3, "finished");
    shop.server.kill_and_restart();
    shop.close();
}

#[test]
fn orders_survive_two_kills_of_the_server_with_a_javascript_worker() {
    let mut shop = Shop::open(javascript_worker);
    // This SDK reconnects after a lost connection, but gives up if its first call fails.
    shop.worker.wait_for_lines(1, "ran");
    shop.client.wait_for_lines(ORDERS / 3, "acknowledged");
    shop.server.kill_and_restart();
    shop.client.wait_for_lines(ORDERS / 3, "finished");
    shop.server.kill_and_restart();
    shop.close();
}

#[test]
fn orders_survive_a_kill_of_the_server_with_a_java_worker() {
    let mut shop = Shop::open(|| java("Orders"));
    shop.client.wait_for_lines(ORDERS / 3, "finished");
    shop.server.kill_and_restart();
    shop.close();
}

#[test]
fn orders_survive_kills_in_quick_succession() {
    let mut shop = Shop::open(python_worker);
    for acknowledged in 1..=5 {
        shop.client.wait_for_lines(acknowledged, "acknowledged");
        shop.server.kill_and_restart();
    }
    shop.close();
}

#[test]
fn start_and_end_events_are_delivered_in_order_across_kills() {
    let mut receiver = Receiver::start();
    let settings = vec![
        ("OUTLAST_EVENTS__MAIL__HUB", "default"),
        ("OUTLAST_EVENTS__MAIL__URL", &*receiver.url().to_owned().leak()),
        ("OUTLAST_EVENTS__MAIL__SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"),
    ];
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), settings.leak());
    // A partition retains events only once it knows the subscription.
    server.run_json(&["hub", "create", "default", "--partitions", "1"]);
    until_it_is(|| server.outlast(&["events", "subscriptions"]).ended(), |status| status.success());
    let mut shop = Shop::at(scratch, server, python_worker);
    for what in ["acknowledged", "finished"] {
        shop.client.wait_for_lines(ORDERS / 3, what);
        shop.server.kill_and_restart();
    }
    shop.close();
    for order in (0..ORDERS).map(|number| format!("order-{number}")) {
        let [started, completed] = ["started", "completed"].map(|what| {
            let kind = format!("outlast.instance.{what}");
            receiver.wait_for(&format!("{order} {what}"), |it| it["subject"] == order && it["type"] == kind).0
        });
        assert!(started <= completed, "{order}");
    }
}

#[test]
fn orders_survive_the_death_of_their_worker() {
    let mut shop = Shop::open(python_worker);
    shop.client.wait_for_lines(ORDERS / 3, "acknowledged");
    shop.worker.kill();
    let effects = shop.scratch.join("effects");
    shop.worker = Program::start(python_worker().arg(shop.server.grpc()).arg(effects));
    shop.close();
}

#[test]
fn graceful_stop_drains_and_loses_nothing() {
    let mut shop = Shop::open(python_worker);
    shop.client.wait_for_lines(ORDERS / 3, "acknowledged");
    let status = shop.server.stop();
    assert_eq!(status.code(), Some(0), "{status}");
    shop.server.restart();
    shop.close();
}
