//! `outlast`: the server and its command line.
//!
//! `cli` defines the arguments and `commands` executes them. `client` calls a server through its public HTTP
//! API, `output` prints data, `failed` prints errors, and `node` runs a server in this process.

mod cli;
mod client;
mod commands;
mod demo;
mod drill;
mod endpoints;
mod failed;
mod node;
mod output;
mod shop;

use std::process::ExitCode;

use platform::real::Allocator;
use server::hosting::shim;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|first| first == shim::ARGUMENT) {
        return shim::main(&std::env::args_os().skip(2).collect::<Vec<_>>());
    }
    match cli::Cli::read() {
        Ok(cli) => match commands::run(cli) {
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
