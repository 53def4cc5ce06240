//! `cargo xtask soak`: simulates fresh seeds for a given time and records them in a ledger.
//!
//! The first seed comes from the clock, so a new checkout does not repeat the seeds of the gate or of an earlier soak.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};

use crate::process::{cargo, program};
use crate::repository::target;

/// Relative to the target directory, because the ledger is local to a machine.
const LEDGER: &str = "soak.tsv";
const HEADER: &str = "program\tshape\tfrom\tseeds\toutcome\n";
const MINUTES: u64 = 60;
/// Seeds per batch of each shape. The shapes take turns.
const SHAPES: [(&str, u64); 8] = [
    ("--voters 1", 2_000),
    ("--voters 3", 1_000),
    ("--clusters", 500),
    ("--flapping", 200),
    ("--upgrades", 500),
    ("--links", 200),
    ("--backups", 500),
    ("--recoveries", 500),
];
/// Exceeds the rate of any machine, so that the seed ranges of successive soaks do not overlap.
const SEEDS_PER_SECOND: u64 = 1_000;
/// A batch that takes longer is considered hung.
const LIMIT: Duration = Duration::from_secs(60 * 60);

/// Runs seeds for the given minutes, by default an hour, and stops at the first failure.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let minutes = match arguments {
        [] => MINUTES,
        [minutes] => minutes.parse().with_context(|| format!("minutes are a number, not {minutes:?}"))?,
        _ => bail!("soak takes a number of minutes and nothing else"),
    };
    cargo(&["build", "--package", "outlast-sim"]).succeed()?;
    let commit = program("git").args(&["describe", "--always", "--dirty"]).output()?;
    let (ledger, began) = (target().join(LEDGER), Instant::now());
    println!("ledger: {}", ledger.display());
    let fresh = UNIX_EPOCH.elapsed().context("read the clock")?.as_secs() * SEEDS_PER_SECOND;
    for (shape, seeds) in SHAPES.iter().cycle() {
        if began.elapsed() >= Duration::from_secs(60 * minutes) {
            break;
        }
        let from = next(&std::fs::read_to_string(&ledger).unwrap_or_default(), shape).max(fresh);
        let outcome = seeds_of(shape, from, *seeds)?;
        println!("{shape}: {seeds} seeds from {from}: {outcome}");
        note(&ledger, &format!("{}\t{shape}\t{from}\t{seeds}\t{outcome}\n", commit.trim()))?;
        if outcome != "clean" {
            bail!(
                "{outcome}: reproduce it with `cargo sim {shape} --seed SEED`, and add it to crates/sim/regressions.txt"
            );
        }
    }
    Ok(())
}

/// Runs a batch, and returns `clean` or the failed seed.
fn seeds_of(shape: &str, from: u64, seeds: u64) -> Result<String> {
    let mut failed = None;
    let run = program(target().join("debug/sim"))
        .args(&["--from", &from.to_string(), "--seeds", &seeds.to_string(), "--cover-within", "4000"])
        .args(&shape.split(' ').collect::<Vec<_>>());
    let status = run.lines(LIMIT, |line| {
        if line.starts_with("seed ") && line.contains(" fails ") {
            failed.get_or_insert_with(|| line.to_owned());
        }
    })?;
    Ok(match (failed, status.success()) {
        (Some(failed), _) => failed,
        (None, true) => "clean".to_owned(),
        (None, false) => status.to_string(),
    })
}

/// The first seed of this shape that the ledger does not have.
fn next(ledger: &str, shape: &str) -> u64 {
    let ended = ledger.lines().filter_map(|line| {
        let [_, ran, from, seeds, _] = line.split('\t').collect::<Vec<_>>().try_into().ok()?;
        let (from, seeds): (u64, u64) = (from.parse().ok()?, seeds.parse().ok()?);
        (ran == shape).then_some(from + seeds)
    });
    ended.max().unwrap_or(0)
}

fn note(ledger: &Path, line: &str) -> Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(ledger).context("open the ledger")?;
    let is_new = file.metadata().context("look at the ledger")?.len() == 0;
    let text = if is_new { format!("{HEADER}{line}") } else { line.to_owned() };
    file.write_all(text.as_bytes()).context("write to the ledger")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shape_resumes_after_its_last_seed() {
        let ledger = format!(
            "{HEADER}a1\t--voters 3\t0\t1000\tclean\na1\t--clusters\t0\t500\tclean\nb2\t--voters 3\t1000\t1000\tseed 1200 fails at 3 µs\n"
        );
        assert_eq!(next(&ledger, "--voters 3"), 2_000);
        assert_eq!(next(&ledger, "--clusters"), 500);
        assert_eq!(next(&ledger, "--voters 1"), 0);
    }
}
