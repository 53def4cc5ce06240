//! Histories that are derived, raced for and damaged, and catalog snapshots by time.

use std::sync::Arc;

use archive::history::{Cause, Check, Histories, History, Record, expiry_time};
use archive::objects::{CatalogSnapshot, Claim, ClusterRecovery, Descriptor};
use engine::catalog::CreateHub;
use engine::catalog::backup::{PendingRecord, Token};

use crate::support::{MemoryStore, Objects, time, wait};

/// The first letter of an archive's id is its cluster.
fn describe(store: &Arc<MemoryStore>, id: &str, lineage: u64, second: i64) {
    let hub = CreateHub { name: "orders".to_owned(), partitions: 1, ..CreateHub::default() };
    let (archive, cluster, started) = (id.to_owned(), id.chars().take(1).collect(), time(second).into());
    wait(archive::history::describe(
        &store.bucket(),
        Descriptor { archive, cluster, lineage, hub, started, ..Descriptor::default() },
    ))
    .unwrap();
}

fn claim(store: &Arc<MemoryStore>, id: &str, by: &str, second: i64) {
    let (archive, _) = wait(store.bucket().open(id)).unwrap();
    wait(archive.supersede(&Claim { by: by.to_owned(), at: time(second).into() })).unwrap();
}

fn load(store: &Arc<MemoryStore>, archive: &str) -> History {
    wait(Histories::load(&store.bucket(), "orders")).unwrap().of_archive(archive).unwrap().clone()
}

fn show(history: &History) -> String {
    Vec::from_iter(history.records.iter().map(|it| format!("{} {}", it.archive, it.cause().name())))
        .join(", ")
}

fn record(archive: &str, cause: Cause, second: i64) -> Record {
    let (cause, at) = (cause.into(), time(second).into());
    Record { cause, at, archive: archive.to_owned(), cluster: "c".to_owned(), ..Record::default() }
}

fn append(store: &Arc<MemoryStore>, mut history: History, archive: &str, cause: Cause, second: i64) -> bool {
    history.push(record(archive, cause, second));
    wait(history.save(&store.bucket())).unwrap()
}

/// A replacement, a switchover and a cluster restore by release 0.1.0, beside an unrelated cluster.
fn released() -> Arc<MemoryStore> {
    let store = MemoryStore::with(Objects::new());
    for (id, lineage, second) in
        [("a1", 1, 10), ("a2", 2, 20), ("e1", 18, 25), ("b1", 18, 30), ("c1", 34, 40)]
    {
        describe(&store, id, lineage, second);
    }
    claim(&store, "a2", "link", 30);
    claim(&store, "b1", "hash", 40);
    store
}

fn check(store: &Arc<MemoryStore>, after: Token, record: Record) -> Check {
    load(store, "a1").check(&PendingRecord { after: Some(after), record, wait_ms: 0 })
}

#[test]
fn a_record_follows_only_the_head_that_it_names() {
    let (store, restored) = (released(), || record("c2", Cause::Restored, 50));
    assert_eq!(
        ["b1", "c1"].map(|it| check(&store, Token::writing(it), restored())),
        [Check::Lost, Check::Append]
    );
    assert_eq!(check(&store, Token::writing("b1"), record("b2", Cause::Abandoned, 50)), Check::Append);
    assert!(append(&store, load(&store, "a1"), "c2", Cause::Restored, 50));
    assert!(append(&store, load(&store, "a1"), "c2", Cause::Deleted, 60));
    assert_eq!(check(&store, Token::writing("c1"), restored()), Check::Written);
    let (next, deleted) = (record("c3", Cause::Enabled, 70), record("c2", Cause::Deleted, 60).token());
    assert_eq!(
        [Token::writing("c2"), deleted].map(|it| check(&store, it, next.clone())),
        [Check::Lost, Check::Append]
    );
}

#[test]
fn a_claim_admits_only_its_own_record_and_a_takeover_that_has_seen_it() {
    let (store, unclaimed) = (released(), Token::writing("c1"));
    claim(&store, "c1", "d1", 50);
    let records = [
        record("c2", Cause::Restored, 50),
        record("d1", Cause::TakenOver, 50),
        record("e2", Cause::TakenOver, 50),
    ];
    assert_eq!(
        records.clone().map(|it| check(&store, unclaimed.clone(), it)),
        [Check::Lost, Check::Append, Check::Lost]
    );
    assert_eq!(check(&store, load(&store, "a1").token(None), records[2].clone()), Check::Append);
}

#[test]
fn a_writer_loses_its_token_when_its_archive_expires() {
    let store = released();
    assert_eq!(load(&store, "a1").token(None), Token::writing("c1"));
    assert!(append(&store, load(&store, "a1"), "c1", Cause::Expired, 50));
    assert!(load(&store, "a1").token(None).is_revoked);
}

#[test]
fn an_archive_is_replaced_by_the_next_owner_or_from_its_start_if_it_was_abandoned() {
    let store = released();
    assert!(append(&store, load(&store, "a1"), "c2", Cause::Abandoned, 50));
    assert!(append(&store, load(&store, "a1"), "c1", Cause::Detached, 60));
    let replaced = ["a1", "b1", "c1", "c2"].map(|id| load(&store, "a1").replaced_at(id));
    assert_eq!(replaced, [Some(time(20)), Some(time(40)), None, Some(time(50))]);
}

#[test]
fn only_claims_connect_the_released_archives_of_different_clusters() {
    let store = released();
    let history = load(&store, "a1");
    assert_eq!(show(&history), "a1 enabled, a2 restored, b1 promoted, c1 cluster-restored");
    assert_eq!(show(&load(&store, "e1")), "e1 enabled");
    let live = [5, 20, 39].map(|second| history.at(time(second)).map(|it| it.archive.as_str()));
    assert_eq!(live, [None, Some("a2"), Some("b1")]);
    assert!(history.is_taken_over_since("a2") && !history.is_taken_over_since("c1"));
    claim(&store, "c1", "hash", 50);
    assert!(load(&store, "a1").is_taken_over_since("c1"));
}

#[test]
fn one_successor_wins_and_no_single_damaged_record_changes_the_owner() {
    let store = released();
    let before = load(&store, "a1");
    assert!(append(&store, before.clone(), "c2", Cause::Restored, 50));
    assert!(append(&store, before.clone(), "c2", Cause::Restored, 50), "a retry finds its own record");
    assert!(!append(&store, before, "c3", Cause::Restored, 50));
    describe(&store, "c2", 35, 50);
    let intact = store.objects().clone();
    for path in intact.keys().filter(|it| it.starts_with("histories/")) {
        let (corrupt, lost) = (MemoryStore::with(intact.clone()), MemoryStore::with(intact.clone()));
        corrupt.objects().insert(path.clone(), "garbage".into());
        lost.objects().remove(path);
        for store in [corrupt, lost] {
            let mut history = load(&store, "a1");
            assert_eq!((history.head().archive.as_str(), history.archives().len()), ("c2", 5), "{path}");
            assert!(history.claim.is_none() && wait(history.save(&store.bucket())).unwrap(), "{path}");
        }
    }
}

#[test]
fn lost_records_come_back_exactly_from_their_descriptors() {
    let store = released();
    for (archive, cause, second) in
        [("c2", Cause::Restored, 50), ("c3", Cause::Forked, 60), ("c4", Cause::Abandoned, 70)]
    {
        assert!(append(&store, load(&store, "a1"), archive, cause, second));
        describe(&store, archive, 35, second);
    }
    let before = load(&store, "a1").records;
    store.objects().retain(|path, _| !(path.starts_with("histories/") && path.ends_with(['5', '7'])));
    assert_eq!(load(&store, "a1").records, before);
}

#[test]
fn retention_spares_the_last_archive_and_those_that_a_release_without_expiry_superseded() {
    let store = released();
    for (archive, cause) in
        [("c2", Cause::Restored), ("c3", Cause::Abandoned), ("c2", Cause::Deleted), ("a1", Cause::Expired)]
    {
        assert!(append(&store, load(&store, "a1"), archive, cause, 50));
    }
    let history = load(&store, "a1");
    let expiring = history
        .archives()
        .into_iter()
        .map(|it| (it.archive.as_str(), history.expires_automatically(&it.archive)));
    assert_eq!(
        Vec::from_iter(expiring),
        [("a2", false), ("b1", false), ("c1", true), ("c2", false), ("c3", true)]
    );
    assert_eq!([1, 30].map(|days| expiry_time(time(0), days)), [time(7 * 86_400), time(30 * 86_400)]);
}

#[test]
fn the_catalog_of_a_time_survives_damage_pruning_and_a_recovery() {
    let store = MemoryStore::with(Objects::new());
    let bucket = store.bucket();
    for number in 1..=20_u8 {
        let (at, audit_number) = (time(i64::from(number) * 10).into(), number.into());
        wait(bucket.put_catalog(&CatalogSnapshot {
            cluster: "c".into(),
            at,
            audit_number,
            ..Default::default()
        }))
        .unwrap();
    }
    let found =
        |second: Option<i64>| wait(bucket.catalog_at("c", second.map(time))).unwrap().snapshot.audit_number;
    assert_eq!([Some(0), Some(55), Some(60), None].map(found), [1, 5, 6, 20]);
    wait(bucket.prune_catalogs("c", time(55))).unwrap();
    store.objects().insert(format!("catalogs/c-{:020}", 20), "garbage".into());
    assert_eq!([Some(0), Some(55), None].map(found), [5, 5, 19]);

    let undeletable = store.objects().clone();
    let recovery = ClusterRecovery {
        backup_cluster: "c".into(),
        audit_number: 15,
        at: time(300).into(),
        ..Default::default()
    };
    wait(bucket.record_recovery("id", &recovery)).unwrap();
    assert_eq!([Some(175), None].map(found), [17, 15]);
    store.objects().extend(undeletable);
    assert_eq!([Some(175), None].map(found), [17, 15]);
}

#[test]
fn an_owner_reads_the_claim_and_the_record_of_a_later_release() {
    let store = released();
    let (mut archive, _) = wait(store.bucket().open("c1")).unwrap();
    archive.bucket.cluster_version = engine::cluster_version::CLUSTER_VERSION + 1;
    wait(archive.supersede(&Claim { by: "later".to_owned(), at: time(50).into() })).unwrap();
    assert!(wait(load(&store, "a1").save(&archive.bucket)).unwrap());
    assert_eq!(load(&store, "a1").claim.unwrap().by, "later");
}
