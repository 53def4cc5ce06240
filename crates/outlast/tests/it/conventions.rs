//! Standards and conventions that other systems follow. Each scenario is a script in `tests/sdk/python/`.

use std::ffi::OsString;

use crate::cluster::free;
use crate::program::{DEADLINE, Program, given, python};
use crate::scratch::Scratch;
use crate::server::outlast;

fn run(script: &str, arguments: &[OsString]) {
    let (scratch, mut command) = (Scratch::new(), python(script));
    command.arg(outlast().get_program()).arg(scratch.join("node")).args(arguments);
    let output = Program::start(&mut command).may_take(3 * DEADLINE).succeeded();
    assert!(output.contains("all steps passed"), "{output}");
}

#[test]
fn values_are_accepted_in_common_spellings() {
    run("spellings.py", &[free().into()]);
}

#[test]
fn events_are_published_to_an_event_grid_topic() {
    run("event_grid.py", &[free().into()]);
}

#[test]
fn oidc_tokens_authenticate_a_traced_worker_the_api_and_the_explorer() {
    let [node, npm] = ["OUTLAST_NODE", "OUTLAST_NPM"].map(|name| given(name).into_os_string());
    run("oidc.py", &[node, npm, free().into(), free().into(), free().into()]);
}
