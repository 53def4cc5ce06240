//! Retention of earlier archives, and credentials that cannot delete.

use std::time::Duration;

use archive::frame;
use archive::history::Record;
use archive::objects::Head;
use engine::time::{StoredTimestamp, Timestamp};

use super::history::{causes, tree};
use super::*;
use crate::until::until_it_is;

const VERIFY_OFTEN: (&str, &str) = ("OUTLAST_BACKUP__VERIFY_INTERVAL", "2s");

/// Moves a time in an object to before the retention and undelete periods.
fn backdate<M: prost::Message + Default>(
    store: &Path,
    file: &Path,
    time: fn(&mut M) -> &mut StoredTimestamp,
) {
    let path = file.strip_prefix(store).unwrap().to_str().unwrap();
    let mut object: M = frame::open(path, &std::fs::read(file).unwrap()).unwrap();
    let at = time(&mut object);
    *at = Timestamp::from(*at).minus(Duration::from_secs(8 * 24 * 60 * 60)).into();
    std::fs::write(file, frame::seal(path, 5, &object.encode_to_vec())).unwrap();
}

/// Replaces the hub, and returns its former archive.
fn replace(server: &Server) -> String {
    let former = own_archive(server);
    run(server, "hub restore orders --replace --no-preview --yes");
    run(server, "hub thaw orders --yes");
    create(server, "orders");
    former
}

#[test]
fn an_earlier_archive_expires_once_its_end_and_its_last_upload_are_old() {
    let BackedUp { mut server, store, scratch, first } = BackedUp::start(1, FREQUENT);
    let [old, recent] = [replace(&server), replace(&server)];
    server.stop();
    for (file, _) in tree(&store.join("histories")).iter().filter(|it| it.0.is_file()) {
        backdate::<Record>(&store, file, |it| &mut it.at);
    }
    let data = store.join("data").join(&old);
    backdate::<Head>(&store, &data.join("1/0/head"), |it| &mut it.through);

    let mut server = Server::start_with(&scratch.join("data"), &[VERIFY_OFTEN]);
    server.says("a superseded archive has expired");
    assert!(tree(&data).iter().all(|it| it.0.is_dir()) && !store.join("archives").join(&old).exists());
    assert_eq!(causes(&server), "enabled restored restored expired");
    refused(&server, &format!("backup verify orders --at {first}"), "OL-6009");
    assert_eq!(run(&server, &format!("backup verify orders --archive {recent}"))["instances"], 1);
    assert_eq!(field(&run(&server, "backup expire orders --dry-run")["archives"], "kept").len(), 2);
}

#[test]
fn a_lost_earlier_archive_is_listed_fails_one_verification_and_can_be_deleted() {
    let BackedUp { server, store, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    let damages: [fn(&Path, &Path); 3] = [
        |descriptor, _| std::fs::write(descriptor, "damaged").unwrap(),
        |descriptor, _| std::fs::remove_file(descriptor).unwrap(),
        |_, data| std::fs::remove_dir_all(data).unwrap(),
    ];
    for damage in damages {
        let old = replace(&server);
        let (descriptor, data) = (store.join("archives").join(&old), store.join("data").join(&old));
        damage(&descriptor, &data);
        let listed = &run(&server, "backup list orders")["archives"][1];
        assert_eq!((&listed["archive"], &listed["problem"]["code"]), (&json!(old), &json!("OL-6006")));
        assert!(refused(&server, "backup verify orders", "OL-6006").contains(&old));
        run(&server, "backup verify orders");
        assert!(field(&run(&server, "backup expire orders --dry-run")["archives"], "archive").contains(&old));

        run(&server, &format!("backup expire orders --archive {old} --yes"));
        assert!(tree(&data).iter().all(|it| it.0.is_dir()) && !descriptor.exists());
        assert_eq!(field(&run(&server, "backup list orders")["archives"], "archive").len(), 1);
    }
}

#[test]
fn the_scheduled_verification_finds_damage_in_an_earlier_archive() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    let snapshot = objects(&store, "snapshots").remove(0);
    let old = replace(&server);
    run(&server, "hub restore orders --as test --rehearsal --yes");
    server.stop();
    std::fs::write(snapshot, "damaged").unwrap();

    let mut server = Server::start_with(&scratch.join("data"), &[VERIFY_OFTEN]);
    server.says("backup failed verification");
    server.poll_json(&words("backup status orders"), |it| {
        let verification = &it["hubs"][0]["verification"];
        verification["at"].is_string() && verification["error"].is_null()
    });
    assert!(server.log().contains(&format!("data/{old}/1/0/snapshots")));
}

#[test]
fn credentials_that_cannot_delete_cause_a_warning_and_lose_nothing() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    bucket.deny("node", &["delete"]);
    let server = start_on(&bucket, &scratch, "node", &[VERIFY_OFTEN]);
    let first = back_up(&server, 1, "s3://bucket");
    let expire = format!("backup expire orders --archive {} --yes", replace(&server));
    let is_warned = || server.status()["warnings"].to_string().contains("OL-6042");
    until_it_is(is_warned, |it| *it);
    refused(&server, &expire, "OL-6004");
    run(&server, &format!("backup verify orders --at {first}"));

    bucket.deny("node", &[]);
    until_it_is(is_warned, |it| !*it);
    run(&server, &expire);
    assert_eq!(causes(&server), "enabled restored expired");
}

#[test]
fn an_interrupted_expiry_of_an_archive_without_a_descriptor_resumes() {
    let (scratch, bucket) = (Scratch::new(), Bucket::start());
    let server = start_on(&bucket, &scratch, "node", &[]);
    back_up(&server, 1, "s3://bucket");
    let old = replace(&server);
    let expire = format!("backup expire orders --archive {old} --yes");
    bucket.lose(&format!("bucket/archives/{old}"));
    bucket.deny("node", &["put ", &format!("archives/{old}")]);
    refused(&server, &expire, "OL-6004");
    assert_eq!(causes(&server), "enabled restored expired");

    bucket.deny("node", &[]);
    run(&server, &expire);
    let data = format!("data/{old}/1/");
    assert_eq!(bucket.keys().iter().find(|it| it.contains(&data)), None);
}
