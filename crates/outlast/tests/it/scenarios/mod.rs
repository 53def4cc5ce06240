//! Scenarios of the published SDKs, one a test, each against a server of its own.
//!
//! Not here: the scenarios, which are programs in `tests/sdk/`; run with `--list` such a program names
//! them. A test fails when a scenario there has no test here, so that none is forgotten.

mod go;
mod java;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::process::Command;

use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::Server;

/// How often the server is killed under a scenario.
const KILLS: u64 = 2;

/// Runs one scenario of a program; what it has said.
pub(crate) fn run(program: impl Fn() -> Command, scenario: &str) -> String {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    Program::start(program().args([server.grpc().as_str(), scenario])).succeeded()
}

/// Runs it in peace, and once more with the server killed before some of as many calls as its client made then.
/// `OUTLAST_KILL_SEED` draws others.
pub(crate) fn with_kills(program: impl Fn() -> Command, scenario: &str) {
    const END: &str = "ok after calls: ";
    let said = run(&program, scenario);
    let calls = said.lines().find_map(|line| line.strip_prefix(END)?.parse::<u64>().ok());
    let (calls, seed) = (calls.expect("it counts its calls"), std::env::var("OUTLAST_KILL_SEED").ok());
    let drawn = (0..KILLS).map(|kill| {
        let mut hasher = DefaultHasher::new();
        (&seed, scenario, kill).hash(&mut hasher);
        // Before the first there is nothing to lose.
        (1 + hasher.finish() % calls.saturating_sub(1).max(1)).to_string()
    });
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    let mut command = program();
    command.env("OUTLAST_KILLS", drawn.collect::<Vec<_>>().join(","));
    let mut program = Program::start(command.args([server.grpc().as_str(), scenario]));
    let asks_for_a_kill = |line: &str| (line == "kill" || line.starts_with(END)).then_some(line == "kill");
    while program.wait_for("the scenario's end", asks_for_a_kill) {
        server.kill_and_restart();
        program.tell("back");
    }
    program.succeeded();
}

/// The scenarios a program says it has.
pub(crate) fn listed(mut program: Command) -> Vec<String> {
    let listed = Program::start(program.arg("--list")).succeeded();
    listed.lines().map(str::to_owned).collect()
}

/// A test for each scenario of a file, and one that none is missing: `python "file.py", its_name: …`, or
/// `with_kills python …`.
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
