//! Runs each scenario of the published SDKs as a test with its own server.
//!
//! The scenarios are programs in `tests/sdk/`, which list them with `--list`. A test fails if any scenario has no test
//! here.

mod go;
mod java;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::process::Command;

use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::Server;

/// Server kills per scenario.
const KILLS: u64 = 2;

/// Runs one scenario of a program and returns its output.
pub(crate) fn run(program: impl Fn() -> Command, scenario: &str) -> String {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(program().args([server.grpc().as_str(), scenario])).succeeded()
}

/// Runs a scenario without faults to count its client calls, then again with the server killed before some of them.
/// `OUTLAST_KILL_SEED` selects other calls.
pub(crate) fn with_kills(program: impl Fn() -> Command, scenario: &str) {
    const END: &str = "ok after calls: ";
    let output = run(&program, scenario);
    let calls = output.lines().find_map(|line| line.strip_prefix(END)?.parse::<u64>().ok());
    let (calls, seed) = (calls.expect("it counts its calls"), std::env::var("OUTLAST_KILL_SEED").ok());
    let drawn = (0..KILLS).map(|kill| {
        let mut hasher = DefaultHasher::new();
        (&seed, scenario, kill).hash(&mut hasher);
        // There is nothing to lose before the first call.
        (1 + hasher.finish() % calls.saturating_sub(1).max(1)).to_string()
    });
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    let mut command = program();
    command.env("OUTLAST_KILLS", drawn.collect::<Vec<_>>().join(","));
    let mut program = Program::start(command.args([server.grpc().as_str(), scenario]));
    let requests_a_kill = |line: &str| (line == "kill" || line.starts_with(END)).then_some(line == "kill");
    while program.wait_for("the scenario's end", requests_a_kill) {
        server.kill_and_restart();
        program.write_line("back");
    }
    program.succeeded();
}

/// The scenarios that a program lists.
pub(crate) fn listed(mut program: Command) -> Vec<String> {
    let listed = Program::start(program.arg("--list")).succeeded();
    listed.lines().map(str::to_owned).collect()
}

/// Defines a test for each scenario of a file, and one that checks that none is missing: `python "file.py", its_name:
/// …`, or `with_kills python …`.
macro_rules! scenarios {
    ($program:ident $file:literal, $($rest:tt)*) => {
        scenarios!(run $program $file, $($rest)*);
    };
    ($how:ident $program:ident $file:literal, $all:ident: $($name:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            crate::scenarios::$how(|| crate::program::$program($file), stringify!($name));
        })*

        #[test]
        fn $all() {
            let listed = crate::scenarios::listed(crate::program::$program($file));
            assert_eq!(listed, [$(stringify!($name)),*]);
        }
    };
}

pub(crate) use scenarios;
