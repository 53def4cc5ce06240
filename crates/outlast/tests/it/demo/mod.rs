//! Tests the interactive demo. It reads keys only from a terminal, which Python provides.
//!
//! `cargo xtask test demo` covers the `--once` run.

use std::process::Command;

use crate::open::shell;
use crate::program::{Program, given};
use crate::scratch::Scratch;
use crate::server::outlast;
use crate::until::until_it_is;

const AT_A_TERMINAL: &str =
    "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";

/// Parses the counts of finished and in-flight orders, if the line has them.
fn orders(line: &str) -> Option<(usize, usize)> {
    let (finished, rest) = line.trim_start().split_once(" orders finished · ")?;
    Some((finished.parse().ok()?, rest.split_once(" in flight")?.0.parse().ok()?))
}

fn at_a_terminal(scratch: &Scratch, nodes: &str) -> Program {
    let mut command = Command::new(given("OUTLAST_PYTHON"));
    command.args(["-c", AT_A_TERMINAL]).arg(outlast().get_program()).args(["demo", "--nodes", nodes]);
    Program::start(command.env("NO_COLOR", "1").env("TMPDIR", scratch.join("")))
}

#[test]
fn cluster_workers_authenticate_and_viewers_need_not() {
    let scratch = Scratch::new();
    let mut demo = at_a_terminal(&scratch, "3");
    let server = demo.wait_for("the address of the API", |line| {
        Some(line.split_once("  API ")?.1.split_once("/api/")?.0.trim().to_owned())
    });
    demo.wait_for("a finished order", |line| orders(line).filter(|(finished, _)| *finished > 0));
    // Their app comes from their credential, which applies only on listeners with TLS and authentication.
    let hub = || shell(&scratch.join(""), &server, "outlast hub show default -o wide").succeeded();
    until_it_is(hub, |hub| hub.contains("/shop: "));
    // ^C: a verdict would wait until the cluster survives a fault.
    demo.write_line("\u{3}");
    demo.failed_with(130);
}

#[test]
fn one_key_kills_the_node_and_another_asks_for_the_verdict() {
    let scratch = Scratch::new();
    let mut demo = at_a_terminal(&scratch, "1");
    demo.wait_for("a finished order", |line| orders(line).filter(|(finished, _)| *finished > 0));
    demo.write_line("k");
    demo.wait_for("the node is back", |line| line.contains("here-1 back after").then_some(()));
    let (finished, in_flight) = demo.wait_for("the next picture", orders);
    // One start may have been in flight at the kill, and the verdict needs a response to a later one.
    demo.wait_for("new orders", |line| orders(line).filter(|(now, _)| *now > finished + in_flight + 1));
    demo.write_line("q");
    let output = demo.succeeded();
    assert!(output.contains("verdict: PASS · 1 fault"), "{output}");
}
