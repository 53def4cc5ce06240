//! A hub keeps one owner when its backup moves between locations.

use super::copies::copy;
use super::*;

/// Waits until the history in a location ends with a move to another.
fn wait_for_departure(server: &Server, from: &str, to: &str) {
    server.poll_json(&words(&format!("backup list orders --from {from}")), |list| {
        list["history"].as_array().and_then(|it| it.last()).is_some_and(|it| it["moved_to"] == to)
    });
}

fn move_backup(server: &Server, to: &str) {
    run(server, &format!("backup enable orders --to {to}"));
    create(server, "orders");
}

/// Moves the backup away from a store that the node cannot reach. Returns the warnings.
fn abandon_store(server: &Server, to: &str) -> String {
    let change = run(server, &format!("backup enable orders --to {to} --allow-incomplete-backup"));
    create(server, "orders");
    change["warnings"].to_string()
}

fn assert_frozen(server: &Server) {
    wait_for_problem(server, &json!("OL-6016"));
    refused(server, "--hub orders instance start unhandled", "OL-6");
}

#[test]
fn an_old_disk_that_has_missed_a_move_freezes_and_can_take_over_in_the_new_location() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    // The copy lacks nothing that its store has.
    server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["rpo_ms"] == 0);
    copy(&server, &scratch, "old");
    move_backup(&server, &second);
    wait_for_departure(&server, &first, &second);

    let old = Server::start_with(&scratch.join("old"), FREQUENT);
    old.poll_json(&words("backup status orders"), |it| {
        it["hubs"][0]["freezes"].to_string().contains("superseded")
    });
    refused(&old, "--hub orders instance start unhandled", "OL-6");
    server.kill_and_restart();
    start(&server, "orders", "later");
    create(&server, "orders");
    server.stop();

    // A restore of its own data stays a takeover, however often it is repeated.
    for _ in 0..2 {
        run(&old, &format!("hub restore orders --from {first} --replace --no-preview --yes"));
        refused(&old, "hub thaw orders --yes", &format!("has moved to {second}"));
    }
    run(&old, "hub restore orders --replace --no-preview --yes");
    run(&old, "hub thaw orders --yes --force");
    assert_eq!(instances(&old, "orders"), ["first", "later"]);
    create(&old, "orders");
    server.restart();
    assert_frozen(&server);
    start(&old, "orders", "last");
    create(&old, "orders");

    run(&server, "hub restore orders --replace --no-preview --yes");
    run(&server, "hub thaw orders --yes --force");
    assert_eq!(instances(&server, "orders"), ["first", "last", "later"]);
    assert_fenced(&old);
}

#[test]
fn a_restore_from_a_former_location_names_the_new_one_and_takes_over_there() {
    let BackedUp { server, store, scratch, first: earliest } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    start(&server, "orders", "moved");
    move_backup(&server, &second);
    wait_for_departure(&server, &first, &second);
    start(&server, "orders", "later");
    create(&server, "orders");
    let archive = own_archive(&server);
    server.kill();

    let new = Server::start_with(&scratch.join("new"), FREQUENT);
    let plan = run(&new, &format!("cluster restore --from {first} --dry-run"));
    assert!(plan.to_string().contains(&format!("pass --from {second}")), "{plan}");
    run(&new, &format!("cluster restore --from {first} --yes"));
    let remedy = format!("hub restore orders --from {second} --archive {archive} --replace");
    refused(&new, "hub thaw orders --yes", &remedy);
    run(&new, &format!("{remedy} --yes"));
    run(&new, "hub thaw orders --yes");
    assert_eq!(instances(&new, "orders"), ["first", "later", "moved"]);
    assert_eq!(run(&new, "backup create orders")["url"], second);
    assert_frozen(&Server::start_with(&scratch.join("data"), FREQUENT));

    // The owner goes back to a time before the move, which takes nothing over.
    run(&new, &format!("hub restore orders --from {first} --at {earliest} --replace --no-preview --yes"));
    assert_eq!(run(&new, "hub thaw orders --yes")["supersedes"], Value::Null);
    assert_eq!(instances(&new, "orders"), ["first"]);
    create(&new, "orders");
    let third = Server::start_with(&scratch.join("third"), FREQUENT);
    run(&third, &format!("cluster restore --from {first} --yes"));
    run(&third, "hub thaw orders --yes --force");
    assert_fenced(&new);
}

#[test]
fn a_forced_takeover_stops_a_source_that_has_moved_or_disabled_its_backup() {
    for has_moved in [true, false] {
        let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
        let [first, second, third] =
            [store, scratch.join("second"), scratch.join("third")].map(|it| file_url(&it));
        if has_moved {
            for (from, to) in [(&first, &second), (&second, &third)] {
                move_backup(&server, to);
                wait_for_departure(&server, from, to);
            }
        } else {
            run(&server, "backup disable orders --yes");
            server.poll_json(&words(&format!("backup list orders --from {first}")), |list| {
                list["history"].to_string().contains("detached")
            });
        }

        let mut new = Server::start_with(&scratch.join("new"), FREQUENT);
        run(&new, &format!("cluster restore --from {first} --yes"));
        let cause = if has_moved { "has moved to" } else { "has disabled its backup" };
        assert!(refused(&new, "hub thaw orders --yes", "OL-6050").contains(cause));
        run(&new, "hub thaw orders --yes --force");
        // A source without a backup is silent, so the thaw need not have waited for it.
        if !has_moved {
            server.poll_json(&words("backup status orders"), |it| it.to_string().contains("superseded"));
        }
        refused(&server, "--hub orders instance start unhandled", "OL-6");
        new.kill_and_restart();
        start(&new, "orders", "taken");
        create(&new, "orders");
    }
}

#[test]
fn a_store_that_has_missed_a_move_learns_of_it_from_any_later_owner() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (first, second) = ("s3://first", "s3://second");
    let mut server = start_on(&bucket, &scratch, "east", &[]);
    back_up(&server, 1, first);
    bucket.deny("east", &["first"]);
    abandon_store(&server, second);
    run(&server, "hub restore orders --replace --no-preview --yes");
    run(&server, "hub thaw orders --yes");
    create(&server, "orders");
    server.kill_and_restart();
    bucket.deny("east", &[]);
    wait_for_departure(&server, first, second);

    bucket.deny("east", &["second"]);
    abandon_store(&server, "s3://third");
    server.kill();
    let new = start_on(&bucket, &scratch, "west", &[]);
    run(&new, "cluster restore --from s3://third --yes");
    run(&new, "hub thaw orders --yes");
    wait_for_departure(&new, second, "s3://third");
    start(&new, "orders", "taken");
}

#[test]
fn a_cluster_file_that_moves_a_backup_records_the_departure_or_warns() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (server, file) = (start_on(&bucket, &scratch, "east", &[]), scratch.join("cluster.toml"));
    back_up(&server, 1, "s3://first");
    let apply = |url: &str| {
        std::fs::write(&file, format!("[hubs.orders.backup]\nto = \"{url}\"\n")).unwrap();
        let command = ["cluster", "apply", file.to_str().unwrap()];
        let plan = server.run_json(&command)["plan"].as_str().unwrap().to_owned();
        let applied = server.run_json(&[&command[..], &["--plan", &plan]].concat());
        create(&server, "orders");
        applied["warnings"].clone()
    };
    assert_eq!(apply("s3://second"), Value::Null);
    assert!(run(&server, "backup list orders --from s3://first").to_string().contains("detached"));
    bucket.deny("east", &["put /second/histories"]);
    let warnings = apply("s3://third").to_string();
    assert!(warnings.contains("s3://second has not recorded"), "{warnings}");
}

#[test]
fn a_hub_that_returns_to_a_location_or_to_another_name_of_it_keeps_running() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    std::os::unix::fs::symlink(&store, scratch.join("alias")).unwrap();
    let [first, second, alias] =
        [store, scratch.join("second"), scratch.join("alias")].map(|it| file_url(&it));
    for (number, url) in [&second, &first, &alias, &second, &first].into_iter().enumerate() {
        move_backup(&server, url);
        server.kill_and_restart();
        start(&server, "orders", &format!("write{number}"));
    }
    wait_for_departure(&server, &second, &first);
    create(&server, "orders");
    assert_eq!(run(&server, "backup status orders")["hubs"][0]["freezes"], json!([]));
}

#[test]
fn a_takeover_that_backs_up_to_a_former_location_stops_an_old_disk_there() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    back_up(&server, 1, "s3://first");
    bucket.deny("data", &["first"]);
    copy(&server, &scratch, "old");
    abandon_store(&server, "s3://second");
    server.kill();

    let new = start_on(&bucket, &scratch, "new", &[]);
    run(&new, "backup enable --default --to s3://first");
    run(&new, "hub restore orders --from s3://second --as orders --no-preview --yes");
    run(&new, "hub thaw orders --yes --force");
    let old = start_on(&bucket, &scratch, "old", &[]);
    old.poll_json(&words("backup status orders"), |it| {
        it["hubs"][0]["freezes"].to_string().contains("superseded")
    });
    start(&new, "orders", "taken");
    create(&new, "orders");
}

fn wait_for_pending_fence(server: &Server) {
    server.poll_json(&words("link status"), |it| it["warnings"][0]["code"] == "OL-6038");
}

#[test]
fn a_hub_freezes_if_a_store_that_has_missed_its_move_returns_with_another_owner() {
    for is_forgotten in [false, true] {
        let (scratch, bucket) = (Scratch::new(), Bucket::start());
        let [mut east, west] = ["east", "west"].map(|name| start_on(&bucket, &scratch, name, &[]));
        back_up(&east, 1, "s3://first");
        bucket.deny("east", &["first"]);
        let warnings = abandon_store(&east, "s3://second");
        assert!(warnings.contains("s3://first has not recorded"), "{warnings}");
        wait_for_pending_fence(&east);

        // Neither store names the other yet, so they hold two hubs.
        run(&west, "cluster restore --from s3://first --yes");
        run(&west, "hub thaw orders --yes");
        start(&east, "orders", "east");
        if is_forgotten {
            run(&east, "link delete orders --forget-store s3://first --yes");
            assert_eq!(run(&east, "link status")["warnings"], json!([]));
            bucket.deny("east", &[]);
            east.kill_and_restart();
            create(&east, "orders");
            start(&east, "orders", "unaffected");
        } else {
            bucket.deny("east", &[]);
            assert_frozen(&east);
        }
        start(&west, "orders", "west");
        create(&west, "orders");
    }
}

#[test]
fn a_takeover_from_a_former_location_fences_the_current_one_once_it_can_reach_that() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "east", &[]);
    back_up(&server, 1, "s3://first");
    move_backup(&server, "s3://second");
    bucket.deny("west", &["second"]);
    let mut new = start_on(&bucket, &scratch, "west", &[]);
    run(&new, "cluster restore --from s3://first --yes");
    run(&new, "hub thaw orders --yes --force");
    new.kill_and_restart();
    wait_for_pending_fence(&new);

    bucket.deny("west", &[]);
    wait_for_departure(&new, "s3://second", "s3://first");
    assert_frozen(&server);
    start(&new, "orders", "taken");
}

/// Takes the hub over with these options of `hub restore`, and adds an instance.
fn take_over(server: &Server, options: &str, id: &str) {
    run(server, &format!("hub restore orders {options} --no-preview --yes"));
    run(server, "hub thaw orders --yes --force");
    start(server, "orders", id);
    create(server, "orders");
}

#[test]
fn every_read_of_a_former_location_names_the_current_one() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    move_backup(&server, &second);
    wait_for_departure(&server, &first, &second);
    let (other, advice) = (Server::start(&scratch.join("other")), format!("pass --from {second}"));
    for command in [
        "backup verify orders",
        "hub restore orders --as copy --dry-run",
        "cluster restore --rehearsal --dry-run",
    ] {
        let output = other.outlast(&words(&format!("{command} --from {first}"))).succeeded();
        assert!(output.contains(&advice), "{output}");
    }
    let later = create(&server, "orders");
    refused(&other, &format!("backup verify orders --from {first} --at {later}"), &advice);
}

#[test]
fn takeovers_follow_a_register_back_and_forth_between_two_locations() {
    let BackedUp { server: east, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    let [west, north] = ["west", "north"].map(|name| Server::start_with(&scratch.join(name), FREQUENT));
    take_over(&west, &format!("--from {first} --as orders"), "west1");
    assert_fenced(&east);
    move_backup(&west, &second);
    take_over(&east, "--replace", "east1");
    assert_fenced(&west);
    take_over(&west, "--replace", "west2");
    assert_fenced(&east);

    take_over(&north, &format!("--from {second} --as orders"), "north1");
    assert_fenced(&west);
    move_backup(&north, &first);
    take_over(&east, "--replace", "east2");
    assert_fenced(&north);
    assert_eq!(instances(&east, "orders"), ["east1", "east2", "first", "north1", "west1", "west2"]);
}

#[test]
fn a_time_after_a_takeover_never_resolves_to_the_former_owners_archive() {
    let BackedUp { server: east, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    let (stale, west) = (own_archive(&east), Server::start_with(&scratch.join("west"), FREQUENT));
    take_over(&west, &format!("--from {first} --as orders"), "west1");
    assert_frozen(&east);
    move_backup(&west, &second);
    start(&west, "orders", "west2");
    let at = create(&west, "orders");
    let time = |text: &str| text.parse::<jiff::Timestamp>().unwrap();
    east.poll_json(&words("backup list orders"), |list| {
        let archive = list["archives"].as_array().into_iter().flatten().find(|it| it["archive"] == stale);
        archive.is_some_and(|it| {
            time(it["ranges"][0]["to"].as_str().unwrap()) > time(&at)
                && it["warnings"].to_string().contains("replaced copy")
        })
    });

    let restore = format!("hub restore orders --at {at} --no-preview --yes");
    let output = refused(&east, &format!("{restore} --as copy"), &format!("pass --from {second}"));
    assert!(output.contains(&format!("--archive {stale}")), "{output}");
    run(&east, &format!("{restore} --as owners --from {second}"));
    assert_eq!(instances(&east, "owners"), ["first", "west1", "west2"]);
    run(&east, &format!("{restore} --as stale --archive {stale}"));
    assert_eq!(instances(&east, "stale"), ["first"]);
}

#[test]
fn the_remedies_of_a_thaw_lead_to_an_owner_without_a_backup() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let [first, second] = [store, scratch.join("second")].map(|it| file_url(&it));
    let [west, north] = ["west", "north"].map(|name| Server::start_with(&scratch.join(name), FREQUENT));
    run(&north, &format!("cluster restore --from {first} --yes"));
    move_backup(&server, &second);
    let archive = own_archive(&server);
    server.kill();
    run(&west, &format!("cluster restore --from {second} --yes"));
    run(&west, "backup disable orders --yes");
    run(&west, "hub thaw orders --yes");

    let remedy = format!("hub restore orders --from {second} --archive {archive} --replace");
    refused(&north, "hub thaw orders --yes", &remedy);
    run(&north, &format!("{remedy} --yes"));
    refused(&north, "hub thaw orders --yes", "Stop that cluster, and run `outlast hub thaw orders --force`");
    run(&north, "hub thaw orders --yes --force");
    start(&north, "orders", "taken");
}

#[test]
fn a_former_owners_archive_stands_in_with_a_warning_until_its_successor_has_a_restore_point() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let east = start_on(&bucket, &scratch, "east", &[]);
    back_up(&east, 1, "s3://first");
    let west = start_on(&bucket, &scratch, "west", &[]);
    run(&west, "cluster restore --from s3://first --yes");
    bucket.deny("west", &["put ", "/snapshots/"]);
    run(&west, "hub thaw orders --yes --force");
    start(&west, "orders", "unarchived");
    assert_frozen(&east);

    let list = east.poll_json(&words("backup list orders"), |it| it.to_string().contains("replaced copy"));
    let at =
        list["archives"].as_array().unwrap().iter().find_map(|it| it["ranges"][0]["to"].as_str()).unwrap();
    let plan = run(&east, &format!("hub restore orders --at {at} --as copy --no-preview --dry-run"));
    assert!(plan.to_string().contains("lacks its successor's writes"), "{plan}");
}
