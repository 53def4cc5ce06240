//! Fault injection, chaos and drills on real nodes.

mod disasters;
mod faults;

use serde_json::Value;

use crate::backup::words;
use crate::server::{Server, UNAVAILABLE};
use crate::until::until;

const USAGE: i32 = 2;
const REFUSED: i32 = 5;

/// Runs a command, again while an election makes it unsafe, unavailable or unconfirmed.
#[track_caller]
fn run(server: &Server, command: &str) -> Value {
    until(|| {
        let mut program = server.outlast(&words(&format!("-o json --quiet {command}")));
        let (status, output) = (program.ended(), program.so_far());
        if matches!(status.code(), Some(REFUSED | UNAVAILABLE | 7)) {
            return Err(format!("{command}: {output}"));
        }
        assert!(status.success(), "{command}: {output}");
        Ok(serde_json::from_str(&output).unwrap_or_default())
    })
}

/// Repeats a command until its output has `text`, and returns its exit code.
#[track_caller]
fn says(server: &Server, command: &str, text: &str) -> Option<i32> {
    until(|| {
        let mut program = server.outlast(&words(command));
        let (status, output) = (program.ended(), program.so_far());
        if output.contains(text) {
            Ok(status.code())
        } else {
            Err(format!("`{command}` lacks {text}: {output}"))
        }
    })
}

#[track_caller]
fn has_metric(server: &Server, sample: &str) {
    until(|| {
        server
            .metrics()
            .iter()
            .any(|it| it.starts_with(sample))
            .then_some(())
            .ok_or_else(|| format!("no {sample}"))
    });
}

#[test]
fn a_node_that_has_not_opted_in_refuses_faults_and_bad_input_is_explained() {
    let scratch = crate::scratch::Scratch::new();
    let server = Server::start(&scratch.join("data"));
    for (command, text, code) in [
        ("fault start restart-node --node local", "faults.enabled is not set on local", 1),
        ("chaos run --seed 1", "faults.enabled", 1),
        ("fault start restart-node --node n9", "the nodes are local", 1),
        ("fault start cut-links", "needs --node", 1),
        ("fault start cut-links --node local --for 2h", "1h", USAGE),
        ("fault stop 9", "there is no fault 9", 4),
        ("drill show 9", "there is no drill 9", 4),
        ("drill run node-loss", "needs several nodes", REFUSED),
        ("drill run switchover", "--standby", USAGE),
        ("drill run restore --report out.pdf", ".html or .json", USAGE),
        ("drill run restore --hub orders", "scratch hub", USAGE),
        ("drill run restore --dry-run", "Pass marks", 0),
    ] {
        assert_eq!(says(&server, command, text), Some(code), "{command}");
    }
    assert_eq!(run(&server, "drill list")["drills"], serde_json::json!([]));
}
