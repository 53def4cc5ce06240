//! Results of entity batches that an earlier leader dispatched.

use engine::event::{EntityOperationSignaled, EventKind, HistoryEvent};
use engine::id::EntityId;
use engine::partition::command::{CompleteEntityBatch, OperationResult, SignalEntity};
use engine::partition::effect::Refusal;

use super::*;

const ENTITY: &str = "@counter@a";

fn signal(operation: &str) -> Command {
    let signaled = EntityOperationSignaled { operation: operation.to_owned(), ..Default::default() };
    let kind = Some(EventKind::EntityOperationSignaled(signaled));
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
    Command::SignalEntity(SignalEntity {
        entity: ENTITY.to_owned(),
        request: None,
        event,
        is_call: false,
        caller: String::new(),
    })
}

fn run_batch(solo: &mut Solo) -> CompleteEntityBatch {
    let work = Work::Batch { entity: EntityId::parse(ENTITY).expect("an id") };
    let Ok(Some(Item::Batch(batch, epoch))) = solo.partition.build(&work, solo.now) else {
        panic!("no batch")
    };
    CompleteEntityBatch {
        entity: ENTITY.to_owned(),
        execution: batch.execution,
        epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
        turn: batch.turn,
        delivered: u32::try_from(batch.operations.len()).expect("few"),
        results: vec![OperationResult::default(); batch.operations.len()],
        built_at: batch.built_at,
        ..CompleteEntityBatch::default()
    }
}

#[test]
fn a_later_leader_accepts_a_batch_only_if_it_was_built_from_committed_entries() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = Solo::start(&disk);
    solo.submit(signal("committed"));
    let sound = run_batch(&mut solo);
    solo.partition.step(
        Event::asked(Request::Partition(signal("lost")), None),
        solo.now,
        &mut Outputs::default(),
    );
    let speculative = run_batch(&mut solo);
    assert_eq!(speculative.delivered, 2);
    let without_position = CompleteEntityBatch { built_at: 0, ..sound.clone() };
    drop(solo);

    let mut solo = Solo::start(&disk);
    solo.submit(signal("in its place"));
    // After a checkpoint, the next start replays nothing of the batch's term.
    solo.now = solo.now.plus(Duration::from_secs(2));
    solo.feed(Event::Woke);
    drop(solo);
    let mut solo = Solo::start(&disk);
    let fenced = CompleteEntityBatch { epoch: TokenEpoch { lease: 0, ..sound.epoch }, ..sound.clone() };
    for stale in [speculative, without_position, fenced] {
        assert_eq!(solo.submit(Command::CompleteEntityBatch(stale)), Reply::Refused(Refusal::StaleWorkItem));
    }
    for reply in [Reply::Done, Reply::Unchanged] {
        assert_eq!(solo.submit(Command::CompleteEntityBatch(sound.clone())), reply);
    }
}

#[cfg(debug_assertions)]
#[test]
fn accepting_a_batch_of_lost_entries_is_detected() {
    mutants::set(Some("batch-of-lost-entries-accepted"));
    let found =
        std::panic::catch_unwind(a_later_leader_accepts_a_batch_only_if_it_was_built_from_committed_entries);
    mutants::set(None);
    assert!(found.is_err());
}
