//! A worker configured for another app's task hub is rejected, with a visible reason.

use serde_json::Value;

use super::receiver::Receiver;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, dev};

/// A worker of an app, or of none.
fn worker(server: &Server, app: &[&str]) -> Program {
    Program::start(python("apps.py").arg(server.grpc()).args(app))
}

fn has_ended(server: &Server, instance: &str) {
    server.poll_json(&["instance", "show", instance], |it| it["status"] == "completed");
}

#[test]
fn worker_of_another_app_is_rejected_with_a_visible_reason() {
    let (mut webhook, scratch) = (Receiver::start(), Scratch::new());
    let data = scratch.join("data");
    let mut command = dev(&data, "127.0.0.1:0", "127.0.0.1:0");
    command.envs([("OUTLAST_EVENTS__SHOP__HUB", "default"), ("OUTLAST_EVENTS__SHOP__URL", webhook.url())]);
    command.env("OUTLAST_EVENTS__SHOP__SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    let server = Server::ready(&data, Program::start(&mut command));
    let start = |id: &str| server.run_json(&["instance", "start", "hello", "--id", id]);

    // No app owns the hub yet, so every worker is admitted.
    start("a");
    let mut unnamed = worker(&server, &[]);
    let other = worker(&server, &["laptop"]);
    has_ended(&server, "a");
    // Either worker may have run it. Both must be connected before the hub gets an owner app.
    server.poll_json(&["hub", "show", "default"], |hub| {
        hub["workers"].as_array().into_iter().flatten().any(|it| it["app"].is_null())
    });
    drop(other);

    let handover = ["lease", "handover", "default", "--app", "shop"];
    let receipt = server.run_json(&[&handover[..], &["--force"]].concat());
    assert_eq!((&receipt["to_app"], &receipt["epoch"]), (&"shop".into(), &2.into()), "{receipt}");
    unnamed.wait_for("the log of who was there before says it too", |line| {
        line.contains("is owned by shop, but this worker names no app").then_some(())
    });
    let mut laptop = worker(&server, &["laptop"]);
    laptop.wait_for("its log says whose the hub is", |line| {
        line.contains("is owned by shop, but this worker belongs to laptop").then_some(())
    });
    webhook.wait_for("somebody was refused", |event| {
        event["type"] == "outlast.lease.refused_worker" && event["data"]["from_app"] == "laptop"
    });
    start("b");
    let why = "the task hub is owned by shop, which has none connected";
    server.poll_json(&["instance", "show", "b"], |it| {
        it["waiting_for"]["detail"].as_str().is_some_and(|detail| detail.ends_with(why))
    });
    let hub = server.run_json(&["hub", "show", "default"]);
    let standing = |app: &Value| {
        let of = hub["workers"].as_array().into_iter().flatten().find(|it| it["app"] == *app);
        of.map(|it| it["standing"].clone())
    };
    assert_eq!(standing(&Value::Null), Some("refused".into()), "{hub}");
    assert_eq!(standing(&"laptop".into()), Some("refused".into()), "{hub}");
    let status = server.run_json(&["status"]).to_string();
    assert!(status.contains("OL-3012"), "{status}");
    server.poll_json(&["health", "show"], |it| it.to_string().contains("another app are refused (OL-3012)"));

    let shop = worker(&server, &["shop"]);
    has_ended(&server, "b");
    drop((unnamed, laptop, shop));
}
