//! Damaged archives, times without a restore point, and a second writer.

use super::*;

#[test]
fn a_damaged_object_fails_the_restore_which_changes_nothing() {
    let BackedUp { server, first, store, scratch: _scratch } = BackedUp::start(1, FREQUENT);
    let page = &objects(&store, "pages")[0];
    let whole = std::fs::read(page).unwrap();
    let altered = [&whole[..whole.len() - 1], &[!whole[whole.len() - 1]]].concat();
    for (name, content) in
        [("altered", Some(&altered[..])), ("truncated", Some(&whole[..50])), ("missing", None)]
    {
        content.map_or_else(|| std::fs::remove_file(page), |content| std::fs::write(page, content)).unwrap();
        let output = refused(
            &server,
            &format!("hub restore orders --at {first} --replace --no-preview --yes"),
            "OL-6006",
        );
        assert!(output.contains(page.file_name().unwrap().to_str().unwrap()), "{output}");
        start(&server, "orders", name);
    }
    assert_eq!(instances(&server, "orders"), ["altered", "first", "missing", "truncated"]);
    assert!(field(&run(&server, "hub list")["hubs"], "name").iter().all(|name| !name.contains("replaced")));

    // A failed verification is a health finding, and triggers the snapshot that heals the backup.
    refused(&server, "backup verify orders", "OL-6006");
    server.ask_until(&["status"], |status| status["warnings"].to_string().contains("OL-6015"));
    create(&server, "orders");
    assert_eq!(run(&server, "backup verify orders")["instances"], 4);
    server.ask_until(&["status"], |status| !status["warnings"].to_string().contains("OL-6015"));
}

#[test]
fn backups_are_verified_automatically() {
    let backed_up = BackedUp::start(1, settings([("OUTLAST_BACKUP__VERIFY_INTERVAL", "1s".to_owned())]));
    backed_up.server.ask_until(&words("backup status orders"), |status| {
        let verification = &status["hubs"][0]["verification"];
        verification.is_object() && verification["error"].is_null()
    });
}

#[test]
fn a_time_out_of_range_names_the_nearest_restore_point() {
    let BackedUp { server, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let listed = run(&server, "backup list orders");
    let earliest = listed["archives"][0]["ranges"][0]["from"].as_str().unwrap();
    let output = refused(&server, "hub restore orders --at 2001-01-01T00:00:00Z --as old --yes", "OL-6009");
    assert!(output.contains(&format!("the earliest restore point is {earliest}")), "{output}");
    let output = refused(&server, "hub restore orders --at 2999-01-01T00:00:00Z --as old --yes", "OL-6009");
    assert!(output.contains("the latest restore point is"), "{output}");
    run(&server, &format!("hub restore orders --at {earliest} --as old --yes"));
    assert_eq!(instances(&server, "old"), ["first"]);
}

#[test]
fn a_clone_of_a_node_cannot_extend_its_archive() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    server.stop();
    Program::start(Command::new("cp").arg("-a").args([scratch.join("data"), scratch.join("clone")]))
        .succeeded();
    server.restart();
    start(&server, "orders", "original");
    create(&server, "orders");

    let clone = Server::start_with(&scratch.join("clone"), FREQUENT);
    start(&clone, "orders", "cloned");
    refused(&clone, "backup create orders", "OL-6008");
    clone.kill();
    wait_for_problem(&server, &json!("OL-6008"));
    run(&server, "hub restore orders --as before --yes");
    assert_eq!(instances(&server, "before"), ["first", "original"]);

    run(&server, "backup disable orders --yes");
    run(&server, &format!("backup enable orders --to {}", file_url(&store)));
    create(&server, "orders");
    wait_for_problem(&server, &Value::Null);
}
