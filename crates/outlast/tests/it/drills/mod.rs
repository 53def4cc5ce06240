//! Fault injection, chaos and drills on real nodes.

mod disasters;
mod faults;
mod misconfigured;

use serde_json::Value;

use crate::backup::words;
use crate::program::DEADLINE;
use crate::scratch::Scratch;
use crate::server::{Server, Settings, UNAVAILABLE};
use crate::until::until;

const USAGE: i32 = 2;
const REFUSED: i32 = 5;

/// The settings of a node that is a site and a zone by itself.
fn site(name: &'static str, more: &[(&'static str, &'static str)]) -> Settings {
    let settings = [
        ("OUTLAST_LOCATION__SITE", name),
        ("OUTLAST_LOCATION__FAULT_DOMAIN", &*format!("/eu/{name}").leak()),
        ("OUTLAST_FAULTS__ENABLED", "true"),
        ("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h"),
        // Closing a replica reads a whole segment.
        ("OUTLAST_STORAGE__SEGMENT_BYTES", "1MiB"),
        ("OUTLAST_SERVING__LEASE", "6s"),
        ("OUTLAST_SERVING__RENEW", "500ms"),
    ];
    [&settings[..], more].concat().leak()
}

/// Runs a drill to the verdict that `exit` stands for, and returns its report.
fn drill(server: &Server, scratch: &Scratch, arguments: &str, exit: i32) -> Value {
    let [json, html] = ["report.json", "report.html"].map(|it| scratch.join(it).display().to_string());
    let mut program = server
        .outlast(&words(&format!("drill run {arguments} --settle 1m --report {json} --report {html}")))
        .may_take(3 * DEADLINE);
    assert_eq!(program.ended().code(), Some(exit), "{}", program.transcript());
    let report: Value = serde_json::from_str(&std::fs::read_to_string(json).unwrap()).unwrap();
    assert_eq!(report["verdict"], if exit == 0 { "pass" } else { "fail" });
    assert!(std::fs::read_to_string(html).unwrap().contains(report["hub"].as_str().unwrap()));
    report
}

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
    let scratch = Scratch::new();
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
        ("drill run restore --hub orders", "there is no task hub", REFUSED),
        ("drill run restore --like orders", "there is no task hub", REFUSED),
        ("drill abort 1", "there is no drill 1", 4),
        ("drill run restore --dry-run", "Pass marks", 0),
    ] {
        assert_eq!(says(&server, command, text), Some(code), "{command}");
    }
    assert_eq!(run(&server, "drill list")["drills"], serde_json::json!([]));
}
