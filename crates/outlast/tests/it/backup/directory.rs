//! A backup directory that is unmounted, swapped or lost, and its permissions.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

/// Runs `during` while `other` stands in place of the store.
pub(super) fn while_replaced(store: &Path, other: &Path, during: impl FnOnce()) {
    let away = store.with_extension("away");
    std::fs::rename(store, &away).and_then(|()| std::fs::rename(other, store)).unwrap();
    during();
    std::fs::rename(store, other).and_then(|()| std::fs::rename(&away, store)).unwrap();
}

/// The instances that a new cluster restores from the store alone.
pub(super) fn restored(store: &Path) -> Vec<String> {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    run(&server, &format!("cluster restore --from {} --yes", file_url(store)));
    instances(&server, "orders")
}

#[test]
fn an_unmounted_directory_is_an_outage_and_leaves_no_hole() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(2, FREQUENT);
    let mount_point = scratch.join("bare");
    std::fs::create_dir(&mount_point).unwrap();
    run(&server, "hub create other --partitions 1");
    for id in ["outage-1", "outage-2"] {
        while_replaced(&store, &mount_point, || {
            start(&server, "orders", id);
            wait_for_problem(&server, &json!("OL-6013"));
            server.kill_and_restart();
            let enable = format!("backup enable other --to {}", file_url(&store));
            for command in ["backup create orders", "backup list orders", &enable] {
                assert!(refused(&server, command, "OL-6003").contains("mount"));
            }
        });
        assert_eq!(std::fs::read_dir(&mount_point).unwrap().count(), 0);
        create(&server, "orders");
        wait_for_problem(&server, &Value::Null);
    }
    assert_eq!(run(&server, "backup list orders")["archives"][0]["gaps"], json!([]));
    run(&server, &format!("backup enable other --to {}", file_url(&store)));
    create(&server, "other");
    server.kill();
    assert_eq!(restored(&store), ["first", "outage-1", "outage-2"]);
}

#[test]
fn another_store_at_the_same_path_receives_nothing() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let other = scratch.join("other");
    std::fs::create_dir_all(other.join("archives")).unwrap();
    run(&server, &format!("backup enable --default --to {}", file_url(&store)));
    while_replaced(&store, &other, || {
        start(&server, "orders", "swapped");
        run(&server, "hub create later --partitions 1");
        refused(&server, "backup create later", "OL-6003");
        refused(&server, "backup create orders", "OL-6003");
        wait_for_problem(&server, &json!("OL-6013"));
    });
    assert!(!other.join("data").exists());
    create(&server, "later");
    create(&server, "orders");
    server.kill();
    assert_eq!(restored(&store), ["first", "swapped"]);
}

#[test]
fn segments_that_went_into_a_copy_of_the_store_become_a_gap() {
    for restarts in [false, true] {
        let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
        let copy = scratch.join("copy");
        server.stop();
        Program::start(Command::new("cp").arg("-a").args([&store, &copy])).succeeded();
        while_replaced(&store, &copy, || {
            server.restart();
            start(&server, "orders", "in-copy");
            create(&server, "orders");
        });
        if restarts {
            server.kill_and_restart();
        }
        start(&server, "orders", "later");
        create(&server, "orders");
        assert_eq!(
            run(&server, "backup list orders")["archives"][0]["gaps"].as_array().map(Vec::len),
            Some(1)
        );
        server.kill();
        assert_eq!(restored(&store), ["first", "in-copy", "later"]);
    }
}

#[test]
fn the_printed_remedy_replaces_a_lost_directory() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    std::fs::rename(&store, scratch.join("lost")).unwrap();
    let remedy = "backup create orders --new-store";
    assert!(refused(&server, "backup create orders", "OL-6003").contains(remedy));
    run(&server, remedy);
    server.kill();
    assert_eq!(restored(&store), ["first"]);
}

/// Adds files to a folder and to all folders in it, as file managers, sync tools and people do.
fn add_foreign_files(folder: &Path) {
    for path in Vec::from_iter(std::fs::read_dir(folder).unwrap().map(|it| it.unwrap().path())) {
        if path.is_dir() {
            add_foreign_files(&path);
        } else if let Ok(content) = std::fs::read(&path) {
            std::fs::write(format!("{} (1)", path.display()), content).unwrap();
        }
    }
    for name in ["desktop.ini", "README", "read-me"] {
        std::fs::write(folder.join(name), "[View]").unwrap();
    }
}

#[test]
fn foreign_files_in_a_store_are_ignored() {
    let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    let archive = store.join("data").join(own_archive(&server));
    server.stop();
    for folder in ["floors", "pins", "forks", "gaps", "damage"] {
        std::fs::create_dir_all(archive.join(folder)).unwrap();
    }
    add_foreign_files(&store);
    server.restart();
    start(&server, "orders", "later");
    create(&server, "orders");
    run(&server, "backup verify orders");
    let listed = &run(&server, "backup list orders")["archives"][0];
    assert!(listed["ranges"][0].is_object() && listed["problem"].is_null(), "{listed}");
    server.kill();
    assert_eq!(restored(&store), ["first", "later"]);
}

#[test]
fn folders_that_an_earlier_release_left_open_become_private() {
    let BackedUp { mut server, store, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    server.stop();
    assert_eq!(mode(&objects(&store, "pages")[0]), 0o600);
    let folders = ["", "archives", "catalogs", "data"].map(|name| store.join(name));
    for folder in &folders {
        std::fs::set_permissions(folder, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    server.restart();
    create(&server, "orders");
    assert_eq!(folders.map(|it| mode(&it)), [0o755, 0o700, 0o700, 0o700]);
}
