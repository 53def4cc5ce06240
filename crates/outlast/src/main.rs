//! `outlast`: the server and its command line.
//!
//! The `cli` crate parses and executes commands. `process` runs a server in this process.

mod process;

use std::process::ExitCode;

use operations::hosting::shim;
use platform::real::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|first| first == shim::ARGUMENT) {
        return shim::main();
    }
    cli::main(process::run)
}
