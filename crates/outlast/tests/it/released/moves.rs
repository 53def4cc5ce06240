//! A backup that the released binary has moved restores and continues. It recorded the move in neither store.
//!
//! The record holds three standalone nodes. `n1` moved `orders` from the location `first` to `second`, disabled the backup
//! of `bills`, and moved `stock` from `third` to `second`. `n2` restored a copy of `orders` under the same name. `n3`
//! took `stock` over in `third`, which did not stop `n1`.

use std::path::Path;

use super::backup::STORE;
use super::deployment::Deployment;
use crate::backup::{instances, refused, run, start};
use crate::server::Server;

fn write_archive(archive: &Path) {
    let mut nodes = Deployment::new(1);
    (0..3).for_each(|_| nodes.start());
    let [source, copy, rival] = &nodes.servers[..] else { unreachable!() };
    run(source, &format!("backup enable --default --to {STORE}-first --keep 3650d"));
    for hub in ["orders", "bills", "stock"] {
        run(source, &format!("hub create {hub} --partitions 1"));
    }
    run(source, "backup disable --default --yes");
    run(source, &format!("backup enable stock --to {STORE}-third"));
    for (hub, change) in [("orders", "enable"), ("stock", "enable"), ("bills", "disable")] {
        write_and_back_up(source, hub, "before");
        let to = if change == "enable" { format!("--to {STORE}-second") } else { "--yes".to_owned() };
        run(source, &format!("backup {change} {hub} {to}"));
    }
    for hub in ["orders", "stock"] {
        write_and_back_up(source, hub, "after");
    }
    run(copy, &format!("hub restore orders --from {STORE}-second --as orders --yes"));
    run(copy, "hub thaw orders --yes");
    run(rival, &format!("cluster restore --from {STORE}-third --yes"));
    run(rival, "hub thaw stock --yes");
    write_and_back_up(rival, "stock", "rival");
    nodes.pack(&[], archive);
}

fn write_and_back_up(server: &Server, hub: &str, id: &str) {
    start(server, hub, id);
    run(server, &format!("backup create {hub}"));
}

fn unpack() -> Deployment {
    let mut nodes = Deployment::unpack(1, &super::record("edition-5-moved-backup.tar.gz", write_archive));
    nodes.more = &[("OUTLAST_BACKUP__INTERVAL", "500ms")];
    nodes
}

#[test]
fn a_moved_archive_restores_whole_and_continues() {
    let mut nodes = unpack();
    std::fs::remove_dir_all(nodes.scratch.join("n2")).unwrap();
    nodes.is_held = true;
    nodes.start();
    write_and_back_up(&nodes.servers[0], "orders", "held");
    for change in [format!("enable orders --to {STORE}-fourth"), "disable orders --yes".to_owned()] {
        refused(&nodes.servers[0], &format!("backup {change}"), "OL-2085");
    }
    nodes.stop();

    nodes.is_held = false;
    (0..2).for_each(|_| nodes.start());
    let [source, new] = &nodes.servers[..] else { unreachable!() };
    write_and_back_up(source, "orders", "upgraded");
    run(new, &format!("hub restore orders --from {STORE}-first --as earlier --yes"));
    assert_eq!(instances(new, "earlier"), ["before"]);
    run(new, &format!("hub restore orders --from {STORE}-second --as orders --yes"));
    run(new, "hub thaw orders --yes --force");
    refused(source, "--hub orders instance start unhandled", "OL-6");
    assert_eq!(instances(new, "orders"), ["after", "before", "held", "upgraded"]);
    write_and_back_up(new, "orders", "taken");
}

#[test]
fn a_replay_repeats_nothing_from_before_a_move_that_has_no_record() {
    let mut nodes = unpack();
    nodes.start();
    let source = &nodes.servers[0];
    let own = run(source, "backup create orders")["archive"].as_str().unwrap().to_owned();
    for options in [format!("--from {STORE}-first"), format!("--archive {own}")] {
        run(source, &format!("hub restore orders {options} --replace --no-preview --yes"));
        run(source, "hub thaw orders --yes");
        run(source, "backup create orders");
    }
    assert_eq!(instances(source, "orders"), ["after", "before"]);
    let receipt = run(source, "backup replay orders --dry-run");
    assert_eq!(receipt["commands"].as_array().map(Vec::len), Some(0), "{receipt}");
    assert!(receipt["unknown"].to_string().contains("no readable record shows"), "{receipt}");
    let list = run(source, &format!("backup list orders --from {STORE}-first"));
    let since = list["archives"][0]["ranges"][0]["from"].as_str().unwrap();
    let receipt =
        run(source, &format!("backup replay orders --from {STORE}-first --since {since} --dry-run"));
    let commands = receipt["commands"].to_string();
    assert!(commands.contains("refused") && !commands.contains("pending"), "{receipt}");
}
