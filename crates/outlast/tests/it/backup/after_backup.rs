//! Activities that start only once their step is restorable. The orders are in `charged_orders.py`.

use super::directory::while_replaced;
use super::linked::SharedStore;
use super::*;
use crate::cluster::Cluster;
use crate::until::until_it_is;

const PROTECT: &str = "hub limit orders --activity charge --after-backup";

fn shop(role: &str, server: &Server, hub: &str) -> Program {
    Program::start(python("charged_orders.py").args([role, &server.grpc(), hub]))
}

fn charges(shop: &mut Program) -> Vec<u32> {
    shop.so_far().lines().filter_map(|line| line.strip_prefix("charged ")?.parse().ok()).collect()
}

fn is_protected(server: &Server, hub: &str) -> bool {
    run(server, &format!("hub limit {hub}"))["activities"][0]["after_backup"] == true
}

/// Checks that the hub has scheduled each of these charges, and still makes them wait.
fn assert_has_charges(server: &Server, charged: &[u32]) {
    for number in charged {
        let payment = run(server, &format!("--hub orders instance history pay-{number}")).to_string();
        assert!(payment.contains("\"charge\""), "{number}: {payment}");
    }
    assert!(is_protected(server, "orders"));
}

fn assert_finishes(server: &Server, charged: &[u32]) {
    let finished: Vec<u32> =
        shop("finish", server, "orders").wait_for("the orders", |line| serde_json::from_str(line).ok());
    assert!(charged.iter().all(|it| finished.contains(it)), "{charged:?} {finished:?}");
}

/// Waits until the charge of order 1 is reported to wait, and returns the warning.
fn reported_wait(server: &Server, hub: &str) -> String {
    let warning = || {
        let warnings = server.status()["warnings"].as_array().cloned().unwrap_or_default();
        warnings.into_iter().find(|it| it["code"] == "OL-6272").map(|it| it["detail"].to_string())
    };
    let warning = until_it_is(warning, Option::is_some).unwrap_or_default();
    let show = format!("--hub {hub} instance show pay-1");
    server.poll_json(&words(&show), |it| it["waiting_for"]["code"] == "OL-6272");
    warning
}

#[test]
fn every_charged_order_survives_the_loss_of_a_cluster_under_load() {
    let (mut cluster, scratch) = (Cluster::of_each(&[SELDOM; 3]), Scratch::new());
    let (server, url) = (cluster.nodes[1].server(), file_url(&scratch.join("store")));
    run(server, "hub create orders --partitions 4 --mode speculative");
    run(server, &format!("backup enable orders --to {url}"));
    run(server, PROTECT);
    let mut placing = shop("place", server, "orders");
    placing.wait_for_lines(20, "charged");
    cluster.kill(0);
    placing.wait_for_lines(50, "charged");
    cluster.start_again(0);
    let before = charges(&mut placing).len();
    placing.wait_for_lines(before + 30, "charged");
    (0..3).for_each(|node| cluster.kill(node));
    placing.kill();
    let charged = charges(&mut placing);
    drop(cluster);

    let new = Server::start_with(&scratch.join("new"), SELDOM);
    // A takeover would wait for 15 of the long upload intervals.
    run(&new, &format!("cluster restore --from {url} --skip attic --rehearsal --yes"));
    assert_has_charges(&new, &charged);
    run(&new, "hub thaw orders --yes");
    run(&new, &format!("backup enable orders --to {}", file_url(&scratch.join("next"))));
    assert_finishes(&new, &charged);
}

#[test]
fn every_charged_order_survives_a_failover_under_load() {
    let store = SharedStore::new();
    let [owner, standby] = ["owner", "standby"].map(|name| Server::start_with(&store.0.join(name), SELDOM));
    store.link(&owner, &standby);
    run(&owner, PROTECT);
    let mut placing = shop("place", &owner, "orders");
    placing.wait_for_lines(30, "charged");
    owner.kill();
    placing.kill();
    let charged = charges(&mut placing);
    run(&standby, "link failover orders --yes");
    assert_has_charges(&standby, &charged);
    assert_finishes(&standby, &charged);
}

#[test]
fn a_charge_waits_through_a_store_outage_and_a_restart_and_then_runs_once() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(2, SELDOM);
    run(&server, &format!("{PROTECT} --timeout 2s"));
    let (mut worker, bare) = (shop("work", &server, "orders"), scratch.join("bare"));
    run(&server, "--hub orders instance start order --id order-0 --input 0");
    server.poll_json(&words("--hub orders instance show order-0"), |it| it["status"] == "completed");
    std::fs::create_dir(&bare).unwrap();
    while_replaced(&store, &bare, || {
        run(&server, "--hub orders instance start order --id order-1 --input 1");
        worker.wait_for_lines(2, "reserved");
        let warning = reported_wait(&server, "orders");
        assert!(warning.contains("1 activity waits") && warning.contains("OL-6003"), "{warning}");
        server.kill_and_restart();
        reported_wait(&server, "orders");
        assert!(server.get("/api/v1/health").contains("OL-6272"));
        let gauge = "outlast_activities_awaiting_backup{hub=\"orders\"} 1";
        until_it_is(|| server.get("/metrics").contains(gauge), |is_set| *is_set);
        assert_eq!(charges(&mut worker), [0]);
    });
    server.poll_json(&words("--hub orders instance show order-1"), |it| it["status"] == "completed");
    worker.wait_for_lines(2, "charged");
    assert_eq!(charges(&mut worker), [0, 1]);
    assert!(!server.status().to_string().contains("OL-6272"));
}

#[test]
fn no_command_leaves_an_after_backup_activity_running_without_a_backup() {
    let scratch = Scratch::new();
    let (server, file) = (Server::start_with(&scratch.join("data"), SELDOM), scratch.join("cluster.toml"));
    let apply = |backup: &str, activity: &str| {
        let text =
            format!("[hubs.orders]\npartitions = 2\n{backup}\n[hubs.orders.activities.charge]\n{activity}");
        std::fs::write(&file, text).unwrap();
        let plan = format!("cluster apply {}", file.display());
        format!("{plan} --plan {}", run(&server, &plan)["plan"].as_str().unwrap())
    };
    run(&server, "hub create cache --partitions 1 --volatile");
    let output = refused(&server, "hub limit cache --activity charge --after-backup", "OL-6270");
    assert!(output.contains("outlast backup enable cache"), "{output}");
    refused(&server, &apply("", "after_backup = true"), "OL-6270");
    let backup = format!("backup = {{ to = '{}' }}", file_url(&scratch.join("store")));
    run(&server, &apply(&backup, "after_backup = true"));
    create(&server, "orders");
    refused(&server, "backup disable orders --yes", "OL-6271");

    run(&server, "hub restore orders --as copy --yes");
    run(&server, "hub thaw copy --yes");
    let mut worker = shop("work", &server, "copy");
    run(&server, "--hub copy instance start order --id order-1 --input 1");
    assert!(reported_wait(&server, "copy").contains("outlast backup enable copy"));
    assert_eq!(charges(&mut worker).len(), 0);
    run(&server, "hub limit copy --activity charge --after-backup=false");
    worker.wait_for_lines(1, "charged");

    run(&server, &apply("backup = { to = '' }", ""));
    assert!(!is_protected(&server, "orders"));
}
