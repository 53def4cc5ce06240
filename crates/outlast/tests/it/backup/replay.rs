//! Replay across several restores, and of archives that lack part of the window.

use super::*;

/// The receipt of a replay that must exit with 1.
fn incomplete(server: &Server) -> Value {
    let mut program = server.outlast(&words("--quiet -o json backup replay orders --yes"));
    assert_eq!(program.ended().code(), Some(1), "{}", program.so_far());
    let receipt: Value = serde_json::from_str(&program.so_far()).expect("it is JSON");
    assert_eq!(receipt["complete"], false);
    receipt
}

fn replace(server: &Server, at: &str) {
    run(server, &format!("hub restore orders --at {at} --replace --no-preview --yes"));
    run(server, "hub thaw orders --yes");
}

#[test]
fn a_replay_follows_two_restores_and_accounts_for_everything_else() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    start(&server, "orders", "kept-at-first");
    let late = create(&server, "orders");
    start(&server, "orders", "discarded");
    replace(&server, &late);
    start(&server, "orders", "between");
    run(&server, "--hub orders dictionary put stock bolts 39");
    replace(&server, &first);
    create(&server, "orders");

    let receipt = incomplete(&server);
    assert_eq!(field(&receipt["unsupported"], "name"), ["put stock/bolts"]);
    assert_eq!((&receipt["unknown"], &receipt["left_out"][0]["requests"]), (&json!([]), &json!(1)));
    assert_eq!(instances(&server, "orders"), ["between", "first", "kept-at-first"]);
    // The hub's own archive shows the first replay, however long ago that was.
    assert_eq!(field(&run(&server, "backup replay orders --dry-run")["commands"], "outcome"), ["present"; 2]);
    run_remedy(&server, &receipt["left_out"][0]);
    assert_eq!(instances(&server, "orders"), ["between", "discarded", "first", "kept-at-first"]);
}

#[test]
fn a_replay_skips_an_earlier_replay_of_a_request_whose_original_is_back() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    run(&server, "--hub orders instance raise first with-key");
    server.request("POST", "/api/v1/hubs/orders/instances/first/events/without-key");
    let late = create(&server, "orders");
    replace(&server, &first);
    assert_eq!(field(&run(&server, "backup replay orders --yes")["commands"], "outcome"), ["applied"; 2]);
    create(&server, "orders");
    replace(&server, &late);
    assert_eq!(field(&run(&server, "backup replay orders --dry-run")["commands"], "outcome"), ["present"; 2]);
}

#[test]
fn a_replay_after_a_take_back_lists_what_the_cluster_accepted_after_it_lost_the_hub() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let other = Server::start_with(&scratch.join("other"), FREQUENT);
    run(&other, &format!("cluster restore --from {} --yes", file_url(&store)));
    start(&server, "orders", "late");
    run(&other, "hub thaw orders --yes --force");
    create(&other, "orders");
    wait_for_problem(&server, &json!("OL-6016"));
    run(&server, "hub restore orders --replace --no-preview --yes");
    run(&server, "hub thaw orders --yes --force");
    create(&server, "orders");

    let receipt = run(&server, "backup replay orders --dry-run");
    assert_eq!(receipt["left_out"][0]["requests"], 1, "{receipt}");
    run_remedy(&server, &receipt["left_out"][0]);
    assert_eq!(instances(&server, "orders"), ["first", "late"]);
}

#[test]
fn a_replay_after_a_restore_from_another_location_skips_what_preceded_the_move() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let (first, second) = (file_url(&store), file_url(&scratch.join("second")));
    start(&server, "orders", "before");
    create(&server, "orders");
    for (url, id) in [(&second, "moved"), (&first, "returned")] {
        run(&server, &format!("backup enable orders --to {url}"));
        create(&server, "orders");
        start(&server, "orders", id);
        create(&server, "orders");
    }
    run(&server, &format!("hub restore orders --from {second} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    assert_eq!(instances(&server, "orders"), ["before", "first", "moved"]);
    assert_eq!(field(&run(&server, "backup replay orders --dry-run")["commands"], "id"), ["returned"]);

    // Only the source's history shows what preceded the move.
    let archive = run(&server, "backup list orders")["history"][0]["archive"].take();
    for folder in ["histories", "archives"] {
        std::fs::remove_dir_all(scratch.join("second").join(folder)).unwrap();
    }
    let receipt = incomplete(&server);
    assert!(receipt["unknown"].to_string().contains("unknown how much of archive"), "{receipt}");
    assert_eq!(receipt["commands"], json!([]));
    let replay = format!("backup replay orders --archive {} --yes", archive.as_str().unwrap());
    refused(&server, &replay, "add --again");
}

#[test]
fn a_replay_after_restores_from_two_former_locations_repeats_nothing() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    back_up(&server, 1, "s3://early");
    start(&server, "orders", "before");
    let before = create(&server, "orders");
    let leave_for = |next: &str, (from, at): (&str, &str)| {
        run(&server, &format!("hub restore orders --from {from} --at {at} --replace --no-preview --yes"));
        run(&server, "hub thaw orders --yes");
        create(&server, "orders");
        run(&server, &format!("backup enable orders --to {next}"));
        create(&server, "orders");
    };
    run(&server, "backup enable orders --to s3://middle");
    let moved = create(&server, "orders");
    leave_for("s3://late", ("s3://early", &before));
    start(&server, "orders", "between");
    leave_for("s3://late", ("s3://middle", &moved));

    bucket.deny("data", &["early", "histories/"]);
    let receipt = incomplete(&server);
    assert!(receipt["unknown"].to_string().contains("s3://early cannot be read"), "{receipt}");
    assert_eq!(field(&receipt["commands"], "id"), ["between"]);
    let undo = format!("instance restore --hub orders --purged-since {before} --yes");
    refused(&server, &undo, "s3://early cannot be read");
    bucket.deny("data", &[]);
    run(&server, &undo);
    assert_eq!(field(&run(&server, "backup replay orders --yes")["commands"], "id"), ["between"]);
}

#[test]
fn a_replay_lists_what_an_earlier_restore_has_discarded_until_that_expires() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    start(&server, "orders", "discarded");
    let archive = own_archive(&server);
    replace(&server, &first);
    let later = create(&server, "orders");
    start(&server, "orders", "between");
    replace(&server, &later);

    let receipt = run(&server, "backup replay orders --yes");
    assert_eq!(field(&receipt["commands"], "id"), ["between"]);
    assert_eq!(receipt["left_out"][0]["requests"], 1, "{receipt}");
    run_remedy(&server, &receipt["left_out"][0]);
    assert_eq!(instances(&server, "orders"), ["between", "discarded", "first"]);
    run(&server, &format!("backup expire orders --archive {archive} --yes"));
    assert_eq!(run(&server, "backup replay orders --dry-run")["left_out"], json!([]));
}

#[test]
fn a_replay_and_its_repeat_follow_a_backup_through_its_locations() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = clocks::start_at(&bucket, &scratch, "+0");
    let [here, away] = ["here", "away"].map(|it| file_url(&scratch.join(it)));
    let move_to = |url: &str| {
        create(&server, "orders");
        run(&server, &format!("backup enable orders --to {url}"));
        create(&server, "orders");
    };
    let first = back_up(&server, 1, &here);
    move_to(&away);
    start(&server, "orders", "moved");
    move_to(&here);
    replace(&server, &first);
    move_to(&away);
    run(&server, "backup replay orders --yes");
    assert_eq!(instances(&server, "orders"), ["first", "moved"]);
    move_to(&here);

    // The hub has forgotten the key, so only the other location shows the first replay.
    clocks::set_clock(&scratch, "+3600");
    create(&server, "orders");
    assert_eq!(field(&run(&server, "backup replay orders --yes")["commands"], "outcome"), ["present"]);
}

#[test]
fn a_move_uploads_the_last_requests_to_the_former_location() {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), SELDOM);
    let [here, away] = ["here", "away"].map(|it| file_url(&scratch.join(it)));
    let first = back_up(&server, 2, &here);
    start(&server, "orders", "before");
    run(&server, &format!("backup enable orders --to {away}"));
    start(&server, "orders", "after");
    create(&server, "orders");

    run(&server, &format!("hub restore orders --from {here} --as left --no-preview --yes"));
    assert_eq!(instances(&server, "left"), ["before", "first"]);
    refused(
        &server,
        &format!("hub restore orders --at {first} --replace --yes"),
        &format!("pass --from {here}"),
    );
    run(&server, &format!("hub restore orders --from {here} --at {first} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    assert_eq!(run(&server, "backup replay orders --yes")["complete"], true);
    assert_eq!(instances(&server, "orders"), ["after", "before", "first"]);
}

#[test]
fn a_disabled_backup_is_restorable_until_its_end() {
    let scratch = Scratch::new();
    let (server, url) = (Server::start_with(&scratch.join("data"), SELDOM), file_url(&scratch.join("store")));
    back_up(&server, 2, &url);
    start(&server, "orders", "last");
    let at = jiff::Timestamp::now();
    run(&server, "backup disable orders --yes");
    server.poll_json(&words(&format!("backup list orders --from {url}")), |it| {
        it["archives"][0]["ranges"][0]["to"].as_str().and_then(|to| to.parse().ok()) >= Some(at)
    });
    run(&server, &format!("hub restore orders --from {url} --at {at} --as copy --no-preview --yes"));
    assert_eq!(instances(&server, "copy"), ["first", "last"]);
}

#[test]
fn the_former_location_has_the_state_for_requests_before_the_first_snapshot() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (server, here) = (start_on(&bucket, &scratch, "data", FREQUENT), file_url(&scratch.join("here")));
    let first = back_up(&server, 1, &here);
    bucket.deny("data", &["put", "/pages/"]);
    run(&server, "backup enable orders --to s3://bucket");
    refused(&server, "--hub orders instance start unhandled --id first", "exists");
    run(&server, "--hub orders instance terminate first --yes");
    run(&server, "--hub orders instance purge first --yes");
    start(&server, "orders", "early");
    bucket.deny("data", &[]);
    server.poll_json(&words("backup create orders"), |it| it["at"].is_string());

    let undo = run(&server, &format!("--hub orders instance restore --purged-since {first} --yes"));
    assert_eq!(instances(&server, "orders"), ["early", "first"], "{undo}");
    run(&server, &format!("hub restore orders --from {here} --at {first} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    let receipt = run(&server, "backup replay orders --dry-run");
    assert_eq!((field(&receipt["commands"], "id"), &receipt["warnings"]), (vec!["early".into()], &json!([])));
}

/// Whether the hub has accepted the event.
fn raise_without_key(server: &Server, id: &str, name: &str) -> bool {
    let response = server.request("POST", &format!("/api/v1/hubs/orders/instances/{id}/events/{name}"));
    assert!(matches!(&response[9..12], "200" | "404"), "{response}");
    &response[9..12] == "200"
}

/// Restores the hub, and sends it four requests before its new archive has a snapshot. Two are refused.
fn request_before_the_first_snapshot(server: &Server, bucket: &Bucket) -> String {
    let first = back_up(server, 1, "s3://bucket");
    bucket.deny("data", &["put", "/pages/"]);
    replace(server, &first);
    refused(server, "--hub orders instance start unhandled --id first", "exists");
    // The CLI would add an idempotency key.
    assert!(!raise_without_key(server, "early", "refused"));
    start(server, "orders", "early");
    assert!(raise_without_key(server, "early", "accepted"));
    first
}

#[test]
fn the_first_snapshot_shows_which_earlier_requests_were_refused() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    let first = request_before_the_first_snapshot(&server, &bucket);
    bucket.deny("data", &[]);
    server.poll_json(&words("backup create orders"), |it| it["at"].is_string());

    replace(&server, &first);
    let receipt = run(&server, "backup replay orders --yes");
    assert_eq!(field(&receipt["commands"], "name"), ["accepted", "unhandled"], "{receipt}");
    assert_eq!(field(&receipt["commands"], "outcome"), ["applied", "applied"]);
}

#[test]
fn early_requests_at_the_same_index_of_other_partitions_and_archives_are_no_repeats() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    back_up(&server, 4, "s3://bucket");
    let ids = Vec::from_iter((0..16).map(|it| format!("order-{it}")));
    ids.iter().for_each(|id| start(&server, "orders", id));
    let started = create(&server, "orders");
    for _ in 0..2 {
        bucket.deny("data", &["put", "/pages/"]);
        replace(&server, &started);
        assert!(ids.iter().all(|id| raise_without_key(&server, id, "paid")));
        bucket.deny("data", &[]);
        server.poll_json(&words("backup create orders"), |it| it["at"].is_string());
    }
    replace(&server, &started);
    let receipt = run(&server, &format!("backup replay orders --since {started} --yes"));
    assert_eq!(field(&receipt["commands"], "outcome"), ["applied"; 32], "{receipt}");
}

#[test]
fn a_replay_refuses_requests_if_no_snapshot_shows_that_they_were_accepted() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    let first = request_before_the_first_snapshot(&server, &bucket);
    let large = scratch.join("large.json");
    std::fs::write(&large, json!("x".repeat(700_000)).to_string()).unwrap();
    let data = format!("@{}", large.display());
    server
        .run_json(&[words("--hub orders instance start unhandled --id large --input"), vec![&data]].concat());
    let archive = own_archive(&server);
    let listing = format!("backup replay orders --archive {archive} --again --dry-run");
    replace(&server, &first);
    bucket.deny("data", &[]);

    server.poll_json(&words(&listing), |it| it["commands"].as_array().is_some_and(|it| it.len() == 5));
    let receipt = incomplete(&server);
    let position = receipt["commands"][3]["position"].as_str().unwrap();
    let error = receipt["commands"][3]["error"].to_string();
    assert!(error.contains("whether the hub accepted") && error.contains(position), "{receipt}");
    assert_eq!(instances(&server, "orders"), ["first"]);
    let position = receipt["commands"][4]["position"].as_str().unwrap();
    let forced = self::receipt(&server, &format!("--again --position {position}"));
    assert_eq!(field(&forced["commands"], "outcome"), ["applied"], "{forced}");
    assert!(run(&server, "--hub orders instance show large")["input"].to_string().len() > 700_000);
}

#[test]
fn a_refused_replay_before_the_first_snapshot_never_counts_as_applied() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = clocks::start_at(&bucket, &scratch, "+0");
    let first = back_up(&server, 1, "s3://bucket");
    start(&server, "orders", "early");
    assert!(raise_without_key(&server, "early", "paid"));
    // A restored hub takes its first snapshot while it is still frozen.
    bucket.deny("data", &["put", "/pages/"]);
    replace(&server, &first);
    let events = "backup replay orders --kind raise";
    refused(&server, &format!("{events} --yes"), "the instance does not exist");
    refused(&server, &format!("{events} --yes"), "may have applied it");

    clocks::set_clock(&scratch, "+3600");
    refused(&server, &format!("{events} --yes"), "accepted an earlier attempt");
}

#[test]
fn a_replay_is_incomplete_if_the_former_location_has_refused_the_last_requests() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    let (first, away) = (back_up(&server, 1, "s3://bucket"), file_url(&scratch.join("away")));
    bucket.deny("data", &["/log/"]);
    start(&server, "orders", "before");
    run(&server, &format!("backup enable orders --to {away} --allow-incomplete-backup"));
    start(&server, "orders", "after");
    create(&server, "orders");
    bucket.deny("data", &[]);

    run(&server, &format!("hub restore orders --from s3://bucket --at {first} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    assert!(incomplete(&server)["unknown"].to_string().contains(&format!("continued in {away}")));
    assert_eq!(instances(&server, "orders"), ["after", "first"]);
}

#[test]
fn a_replay_is_incomplete_while_the_history_of_a_former_location_cannot_be_read() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    let first = back_up(&server, 1, "s3://bucket");
    replace(&server, &first);
    start(&server, "orders", "between");
    replace(&server, &first);
    create(&server, "orders");
    run(&server, &format!("backup enable orders --to {}", file_url(&scratch.join("away"))));
    create(&server, "orders");

    bucket.deny("data", &["histories/"]);
    assert!(incomplete(&server)["unknown"].to_string().contains("s3://bucket may hold more archives"));
    bucket.deny("data", &[]);
    run(&server, "backup replay orders --yes");
    assert_eq!(instances(&server, "orders"), ["between", "first"]);
}

#[test]
fn a_repeated_replay_refuses_what_a_hub_without_a_backup_may_have_applied() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = clocks::start_at(&bucket, &scratch, "+0");
    let first = back_up(&server, 1, "s3://bucket");
    start(&server, "orders", "early");
    start(&server, "orders", "late");
    run(&server, "hub create other --partitions 1");
    let replay = format!("backup replay orders --since {first} --into other");
    run(&server, &format!("{replay} --instance early --yes"));
    run(&server, &format!("{replay} --instance early --again --yes"));
    clocks::set_clock(&scratch, "+3600");
    create(&server, "orders");

    let commands = run(&server, &format!("{replay} --dry-run"))["commands"].take();
    assert_eq!([&commands[0]["outcome"], &commands[1]["outcome"]], ["refused", "refused"]);
    let options = commands[0]["error"].as_str().unwrap().split_once("add ").unwrap().1;
    let again = run(&server, &format!("{replay} {options} --dry-run"))["commands"].take();
    assert_eq!(
        (field(&again, "id"), field(&again, "outcome")),
        (vec!["early".into()], vec!["pending".into()])
    );
    let warnings = run(&server, &format!("{replay} {options} --dry-run"))["warnings"].to_string();
    assert!(warnings.contains("longer if their partition is idle"), "{warnings}");

    run(&server, "backup enable other --to s3://bucket");
    create(&server, "other");
    run(&server, "hub restore other --as copy --no-preview --yes");
    let commands =
        run(&server, &format!("backup replay orders --since {first} --into copy --dry-run"))["commands"]
            .take();
    assert_eq!([&commands[0]["outcome"], &commands[1]["outcome"]], ["refused", "refused"]);
}

#[test]
fn a_replay_refuses_an_old_request_whose_retry_no_backup_could_show() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = clocks::start_at(&bucket, &scratch, "+0");
    let first = back_up(&server, 1, "s3://bucket");
    start(&server, "orders", "early");
    run(&server, "hub create other --partitions 1");
    clocks::set_clock(&scratch, "+3600");
    create(&server, "orders");
    let replay = format!("backup replay orders --since {first} --into other --yes");
    refused(&server, &replay, "may have forgotten a retry");
    assert_eq!(instances(&server, "other"), [""; 0]);
    run(&server, &format!("{replay} --again"));
    assert_eq!(instances(&server, "other"), ["early"]);
}

#[test]
fn a_hub_whose_backup_is_disabled_does_not_get_its_own_requests_again() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let (server, url) = (start_on(&bucket, &scratch, "node", &[]), file_url(&scratch.join("store")));
    let first = back_up(&server, 1, &url);
    start(&server, "orders", "own");
    create(&server, "orders");
    let own =
        format!("backup replay orders --since {first} --from {url} --until {}", create(&server, "orders"));
    run(&server, "backup enable orders --to s3://bucket");
    create(&server, "orders");
    run(&server, "backup disable orders --yes");
    let replay = format!("{own} --dry-run");
    assert_eq!(field(&run(&server, &replay)["commands"], "outcome"), ["present"]);
    bucket.deny("node", &[""]);
    assert_eq!(field(&run(&server, &replay)["commands"], "outcome"), ["present"]);
}

#[test]
fn a_replay_into_another_hub_says_when_it_has_no_effect() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    start(&server, "orders", "own");
    run(&server, "hub create other --partitions 1");
    let archive = own_archive(&server);
    refused(&server, &format!("backup replay orders --archive {archive} --into other --yes"), "add --since");
    let again = format!("backup replay orders --since {first} --into other --again --yes");
    let is_warned = || run(&server, &again)["warnings"].to_string().contains("does not apply them again");
    assert_eq!([is_warned(), is_warned()], [false, true]);
    // It would use the client's key, which the hub has not seen.
    let plain = format!("backup replay orders --since {first} --into other --dry-run");
    assert_eq!(field(&run(&server, &plain)["commands"], "outcome"), ["refused"]);

    run(&server, "hub create third --partitions 1");
    let plain = format!("backup replay orders --since {first} --into third --yes");
    assert_eq!(run(&server, &plain)["warnings"], json!([]));
    refused(&server, &plain, "may have applied it");
}

#[test]
fn a_replay_of_an_archive_without_its_end_submits_the_rest_and_fails() {
    let BackedUp { server, store, first, scratch: _scratch } = BackedUp::start(1, FREQUENT);
    start(&server, "orders", "uploaded");
    create(&server, "orders");
    let mut uploaded = objects(&store, "log");
    let log = uploaded[0].parent().unwrap().to_owned();
    uploaded.retain(|it| it.file_name().is_some_and(|name| name.len() == 20));
    start(&server, "orders", "missing");
    replace(&server, &first);
    for path in
        std::fs::read_dir(log).unwrap().map(|it| it.unwrap().path()).filter(|it| !uploaded.contains(it))
    {
        drop(std::fs::remove_file(path));
    }
    assert!(incomplete(&server)["unknown"].to_string().contains("outlast hub undelete orders-replaced-"));
    assert_eq!(instances(&server, "orders"), ["first", "uploaded"]);
}

/// The receipt of a replay, whatever its exit code.
fn receipt(server: &Server, options: &str) -> Value {
    let mut program =
        server.outlast(&words(&format!("--quiet -o json backup replay orders --yes {options}")));
    program.ended();
    serde_json::from_str(&program.so_far()).unwrap_or_else(|_| panic!("{}", program.so_far()))
}

#[test]
fn a_replayed_termination_hits_only_the_instance_that_its_original_met() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(1, FREQUENT);
    for id in ["replayed", "restarted-by-client"] {
        start(&server, "orders", id);
    }
    for id in ["first", "replayed", "restarted-by-client"] {
        run(&server, &format!("--hub orders instance terminate {id} --yes"));
    }
    replace(&server, &first);
    start(&server, "orders", "restarted-by-client");
    assert!(receipt(&server, "--instance mistyped")["warnings"].to_string().contains("mistyped"));
    let start = receipt(&server, "--instance replayed")["commands"][0]["position"].take();
    run(&server, &format!("backup replay orders --again --position {} --yes", start.as_str().unwrap()));

    let commands = receipt(&server, "--kind terminate")["commands"].take();
    assert_eq!([0, 1, 2].map(|at| &commands[at]["outcome"]), ["applied", "applied", "refused"], "{commands}");
    let position = commands[2]["position"].as_str().unwrap();
    let forced = receipt(&server, &format!("--kind terminate --again --position {position}"));
    assert_eq!(field(&forced["commands"], "outcome"), ["applied"]);
}

#[test]
fn a_replay_refuses_to_revive_what_a_client_has_stopped() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    for id in ["kept", "cancelled", "paused", "resumed"] {
        start(&server, "orders", id);
    }
    for command in [
        "raise first approved",
        "terminate first --yes",
        "terminate cancelled --yes",
        "suspend paused",
        "suspend resumed",
        "resume resumed",
    ] {
        run(&server, &format!("--hub orders instance {command}"));
    }
    replace(&server, &first);

    let mut refused = incomplete(&server)["commands"].take();
    refused.as_array_mut().unwrap().retain(|it| it["outcome"] == "refused");
    assert_eq!(field(&refused, "id"), ["cancelled", "first", "paused"]);
    let position = refused[0]["position"].as_str().unwrap();
    for options in ["--kind start,terminate", "--again", &format!("--position {position}")] {
        let commands = receipt(&server, &format!("--instance cancelled {options}"))["commands"].take();
        assert_eq!(commands[0]["outcome"], "refused", "{options}: {commands}");
    }
    assert_eq!(instances(&server, "orders"), ["first", "kept", "resumed"]);

    let options = refused[0]["error"].as_str().unwrap().split_once("add ").unwrap().1;
    run(&server, &format!("backup replay orders {options} --yes"));
    assert_eq!(instances(&server, "orders"), ["cancelled", "first", "kept", "resumed"]);
}

#[test]
fn a_replay_of_one_instance_needs_the_snapshots_of_only_its_partition() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    let first = back_up(&server, 2, "s3://bucket");
    start(&server, "orders", "late");
    replace(&server, &first);
    create(&server, "orders");
    let succeeds_without = |partition: u32| {
        bucket.deny("data", &["get /bucket/data/", &format!("/{partition}/pages/")]);
        server.outlast(&words("backup replay orders --instance late --dry-run")).ended().success()
    };
    assert_ne!(succeeds_without(0), succeeds_without(1));
}

#[test]
fn a_slice_is_complete_through_its_end_whatever_follows() {
    let BackedUp { server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    start(&server, "orders", "inside");
    let until = create(&server, "orders");
    start(&server, "orders", "outside");
    for _ in 0..2 {
        replace(&server, &first);
        create(&server, "orders");
    }
    let receipt = run(&server, &format!("backup replay orders --since {first} --until {until} --yes"));
    assert_eq!(receipt["archived_through"], json!(until));
    assert_eq!(instances(&server, "orders"), ["first", "inside"]);
}

#[test]
fn a_replay_since_a_time_starts_in_any_location_and_reads_all_later_ones() {
    let BackedUp { server, store, first, scratch } = BackedUp::start(1, FREQUENT);
    let (own, second) = (file_url(&store), file_url(&scratch.join("second")));
    let move_to = |url: &str| {
        run(&server, &format!("backup enable orders --to {url}"));
        create(&server, "orders")
    };
    let moved = move_to(&second);
    start(&server, "orders", "a");
    run(&server, &format!("hub restore orders --at {first} --from {own} --replace --no-preview --yes"));
    run(&server, "hub thaw orders --yes");
    start(&server, "orders", "b");
    create(&server, "orders");
    move_to(&own);
    start(&server, "orders", "c");
    replace(&server, &first);

    // No location can restore the moment of the move.
    let left = run(&server, "backup list orders")["history"][1]["at"].take();
    let windows = [format!("{moved} --from {second}"), moved, left.as_str().unwrap().to_owned()];
    for window in windows {
        let listed = run(&server, &format!("backup replay orders --since {window} --dry-run"));
        assert_eq!(field(&listed["commands"], "id"), ["a", "b", "c"], "{window}: {listed}");
        assert_eq!(listed["complete"], true, "{window}: {listed}");
    }
}

#[test]
fn a_replay_into_a_copy_on_another_cluster_needs_no_hub_of_the_source_name() {
    let BackedUp { server, store, first, scratch } = BackedUp::start(1, FREQUENT);
    start(&server, "orders", "later");
    let (until, url) = (create(&server, "orders"), file_url(&store));
    let other = Server::start_with(&scratch.join("other"), FREQUENT);
    run(&other, &format!("hub restore orders --from {url} --at {first} --as copy --yes"));
    run(&other, "hub thaw copy --yes");
    run(
        &other,
        &format!("backup replay orders --from {url} --since {first} --until {until} --into copy --yes"),
    );
    assert_eq!(instances(&other, "copy"), ["first", "later"]);
}
