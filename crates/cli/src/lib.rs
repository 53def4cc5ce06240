//! The command line of `outlast`. This is not a stable API; applications use the `outlast-sdk` crate.
//!
//! `args` defines the arguments and `commands` executes them. `client` calls a server through its public HTTP API,
//! `output` prints data, and `failed` prints errors.

pub mod args;
mod client;
pub mod commands;
mod demo;
mod drill;
mod driver;
pub mod endpoints;
pub mod failed;
pub mod net;
pub mod output;
mod shop;

use std::process::ExitCode;

use runtime::config::Loaded;

use crate::args::{Global, Invocation};
use crate::failed::{Exit, Failed};

/// Runs a server for `serve` and `dev`. The binary supplies it, so that this crate compiles beside the listeners.
pub type RunNode = fn(Loaded, &Global) -> Result<Exit, Failed>;

/// Parses the arguments of the process and executes the command.
pub fn main(run_node: RunNode) -> ExitCode {
    match Invocation::read() {
        Ok(invocation) => match run(invocation, run_node) {
            Ok(exit) => exit.into(),
            Err(failed) => failed.report(),
        },
        Err(error) => {
            // clap reports --help and --version as errors with exit code 0.
            let _ = error.print();
            ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
        }
    }
}

fn run(invocation: Invocation, run_node: RunNode) -> Result<Exit, Failed> {
    invocation.notes.iter().for_each(|note| invocation.cli.global.hint(note));
    let (path, flags) = (invocation.path.clone(), invocation.flags.clone());
    let (hubs, global) = (invocation.hubs.clone(), invocation.cli.global.clone());
    let cli = commands::hub_names::resolve(invocation)?;
    commands::run(cli, run_node).map_err(|failed| {
        commands::hub_names::name_candidates(failed, &hubs, &global).for_command(&path, &flags)
    })
}
