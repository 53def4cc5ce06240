//! Exports, imports and resizes.

use super::hub_settings::{subscribe, with_secret};
use super::*;
use crate::cluster::{Cluster, ORDERS, Shop};
use crate::sites::receiver::Receiver;

fn export(server: &Server, hub: &str, file: &Path) -> Vec<String> {
    run(server, &format!("hub export {hub} --to {}", file.display()));
    std::fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect()
}

fn live_hubs(server: &Server) -> Vec<String> {
    let mut hubs = run(server, "hub list")["hubs"].as_array().unwrap().clone();
    hubs.retain(|it| it["state"] != "deleted");
    field(&hubs.into(), "name")
}

fn partitions(server: &Server, hub: &str) -> Value {
    run(server, &format!("hub show {hub}"))["partitions"].clone()
}

#[test]
fn orders_that_are_exported_while_they_run_finish_in_another_installation() {
    let scratch = Scratch::new();
    let (from, to) = (Server::start(&scratch.join("from")), Server::start(&scratch.join("to")));
    run(&from, "hub create orders --partitions 3");
    let (mut orders, file) = (Orders::place(&from, "orders"), scratch.join("orders.jsonl"));
    let acknowledged = orders.advance(12);
    let lines = export(&from, "orders", &file);
    orders.advance(3);
    drop(orders);
    assert!(run(&from, "audit list").to_string().contains("export-hub"));

    let report = run(&to, &format!("hub import moved --from {} --partitions 5", file.display()));
    assert_eq!(report["instances"], lines.iter().filter(|it| it.starts_with(r#"{"instance""#)).count());
    refused(&to, "--hub moved instance start order", "OL-6001");
    run(&to, "hub thaw moved --yes");
    Orders::finish(&to, "moved", acknowledged);
}

#[test]
fn large_values_schedules_and_collections_come_back_as_they_were_exported() {
    let scratch = Scratch::new();
    let (server, large) = (Server::start(&scratch.join("data")), scratch.join("large.json"));
    std::fs::write(&large, json!("ü\u{10FFFF}".repeat(1_500_000)).to_string()).unwrap();
    run(&server, "hub create orders --partitions 2");
    for command in [
        &format!("instance start order --id large --input @{}", large.display()),
        &format!("instance raise large paid --data @{}", large.display()),
        "instance suspend large --reason later",
        "entity signal @counter@a add --data 1",
        "schedule create nightly --orchestration report --every 24h",
        "dictionary put prices tea 3",
        "queue enqueue jobs 1",
        "queue enqueue jobs 2",
    ] {
        run(&server, &format!("--hub orders {command}"));
    }
    let (first, second) = (scratch.join("first.jsonl"), scratch.join("second.jsonl"));
    let mut before = export(&server, "orders", &first);
    run(&server, &format!("hub import copy --from {} --partitions 7", first.display()));
    let mut after = export(&server, "copy", &second);
    for lines in [&mut before, &mut after] {
        lines.remove(0);
        lines.sort();
    }
    assert!(before == after, "{:.3000}\n{:.3000}", before.join("\n"), after.join("\n"));
    run(&server, "hub thaw copy --yes");
    run(&server, "hub resize copy --partitions 3 --yes");
    for query in ["dictionary get prices tea", "queue list jobs"] {
        let [old, new] = ["orders", "copy"].map(|hub| run(&server, &format!("--hub {hub} {query}")));
        assert_eq!((&old["value"], &old["items"]), (&new["value"], &new["items"]));
    }
    refused(&server, "hub resize copy --partitions 1 --yes", "stay in their partitions");
}

#[test]
fn an_invalid_file_names_its_line_and_leaves_no_hub() {
    let scratch = Scratch::new();
    let (server, file) = (Server::start(&scratch.join("data")), scratch.join("orders.jsonl"));
    ["a", "b"].into_iter().for_each(|id| start(&server, "orders", id));
    let (lines, hubs) = (export(&server, "orders", &file), live_hubs(&server));
    let [header, a, b, end] = &lines[..] else { panic!("{lines:?}") };
    let import = format!("hub import copy --from {}", file.display());
    let mut parent: Value = serde_json::from_str(b).unwrap();
    let link = json!({"instance": parent["instance"]["id"], "execution": parent["instance"]["execution"], "taskId": 1});
    parent["instance"]["children"] = json!([{"id": "lost", "parent": link, "status": "OPEN"}]);
    let spec = json!({"orchestration": "report", "cron": "0 2 * * *", "zone": "Europe/Berln"});
    let schedule = json!({"schedule": {"name": "nightly", "state": {"spec": spec}}});
    for (text, cause) in [
        (format!("{header}\n{a}\n{b}\n"), "line 4"),
        (format!("{header}\n{a}\n{}", &b[..40]), "line 3"),
        (format!("{header}\n{a}\n{end}\n"), "line 3"),
        (format!("{header}\n{a}\n{a}\n{end}\n"), "line 3"),
        (format!("{header}\n{}\n{b}\n{end}\n", a.replace("pending", "paused")), "line 2"),
        (format!("{}\n{a}\n{b}\n{end}\n", header.replace(r#""version":1"#, r#""version":2"#)), "version 2"),
        (format!("{header}\n{a}\n{parent}\n{end}\n"), "lost"),
        (format!("{header}\n{schedule}\n{}", json!({"end": {"lines": "1"}})), "time zone"),
        (String::new(), "line 1"),
    ] {
        std::fs::write(&file, text).unwrap();
        assert!(refused(&server, &import, "OL-6022").contains(cause), "{cause}");
        assert_eq!(live_hubs(&server), hubs);
    }
    std::fs::write(&file, format!("\u{feff}{}\r\n\r\n", lines.join("\r\n"))).unwrap();
    assert_eq!(run(&server, &import)["instances"], 2);
    refused(&server, &import, "exists");
}

#[test]
fn an_interrupted_import_cannot_be_thawed_and_can_be_repeated() {
    let scratch = Scratch::new();
    let (mut server, file) = (Server::start(&scratch.join("data")), scratch.join("orders.jsonl"));
    start(&server, "orders", "a");
    let lines = export(&server, "orders", &file);
    let mut stalled = server.outlast(&words("hub import copy --from -"));
    stalled.write_line(&lines[0]);
    let listed = server.poll_json(&words("hub list"), |it| it.to_string().contains("copy-incoming-"));
    let incoming = field(&listed["hubs"], "name").into_iter().find(|it| it.starts_with("copy")).unwrap();
    drop(stalled);
    server.kill_and_restart();
    refused(&server, &format!("hub thaw {incoming} --yes"), "OL-6020");
    run(&server, &format!("hub import copy --from {}", file.display()));
    assert_eq!(instances(&server, "copy"), ["a"]);
    assert!(!live_hubs(&server).contains(&incoming));
}

#[test]
fn an_abandoned_export_does_not_keep_a_replica_from_restarting() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    start(&server, "orders", "a");
    assert!(server.request("POST", "/api/v1/hubs/orders/export").contains(r#""next":""#));
    let restarted = server.request("POST", "/api/v1/hubs/orders/partitions/0/restart");
    assert!(restarted.contains("200 OK"), "{restarted}");
}

#[test]
fn a_resize_keeps_the_settings_the_keys_the_events_and_the_backup_history() {
    let (scratch, mut receiver) = (Scratch::new(), Receiver::start());
    let mut server = Server::start_with(&scratch.join("data"), with_secret(&scratch, &[]));
    let first = back_up(&server, 2, &file_url(&scratch.join("store")));
    receiver.agrees(false);
    subscribe(&server, "orders", &receiver);
    run(&server, "hub limit orders --fair-by-tag tenant");
    let keyed = "--hub orders instance raise cart add --or-start unhandled --idempotency-key once";
    assert_eq!(run(&server, keyed)["instances"][0]["started"], true);
    let waiting = run(&server, "--hub orders events list")["events"][0]["id"].clone();
    let cursor = run(&server, "--hub orders instance list --sort id --limit 1")["next"].clone();
    let (before, limits) = (instances(&server, "orders"), run(&server, "hub limit orders"));

    assert_eq!(run(&server, "hub resize orders --partitions 5 --yes")["stage"], "done");
    start(&server, "orders", "later");
    server.kill_and_restart();
    assert_eq!((partitions(&server, "orders"), run(&server, "hub limit orders")), (json!(5), limits));
    assert_eq!(run(&server, keyed)["instances"][0]["started"], true, "the retry gets the first answer");
    assert_eq!(instances(&server, "orders").len(), before.len() + 1);
    let page =
        server.get(&format!("/api/v1/hubs/orders/instances?sort=id&cursor={}", cursor.as_str().unwrap()));
    assert!(page.contains("the cursor does not belong"), "{page}");
    receiver.agrees(true);
    receiver.wait_for("the event from before", |it| it["id"] == waiting);
    receiver.wait_for("the event from after", |it| it["subject"] == "later");

    let latest = create(&server, "orders");
    for command in ["backup replay orders --since", "--hub orders instance restore --purged-since"] {
        let output = server.outlast(&words(&format!("{command} {first} --dry-run"))).succeeded();
        assert!(!output.contains("Incomplete"), "{output}");
    }
    for (name, at, count) in [("early", first, 1), ("late", latest, 3)] {
        run(&server, &format!("hub restore orders --at {at} --as {name} --yes"));
        assert_eq!(instances(&server, name).len(), count);
    }
}

#[test]
fn orders_continue_through_resizes_and_the_loss_of_the_node_that_runs_one() {
    let mut cluster = Cluster::of_three_with(&[]);
    let mut shop = Shop::open(&cluster, (1, 1));
    shop.client.wait_for_lines(ORDERS / 4, "acknowledged");
    run(cluster.nodes[2].server(), "hub resize default --partitions 6 --yes");
    shop.client.wait_for_lines(ORDERS / 2, "acknowledged");

    // The request returns as soon as the job has begun.
    let begun = cluster.nodes[0].server().request("POST", "/api/v1/hubs/default/resize?partitions=2");
    assert!(begun.contains("copying"), "{begun}");
    cluster.kill(0);
    cluster.start_again(0);
    let server = cluster.nodes[1].server();
    server.poll_json(&words("hub list"), |it| !it.to_string().contains("incoming"));
    cluster.has_leaders();
    assert_eq!(run(server, "hub resize default --partitions 3 --yes")["stage"], "done");
    shop.judge();
    assert_eq!(partitions(server, "default"), 3);
    assert_eq!(live_hubs(server), ["attic", "default"]);
}
