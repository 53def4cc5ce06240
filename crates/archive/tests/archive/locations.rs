//! Which hub continues when its histories in several locations name different owners.

use archive::history::{
    Cause, Decision, Departure, Histories, History, LocalCatalog, LocationSearch, OtherLocations, Record,
    incarnation,
};
use archive::objects::Claim;
use engine::catalog::HubView;
use engine::catalog::backup::{BackupConfig, Backups, Origin};
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob, Trigger};
use engine::id::HubId;

use crate::support::time;

fn hub(key: &'static str, url: &str, archive: &str) -> HubView {
    HubView {
        id: HubId(1),
        name: "orders".to_owned(),
        partitions: 1,
        key: key.into(),
        created: time(0),
        deleted: None,
        mode: Default::default(),
        survive: Default::default(),
        replicas_target: 1,
        replicas_min: 1,
        placement: Default::default(),
        limits: Default::default(),
        recovery: None,
        volatile: false,
        drill: 0,
        backup: BackupConfig {
            generation: 2,
            url: url.into(),
            archive: archive.into(),
            ..Default::default()
        },
        former_locations: Vec::new(),
        origin: None,
    }
}

/// The cluster has the name of the hub's key. It was recovered from its survivors at second `recovered`, if any.
fn catalog(hub: &HubView, recovered: Option<i64>) -> LocalCatalog {
    let job =
        |at| RecoveryJob { trigger: Trigger::Offline.into(), began: time(at).into(), ..Default::default() };
    LocalCatalog {
        hubs: vec![hub.clone()],
        backups: Backups { cluster: String::from_utf8_lossy(&hub.key).into(), ..Default::default() },
        recoveries: Vec::from_iter(recovered.map(job)),
        generation: 2,
        now: time(100),
    }
}

/// A record of a cluster whose catalog has a later generation than any that [`catalog`] returns.
fn record(cluster: &'static str, cause: Cause, archive: &str, lineage: u64, second: i64) -> Record {
    let (incarnation, cluster) = (incarnation(&hub(cluster, "", "")), cluster.to_owned());
    Record {
        archive: archive.into(),
        cluster,
        hub_id: 1,
        incarnation,
        generation: 3,
        lineage,
        ..Default::default()
    }
    .followed_by(cause, time(second))
}

fn history(records: &[Record]) -> History {
    let mut history = History::new("orders", records[0].clone());
    for pair in records.windows(2) {
        history.push(Record { parent: pair[0].archive.clone(), ..pair[1].clone() });
    }
    history
}

fn outcome(decision: Decision) -> String {
    match decision {
        Decision::Current => "nothing".to_owned(),
        Decision::Append(it) => format!("{} {} to {}", it.archive, it.cause().name(), it.moved_to),
        Decision::Superseded(_) => "yield".to_owned(),
    }
}

#[test]
fn exactly_one_side_continues_after_a_missed_move() {
    let (first, moved) = (record("x", Cause::Enabled, "a1", 1, 1), record("x", Cause::Enabled, "b1", 1, 10));
    let (survivor, successor) = (hub("x", "a", "a3"), hub("y", "b", "b2"));
    // A restore within the recovered cluster has a higher lineage than the takeover, and still does not outrank it.
    let old = history(&[
        first.clone(),
        first.detached("b", time(11)),
        record("x", Cause::Recovered, "a2", 17, 30),
        record("x", Cause::Restored, "a3", 18, 40),
    ]);
    let (mut search, recovered) =
        (OtherLocations::new(&survivor, "x", Some(&old)), catalog(&survivor, Some(20)));
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| search.next_url())), ["b", "a"]);

    let mut new = history(std::slice::from_ref(&moved));
    let Decision::Append(end) = search.decide(&recovered, &new) else { panic!("the history stays open") };
    new.push(end);
    assert_eq!(outcome(search.decide(&recovered, &new)), "nothing");
    assert!(recovered.owns(&new), "the survivor can move there again");

    let new = history(&[moved, record("y", Cause::ClusterRestored, "b2", 17, 15)]);
    assert_eq!(outcome(search.decide(&recovered, &new)), "yield");
    let search = OtherLocations::new(&successor, "y", Some(&new));
    assert_eq!(outcome(search.decide(&catalog(&successor, None), &old)), "a3 detached to b");
}

#[test]
fn a_copy_that_has_missed_a_departure_is_superseded_unless_it_has_inherited_the_hub() {
    let (copy, first) =
        (hub("x", "a", "a1"), Record { generation: 2, ..record("x", Cause::Enabled, "a1", 1, 1) });
    for (to, recovered, expected) in [
        ("b", None, "yield"),
        ("", None, "yield"),
        ("b", Some(5), "yield"),
        ("b", Some(20), "a1 resumed to "),
        // Written through another URL of the same store.
        ("a", None, "a1 resumed to "),
    ] {
        let own = history(&[first.clone(), first.detached(to, time(10))]);
        assert_eq!(
            outcome(catalog(&copy, recovered).decide(&copy, "a", Some(&own), None)),
            expected,
            "{to:?}"
        );
    }
    let disabled = HubView { former_locations: vec!["a".to_owned()], ..hub("x", "", "none") };
    let enabled_again = history(&[record("x", Cause::Enabled, "b1", 1, 10)]);
    let search = OtherLocations::new(&disabled, "x", None);
    assert_eq!(outcome(search.decide(&catalog(&disabled, None), &enabled_again)), "yield");
}

#[test]
fn a_new_hub_does_not_follow_an_earlier_hub_of_its_name() {
    let earlier = record("y", Cause::Enabled, "a1", 35, 1);
    let mut own = history(&[earlier.clone(), earlier.detached("b", time(2))]);
    own.push(record("x", Cause::Enabled, "a2", 1, 10));
    assert_eq!(OtherLocations::new(&hub("x", "a", "a2"), "x", Some(&own)).next_url(), None);
}

#[test]
fn neither_a_later_hub_of_the_name_nor_a_deleted_one_affects_the_owner() {
    let (first, moved) = (record("x", Cause::Enabled, "a1", 1, 1), record("x", Cause::Enabled, "b1", 1, 10));
    let moved = Record { former_locations: vec!["a".to_owned()], ..moved };
    let (owner, promoted) = (hub("y", "b", "b2"), record("y", Cause::Promoted, "b2", 17, 20));
    let mut new = history(&[moved, promoted.clone()]);
    let mut old = history(&[first.clone(), first.detached("b", time(11))]);
    let search = OtherLocations::new(&owner, "y", Some(&new));
    let mut reused = old.clone();
    for (later, parent) in
        [(record("z", Cause::Enabled, "a2", 1, 30), ""), (record("w", Cause::TakenOver, "a3", 17, 40), "a2")]
    {
        reused.push(Record { parent: parent.to_owned(), ..later });
        assert_eq!(outcome(search.decide(&catalog(&owner, None), &reused)), "nothing");
    }

    let restored = hub("x", "a", "a2");
    old.push(Record { parent: "a1".to_owned(), ..record("x", Cause::Restored, "a2", 2, 40) });
    let search = OtherLocations::new(&restored, "x", Some(&old));
    assert_eq!(outcome(search.decide(&catalog(&restored, None), &new)), "yield");
    new.push(promoted.followed_by(Cause::Deleted, time(30)));
    assert_eq!(outcome(search.decide(&catalog(&restored, None), &new)), "nothing");
}

fn histories(all: &[History]) -> Histories {
    Histories { all: all.to_vec(), ..Default::default() }
}

fn derived(cluster: &'static str, cause: Cause, archive: &str, second: i64) -> Record {
    Record { is_derived: true, incarnation: String::new(), ..record(cluster, cause, archive, 1, second) }
}

#[test]
fn a_restored_hub_looks_at_its_source_only_if_it_continues_that_hub() {
    let source = histories(&[history(&[
        derived("x", Cause::Enabled, "a1", 1),
        derived("z", Cause::Promoted, "a2", 10),
    ])]);
    for (cluster, supersedes, created, expected) in
        [("y", false, 5, 0), ("y", true, 5, 1), ("x", false, 5, 1), ("x", false, 15, 0)]
    {
        let origin = Origin { url: "a".into(), archive: "a1".into(), supersedes, ..Default::default() };
        let restored = HubView { origin: Some(origin), created: time(created), ..hub(cluster, "", "none") };
        let search = OtherLocations::new(&restored, cluster, None);
        assert_eq!(search.find("a", &source).len(), expected, "{cluster} {supersedes} {created}");
    }

    // A copy may have a standby of its own. Only the link's promotion continues the source.
    let lineage = source.all[0].head().lineage;
    for (cluster, lineage, expected) in [("z", lineage, 1), ("y", lineage, 0), ("z", lineage + 1, 0)] {
        let origin = Origin { url: "a".into(), archive: "a1".into(), lineage, ..Default::default() };
        let mut linked = HubView { origin: Some(origin), created: time(5), ..hub(cluster, "b", "b1") };
        linked.backup.link = Some(Box::default());
        let search = OtherLocations::new(&linked, cluster, None);
        assert_eq!(search.find("a", &source).len(), expected, "{cluster} {lineage}");
    }
}

#[test]
fn a_released_hub_is_found_by_the_newest_archive_of_its_cluster() {
    let taken = [
        ("x", Cause::Enabled, "a1", 1),
        ("y", Cause::ClusterRestored, "a2", 2),
        ("y", Cause::Restored, "a4", 9),
    ];
    let taken =
        history(&taken.map(|(cluster, cause, archive, second)| derived(cluster, cause, archive, second)));
    let left = histories(&[history(&[derived("x", Cause::Enabled, "a3", 5)]), taken]);
    let found = OtherLocations::new(&hub("x", "b", "b1"), "x", None).find("a", &left);
    assert_eq!(Vec::from_iter(found.iter().map(|it| &it.id)), ["a3"]);
}

#[test]
fn a_released_departure_ends_only_a_history_that_nobody_has_continued() {
    let departure = Departure { hub: "orders".into(), url: "a".into(), to: "b".into(), at: time(10) };
    let mut own = history(&[derived("x", Cause::Enabled, "a1", 1)]);
    assert_eq!(departure.record(&own, "x", time(500)), None, "a copy of the cluster has uploaded since");
    own.push(departure.record(&own, "x", time(11)).unwrap());
    let old_disk = hub("x", "a", "a1");
    assert_eq!(outcome(catalog(&old_disk, None).decide(&old_disk, "a", Some(&own), None)), "yield");
    assert!(departure.unrecorded(&histories(&[own]), "x").is_none());

    let taken = |at| {
        history(&[derived("x", Cause::Enabled, "a1", 1), derived("y", Cause::ClusterRestored, "a2", at)])
    };
    assert_eq!(departure.record(&taken(5), "x", time(500)), None, "the hub had been fenced");
    let mut expired = taken(20);
    expired.push(record("y", Cause::Expired, "a2", 1, 30));
    assert_eq!(departure.record(&expired, "x", time(500)), None, "a later record would revive the archive");
    let mut later = taken(20);
    later.push(departure.record(&later, "x", time(500)).unwrap());
    assert!(later.is_written_by("a2") && later.head().is_derived);
    assert_eq!(departure.record(&later, "x", time(500)), None);
    let mut search = LocationSearch::new("a");
    search.follow(&later);
    assert_eq!(search.next_url().as_deref(), Some("b"));
}

#[test]
fn an_owner_reads_the_suggested_locations_only_after_a_takeover_by_this_release() {
    let first = Record { former_locations: vec!["b".into()], ..derived("x", Cause::Enabled, "a1", 1) };
    for (next, expected) in [
        (derived("y", Cause::ClusterRestored, "a2", 9), None),
        (record("y", Cause::TakenOver, "a2", 17, 9), Some("b")),
    ] {
        let mut search =
            OtherLocations::new(&hub("y", "a", "a2"), "y", Some(&history(&[first.clone(), next])));
        assert_eq!(search.next_url().as_deref(), expected);
    }
}

#[test]
fn a_hub_continues_a_left_history_that_it_has_already_claimed() {
    let first = record("x", Cause::Enabled, "a1", 1, 1);
    let mut left = history(&[first.clone(), first.detached("b", time(2))]);
    let owner = HubView { former_locations: vec!["b".into()], ..hub("x", "a", "a2") };
    for (by, expected) in [(incarnation(&owner), true), ("rival".to_owned(), false)] {
        left.claim = Some(Claim { by, at: time(3).into() });
        let stored = histories(std::slice::from_ref(&left));
        assert_eq!(LocationSearch::of_hub(&owner, "x").left_history(&stored).is_some(), expected);
    }
}

#[test]
fn a_recovery_starts_the_next_archive_whenever_the_closed_one_gets_its_records() {
    let mut hub = hub("x", "a", "a1");
    let mut catalog = catalog(&hub, Some(50));
    let job = &mut catalog.recoveries[0];
    (job.hub, job.lineage, job.backup) = (1, 18, hub.backup.clone());
    job.partitions = vec![PartitionRecovery { digest: Some(0), ..Default::default() }];
    let next = |hub: &HubView, history: Option<&History>| match catalog.decide(hub, "a", history, None) {
        Decision::Append(record) => record,
        other => panic!("{other:?}"),
    };
    let first = next(&hub, None);
    assert_eq!((first.cause(), first.lineage), (Cause::Enabled, 1));

    let mut history = History::new("orders", Record { at: time(10).into(), ..first.clone() });
    history.push(first.detached("b", time(20)));
    history.push(next(&hub, Some(&history)));
    assert_eq!((history.head().cause(), history.head().lineage), (Cause::Resumed, 18));

    hub.backup.archive = "a2".into();
    let record = next(&hub, Some(&history));
    assert_eq!((record.cause(), &*record.parent, record.recovered.len()), (Cause::Recovered, "a1", 1));
}
