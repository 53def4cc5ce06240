//! Whole-system benchmarks: the real server as a process, a thin Rust worker and a client beside it.
//!
//! Counts (commits, turns, encoded events) are asserted; times and rates are only reported, because
//! machines differ. `cargo xtask bench` builds and runs all of them, `cargo xtask bench hello latency`
//! those that are named. The commands in `compare` run only on request.

#![expect(clippy::print_stdout, reason = "a benchmark shows its figures")]

mod cluster;
mod compare;
mod old_archive;
mod process;
mod workloads;

use clap::Parser;
use platform::real::Allocator;

/// The server's allocator, so that worker and client add no avoidable cost.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Benchmarks of the server binary that OUTLAST_BIN names
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    comparison: Option<compare::Comparison>,
    /// Workloads to run, by default all
    names: Vec<String>,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let Arguments { comparison, names: mut chosen } = Arguments::parse();
    if let Some(comparison) = comparison {
        return Box::pin(comparison.run()).await;
    }
    if chosen.is_empty() {
        chosen = workloads::NAMES.map(str::to_owned).to_vec();
    }
    let mut failed = 0;
    for name in chosen {
        match workloads::run(&name).await {
            Ok(figures) => println!("{name:<9} {figures}"),
            Err(error) => {
                failed += 1;
                println!("{name:<9} FAILED: {error:#}");
            }
        }
    }
    anyhow::ensure!(failed == 0, "{failed} benchmarks failed");
    Ok(())
}
