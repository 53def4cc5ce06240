//! Rollbacks that the store cannot show, and the unverified restarts that cluster version 6 has recorded.

use jiff::Timestamp;

use super::copies::copy;
use super::*;

fn restarts(report: &Value) -> Vec<std::ops::Range<Timestamp>> {
    let time = |it: &Value| it.as_str().expect("a text").parse().expect("a time");
    report["unverified_restarts"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| time(&it["from"])..time(&it["to"]))
        .collect()
}

fn listed_restarts(server: &Server, archive: &str) -> Vec<std::ops::Range<Timestamp>> {
    restarts(&run(server, &format!("backup list orders --archive {archive}"))["archives"][0])
}

#[test]
fn an_older_disk_that_lacks_nothing_in_the_store_continues_its_archive() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    let (first, archive) = (back_up(&server, 2, "s3://bucket"), own_archive(&server));
    bucket.deny("data", &["put "]);
    copy(&server, &scratch, "old");
    start(&server, "orders", "erased");
    server.kill();

    let old = start_on(&bucket, &scratch, "old", &[]);
    create(&old, "orders");
    assert_eq!(listed_restarts(&old, &archive), []);
    let receipt = run(&old, &format!("backup replay orders --since {first} --yes"));
    assert!(receipt["complete"] == true && receipt["scope"] == api::DISK_ASSUMPTION, "{receipt}");
}

#[test]
fn lists_plans_and_replays_name_a_restart_that_an_earlier_release_has_recorded() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "data", &[]);
    let first = back_up(&server, 2, "s3://bucket");
    let (from, archive, to) = (Timestamp::now(), own_archive(&server), Timestamp::now());
    let (keys, folder) = (bucket.keys(), format!("data/{archive}/"));
    let (root, _) = keys.iter().find_map(|it| it.split_once(&folder)).expect("an object of the archive");
    let name = [from, to].map(|it| format!("{}-{}", it.as_second(), it.subsec_nanosecond())).join("-");
    bucket.put_empty(format!("{root}{folder}restarts/{name}"));
    let later = create(&server, "orders");

    let listed = listed_restarts(&server, &archive);
    assert!(matches!(&listed[..], [only] if *only == (from..to)), "{from} to {to}: {listed:?}");
    assert_eq!(restarts(&run(&server, "backup verify orders")), listed);
    let warns =
        |command: &str| run(&server, command).to_string().contains("may lack writes acknowledged from");
    assert!(warns("hub restore orders --replace --no-preview --dry-run"));
    let earlier = format!("hub restore orders --replace --no-preview --at {first}");
    assert!(!warns(&format!("{earlier} --dry-run")));
    run(&server, &format!("{earlier} --yes"));
    run(&server, "hub thaw orders --yes");
    refused(&server, "backup replay orders --yes", "is exact through");

    // The interval is now in a part of the first archive that a restore has kept.
    for at in [later, first] {
        run(
            &server,
            &format!("hub restore orders --replace --no-preview --archive {archive} --at {at} --yes"),
        );
        run(&server, "hub thaw orders --yes");
        create(&server, "orders");
    }
    refused(&server, "backup replay orders --yes", &format!("{archive} is exact through"));
    assert_eq!(run(&server, "backup replay orders --attest-latest-disk --yes")["complete"], true);
}
