//! Instance and entity restore, replay, and backup events.

use super::*;

fn worker(server: &Server) -> Program {
    Program::start(python("undo.py").arg(server.grpc()))
}

fn orders(server: &Server, command: &str) -> Value {
    run(server, &format!("--hub orders {command}"))
}

fn wait_for_counter(server: &Server, value: u32) {
    server.poll_json(&words("--hub orders entity show @counter@a"), |it| {
        it["state"] == value && it["backlog"] == 0
    });
}

#[test]
fn a_purged_instance_returns_as_it_ended_or_as_it_was_earlier() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let _worker = worker(&server);
    orders(&server, "instance start order --id a");
    server.poll_json(&words("--hub orders instance show a"), |it| it["custom_status"] == "waiting");
    let waiting = create(&server, "orders");
    orders(&server, r#"instance raise a paid --data "cash""#);
    let original = orders(&server, "instance wait a");
    let refusal = |arguments: &str| {
        refused(&server, &format!("--hub orders instance restore {arguments} --yes"), "OL-6011")
    };
    assert!(refusal("a").contains("an instance with this id exists"));
    assert!(refusal("b").contains("no purge of this id is recorded"));

    Program::start(python("undo.py").args([&server.grpc(), "a"])).succeeded();
    assert!(refusal(&format!("a --at {first}")).contains("did not exist"));
    assert_eq!(orders(&server, "instance restore a --dry-run")["status"], "completed");
    server.outlast(&words("--hub orders instance restore a")).failed_with(5);
    assert_eq!(instances(&server, "orders"), ["first"]);
    orders(&server, "instance restore a --yes");
    let restored = orders(&server, "instance show a");
    for name in ["status", "output", "created_at", "completed_at"] {
        assert_eq!(restored.get(name), Some(&original[name]), "{name}");
    }

    orders(&server, "instance purge a --yes");
    assert_eq!(field(&orders(&server, "instance purges")["purges"], "by"), ["local", "local"]);
    assert_eq!(orders(&server, &format!("instance restore a --at {waiting} --yes"))["status"], "suspended");
    orders(&server, r#"instance raise a paid --data "voucher""#);
    orders(&server, "instance resume a");
    assert_eq!(orders(&server, "instance wait a")["output"], json!([600_000, 7]));
    assert!(run(&server, "audit list").to_string().contains("restore-instance"));
    create(&server, "orders");
    assert_eq!(run(&server, "backup verify orders")["instances"], 2);
}

#[test]
fn one_command_undoes_a_bulk_purge_and_overwrites_nothing() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let _worker = worker(&server);
    for id in ["a", "b", "reused"] {
        orders(&server, &format!("instance start order --id {id}"));
        orders(&server, &format!(r#"instance raise {id} paid --data "cash""#));
        orders(&server, &format!("instance wait {id}"));
    }
    let original = orders(&server, "instance show a");
    orders(&server, "instance purge --status completed --yes");
    start(&server, "orders", "reused");
    let undo = format!("--hub orders instance restore --purged-since {first}");
    let preview = || {
        let counts = run(&server, &format!("{undo} --dry-run"));
        json!([counts["restored"], counts["present"], counts["failed"], counts["unknown"]])
    };
    server.outlast(&words(&undo)).failed_with(5);
    assert_eq!(preview(), json!([2, 0, 1, []]));
    assert_eq!(run(&server, &format!("{undo} --prefix a --yes"))["restored"], 1);
    refused(&server, &format!("{undo} --yes"), "its id is in use again");
    assert_eq!(preview(), json!([0, 2, 1, []]));
    let restored = orders(&server, "instance show a");
    for name in ["status", "output", "created_at", "completed_at"] {
        assert_eq!(restored.get(name), Some(&original[name]), "{name}");
    }
    assert_eq!(orders(&server, "instance show reused")["name"], "unhandled");
}

#[test]
fn an_undo_restores_the_last_state_or_nothing() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let _worker = worker(&server);
    orders(&server, "instance start order --id a");
    server.poll_json(&words("--hub orders instance show a"), |it| it["custom_status"] == "waiting");
    orders(&server, "instance terminate a --yes");
    orders(&server, "instance wait a");
    orders(&server, "instance purge a --yes");
    let (undo, between) =
        (format!("instance restore --purged-since {first} --yes"), create(&server, "orders"));
    orders(&server, &undo);
    orders(&server, "instance rewind a --to 1 --yes");
    orders(&server, r#"instance raise a paid --data "cash""#);
    assert_eq!(orders(&server, "instance wait a")["status"], "completed");
    orders(&server, "instance purge --status completed --yes");

    refused(&server, &format!("--hub orders {undo} --purged-until {between}"), "not its last state");
    refused(&server, "--hub orders instance restore a --yes", "it was purged again");
    let receipt = orders(&server, &undo);
    assert_eq!(json!([receipt["purged"], receipt["restored"]]), json!([1, 1]));
    assert_eq!(orders(&server, "instance show a")["status"], "completed");
}

#[test]
fn a_deleted_entity_returns_but_overwrites_nothing_unasked() {
    let BackedUp { server, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let _worker = worker(&server);
    orders(&server, "entity signal @counter@a add --data 5");
    wait_for_counter(&server, 5);
    orders(&server, "entity delete @counter@a --yes");
    orders(&server, "entity restore @Counter@a --yes");
    orders(&server, "entity signal @counter@a add --data 1");
    wait_for_counter(&server, 6);
    assert!(
        refused(&server, "--hub orders instance restore @counter@a --yes", "OL-6011").contains("--replace")
    );
    orders(&server, "instance restore @counter@a --replace --yes");
    wait_for_counter(&server, 5);
}

#[test]
fn replay_resubmits_the_requests_that_a_restore_rolled_back() {
    let BackedUp { server, first, scratch, .. } = BackedUp::start(2, FREQUENT);
    let note = scratch.join("note.json");
    std::fs::write(&note, json!("x".repeat(700_000)).to_string()).unwrap();
    server.outlast(&words("--hub orders instance raise a paid")).failed_with(4);
    orders(&server, "instance start order --id a");
    server.run_json(
        &[words("--hub orders instance raise a paid --data"), vec![&format!("@{}", note.display())]].concat(),
    );
    orders(&server, "entity signal @counter@a add --data 5");
    orders(&server, "instance terminate first --yes");
    let replay = |options: &str, name| {
        field(&run(&server, &format!("backup replay orders {options}"))["commands"], name)
    };
    let original_worker = worker(&server);
    orders(&server, "instance wait a");
    drop(original_worker);
    assert_eq!(replay(&format!("--since {first} --yes"), "outcome"), ["present"; 3]);

    run(&server, &format!("hub restore orders --at {first} --replace --no-preview --yes"));
    assert_eq!(replay("--dry-run", "kind"), ["raise", "signal", "start"]);
    assert_eq!(replay(&format!("--since {first} --instance a --dry-run"), "kind"), ["raise", "start"]);
    assert_eq!(replay("--kind terminate --dry-run", "id"), ["first"]);
    assert!(refused(&server, "backup replay orders --yes", "OL-6011").contains("hub thaw"));
    run(&server, "hub thaw orders --yes");
    assert_eq!(instances(&server, "orders"), ["first"]);
    for _ in 0..2 {
        assert_eq!(replay("--yes", "outcome"), ["applied"; 3]);
    }
    assert_eq!(orders(&server, "instance show first")["status"], "pending");
    let _worker = worker(&server);
    assert_eq!(orders(&server, "instance wait a")["output"], json!([600_000, 700_000]));
    wait_for_counter(&server, 5);
}

#[test]
fn a_replayed_purge_waits_for_its_termination_and_is_refused_without_it() {
    let BackedUp { server, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    let (_worker, ids) = (worker(&server), ["a", "b", "c", "d"]);
    for id in ids {
        orders(&server, &format!("instance start order --id {id}"));
        server.poll_json(&words(&format!("--hub orders instance show {id}")), |it| it["status"] == "running");
    }
    let running = create(&server, "orders");
    for id in ids {
        orders(&server, &format!("instance terminate {id} --yes"));
        server.poll_json(&words(&format!("--hub orders instance show {id}")), |it| {
            it["status"] == "terminated"
        });
        orders(&server, &format!("instance purge {id} --yes"));
    }
    run(&server, &format!("hub restore orders --at {running} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    // The worker has connected again.
    orders(&server, "entity signal @counter@a add --data 5");
    wait_for_counter(&server, 5);

    refused(&server, "backup replay orders --kind purge --yes", "the instance has not ended");
    run(&server, "backup replay orders --kind terminate --kind purge --yes");
    assert_eq!(instances(&server, "orders"), ["first"]);
}

#[test]
fn a_replayed_event_waits_for_the_start_that_an_older_instance_blocks() {
    let BackedUp { server, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    let _worker = worker(&server);
    let has_status =
        |status: &str| server.poll_json(&words("--hub orders instance show a"), |it| it["status"] == status);
    orders(&server, "instance start order --id a");
    has_status("running");
    let running = create(&server, "orders");
    orders(&server, "instance terminate a --yes");
    has_status("terminated");
    for command in ["purge a --yes", "start order --id a", "raise a unexpected"] {
        orders(&server, &format!("instance {command}"));
    }
    run(&server, &format!("hub restore orders --at {running} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    refused(&server, "backup replay orders --yes", "the hub has refused the start of its instance");
}

#[test]
fn a_backup_problem_is_one_event_for_the_hub() {
    let BackedUp { server, store, scratch, .. } =
        BackedUp::start(4, settings([("OUTLAST_EVENTS__HUBS", "orders".to_owned())]));
    // A partition that heals itself may also report a gap, and its end.
    let wait_for_events = |problems: &str, has_recovered: bool| {
        server.poll_json(&words("--hub orders events list"), |list| {
            let events = list["events"].as_array().into_iter().flatten();
            let kinds = events.filter_map(|it| it["type"].as_str()?.strip_prefix("outlast.backup."));
            (kinds.clone().next_back() == Some("recovered")) == has_recovered
                && kinds.filter(|it| !["gap", "recovered"].contains(it)).eq(words(problems))
        })
    };
    // An upload that is still running can write the page again.
    crate::until::until(|| {
        std::fs::remove_file(&objects(&store, "pages")[0]).unwrap();
        let mut verify = server.outlast(&words("backup verify orders"));
        let (status, output) = (verify.ended(), verify.so_far());
        if !status.success() && output.contains("OL-6006") { Ok(()) } else { Err(output) }
    });
    wait_for_events("verification_failed", false);
    create(&server, "orders");
    run(&server, "backup verify orders");
    wait_for_events("verification_failed", true);

    // A file in place of the directory makes the uploads of every partition fail.
    let (data, moved_path) = (store.join("data"), scratch.join("aside"));
    server.signal("STOP");
    std::fs::rename(&data, &moved_path).unwrap();
    std::fs::write(&data, "").unwrap();
    server.signal("CONT");
    (0..8).for_each(|number| start(&server, "orders", &format!("late-{number}")));
    wait_for_events("verification_failed lagging", false);
    server.signal("STOP");
    std::fs::remove_file(&data).unwrap();
    std::fs::rename(&moved_path, &data).unwrap();
    server.signal("CONT");
    wait_for_events("verification_failed lagging", true);
}
