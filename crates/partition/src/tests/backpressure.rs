//! Tests that every command waiting for a checkpoint gets a reply, whatever the checkpoint's
//! outcome.
//!
//! `sim` covers followers and concurrent faults.

use super::*;
use crate::core::CheckpointState;

const STARTS: usize = 60;
const TIMERS: u16 = 10_000;

/// Sets the byte limits of a real server, whose change budget is larger.
pub(super) fn as_on_a_server(solo: &mut Solo) {
    let (limits, larger) = (&mut solo.partition.tuning.backpressure, (8 << 20) / CHANGES_MAX);
    limits.leaders_at *= larger;
    limits.background_at *= larger;
}

fn start(number: u64) -> Event {
    let (instance, input) = (format!("order-{number}"), Some("x".repeat(CHANGES_MAX)));
    let start = StartOrchestration {
        instance,
        execution: "e".repeat(32),
        name: "order".to_owned(),
        input,
        ..Default::default()
    };
    Event::asked(Request::Partition(Command::StartOrchestration(start)), Some(Ticket(number)))
}

/// A replica whose checkpoint does not end, and the event that would end it. Most of the starts wait.
fn ahead() -> (Solo, Event) {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(1)));
    let written = solo.round((0..).take(STARTS).map(start).collect());
    let (mut stored, others): (Vec<_>, _) =
        solo.round(written).into_iter().partition(|it| matches!(it, Event::Stored { .. }));
    others.into_iter().for_each(|event| solo.feed(event));
    assert!((16..=18).contains(&(solo.partition.bytes_ahead() / CHANGES_MAX)));
    assert!((1..=16).contains(&solo.settled.len()));
    (solo, stored.pop().expect("a checkpoint was begun"))
}

fn count(solo: &Solo, why_not: Option<&Unavailable>) -> usize {
    let is_match =
        |outcome: &&Settled| matches!(outcome, Settled::Reply(reply) if reply.as_ref().err() == why_not);
    solo.settled.iter().filter(is_match).count()
}

#[test]
fn commands_wait_for_a_checkpoint_that_is_far_behind_and_reads_do_not() {
    let (mut solo, stored) = ahead();
    solo.feed(Event::Query { query: Query::Counts, ticket: Ticket(99) });
    assert!(matches!(solo.settled.pop(), Some(Settled::Answer(Ok(_)))));
    solo.feed(stored);
    assert_eq!(count(&solo, None), STARTS);
}

#[test]
fn a_command_queued_too_long_is_refused_and_never_applied() {
    let (mut solo, stored) = ahead();
    let (started, applied) = (count(&solo, None), solo.partition.applied());
    solo.now = solo.now.plus(solo.partition.tuning.backpressure.timeout);
    solo.feed(Event::Woke);
    solo.feed(stored);
    assert_eq!(count(&solo, Some(&Unavailable::Overloaded)), STARTS - started);
    assert_eq!(solo.partition.applied(), applied);
}

#[test]
fn commands_do_not_wait_for_a_checkpoint_that_lacks_space_or_has_failed() {
    let (mut solo, _) = ahead();
    solo.feed(Event::StoreDeferred);
    assert_eq!(count(&solo, None), STARTS, "a purge may be among them");

    let ((mut solo, _), mut outputs) = (ahead(), Outputs::default());
    solo.partition.step(Event::Failed { why: "the disk".to_owned() }, solo.now, &mut outputs);
    assert_eq!(solo.settled.len() + outputs.settled.len(), STARTS);
    assert_eq!(solo.partition.tuning.backpressure.waiting.held(), 0);
}

/// A replica whose timers are due and checkpointed, but have not fired.
fn with_timers_due() -> Solo {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(1)));
    solo.start_order();
    let due = solo.now.plus(Duration::from_secs(60));
    let timer = |id| action(id, ActionKind::CreateTimer(CreateTimer { fire_at: Some(due.into()) }));
    assert_eq!(solo.complete_turn((1..=TIMERS.into()).map(timer).collect()), Reply::Done);
    solo.now = due;
    solo
}

#[test]
fn timers_wait_for_a_checkpoint_without_spinning_and_all_fire_after_it() {
    let mut solo = with_timers_due();
    let (mut follow, mut stored) = (vec![Event::Woke], Vec::new());
    for _ in 0..20 {
        follow = solo.round(follow);
        stored.extend(follow.extract_if(.., |event| matches!(event, Event::Stored { .. })));
    }
    assert!(solo.inbox() < u32::from(TIMERS) / 2, "{} have fired", solo.inbox());
    let mut outputs = Outputs::default();
    solo.partition.settle(solo.now, &mut outputs);
    assert!(outputs.wake_at > Some(solo.now));
    stored.into_iter().for_each(|event| solo.feed(event));
    assert_eq!(solo.inbox(), u32::from(TIMERS));
}

#[test]
fn a_large_commit_is_answered_over_several_rounds_or_when_the_leader_is_deposed() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(1)));
    solo.partition.tuning.portion_rows = 1;
    let mut follow = solo.round((0..5).map(start).collect());
    follow.extend(solo.round(Vec::new()));
    for answered in 1..=3 {
        follow = solo.round(follow);
        assert_eq!(count(&solo, None), answered);
    }
    let mut outputs = Outputs::default();
    solo.partition.on_deposed(&mut outputs).expect("it does not halt");
    solo.settled.extend(outputs.settled.into_iter().map(|(_, outcome)| outcome));
    assert_eq!(count(&solo, None), 5);
}

#[test]
fn timers_that_have_fired_are_not_read_again_while_they_are_still_in_the_tables() {
    let mut solo = with_timers_due();
    solo.partition.take_rows_read();
    // No checkpoint begins.
    solo.partition.checkpoint_state = CheckpointState::Busy;
    as_on_a_server(&mut solo);
    solo.feed(Event::Woke);
    assert_eq!(solo.inbox(), u32::from(TIMERS));
    let read = solo.partition.take_rows_read();
    assert!((2..6).contains(&(read / u64::from(TIMERS))), "{read} rows");
}

#[test]
fn a_cascade_waits_without_spinning_until_its_earlier_steps_are_committed() {
    let mut solo = with_timers_due();
    as_on_a_server(&mut solo);
    let durable: Vec<_> = (0..20).flat_map(|_| solo.round(Vec::new())).collect();
    assert!(solo.inbox() < u32::from(TIMERS) / 4, "{} have fired", solo.inbox());
    assert!(solo.round(Vec::new()).is_empty());
    durable.into_iter().for_each(|event| solo.feed(event));
    assert_eq!(solo.inbox(), u32::from(TIMERS));
}
