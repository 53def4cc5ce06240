//! Whatever ends a hub's uploads first uploads the rest of its log, or says what is missing.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::directory::restored;
use super::*;
use crate::cluster::Cluster;
use crate::until::until_it_is;

const INCOMPLETE: &str = "OL-6262";

/// Runs `during` while the store's directory is missing.
fn while_down(store: &Path, during: impl FnOnce()) {
    let away = store.with_extension("away");
    std::fs::rename(store, &away).unwrap();
    during();
    std::fs::rename(&away, store).unwrap();
}

/// The instances at the newest restore point of a location.
fn held_by(server: &Server, store: &Path) -> Vec<String> {
    run(server, &format!("hub restore orders --from {} --as copy --no-preview --yes", file_url(store)));
    instances(server, "copy")
}

#[test]
fn a_stopped_node_leaves_every_write_in_its_backup() {
    let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(2, SELDOM);
    start(&server, "orders", "last");
    assert_eq!(server.stop().code(), Some(0), "{}", server.log());
    assert_eq!(restored(&store), ["first", "last"]);
}

#[test]
fn an_undeleted_hub_runs_only_once_its_store_has_recorded_that() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(2, FREQUENT);
    let undelete = || run(&server, "hub undelete orders")["warnings"][0]["code"].take();
    let assert_frozen = || drop(refused(&server, "--hub orders instance start unhandled", "frozen"));
    let delete = |options: &str| {
        run(&server, &format!("hub delete orders --yes{options}"));
    };
    while_down(&store, || {
        delete(" --allow-incomplete-backup");
        assert_eq!(undelete(), "OL-6038");
        assert_frozen();
    });
    server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["freezes"] == json!([]));
    start(&server, "orders", "resumed");

    delete("");
    let other = Server::start_with(&scratch.join("other"), FREQUENT);
    run(&other, &format!("hub restore orders --from {} --as orders --no-preview --yes", file_url(&store)));
    run(&other, "hub thaw orders --yes");
    while_down(&store, || {
        assert_eq!(undelete(), "OL-6038");
        assert_frozen();
    });
    assert_fenced(&server);
    delete(" --allow-incomplete-backup");
    assert_eq!(undelete(), "OL-6016");
    start(&other, "orders", "taken");
    assert_eq!(instances(&other, "orders"), ["first", "resumed", "taken"]);
}

#[test]
fn a_stop_fails_while_the_store_is_down() {
    let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(2, SELDOM);
    while_down(&store, || {
        assert_eq!(server.stop().code(), Some(1), "{}", server.log());
        server.restart();
        start(&server, "orders", "last");
        assert_eq!(server.stop().code(), Some(1), "{}", server.log());
        let log = server.log();
        assert!(log.contains(INCOMPLETE) && log.contains("lacks the writes since"), "{log}");
    });
    server.restart();
    assert_eq!(server.stop().code(), Some(0), "{}", server.log());
    assert_eq!(restored(&store), ["first", "last"]);
}

#[test]
fn a_node_leaves_the_upload_to_a_quorum_that_keeps_running() {
    let (mut cluster, scratch) = (Cluster::of_three_with(SELDOM), Scratch::new());
    let store = scratch.join("store");
    back_up(cluster.nodes[0].server(), 2, &file_url(&store));
    cluster.is_at_rest();
    while_down(&store, || {
        start(cluster.nodes[0].server(), "orders", "last");
        assert_eq!(cluster.stop_together(&[0]), [Some(0)]);
        assert_eq!(cluster.stop_together(&[1]), [Some(1)]);
    });
}

#[test]
fn a_cluster_that_stops_at_once_leaves_every_write_in_its_backup() {
    let (mut cluster, scratch) = (Cluster::of_three_with(SELDOM), Scratch::new());
    let store = scratch.join("store");
    back_up(cluster.nodes[0].server(), 2, &file_url(&store));
    cluster.is_at_rest();
    start(cluster.nodes[0].server(), "orders", "last");
    assert_eq!(cluster.stop_together(&[0, 1, 2]), [Some(0); 3]);
    let server = Server::start(&scratch.join("data"));
    assert_eq!(held_by(&server, &store), ["first", "last"]);
}

#[test]
fn a_command_that_ends_uploads_needs_the_store_or_a_waiver() {
    for command in ["hub delete orders --yes", "backup disable orders --yes", "backup enable orders --to"] {
        let BackedUp { server, store, scratch, .. } = BackedUp::start(2, SELDOM);
        let command = command.replace("--to", &format!("--to {}", file_url(&scratch.join("next"))));
        start(&server, "orders", "last");
        while_down(&store, || {
            let output = server.outlast(&words(&command)).failed_with(5);
            assert!(output.contains(INCOMPLETE) && output.contains("lacks the writes since"), "{output}");
            start(&server, "orders", "refused");
            assert_eq!(run(&server, "backup status orders")["hubs"][0]["url"], file_url(&store));
            let output = server.outlast(&words(&format!("{command} --allow-incomplete-backup"))).succeeded();
            assert!(output.contains("lacks the writes since"), "{output}");
        });
    }
}

#[test]
fn an_idle_hub_whose_store_was_emptied_ends_no_uploads_quietly() {
    let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(1, SELDOM);
    std::fs::remove_dir_all(&store).and_then(|()| std::fs::create_dir(&store)).unwrap();
    refused(&server, "hub delete orders --yes", INCOMPLETE);
    refused(&server, "backup disable orders --yes", INCOMPLETE);
    assert_eq!(server.stop().code(), Some(1), "{}", server.log());
}

#[test]
fn a_lost_segment_fails_a_stop_and_is_repaired_before_a_deletion() {
    for is_deleted in [false, true] {
        let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(1, SELDOM);
        start(&server, "orders", "last");
        create(&server, "orders");
        std::fs::remove_file(objects(&store, "log").last().unwrap()).unwrap();
        if is_deleted {
            run(&server, "hub delete orders --yes");
            assert_eq!(held_by(&server, &store), ["first", "last"]);
        } else {
            assert_eq!(server.stop().code(), Some(1), "{}", server.log());
        }
    }
}

#[test]
fn a_cluster_file_does_not_end_an_incomplete_backup() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, SELDOM);
    let file = scratch.join("cluster.toml");
    let apply = |text: &str| {
        replace_file(&file, text);
        let command = format!("cluster apply {}", file.display());
        format!("{command} --plan {}", run(&server, &command)["plan"].as_str().unwrap())
    };
    let [disable, delete] = ["[hubs.orders.backup]\nto = \"\"", "[hubs.orders]\ndeleted = true"];
    start(&server, "orders", "last");
    while_down(&store, || {
        refused(&server, &apply(disable), INCOMPLETE);
        refused(&server, &apply(delete), INCOMPLETE);
    });
    run(&server, &apply(delete));
    assert_eq!(held_by(&server, &store), ["first", "last"]);
}

#[test]
fn the_backup_of_a_hub_that_is_deleted_under_load_has_every_acknowledged_write() {
    let BackedUp { server, store, scratch: _scratch, .. } = BackedUp::start(2, SELDOM);
    let (count, http) = (AtomicUsize::new(0), server.http());
    let write = || {
        let id = format!("order-{}", count.load(Ordering::Relaxed));
        let line = format!("--server {http} --hub orders instance start unhandled --id {id}");
        Program::start(crate::server::outlast().args(words(&line))).ended().success()
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while write() {
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        until_it_is(|| count.load(Ordering::Relaxed), |count| *count >= 3);
        run(&server, "hub delete orders --yes");
    });
    let held = held_by(&server, &store);
    assert!((0..count.into_inner()).all(|it| held.contains(&format!("order-{it}"))), "{held:?}");
    run(&server, "hub undelete orders");
    start(&server, "orders", "undeleted");
}
