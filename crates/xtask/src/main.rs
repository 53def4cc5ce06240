//! Development tasks, run as `cargo xtask <task>`.
//!
//! This crate depends on no other workspace crate. Only `fix` writes to the source tree.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]

mod bench;
mod dist;
mod fix;
mod package;
mod process;
mod repository;
mod soak;
mod test;
mod tidy;

use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <task>
  test                run the tests that need only Rust and a C compiler
  test --all          run the full gate, as CI does
  test AREA...        run the unit and black-box tests of the named areas (see test --list)
  test SECTION...     run the named sections (see test --list)
  fix [PACKAGE...]    format, and regenerate reference pages and expected outputs
  tidy                check the source rules
  sim [ARGS...]       run an optimised build of the simulator (see sim --help)
  soak [MINUTES]      simulate fresh seeds, for 60 minutes by default
  upgrade [REVISION]  test a rolling upgrade from a revision, by default the last release;
                      upgrade --binary PATH starts from an existing binary
  bench [ARGS...]     run the benchmarks; bench --dist uses the dist build, bench --prebuilt DIR an existing one;
                      bench peers, python, instructions or tables runs a comparison
  dist                build the release binary with profile-guided optimisation
  package             build a tarball, a Debian package and a wheel; package --binary PATH uses an existing binary
  notices             print the third-party notices that the packages carry
  kubernetes          upgrade and recover the Helm chart under a real Kubernetes control plane;
                      OUTLAST_BIN names an existing binary
  install-test        install the last commit from Git and from each package, and run it; needs root
  sdk-api             print the public API of the Rust SDK";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let task = arguments.next().unwrap_or_default();
    let rest: Vec<String> = arguments.collect();
    let outcome = match task.as_str() {
        "test" => test::run(&rest),
        test::lanes::TASK => test::run_section(&rest),
        "fix" => fix::run(&rest),
        "tidy" => tidy::run(),
        "sdk-api" => tidy::sdk_api::print(),
        "sim" => process::cargo(&["sim"]).args(&rest).succeed(),
        "soak" => soak::run(&rest),
        "upgrade" => test::upgrade::run(&rest),
        "bench" => bench::run(&rest),
        "package" => package::run(&rest),
        "notices" => package::notices::text().map(|text| print!("{text}")),
        "kubernetes" => test::kubernetes::run(),
        "install-test" => package::install::run(&rest),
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
