//! Runs sections side by side, each in its own process.
//!
//! Most black-box tests wait for timers, and the compiler and the simulator never wait. Work without deadlines
//! therefore runs at a low priority, on the CPU time that the tests leave.

use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;

use super::sections::Section;
use super::selection::Selection;
use super::tally::Tally;
use crate::process::program;

/// The task with which xtask starts itself for one section.
pub(crate) const TASK: &str = "test-section";
/// Starts the line in which a section's process reports its tally.
const REPORT: &str = "tally: ";
/// Runs its arguments, then prints the CPU time of the shell and, in the last line, that of its children.
const TIMED: &str = r#""$@"; status=$?; times; exit $status"#;
/// Exceeds the limits that sections put on their own programs, which name what hung.
const LIMIT: Duration = Duration::from_secs(85 * 60);

/// The sections of one lane run one after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Installations and linters. They need no build, so they run beside it.
    Sources,
    /// The tests that start servers. Two such lanes would make them miss deadlines on two cores.
    Servers,
    /// Whatever compiles after the first build. Cargo locks the target directory, so two such lanes would gain nothing.
    /// Unit tests have deadlines, so each section lowers the priority of the compiler alone.
    Cargo,
    Simulation,
}

impl Lane {
    pub(super) const AFTER_BUILD: [Self; 3] = [Self::Servers, Self::Cargo, Self::Simulation];

    fn has_deadlines(self) -> bool {
        match self {
            Self::Servers | Self::Cargo => true,
            Self::Sources | Self::Simulation => false,
        }
    }
}

/// The result of a section.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) name: &'static str,
    pub(super) tally: Tally,
    /// Measured from the start of the run.
    pub(super) started: Duration,
    pub(super) elapsed: Duration,
    /// Includes every process that the section waited for.
    pub(super) cpu: Option<Duration>,
}

/// Runs the chosen sections of one lane.
pub(super) fn run(lane: Lane, chosen: &Selection, xtask: &Path, began: Instant) -> Vec<Finished> {
    let run = |section: &&Section| {
        println!("=== {}: {} (after {} s)", section.name, section.about, began.elapsed().as_secs());
        let niceness = if lane.has_deadlines() { "0" } else { "19" };
        let mut command = Vec::from(["nice", "-n", niceness].map(OsStr::new));
        command.extend([xtask.as_os_str(), TASK.as_ref(), section.name.as_ref()]);
        command.extend(chosen.areas.iter().map(|area| OsStr::new(area.name)));
        follow(section.name, &command, began)
    };
    chosen.sections.iter().filter(|section| section.lane == lane).map(run).collect()
}

/// Ends the output of a section's process.
pub(super) fn report(tally: &Tally) {
    println!("\n{REPORT}{}", tally.to_json());
}

/// Runs a section's process and shows its output under its name.
fn follow(name: &'static str, command: &[&OsStr], began: Instant) -> Finished {
    let (started, mut reported, mut cpu) = (began.elapsed(), None, None);
    let status = program("sh").args(&["-c", TIMED, "sh"]).args(command).lines(LIMIT, |line| {
        if reported.is_some() {
            cpu = cpu_time(line);
        } else if let Some(json) = line.strip_prefix(REPORT) {
            reported = serde_json::from_str(json).ok();
        } else if !line.is_empty() {
            println!("{name}: {line}");
        }
    });
    let tally =
        status.and_then(|status| reported.with_context(|| format!("ended with {status} and no result")));
    let tally = tally.unwrap_or_else(|error| {
        let mut tally = Tally::default();
        tally.fail(format!("section {name}: {error:#}"));
        tally
    });
    let elapsed = began.elapsed() - started;
    println!("=== {name}: {} passed and {} failed in {} s", tally.passed, tally.failed(), elapsed.as_secs());
    Finished { name, tally, started, elapsed, cpu }
}

/// Adds the user and system time in a line of the shell's `times`, such as `1m2.5s 0m0.25s`.
fn cpu_time(line: &str) -> Option<Duration> {
    let parse = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        Duration::try_from_secs_f64(60.0 * minutes.parse::<f64>().ok()? + seconds.parse::<f64>().ok()?).ok()
    };
    line.split(' ').map(parse).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn followed(script: &str) -> Finished {
        follow("a", &["sh", "-c", script].map(OsStr::new), Instant::now())
    }

    #[test]
    fn a_tally_crosses_the_process_boundary() {
        let tally =
            Tally { passed: 3, failures: vec!["b".into()], skipped: vec!["c".into()], ..Tally::default() };
        let finished = followed(&format!("echo output; echo '{REPORT}{}'", tally.to_json()));
        assert_eq!(finished.tally, tally);
        assert!(finished.cpu.is_some());
    }

    #[test]
    fn a_section_that_ends_without_a_tally_fails() {
        assert_eq!(["exit 0", "exit 101"].map(|script| followed(script).tally.failed()), [1, 1]);
    }

    #[test]
    fn user_and_system_time_are_added() {
        assert_eq!(cpu_time("1m2.500000s 0m0.250s"), Some(Duration::from_millis(62_750)));
        assert_eq!(cpu_time("done"), None);
    }
}
