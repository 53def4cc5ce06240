//! The simulation section: fixed seeds, seeds that once failed, and every seeded bug.
//!
//! It starts in the background at the lowest priority, which is safe because a run does not depend on its speed. Its
//! output is buffered until the other sections finish. Searching fresh seeds is the job of `cargo xtask soak`.

use std::path::Path;
use std::process::ExitStatus;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::build;
use super::tally::Tally;
use crate::process::program;

/// Name and simulator arguments of each part. Seeds beyond `--seeds` run only while a coverage mark is missing.
const PARTS: [(&str, &str); 8] = [
    ("partition seeds", "--seeds 500 --cover-within 4000"),
    ("seeded bugs", "--mutants --seeds 2000"),
    ("flapping seeds", "--flapping --seeds 200"),
    ("upgrade seeds", "--upgrades --seeds 500"),
    ("link seeds", "--links --seeds 200"),
    ("cluster seeds", "--clusters --seeds 200 --cover-within 4000"),
    ("backup seeds", "--backups --seeds 200 --cover-within 4000"),
    ("recovery seeds", "--recoveries --seeds 200 --cover-within 4000"),
];
const REGRESSIONS: &str = include_str!("../../../sim/regressions.txt");
/// A part that hangs is ended after this, far over what it needs beside the other sections.
const LIMIT: Duration = Duration::from_secs(80 * 60);
/// The simulator prints a few hundred lines. It blocks when this many are unread.
const BUFFERED_LINES_MAX: usize = 4_096;

/// The progress of the background simulation.
#[derive(Debug)]
pub(super) struct Running(Receiver<Progress>);

#[derive(Debug)]
enum Progress {
    Line(String),
    /// A part has ended, or a seeded bug was looked for.
    Check(String, Result<()>),
    Done,
}

/// Starts all parts in the background.
pub(super) fn begin() -> Running {
    let (progress, receiver) = sync_channel(BUFFERED_LINES_MAX);
    std::thread::spawn(move || {
        match build::binary("sim") {
            Ok(sim) => all_parts(&sim, &progress),
            Err(error) => drop(progress.send(Progress::Check("simulation".to_owned(), Err(error)))),
        }
        let _ignored = progress.send(Progress::Done);
    });
    Running(receiver)
}

fn all_parts(sim: &Path, progress: &SyncSender<Progress>) {
    for (name, arguments) in PARTS {
        part(sim, name, arguments, progress);
    }
    for line in REGRESSIONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        part(sim, &format!("cargo sim {line}"), &format!("--quiet {line}"), progress);
    }
}

impl Running {
    /// Prints and counts the buffered and remaining output.
    pub(super) fn finish(self, tally: &mut Tally) -> Result<()> {
        loop {
            match self.0.recv().context("the simulation's thread is gone before its end")? {
                Progress::Line(line) => println!("{line}"),
                Progress::Check(name, outcome) => tally.check(&name, outcome),
                Progress::Done => return Ok(()),
            }
        }
    }
}

fn part(sim: &Path, name: &str, arguments: &str, progress: &SyncSender<Progress>) {
    let report = |it| drop(progress.send(it));
    let run = program("nice").args(&["-n", "19"]).args(&[sim]).args(&Vec::from_iter(arguments.split(' ')));
    let status = run.lines(LIMIT, |line| {
        report(Progress::Line(line.to_owned()));
        verdict(line).into_iter().for_each(report);
    });
    report(Progress::Check(name.to_owned(), status.and_then(ended_well)));
}

fn ended_well(status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "ended with {status}");
    Ok(())
}

/// Each seeded bug is one check.
fn verdict(line: &str) -> Option<Progress> {
    let (name, verdict) = line.split_once(": ")?;
    let outcome = match verdict {
        _ if verdict.starts_with("found after") => Ok(()),
        _ if verdict.starts_with("NOT FOUND") => Err(anyhow::anyhow!("not found")),
        _ => return None,
    };
    Some(Progress::Check(format!("mutant {name}"), outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undetected_bug_and_a_crashed_simulation_both_fail() {
        let (progress, receiver) = sync_channel(8);
        let lines = [
            "a/b: found after 3 seeds (--seed 2): Broken",
            "500 seeds clean",
            "a/c: NOT FOUND within 9 seeds",
        ];
        lines.into_iter().filter_map(verdict).for_each(|it| progress.send(it).unwrap());
        drop(progress);
        let mut tally = Tally::default();
        assert!(Running(receiver).finish(&mut tally).is_err());
        assert_eq!(
            tally,
            Tally { passed: 1, failures: vec!["mutant a/c: not found".into()], ..Tally::default() }
        );
    }
}
