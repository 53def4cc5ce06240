//! Tests what a leader adds to the commands that it proposes, and which entries it proposes by itself.

use engine::event::{
    EntityLockRequested, EntityMessage, EntityOperationSignaled, EventKind, HistoryEvent, SendEntityMessage,
    TraceContext,
};
use engine::id::EntityId;
use engine::partition::command::{
    CompleteEntityBatch, EntityOperation, LockRoute, MessageBody, OperationAction, OperationActionKind,
    OperationResult, Purge, PurgeFilter, SignalEntity,
};

use super::*;

#[test]
fn activity_results_that_arrive_together_share_an_entry() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    let charge =
        || ActionKind::ScheduleTask(ScheduleTask { name: "charge".to_owned(), ..Default::default() });
    solo.complete_turn(vec![action(1, charge()), action(2, charge())]);
    let open = solo.performed.iter().filter_map(|perform| match perform {
        ReleasedEffect::OfferActivity { activity, .. } => Some(activity.clone()),
        _ => None,
    });
    let open: Vec<ActivityKey> = open.collect();
    let before = solo.partition.applied().index;
    let answers = open.into_iter().map(|key| Request::Partition(solo.answer_to_activity(key)));
    let answers = answers.collect::<Vec<_>>();
    assert_eq!(answers.len(), 2);
    let asked =
        answers.into_iter().zip(1..).map(|(request, ticket)| Event::asked(request, Some(Ticket(ticket))));
    solo.settled.clear();
    let mut events = asked.collect::<Vec<_>>();
    while !events.is_empty() {
        events = solo.round(events);
    }
    let done = |settled: &Settled| matches!(settled, Settled::Reply(Ok(Outcome::Partition(Reply::Done))));
    assert!(solo.settled.len() == 2 && solo.settled.iter().all(done), "{:?}", solo.settled);
    assert_eq!(solo.partition.applied().index - before, 1);
}

#[test]
fn a_purge_rechecks_its_filter() {
    let purged = |only: PurgeFilter| {
        let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
        solo.start_order();
        let orchestration_status = StatusName::Completed.wire();
        let end = CompleteOrchestration { orchestration_status, ..Default::default() };
        solo.complete_turn(vec![action(1, ActionKind::CompleteOrchestration(end))]);
        let purge = Purge { instance: "order-1".to_owned(), only: Some(only), ..Purge::default() };
        solo.submit(Command::Purge(purge))
    };
    let of = |status: StatusName| PurgeFilter { statuses: vec![status.wire()], ..PurgeFilter::default() };
    let older = PurgeFilter { created_to: Some(Timestamp::ZERO.into()), ..of(StatusName::Completed) };
    assert_eq!(purged(of(StatusName::Failed)), Reply::Purged { count: 0 });
    assert_eq!(purged(older), Reply::Purged { count: 0 });
    assert_eq!(purged(of(StatusName::Completed)), Reply::Purged { count: 1 });
    let old = PurgeFilter { ended_for_seconds: 3_600, ..PurgeFilter::default() };
    assert_eq!(purged(old), Reply::Purged { count: 0 });
}

#[test]
fn a_leader_backfills_the_indexes_of_each_cluster_version() {
    use engine::partition::search::{INDEX_SINCE, TAG_INDEX_SINCE, is_indexed};

    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.partition.tuning.cluster_version = ClusterVersion::not_yet();
    solo.start_order();
    for (version, entries) in [(INDEX_SINCE, 1), (INDEX_SINCE, 0), (TAG_INDEX_SINCE, 1), (TAG_INDEX_SINCE, 0)]
    {
        solo.partition.tuning.cluster_version.raise_to(version);
        let before = solo.partition.applied().index;
        let mut events = solo.round(Vec::new());
        while !events.is_empty() {
            events = solo.round(events);
        }
        assert_eq!(solo.partition.applied().index - before, entries);
        assert!(solo.partition.see(|rows| is_indexed(rows, version)).unwrap());
    }
}

#[test]
fn signals_of_clients_and_entities_keep_their_trace_context() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    let traced = |solo: &mut Solo| {
        // Trigger a checkpoint.
        solo.now = solo.now.plus(Duration::from_secs(2));
        solo.feed(Event::Woke);
        let rows = solo.tables.scan(&[0], &[0xff], usize::MAX).expect("healthy rows");
        rows.iter().filter(|(_, row)| String::from_utf8_lossy(row).contains(PARENT)).count()
    };
    let trace = Some(Box::new(TraceContext { trace_parent: PARENT.to_owned(), ..Default::default() }));
    let kind =
        Some(EventKind::EntityOperationSignaled(EntityOperationSignaled { trace, ..Default::default() }));
    let (entity, event) =
        ("@counter@a".to_owned(), Box::new(HistoryEvent { event_id: -1, timestamp: None, kind }));
    let signal = SignalEntity {
        entity: entity.clone(),
        request: None,
        event: event.clone(),
        is_call: false,
        caller: String::new(),
    };
    assert_eq!(solo.submit(Command::SignalEntity(signal)), Reply::Done);
    let of_client = traced(&mut solo);

    let work = Work::Batch { entity: EntityId::parse(&entity).expect("an id") };
    let Ok(Some(Item::Batch(batch, epoch))) = solo.partition.build(&work, solo.now) else {
        panic!("there is no batch to do")
    };
    let signal = OperationActionKind::Signal(EntityOperation { entity: entity.clone(), event });
    let answer = CompleteEntityBatch {
        entity,
        execution: batch.execution,
        epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
        turn: batch.turn,
        delivered: 1,
        results: vec![OperationResult::default()],
        actions: vec![OperationAction { kind: Some(signal) }],
        ..CompleteEntityBatch::default()
    };
    assert_eq!(solo.submit(Command::CompleteEntityBatch(answer)), Reply::Done);
    assert!(of_client > 0 && traced(&mut solo) > 0);
}

#[test]
fn a_lock_request_is_routed_through_its_orchestration() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    let lock = EntityLockRequested { lock_set: vec!["@counter@a".to_owned()], ..Default::default() };
    let kind = Some(EntityMessage::EntityLockRequested(lock));
    solo.complete_turn(vec![action(1, ActionKind::SendEntityMessage(SendEntityMessage { kind }))]);
    let sent = solo.performed.iter().find_map(|perform| match perform {
        ReleasedEffect::Deliver { messages, .. } => messages.messages[0].body.as_ref(),
        _ => None,
    });
    assert!(
        matches!(sent, Some(MessageBody::LockEntities(request)) if request.way() == LockRoute::FromOrchestration),
        "{sent:?}"
    );
}
