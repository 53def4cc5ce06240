//! The files in `deploy/`, against real processes. The scenario is `tests/sdk/python/deployment.py`.

use crate::cluster::free;
use crate::program::{DEADLINE, Program, given, python};
use crate::scratch::Scratch;
use crate::server::outlast;

#[test]
fn the_chart_forms_one_traced_cluster_and_replaces_wiped_members() {
    let scratch = Scratch::new();
    let mut command = python("deployment.py");
    command.arg(outlast().get_program()).arg(given("OUTLAST_HELM")).arg(scratch.join("pods"));
    // Four ports for each of three pods.
    command.args((0..12).map(|_| free()));
    let output = Program::start(&mut command).may_take(5 * DEADLINE).succeeded();
    assert!(output.contains("all steps passed"), "{output}");
}
