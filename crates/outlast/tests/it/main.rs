//! Black-box tests: the real binary, the published SDKs, real kills.
//!
//! Servers are started as a user would, with their own ports and directory. Tests check only what workers, clients and
//! operators can observe. They wait for states with deadlines and never sleep.
//!
//! `cargo xtask test blackbox` runs them with what they need: `OUTLAST_BIN` (the binary under test,
//! else cargo's), `OUTLAST_PYTHON`, `OUTLAST_NODE`, `OUTLAST_NPM` and `OUTLAST_JAVA_CLASSES` (where the SDKs are
//! installed), `OUTLAST_GO` (the program that uses the Go SDK), and `OUTLAST_EXAMPLES` (where the Rust samples are built).
//! The explorer's test also needs `OUTLAST_CHROMIUM` and `OUTLAST_BROWSER` (where Playwright is installed).

#![expect(clippy::print_stderr, reason = "diagnostics of a failed test")]
#![expect(clippy::unwrap_used, reason = "`allow-unwrap-in-tests` misses the helpers of an integration test")]

mod api;
mod backup;
mod batched_results;
mod broken_disk;
mod callers;
mod check_code;
mod cluster;
mod command_line;
mod control;
mod conventions;
mod costs;
mod crash;
mod demo;
mod deploy;
mod dialects;
mod drills;
mod entities;
mod explorer;
mod expressions;
mod guards;
mod guides;
mod holding;
mod isolation;
mod javascript;
mod links;
mod many_hubs;
mod model;
mod namespaces;
mod open;
mod operator;
mod payloads;
mod planned;
mod program;
mod python;
mod recovery;
mod released;
mod replies;
mod rewind;
mod rolling;
mod running_work;
mod rust;
mod samples;
mod scenarios;
mod schedules;
mod scratch;
mod search;
mod seeds;
mod server;
mod services;
mod sites;
mod stateful;
mod stores;
mod task_panics;
mod tour;
mod until;
mod upgrade;
