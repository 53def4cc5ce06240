//! Tests that messages between partitions are paged to fit the receiver's log and retried, and
//! tests timers and unconfirmed terminations.
//!
//! `sim` covers exactly-once delivery under message loss.

use engine::event::{OrchestrationInstance, SendEvent};
use engine::partition::command::{AcknowledgeMessages, ForceTerminate, Rewind};

use super::*;

fn ping(id: i32, bytes: usize) -> Action {
    let to = OrchestrationInstance { instance_id: "other".to_owned(), execution_id: None };
    let event = SendEvent { instance: Some(to), name: "ping".to_owned(), data: Some("x".repeat(bytes)) };
    action(id, ActionKind::SendEvent(event))
}

/// How many messages were in each page so far.
fn pages(solo: &Solo) -> Vec<usize> {
    let pages = solo.performed.iter().filter_map(|perform| match perform {
        ReleasedEffect::Deliver { messages, .. } => Some(messages.messages.len()),
        _ => None,
    });
    pages.collect()
}

#[test]
fn a_page_of_large_messages_stays_within_the_entry_size_limit() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    assert_eq!(solo.complete_turn((1..=3).map(|id| ping(id, 3 << 20)).collect()), Reply::Done);
    assert_eq!(pages(&solo), [1], "the next page waits until this one has arrived");
}

#[test]
fn a_partition_that_writes_nothing_pauses_before_it_sends_again() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    assert_eq!(solo.complete_turn(vec![ping(1, 1)]), Reply::Done);
    for _ in 0..35 {
        solo.now = solo.now.plus(Tuning::default().resend_after / 10);
        solo.round(Vec::new());
    }
    assert_eq!(pages(&solo), [1; 4]);
}

#[test]
fn a_large_pages_timeout_scales_with_its_size() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    assert_eq!(solo.complete_turn(vec![ping(1, 2 << 20)]), Reply::Done);
    let sent = (0..60).map(|_| {
        solo.now = solo.now.plus(Tuning::default().resend_after / 10);
        solo.round(Vec::new());
        pages(&solo).len()
    });
    assert_eq!(sent.filter(|pages| *pages == 1).count(), 49, "five waits");
}

#[test]
fn a_lost_message_is_resent_despite_a_stream_of_later_ones() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    for id in 1..=4 {
        assert_eq!(solo.complete_turn(vec![ping(id, 1)]), Reply::Done);
        solo.now = solo.now.plus(Tuning::default().resend_after / 3);
        solo.submit(Command::RaiseEvent(RaiseEvent { instance: "order-1".to_owned(), ..Default::default() }));
    }
    let is_first =
        |it: &&ReleasedEffect| matches!(it, ReleasedEffect::Deliver { messages, .. } if messages.first == 1);
    assert_eq!(solo.performed.iter().filter(is_first).count(), 2);
}

#[test]
fn messages_that_are_committed_together_share_a_page_and_those_behind_a_full_one_wait() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.partition.tuning.messages_max = 4;
    solo.start_order();
    let raise = Command::RaiseEvent(RaiseEvent { instance: "order-1".to_owned(), ..Default::default() });
    for together in [1..4, 4..6, 6..7, 7..9] {
        let mut durable = Vec::new();
        for id in together {
            let requests = [solo.answer_to_turn(vec![ping(id, 1)]), raise.clone()];
            durable =
                solo.round(requests.map(|it| Event::asked(Request::Partition(it), Some(Ticket(1)))).into());
        }
        durable.into_iter().for_each(|event| solo.feed(event));
    }
    assert_eq!(pages(&solo), [3, 2]);
    let arrived = Command::AcknowledgeMessages(AcknowledgeMessages {
        from: 0,
        from_lineage: 1,
        upto: 5,
        from_index: 0,
    });
    solo.feed(Event::asked(Request::Partition(arrived), None));
    assert_eq!(pages(&solo), [3, 2, 3]);
}

#[test]
fn a_page_rewinds_only_a_few_children() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    let child = |id| action(id, ActionKind::CreateSubOrchestration(Default::default()));
    solo.complete_turn((1..=10).map(child).collect());
    solo.submit(Command::RaiseEvent(RaiseEvent { instance: "order-1".into(), ..Default::default() }));
    let fails =
        CompleteOrchestration { orchestration_status: StatusName::Failed.wire(), ..Default::default() };
    solo.complete_turn(vec![action(11, ActionKind::CompleteOrchestration(fails))]);
    solo.submit(Command::Rewind(Rewind { instance: "order-1".into(), ..Default::default() }));
    assert_eq!(pages(&solo), [10, 8]);
}

#[test]
fn a_termination_is_reported_as_forced_only_if_the_leader_ended_the_instance() {
    for (is_ended_in_time, expected) in [(false, 1), (true, 0)] {
        let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
        solo.start_order();
        solo.complete_turn(vec![charge()]);
        let terminate = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
        assert_eq!(solo.submit(Command::Terminate(terminate)), Reply::Done);
        if is_ended_in_time {
            let force = ForceTerminate { instance: "order-1".to_owned(), execution: "e".repeat(32) };
            assert_eq!(solo.submit(Command::ForceTerminate(force)), Reply::Done);
        }
        solo.now = solo.now.plus(solo.partition.tuning.termination_wait + Duration::from_secs(1));
        let before = solo.partition.applied().index;
        solo.feed(Event::Woke);
        assert_eq!(solo.partition.applied().index == before, is_ended_in_time, "no entry is wasted");
        let forced = ReleasedEffect::TerminationForced("order-1".to_owned());
        assert_eq!(
            solo.performed.iter().filter(|it| **it == forced).count(),
            expected,
            "{:?}",
            solo.performed
        );
    }
}

#[test]
fn timers_that_are_due_one_after_the_other_share_entries() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    let first = solo.now.plus(Duration::from_secs(60));
    let due = |number: u16| first.plus(Duration::from_millis(number.into()));
    let timer = |number| ActionKind::CreateTimer(CreateTimer { fire_at: Some(due(number).into()) });
    assert_eq!(
        solo.complete_turn((0..=200).map(|number| action(number.into(), timer(number))).collect()),
        Reply::Done
    );
    let before = solo.partition.applied.index;
    for number in 0..=200 {
        solo.now = due(number);
        solo.feed(Event::Woke);
        assert_eq!(solo.inbox(), u32::from(1 + number / 20 * 20), "the first at once, and none early");
    }
    assert_eq!(solo.partition.applied.index - before, 11);
}
