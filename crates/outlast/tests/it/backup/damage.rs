//! Damaged archives, and times without a restore point.

use super::*;

fn flip_bit(object: &Path) {
    let mut content = std::fs::read(object).expect("the object exists");
    content[0] ^= 1;
    std::fs::write(object, content).expect("it can be written");
}

fn name(object: &Path) -> &str {
    object.file_name().and_then(|it| it.to_str()).expect("an object's name")
}

#[test]
fn a_damaged_object_fails_the_restore_which_changes_nothing() {
    let BackedUp { server, first, store, scratch: _scratch } =
        BackedUp::start(1, &[("OUTLAST_BACKUP__INTERVAL", "200ms")]);
    let page = &objects(&store, "pages")[0];
    flip_bit(page);
    let restore = format!("hub restore orders --at {first} --replace --no-preview --yes");
    assert!(refused(&server, &restore, "OL-6006").contains(name(page)));
    start(&server, "orders", "later");
    assert_eq!(instances(&server, "orders"), ["first", "later"]);
    assert!(field(&run(&server, "hub list")["hubs"], "name").iter().all(|name| !name.contains("replaced")));

    // The restore has marked the page, so the leader reports it and takes a new snapshot.
    server.poll_json(&["status"], |status| status["warnings"].to_string().contains("OL-6015"));
    create(&server, "orders");
    assert_eq!(run(&server, "backup verify orders")["instances"], 2);
    server.poll_json(&["status"], |status| !status["warnings"].to_string().contains("OL-6015"));
    assert!(run(&server, "backup list orders")["archives"][0]["problem"].to_string().contains(name(page)));
}

#[test]
fn hubs_are_restored_to_one_time_although_the_plan_has_to_heal_an_archive() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, &[]);
    run(&server, "hub create billing --partitions 1");
    start(&server, "billing", "invoice");
    run(&server, &format!("backup enable billing --to {}", file_url(&scratch.join("other"))));
    create(&server, "billing");
    std::fs::remove_file(&objects(&store, "pages")[0]).unwrap();
    run(&server, "hub restore billing orders --replace --yes");
    assert_eq!([instances(&server, "billing"), instances(&server, "orders")], [["invoice"], ["first"]]);
}

#[test]
fn a_store_that_loses_objects_is_reported_and_healed() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, &[]);
    start(&server, "orders", "second");
    create(&server, "orders");
    let segment = objects(&store, "log").pop().unwrap();
    create(&server, "orders");
    std::fs::remove_file(&segment).unwrap();
    server.poll_json(&words("backup status orders"), |it| it["hubs"][0].to_string().contains(name(&segment)));
    create(&server, "orders");
    let archive = &run(&server, "backup list orders")["archives"][0];
    assert_eq!(
        (archive["gaps"].as_array().unwrap().len(), &archive["problem"]["code"]),
        (1, &json!("OL-6006"))
    );
    assert_eq!(run(&server, "backup verify orders")["instances"], 2);

    // Verification covers what only an older restore point needs.
    let page = &objects(&store, "pages")[0];
    flip_bit(page);
    let output = refused(&server, "backup verify orders", "OL-6006");
    assert!(output.contains(name(page)) && !output.contains("nothing was changed"), "{output}");
    create(&server, "orders");
    assert_eq!(run(&server, "backup list orders")["archives"][0]["gaps"], json!([]));

    for folder in ["archives", "data"] {
        std::fs::rename(store.join(folder), scratch.join(folder).with_extension("lost")).unwrap();
    }
    server.poll_json(&words("backup create orders"), |it| it["at"].is_string());
    server.kill();
    assert_eq!(directory::restored(&store), ["first", "second"]);
}

#[test]
fn a_list_finds_a_flipped_bit_and_the_hub_heals() {
    let BackedUp { server, store, scratch: _scratch, .. } =
        BackedUp::start(1, &[("OUTLAST_BACKUP__INTERVAL", "200ms")]);
    let page = &objects(&store, "pages")[0];
    flip_bit(page);
    let archive = &run(&server, "backup list orders")["archives"][0];
    assert_eq!((&archive["ranges"], &archive["checked"]["contents"]), (&json!([]), &json!(true)));
    assert!(archive["problem"].to_string().contains(name(page)), "{archive}");
    server.poll_json(&words("backup list orders"), |it| {
        let archive = &it["archives"][0];
        archive["ranges"][0].is_object() && archive["checked"]["verification"]["error"].is_object()
    });
}

#[test]
fn backups_are_verified_automatically() {
    let backed_up = BackedUp::start(1, settings([("OUTLAST_BACKUP__VERIFY_INTERVAL", "1s".to_owned())]));
    backed_up.server.poll_json(&words("backup status orders"), |status| {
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
fn a_cluster_restore_uses_the_former_owners_catalog_if_the_last_one_has_none_intact() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let (restore, catalogs) =
        (format!("cluster restore --from {}", file_url(&store)), store.join("catalogs"));
    let list = || Vec::from_iter(std::fs::read_dir(&catalogs).unwrap().map(|it| it.unwrap().path()));
    server.kill();
    let (intact, second) = (list(), Server::start(&scratch.join("second")));
    run(&second, &format!("{restore} --yes"));
    run(&second, "hub thaw orders --yes");
    start(&second, "orders", "second");
    create(&second, "orders");
    run(&second, "hub create billing --partitions 1");
    run(&second, &format!("backup enable billing --to {}", file_url(&store)));
    create(&second, "billing");
    second.kill();
    list().iter().filter(|it| !intact.contains(it)).for_each(|it| std::fs::write(it, "damaged").unwrap());

    let third = Server::start(&scratch.join("third"));
    assert!(refused(&third, &format!("{restore} --yes"), "OL-6261").contains("hub restore billing"));
    let plan = run(&third, &format!("{restore} --skip billing --dry-run")).to_string();
    assert!(plan.contains("no intact catalog snapshot") && plan.contains("hub restore billing"), "{plan}");
    run(&third, &format!("{restore} --skip billing --yes"));
    assert_eq!(instances(&third, "orders"), ["first", "second"]);
}

#[test]
fn a_snapshot_in_an_archive_tier_is_damage_that_a_new_one_heals() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", FREQUENT);
    back_up(&server, 1, "s3://bucket");
    bucket.archive("/pages/");
    assert!(refused(&server, "backup verify orders", "OL-6006").contains("is in an archive tier"));
    create(&server, "orders");
    run(&server, "backup verify orders");
    run(&server, "hub restore orders --as copy --no-preview --yes");
    assert_eq!(instances(&server, "copy"), ["first"]);
}
