//! The repository's own chores: `cargo xtask test`, `fix`, `tidy`, `sim`, `soak`, `upgrade`, `bench`, `dist`.
//!
//! Not here: anything the product needs. Nothing depends on this crate, and it depends on none of
//! the others. `test` and `tidy` never write to the sources; `fix` is the one that does.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a chore talks to the person who ran it")]

mod bench;
mod dist;
mod fix;
mod process;
mod repository;
mod soak;
mod test;
mod tidy;

use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <chore>
  test [SECTION...]   everything CI runs, or only the sections named (test --list names them)
  fix [CRATE...]      format, and write again whatever is generated (references, expected outputs, ratchet),
                      by the tests of all crates or only of those named
  tidy                the rules about the sources
  sim [ARGS...]       the simulation, built for release: sim --help says what it takes
  soak [MINUTES]      seeds that nobody has run yet, for an hour or so long, with a ledger of them
  upgrade [REVISION]  a rolling upgrade of real nodes, from the last commit of the edition before or from that named;
                      upgrade --binary PATH from a binary that is built, such as a release
  bench [ARGS...]     the benchmarks, with their asserted counts; bench --dist [ARGS...] of what is shipped
  dist                the server as it is shipped, arranged by what it does at the benchmarks";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let chore = arguments.next().unwrap_or_default();
    let rest: Vec<String> = arguments.collect();
    let outcome = match chore.as_str() {
        "test" => test::run(&rest),
        "fix" => fix::run(&rest),
        "tidy" => tidy::run(),
        "sim" => process::cargo(&["run", "--quiet", "--release", "--package", "outlast-sim", "--"])
            .args(&rest)
            .succeed(),
        "soak" => soak::run(&rest),
        "upgrade" => test::upgrade::run(&rest),
        "bench" => bench::run(&rest),
        "dist" => dist::run().map(|server| println!("{}", server.display())),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
