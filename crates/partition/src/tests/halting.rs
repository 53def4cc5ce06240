//! Tests that a replica that halts, or cannot read a snapshot, leaves no caller waiting.

use super::*;
use crate::disk_space::SpaceShortages;
use crate::jobs::SnapshotJob;
use crate::registry::ReplicaRegistry;
use crate::snapshots::SnapshotTransfers;

/// The replies when `event` hits a corrupt history.
fn replies_to(event: impl Fn(&mut Solo) -> Event) -> Vec<(Ticket, Settled)> {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = with_stored_history(&disk);
    let event = event(&mut solo);
    corrupt_history(&disk);
    solo.partition.rows.clear();
    let mut outputs = Outputs::default();
    solo.partition.step(event, solo.now, &mut outputs);
    solo.partition.settle(solo.now, &mut outputs);
    assert!(outputs.halted.is_some());
    outputs.settled
}

#[test]
fn a_command_on_unreadable_rows_fails_with_a_halt_error() {
    let answers = |solo: &mut Solo| Request::Partition(solo.answer_to_turn(vec![done()]));
    let reported = replies_to(|solo| Event::asked(answers(solo), Some(Ticket(8))));
    assert!(
        matches!(reported[..], [(Ticket(8), Settled::Reply(Err(Unavailable::Halted(_))))]),
        "{reported:?}"
    );
}

#[test]
fn a_query_on_unreadable_rows_fails_with_a_halt_error() {
    let query = || Query::History { instance: order(), after: 0, limit: 100 };
    let reported = replies_to(|_| Event::Query { query: query(), ticket: Ticket(8) });
    assert!(
        matches!(reported[..], [(Ticket(8), Settled::Answer(Err(Unavailable::Halted(_))))]),
        "{reported:?}"
    );
}

#[test]
fn a_leader_too_corrupt_to_start_a_snapshot_transfers_leadership() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = with_stored_history(&disk);
    assert!(disk.fail_reads(Path::new(TABLES), 1..u64::MAX));
    let (runner_handle, registry) = (RunnerHandle::default(), ReplicaRegistry::default());
    let outside = outside(&runner_handle);
    registry.put(Arc::clone(&outside.replica_handle), outside.address.clone());
    outside.send_snapshots(&mut solo.partition, [2].into_iter());
    outside.snapshots.send(SnapshotJob::Stop);
    let (clock, received) = (SimClock::new(Duration::ZERO), outside.metrics.partitions.copied_bytes.clone());
    SnapshotTransfers::new(
        outside.snapshots.clone(),
        registry,
        SpaceShortages::default(),
        Arc::new(clock),
        received,
    )
    .run();
    assert!(outside.replica_handle.is_damaged(), "it can be replaced");
    let mut heard = Vec::new();
    runner_handle.mail().receive(&mut heard, || None);
    assert!(matches!(heard[..], [Delivery::Event { event: Event::HandOver { .. }, .. }]), "{heard:?}");
}
