//! Tests entities with the published Python SDK, including a bank workload across server kills.
//!
//! The scenarios and the bank are in `tests/sdk/python/entities.py`.

use serde_json::Value;

use crate::program::{Program, python};
use crate::scenarios::{listed, run, scenarios};
use crate::scratch::Scratch;
use crate::server::{Server, Settings};

scenarios!(with_kills python "entities.py", every_scenario_has_a_test:
    signals_are_done_once_and_in_order,
    a_signal_sent_again_with_its_request_id_is_the_same_signal,
    a_signals_trace_context_comes_with_the_older_form_alone,
    calls_answer_and_failures_are_told_and_taken_back,
    orchestrations_signal_entities,
    ids_derived_from_the_longest_id_are_legal,
    entities_signal_others_and_start_orchestrations,
    a_scheduled_signal_is_nowhere_before_its_time,
    an_entity_without_a_state_does_not_exist,
    a_critical_section_is_alone,
    locks_end_with_their_holder,
    an_answer_to_an_earlier_execution_is_dropped,
    entities_are_found,
    what_cannot_be_is_refused,
    another_worker_takes_over_when_one_goes,
);

#[test]
fn every_scenario_runs_on_the_older_form_of_batches_too() {
    let older = || {
        let mut program = python("entities.py");
        program.env("OUTLAST_OLDER_FORM", "1");
        program
    };
    for scenario in listed(older()) {
        run(older, &scenario);
    }
}

#[test]
fn entity_start_replaces_a_finished_instance_unless_the_hub_rejects_it_and_a_drop_is_logged() {
    const IN_ORDER: Settings = &[("OUTLAST_HUBS__PARTITIONS", "1")];
    for (policy, outputs) in [("reject", "outputs [1, 1]"), ("inherit", "outputs [1, 3]")] {
        let scratch = Scratch::new();
        let mut server = Server::start_with(&scratch.join("data"), IN_ORDER);
        server.run_json(&["hub", "create", "default", "--partitions", "1"]);
        server.run_json(&["hub", "limit", "default", "--id-reuse-policy", policy]);
        let output = Program::start(python("entities.py").args(["jobs", &server.grpc()])).succeeded();
        assert!(output.contains(outputs), "{output}");
        server.says("OL-3018");
    }
}

const TRANSFERS: usize = 40;

#[test]
fn a_bank_survives_kills_of_the_server_with_every_signal_counted_and_every_lock_returned() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    let mut bank =
        Program::start(python("entities.py").args(["bank", &server.grpc()]).arg(TRANSFERS.to_string()));
    bank.wait_for_lines(TRANSFERS / 3, "acknowledged");
    server.kill_and_restart();
    bank.wait_for_lines(2 * TRANSFERS / 3, "acknowledged");
    server.kill_and_restart();
    bank.wait_for_lines(TRANSFERS / 4, "finished");
    server.kill_and_restart();
    let verdict = bank.wait_for("the verdict", |line| serde_json::from_str::<Value>(line).ok());
    assert_eq!(verdict["signals"], TRANSFERS, "{verdict}");
    assert_eq!(verdict["total"], 0, "{verdict}");
    assert_eq!(verdict["locked"], Value::Array(Vec::new()), "{verdict}");
}
