//! The simulation section: fixed seeds, seeds that once failed, and every seeded bug.
//!
//! It runs at the lowest priority, which is safe because a run does not depend on its speed. Searching fresh seeds is
//! the job of `cargo xtask soak`.

use anyhow::{Result, anyhow, ensure};

use super::tally::Tally;
use super::{LIMIT, build};
use crate::process::{Program, program};

/// Name and simulator arguments of each part. Seeds beyond `--seeds` run only while a coverage mark is missing.
const PARTS: [(&str, &str); 9] = [
    ("seeded bugs", "--mutants --seeds 2000"),
    ("partition seeds", "--seeds 20 --cover-within 4000"),
    ("flapping seeds", "--flapping --seeds 200 --cover-within 4000"),
    ("upgrade seeds", "--upgrades --seeds 500 --cover-within 4000"),
    ("link seeds", "--links --seeds 200 --cover-within 4000"),
    ("cluster seeds", "--clusters --seeds 20 --cover-within 4000"),
    ("backup seeds", "--backups --seeds 20 --cover-within 4000"),
    ("resize seeds", "--resizes --seeds 20 --cover-within 4000"),
    ("recovery seeds", "--recoveries --seeds 20 --cover-within 4000"),
];
const REGRESSIONS: &str = include_str!("../../../sim/regressions.txt");

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let sim = build::binary("sim")?;
    let sim = |arguments: &str| program(&sim).args(&Vec::from_iter(arguments.split(' ')));
    for (name, arguments) in PARTS {
        part(tally, name, sim(arguments));
    }
    for line in REGRESSIONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        part(tally, &format!("cargo sim {line}"), sim(&format!("--quiet {line}")));
    }
    Ok(())
}

fn part(tally: &mut Tally, name: &str, sim: Program) {
    let status = sim.lines(LIMIT, |line| {
        println!("{line}");
        if let Some((bug, outcome)) = verdict(line) {
            tally.check(&format!("mutant {bug}"), outcome);
        }
    });
    let outcome = status.and_then(|status| {
        ensure!(status.success(), "ended with {status}");
        Ok(())
    });
    tally.check(name, outcome);
}

/// Each seeded bug is one check.
fn verdict(line: &str) -> Option<(&str, Result<()>)> {
    let (name, verdict) = line.split_once(": ")?;
    match verdict {
        _ if verdict.starts_with("found after") => Some((name, Ok(()))),
        _ if verdict.starts_with("NOT FOUND") => Some((name, Err(anyhow!("not found")))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undetected_bug_and_a_crashed_simulation_both_fail() {
        let output =
            "a/b: found after 3 seeds (--seed 2): Broken\n500 seeds clean\na/c: NOT FOUND within 9 seeds";
        let mut tally = Tally::default();
        part(&mut tally, "bugs", program("sh").args(&["-c", &format!("echo '{output}'; exit 3")]));
        let failures = vec!["mutant a/c: not found".into(), "bugs: ended with exit status: 3".into()];
        assert_eq!(tally, Tally { passed: 1, failures, ..Tally::default() });
    }
}
