//! Hosted services, with real processes on real nodes.

mod access;
mod cleanup;
mod clustered;
mod limits;
mod single_node;

use std::process::Command;

use serde_json::Value;

use crate::backup::words;
use crate::program::Program;
use crate::server::Server;
use crate::until::until_it_is;

const ENABLED: (&str, &str) = ("OUTLAST_HOSTING__ENABLED", "true");
const SAME_USER: (&str, &str) = ("OUTLAST_HOSTING__ALLOW_SAME_USER", "true");

fn run(server: &Server, line: &str) -> Value {
    server.run_json(&words(line))
}

fn create(server: &Server, options: &str, command: &[&str]) -> Value {
    server.run_json(&[&words(&format!("service create {options} --"))[..], command].concat())
}

/// Waits until exactly these nodes have an instance, and all are ready. Returns the process ids.
fn ready_on(server: &Server, service: &str, nodes: &[&str]) -> Vec<u64> {
    let instances = |shown: &Value| shown["instances"].as_array().cloned().unwrap_or_default();
    let shown = server.poll_json(&["service", "show", service], |shown| {
        let all = instances(shown);
        all.len() == nodes.len()
            && all.iter().zip(nodes).all(|(it, node)| it["node"] == *node && it["state"] == "ready")
    });
    instances(&shown).iter().map(|it| it["pid"].as_u64().expect("a ready instance has a process")).collect()
}

/// Repeats a command until its JSON contains `text`.
fn until_reported(server: &Server, line: &str, text: &str) -> Value {
    server.poll_json(&words(line), |shown| shown.to_string().contains(text))
}

fn kill(pid: u64) {
    Program::start(Command::new("sh").args(["-c", &format!("kill -KILL {pid}")])).succeeded();
}

/// A field of the process's status, or `None` if there is no such process.
fn process_field(pid: u64, name: &str) -> Option<String> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix(name))?.trim().to_owned())
}

fn until_ended(pids: &[u64]) {
    for pid in pids {
        until_it_is(
            || process_field(*pid, "State:"),
            |state| state.as_ref().is_none_or(|it| it.starts_with('Z')),
        );
    }
}
