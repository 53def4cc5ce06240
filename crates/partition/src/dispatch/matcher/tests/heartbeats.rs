//! Tests of heartbeat timeouts, and of when a cancelled activity fails.

use super::*;
use crate::dispatch::Selector;

const TASK: Selector = Selector::Task(1);

impl Table {
    fn heartbeat(&mut self, work: &Work) {
        let Work::Activity { key } = work else { panic!("an activity is expected") };
        self.matcher.record_heartbeat(key, &TASK, None);
    }

    fn cancel(&mut self, work: &Work) {
        self.matcher.offer_cancelled(named(work.clone(), "n", ""), false);
    }

    /// The verdict of each pending assignment, which is not delivered.
    fn verdicts(&mut self) -> Vec<Option<Verdict>> {
        let verdict = |action| match action {
            Action::Assign(assignment) => assignment.verdict,
            Action::Refill(_) => panic!("no refill is expected"),
        };
        self.matcher.take_actions().into_iter().map(verdict).collect()
    }

    /// Sends a heartbeat every second, during which nothing is assigned.
    fn stay_alive(&mut self, work: &Work, seconds: u32) {
        for _ in 0..seconds {
            self.heartbeat(work);
            self.wait(1_000);
            assert_eq!(self.verdicts(), []);
        }
    }
}

fn with_heartbeat_timeout() -> Table {
    let mut table = Table::new();
    table.limit(ActivityLimit {
        name: "n".into(),
        heartbeat_timeout_ms: Some(3_000),
        ..ActivityLimit::default()
    });
    table
}

#[test]
fn an_activity_that_falls_silent_is_retried_once_and_then_fails() {
    let (mut table, work) = (with_heartbeat_timeout(), activity("a", 0));
    table.worker(0, 9);
    table.offer(&work);
    table.one();
    table.stay_alive(&work, 60);
    table.wait(2_000);
    assert_eq!(table.one().attempt, 2);
    table.stay_alive(&work, 60);
    table.wait(2_000);
    assert_eq!(table.verdicts(), [Some(Verdict::Silent(Duration::from_secs(3)))]);
}

#[test]
fn a_queued_activity_fails_at_once_even_without_a_worker_or_room() {
    let mut table = Table::with(Options { items_max: 1, ..Options::default() });
    for work in [activity("queued", 0), activity("dropped", 0)] {
        table.offer(&work);
        table.cancel(&work);
        assert_eq!(table.verdicts(), [Some(Verdict::Cancelled)]);
    }
}

#[test]
fn a_cancelled_activity_outlasts_its_worker_while_it_sends_heartbeats() {
    let (mut table, work) = (with_heartbeat_timeout(), activity("a", 0));
    let worker = table.worker(0, 9);
    table.offer(&work);
    table.one();
    table.cancel(&work);
    table.stay_alive(&work, 10);
    table.worker(0, 9);
    table.matcher.disconnect(worker);
    table.stay_alive(&work, 10);
    table.wait(2_000);
    assert_eq!(table.verdicts(), [Some(Verdict::Cancelled)]);
}

#[test]
fn an_activity_waits_for_an_unwanted_one_with_its_task_id() {
    let (mut table, old, new) = (Table::new(), activity("a", 0), activity("a", 1));
    table.worker(0, 9);
    table.offer(&old);
    let running = table.one();
    table.heartbeat(&old);
    table.matcher.ended(old.name(), Ended::Accepted);
    table.offer(&new);
    let assigned = table.matcher.take_assignment().expect("a slot is free");
    assert!(table.matcher.defer_to_predecessor(assigned.hand_out, 1, "n"));
    let sender = table.matcher.heartbeat_sender(&InstanceId::parse("a").unwrap(), &TASK);
    assert_eq!(sender.map(|key| Work::Activity { key }), Some(old));

    table.answer(&running, Ended::Refused);
    table.wait(1_000);
    let assigned = table.matcher.take_assignment().expect("its delay has ended");
    assert!(!table.matcher.defer_to_predecessor(assigned.hand_out, 1, "n"));
    assert_eq!((assigned.attempt, table.matcher.heartbeats.len()), (1, 0));
}
