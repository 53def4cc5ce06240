//! Tests the published Java SDK against the real server, one scenario per test.
//!
//! The scenarios are in `tests/sdk/java`. Starting a JVM takes longer than a scenario, so one program runs them all
//! concurrently in separate task hubs, and each test checks its own verdict.

use std::sync::OnceLock;

use crate::program::{Program, java};
use crate::scenarios;
use crate::scratch::Scratch;
use crate::server::Server;

static VERDICTS: OnceLock<String> = OnceLock::new();

fn passes(scenario: &str) {
    let verdicts = VERDICTS.get_or_init(|| {
        let scratch = Scratch::new();
        let server = Server::start(&scratch.join("data"));
        let mut program = Program::start(java("Main").arg(server.grpc()));
        program.ended();
        program.transcript()
    });
    let passed = format!("passed {scenario}");
    assert!(verdicts.lines().any(|line| line == passed), "{verdicts}");
}

macro_rules! scenarios {
    ($($name:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            passes(stringify!($name));
        })*

        #[test]
        fn every_scenario_has_a_test() {
            assert_eq!(scenarios::listed(java("Main")), [$(stringify!($name)),*]);
        }
    };
}

scenarios! {
    sequence,
    fan_out_and_in,
    timers_fire_in_order_and_never_early,
    events_wait_for_the_orchestration_and_keep_their_order,
    an_event_or_its_timeout,
    sub_orchestrations,
    orchestrations_send_events_to_each_other,
    large_values_arrive_whole,
    an_activity_is_retried_by_policy_or_by_handler,
    a_child_is_retried,
    a_failure_keeps_its_type_and_message_through_a_child,
    all_failures_of_a_fan_out_are_told,
    a_result_that_is_more_than_a_message_fails_its_activity,
    continue_as_new_keeps_events_in_flight,
    custom_status_is_seen_while_it_runs,
    events_are_held_while_suspended,
    terminated_with_an_output,
    a_query_finds_every_instance_once,
    purged_by_id_and_by_filter,
    a_start_may_be_scheduled,
    restarted_under_a_new_id,
    what_cannot_be_is_refused,
    what_a_worker_has_not_registered_waits_for_one_that_has,
    another_worker_takes_over_when_one_goes,
    an_answer_that_comes_too_late_does_not_hold_up_its_worker,
    a_worker_that_is_busy_leaves_work_to_others,
}
