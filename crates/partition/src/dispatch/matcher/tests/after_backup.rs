//! Tests of activities that wait for the backup.

use super::*;

fn after_backup() -> ActivityLimit {
    ActivityLimit { name: "n".into(), after_backup: Some(true), ..ActivityLimit::default() }
}

fn batch(table: &Table) -> BackupBatch {
    table.matcher.backup_batches()[0]
}

#[test]
fn a_release_covers_only_its_batch_and_the_wait_uses_no_attempt() {
    let mut table = Table::new();
    table.offer(&activity("queued", 0));
    table.limit(ActivityLimit { timeout_ms: Some(10), ..after_backup() });
    table.worker(0, 9);
    let first = batch(&table);
    table.offer(&activity("later", 0));
    table.matcher.offer(named(activity("free", 0), "other", ""));
    table.wait(60_000);
    assert_eq!(table.works(), [activity("free", 0)]);
    assert_eq!(table.matcher.backup_wait().map(|it| (it.activities, it.waited)), Some((2, table.now)));

    assert!(table.matcher.take_backup_demand());
    table.matcher.release_batch(first, 0);
    assert_eq!(table.works(), [], "its entry was not committed");
    assert!(table.matcher.take_backup_demand());
    table.matcher.release_batch(first, 1);
    let released = table.one();
    assert_eq!((&*released.work, released.attempt, released.verdict), (&activity("queued", 0), 1, None));

    table.matcher.set_limits(&HubLimits { version: 2, ..HubLimits::default() });
    assert_eq!((table.works(), table.matcher.backup_wait()), (vec![activity("later", 0)], None));
}

#[test]
fn a_late_release_does_not_apply_to_the_next_leadership() {
    let mut table = Table::new();
    table.limit(after_backup());
    table.worker(0, 9);
    table.offer(&activity("a", 0));
    let stale = batch(&table);
    table.matcher.reset(HOME);
    table.offer(&activity("a", 0));
    table.matcher.release_batch(stale, 1);
    assert_eq!(table.works(), []);
    table.matcher.release_batch(batch(&table), 1);
    assert_eq!(table.works(), [activity("a", 0)]);
}

#[test]
fn every_activity_waits_until_the_node_has_the_limits_that_the_log_requires() {
    let mut table = Table::new();
    table.worker(1, 9);
    table.matcher.require_limits(HOME, 1);
    table.offer(&activity("a", 0));
    table.matcher.offer(named(activity("b", 0), "other", ""));
    table.offer(&turn("c"));
    assert_eq!(table.works(), [turn("c")]);
    table.limit(after_backup());
    assert_eq!(table.works(), [activity("b", 0)]);
}
