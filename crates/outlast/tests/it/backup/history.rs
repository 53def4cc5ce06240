//! Second steps: restores across earlier ones, takeovers of a source that runs, rehearsals and expiry.

use super::*;
use crate::sites::receiver::Receiver;
use crate::until::until_it_is;

pub(super) fn causes(server: &Server) -> String {
    let list = run(server, "backup list orders");
    let records = list["history"].as_array().expect("a list").iter();
    Vec::from_iter(records.map(|it| it["cause"].as_str().expect("a text"))).join(" ")
}

/// Every file and folder with its modification time, which also reveals a file that was created and removed.
pub(super) fn tree(path: &Path) -> Vec<(PathBuf, std::time::SystemTime)> {
    let mut found = vec![(path.to_owned(), path.metadata().unwrap().modified().unwrap())];
    found.extend(std::fs::read_dir(path).into_iter().flatten().flat_map(|it| tree(&it.unwrap().path())));
    found.sort();
    found
}

#[test]
fn earlier_times_restore_across_a_replacement_and_a_recreation_until_they_expire() {
    let BackedUp { server, first, store, scratch } = BackedUp::start(1, FREQUENT);
    let url = file_url(&store);
    run(&server, "hub restore orders --replace --no-preview --yes");
    run(&server, "hub thaw orders --yes");
    start(&server, "orders", "second");
    let second = create(&server, "orders");
    run(&server, "hub delete orders --yes");
    until_it_is(|| causes(&server), |it| it == "enabled restored deleted");
    run(&server, "hub remove orders --confirm orders");
    run(&server, "hub create orders --partitions 1");
    run(&server, &format!("backup enable orders --to {url}"));
    create(&server, "orders");
    server.kill();

    let new = Server::start_with(&scratch.join("new"), FREQUENT);
    run(&new, &format!("cluster restore --from {url} --at {second} --yes"));
    assert_eq!(instances(&new, "orders"), ["first", "second"]);
    refused(&new, &format!("cluster restore --from {url} --yes"), "hub restore orders --replace");
    run(&new, &format!("hub restore orders --at {first} --replace --no-preview --yes"));
    run(&new, "hub thaw orders --yes");
    assert_eq!(instances(&new, "orders"), ["first"]);
    assert_eq!(causes(&new), "enabled restored deleted enabled cluster-restored");
    wait_for_problem(&Server::start_with(&scratch.join("data"), FREQUENT), &json!("OL-6016"));

    let plan = run(&new, "backup expire orders --yes");
    assert_eq!(field(&plan["archives"], "kept").len(), 4, "nothing is old enough");
    let [replaced, current] = [1, 3].map(|it| plan["archives"][it]["archive"].as_str().unwrap());
    refused(&new, &format!("backup expire orders --archive {current} --yes"), "OL-6051");
    run(&new, &format!("backup expire orders --archive {replaced} --yes"));
    assert!(tree(&store.join("data").join(replaced)).iter().all(|it| it.0.is_dir()));
    refused(&new, &format!("backup verify orders --at {second}"), "OL-6009");
    run(&new, &format!("backup verify orders --at {first}"));
}

#[test]
fn every_takeover_waits_until_its_source_is_silent() {
    let BackedUp { server: source, store, scratch, .. } = BackedUp::start(1, SELDOM);
    let url = file_url(&store);
    for (name, restore) in [("all", "cluster restore"), ("one", "hub restore orders --as orders")] {
        // The wait depends on the source's interval.
        let new = Server::start_with(&scratch.join(name), FREQUENT);
        run(&new, &format!("{restore} --from {url} --yes"));
        let plan = run(&new, "hub thaw orders --dry-run");
        assert!(plan["blocker_ends_in_ms"].as_u64() > Some(60_000), "{plan}");
        refused(&new, "hub thaw orders --yes --timeout 1s", "OL-6050");
        refused(&new, "--hub orders instance start unhandled", "OL-6001");
    }
    start(&source, "orders", "unaffected");

    // Force writes the record, and then waits until the source must have read it.
    let mut forced = Server::start_with(&scratch.join("forced"), FREQUENT);
    run(&forced, &format!("cluster restore --from {url} --yes"));
    refused(&forced, "hub thaw orders --yes --force --timeout 1s", "OL-6050");
    until_it_is(|| causes(&source), |it| it == "enabled cluster-restored");
    forced.kill_and_restart();
    let plan = run(&forced, "hub thaw orders --force --dry-run");
    assert!(plan["blocker_ends_in_ms"].as_u64() > Some(60_000), "{plan}");
    refused(&forced, "--hub orders instance start unhandled", "OL-6001");
}

#[test]
fn taking_over_from_a_source_that_uploads_needs_force_in_both_directions() {
    let BackedUp { server: source, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let other = Server::start_with(&scratch.join("other"), FREQUENT);
    run(&other, &format!("cluster restore --from {} --yes", file_url(&store)));
    for (from, to) in [(&source, &other), (&other, &source)] {
        run(to, "hub restore orders --replace --yes");
        start(from, "orders", "late");
        create(from, "orders");
        refused(to, "hub thaw orders --yes", "OL-6050");
        create(from, "orders");
        start(from, "orders", "unaffected");
        run(to, "hub thaw orders --yes --force");
        assert_fenced(from);
        create(to, "orders");
        assert_eq!(instances(to, "orders"), ["first"]);
        create(from, "orders");
        assert!(run(to, "backup replay orders --dry-run").to_string().contains("unaffected"));
    }
    assert_eq!(causes(&source), "enabled cluster-restored taken-over");

    // Moving the backup does not shed the fence.
    run(&other, &format!("backup enable orders --to {}", file_url(&scratch.join("moved"))));
    create(&other, "orders");
    run(&other, "hub restore orders --replace --no-preview --yes");
    create(&source, "orders");
    refused(&other, "hub thaw orders --yes", "OL-6050");
    run(&other, "hub thaw orders --yes --force");
    assert_fenced(&source);
}

#[test]
fn a_rehearsal_runs_without_touching_the_store_or_sending_webhooks() {
    let BackedUp { server: source, first, store, scratch } = BackedUp::start(1, FREQUENT);
    let (url, mut receiver) = (file_url(&store), Receiver::start());
    run(&source, &format!("backup enable --default --to {url}"));
    create(&source, "orders");
    source.kill();
    let before = tree(&store);
    let webhooks = ["orders", "other"].map(|hub| {
        [("HUB", hub), ("URL", receiver.url()), ("SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")].map(
            |(key, value)| {
                (&*format!("OUTLAST_EVENTS__{}__{key}", hub.to_uppercase()).leak(), value.to_owned())
            },
        )
    });
    let copy = Server::start_with(&scratch.join("copy"), settings(webhooks.concat()));
    run(&copy, &format!("cluster restore --from {url} --rehearsal --yes"));
    run(&copy, &format!("hub restore orders --at {first} --replace --yes"));
    assert!(run(&copy, "hub thaw orders --yes")["supersedes"].is_null());
    start(&copy, "orders", "rehearsed");
    run(&copy, "--hub orders instance terminate rehearsed --yes");
    refused(&copy, &format!("backup enable orders --to {url}"), "OL-6002");
    run(&copy, "hub create other --partitions 1");
    // A subscription receives only the events that follow its configuration.
    let start_another = || {
        let id = run(&copy, "--hub other instance start unhandled")["id"].as_str().unwrap().to_owned();
        run(&copy, &format!("--hub other instance terminate {id} --yes"));
        run(&copy, "--hub other events list")
    };
    until_it_is(start_another, |it| it["events"][0].is_object());
    assert_ne!(receiver.wait_for("any event", |_| true).1["subject"], "rehearsed");
    assert_eq!(tree(&store), before);
}

#[test]
fn a_remedy_runs_although_its_url_has_characters_of_the_shell() {
    let scratch = Scratch::new();
    let (mut server, url) =
        (Server::start_with(&scratch.join("data"), FREQUENT), file_url(&scratch.join("R&D (eu)")));
    back_up(&server, 1, &url);
    run(&server, "hub create mails --partitions 1");
    run(&server, &format!("backup enable mails --to {url}"));
    create(&server, "mails");
    run(&server, "hub delete orders --yes");
    server.poll_json(&words(&format!("backup list orders --from {url}")), |it| {
        it["history"][1]["cause"] == "deleted"
    });
    server.stop();

    let other = Server::start_with(&scratch.join("other"), FREQUENT);
    let plan = run(&other, &format!("cluster restore --from {url} --dry-run")).to_string();
    let remedy = plan.split('`').find(|it| it.starts_with("outlast hub restore orders")).expect(&plan);
    run_remedy(&other, &json!({ "remedy": remedy }));
    assert_eq!(instances(&other, "orders"), ["first"]);
}
