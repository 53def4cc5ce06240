//! Tests Microsoft's published Go SDK against the real server, one scenario per test.
//!
//! The scenarios are in `tests/sdk/go/scenarios.go` and `deliveries.go`.

use crate::scenarios::scenarios;

scenarios!(go "sdk", every_scenario_has_a_test:
    sequence,
    fan_out_and_in,
    an_event_or_a_timer_whichever_comes_first,
    events_wait_for_the_orchestration_and_keep_their_order,
    sub_orchestrations,
    failures_are_retried_and_then_told,
    continue_as_new_keeps_events_in_flight,
    suspended_until_resumed,
    terminating_ends_the_children_too,
    purged_and_not_there,
    an_id_in_use_is_refused_left_or_replaced,
    what_a_worker_has_not_registered_goes_to_one_that_has,
    a_late_answer_hides_no_event_that_came_after_it,
    a_late_result_is_not_taken_for_that_of_the_next_execution,
);
