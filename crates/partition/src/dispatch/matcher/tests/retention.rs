//! Work that outlives its stream or its leader.

use engine::id::{EntityId, HubId, LogId, NodeId};
use engine::partition::view::Batch;

use super::*;
use crate::dispatch::{Task, Token};

const LEADERSHIP: (PartitionId, (u64, u64)) = (HOME, (1, 2));
const GATEWAY: NodeId = NodeId(2);

fn token(instance: &str) -> Token {
    Token {
        hub: HubId(1),
        partition: HOME,
        epoch: epoch(1),
        instance: InstanceId::parse(instance).expect("an id"),
        execution: "e".to_owned(),
        task: Task::Activity { scheduled_by: LogId { term: 1, index: 1 }, ordinal: 0, task: 0 },
        attempt: 1,
        hand_out: DeliveryId(1),
    }
}

fn taking_over() -> Table {
    let mut table = Table::new();
    table.worker(9, 9);
    table.matcher.begin_takeover(HOME, LEADERSHIP.1, [GATEWAY].into());
    table
}

fn report(table: &mut Table, tokens: &[Token], is_exact: bool) -> StreamId {
    let stream = table.matcher.inherit(LEADERSHIP, tokens, is_exact).expect("in time");
    table.matcher.reported(GATEWAY, Some(LEADERSHIP));
    stream
}

#[test]
fn a_detached_worker_loses_its_turns_and_keeps_its_activities_until_it_disconnects() {
    let mut table = Table::new();
    let stopping = table.worker(9, 9);
    [activity("a", 0), activity("b", 0), turn("c")].iter().for_each(|work| table.offer(work));
    let held = table.taken();
    table.matcher.detach(stopping);
    table.offer(&activity("d", 0));
    assert_eq!((table.works(), table.matcher.load().workers), (vec![], 0));
    table.worker(9, 9);
    assert_eq!(table.works(), [turn("c"), activity("d", 0)]);
    table.answer(&held[0], Ended::Accepted);
    table.matcher.disconnect(stopping);
    assert_eq!((table.works(), table.matcher.load().workers), (vec![activity("b", 0)], 1));
}

#[test]
fn a_new_leader_delivers_only_what_no_worker_runs() {
    let mut table = taking_over();
    [activity("early", 0), activity("idle", 0), turn("t")].iter().for_each(|work| table.offer(work));
    table.matcher.reported(GATEWAY, Some((HOME, (1, 1))));
    assert_eq!(table.works(), [turn("t")]);
    let restored = Token { epoch: Epoch { lineage: Lineage(0), ..epoch(1) }, ..token("idle") };
    let worker = report(&mut table, &[token("early"), token("late"), restored], true);
    table.offer(&activity("late", 0));
    assert_eq!(table.works(), [activity("idle", 0)]);
    table.matcher.ended(activity("early", 0).name(), Ended::Accepted);
    table.matcher.disconnect(worker);
    assert_eq!(table.works(), [activity("late", 0)]);
    assert!(table.matcher.inherited.is_empty());
}

#[test]
fn inherited_work_is_redelivered_however_it_fails() {
    let failures: [fn(&mut Matcher, &Work); 6] = [
        |matcher, work| matcher.abandoned(DeliveryId(1), work, epoch(1)),
        |matcher, work| matcher.on_invalid_response(DeliveryId(1), work, epoch(1)),
        |matcher, work| matcher.reassign_unregistered((DeliveryId(1), epoch(1)), work, "n"),
        |matcher, work| {
            matcher.answered(DeliveryId(1), work.name(), epoch(1));
            matcher.unanswered(DeliveryId(1), work);
        },
        |matcher, work| {
            matcher.answered(DeliveryId(1), work.name(), epoch(1));
            matcher.ended(work.name(), Ended::Refused);
        },
        |matcher, _| matcher.tick(UNCONFIRMED_MAX),
    ];
    for fail in failures {
        let (mut table, work) = (taking_over(), activity("a", 0));
        report(&mut table, &[token("a")], false);
        table.offer(&work);
        table.matcher.ended(work.name(), Ended::Refused);
        assert_eq!(table.works(), [], "another delivery's result was refused");
        fail(&mut table.matcher, &work);
        assert_eq!(table.works(), [work]);
    }
}

#[test]
fn a_result_that_meets_a_leadership_transfer_has_time_to_be_retried() {
    let (mut table, works) = (taking_over(), [activity("own", 0), activity("inherited", 0)]);
    report(&mut table, &[token("inherited")], true);
    works.iter().for_each(|work| table.offer(work));
    for (hand_out, work) in [table.one().hand_out, DeliveryId(1)].into_iter().zip(&works) {
        table.matcher.answered(hand_out, work.name(), epoch(1));
        table.matcher.await_retry(hand_out, work.name());
    }
    table.wait(19_000);
    assert_eq!(table.works(), []);
    table.wait(1_000);
    assert_eq!(table.works(), works);
}

#[test]
fn a_takeover_ends_without_a_lost_or_late_node() {
    let ends: [fn(&mut Table); 2] =
        [|table| table.matcher.reported(GATEWAY, None), |table| table.wait(5_000)];
    for end in ends {
        let mut table = taking_over();
        table.offer(&activity("a", 0));
        end(&mut table);
        assert_eq!(table.works(), [activity("a", 0)]);
        assert_eq!(table.matcher.inherit(LEADERSHIP, &[token("a")], true), None);
    }
}

#[test]
fn an_inherited_activity_counts_against_its_limit() {
    let mut table = taking_over();
    table.limit(ActivityLimit { name: "n".to_owned(), max_concurrent: Some(1), ..ActivityLimit::default() });
    [activity("next", 0), activity("a", 0)].iter().for_each(|work| table.offer(work));
    report(&mut table, &[token("a")], true);
    table.wait(3_600_000);
    assert_eq!(table.works(), []);
    table.matcher.ended(activity("a", 0).name(), Ended::Accepted);
    table.wait(100);
    assert_eq!(table.works(), [activity("next", 0)]);
}

#[test]
fn a_batch_is_inherited_only_with_the_same_number_and_lease() {
    for (due, lease, is_kept) in [(7, 0, true), (8, 0, false), (7, 1, false)] {
        let (mut table, entity) = (taking_over(), EntityId::parse("@agent@a").expect("an id"));
        let held = Token { task: Task::Batch { turn: 7, delivered: 1, built_at: 1 }, ..token("@agent@a") };
        table.offer(&held.work());
        report(&mut table, &[held], true);
        let assigned = table.matcher.take_assignment().expect("a free worker").hand_out;
        let batch = Batch {
            entity,
            execution: "e".to_owned(),
            turn: due,
            state: None,
            operations: vec![],
            built_at: 2,
        };
        let epoch = Epoch { lease: LeaseEpoch(lease), ..epoch(2) };
        assert_eq!(table.matcher.bind_batch(assigned, &batch, epoch), is_kept);
        table.matcher.reset(HOME);
        table.matcher.check();
        assert!(table.matcher.inherited.is_empty());
    }
}
