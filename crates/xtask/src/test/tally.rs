//! Counts passed and failed tests from the output of `cargo test`.
//!
//! The exit code counts too, because a test binary that crashes prints no summary.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::tools::Missing;
use crate::process::Program;

/// How many lines of a failed test's output the summary repeats.
const FIRST_LINES: usize = 10;
const LAST_LINES: usize = 30;
const PANIC_LINES: usize = 6;

/// What passed, and what did not.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) passed: u64,
    /// One line for each failure.
    pub(super) failures: Vec<String>,
    /// One line for each test that lacked a tool.
    pub(super) skipped: Vec<String>,
    /// Whether a test that lacks a tool fails instead.
    pub(super) requires_tools: bool,
    /// The output of failed tests.
    pub(super) reasons: Vec<Reason>,
}

/// The first and last lines of a failed test's output.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reason {
    lines: VecDeque<String>,
    /// The start of its first panic, which the logs of its servers may otherwise bury.
    pub(super) panic: Vec<String>,
    is_cut: bool,
    is_complete: bool,
}

impl Reason {
    pub(super) fn push(&mut self, line: &str) {
        // The summary of Cargo or .NET follows.
        self.is_complete |= line == "failures:" || line.starts_with("Failed!");
        if self.is_complete || line.is_empty() {
            return;
        }
        if self.panic.len() < PANIC_LINES && (!self.panic.is_empty() || line.contains(" panicked at ")) {
            self.panic.push(format!("{line:.600}"));
        }
        self.lines.push_back(format!("{line:.300}"));
        if self.lines.len() > FIRST_LINES + LAST_LINES {
            self.lines.remove(FIRST_LINES);
            self.is_cut = true;
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().enumerate().try_for_each(|(at, line)| {
            let gap = if self.is_cut && at == FIRST_LINES { "…\n" } else { "" };
            writeln!(f, "{gap}{line}")
        })
    }
}

impl Tally {
    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a tally holds only numbers and text")
    }

    pub(super) fn pass(&mut self) {
        self.passed += 1;
    }

    pub(super) fn fail(&mut self, what: String) {
        println!("FAILED: {what}");
        self.failures.push(what);
    }

    pub(super) fn failed(&self) -> u64 {
        u64::try_from(self.failures.len()).expect("a count of lines in memory")
    }

    fn skip(&mut self, name: &str, missing: Missing) {
        if self.requires_tools {
            return self.fail(format!("{name}: {missing}"));
        }
        self.excuse(name, &missing.to_string());
    }

    /// Reports a test as skipped, even in CI.
    pub(super) fn excuse(&mut self, name: &str, reason: &str) {
        println!("test {name} ... skipped, {reason}");
        self.skipped.push(format!("{name}: {reason}"));
    }

    /// Counts one check.
    pub(super) fn check(&mut self, name: &str, outcome: Result<()>) {
        match outcome.map_err(anyhow::Error::downcast) {
            Ok(()) => self.pass(),
            Err(Ok(missing)) => self.skip(name, missing),
            Err(Err(error)) => self.fail(format!("{name}: {error:#}")),
        }
    }

    /// Runs a program that tests with cargo's harness, shows its output and counts its tests.
    pub(super) fn harness(&mut self, program: Program, limit: Duration) -> Result<()> {
        self.harness_with_skips(program, limit, &|_| None)
    }

    /// Like [`Self::harness`], for one test executable. `lacks` names the missing tool that made a test fail, if one did.
    pub(super) fn harness_with_skips(
        &mut self,
        program: Program,
        limit: Duration,
        lacks: &dyn Fn(&str) -> Option<Missing>,
    ) -> Result<()> {
        let (passed, failed) = (self.passed, self.failed());
        let (mut skips, mut is_hidden, mut is_excused) = (0, false, false);
        let status = program.lines(limit, |line| {
            if let Some((name, missing)) = failed_test(line).and_then(|name| Some((name, lacks(name)?))) {
                skips += 1;
                return self.skip(name, missing);
            }
            // The harness reports skipped tests as failed, so their output and its summary are left out.
            is_hidden = match output_heading(line) {
                Some(name) => lacks(name).is_some(),
                None => is_hidden || (skips > 0 && line == "failures:"),
            };
            let is_summary = line.starts_with("test result: ");
            is_excused |= skips > 0 && is_summary && line.contains(&format!("; {skips} failed;"));
            if !is_hidden {
                println!("{line}");
            }
            if !is_hidden || is_summary || line == "failures:" {
                self.line(line);
            }
        })?;
        if !is_excused && self.failed() == failed && (!status.success() || self.passed == passed) {
            self.fail(format!("ended with {status} before its tests were counted"));
        }
        Ok(())
    }

    /// Adds another count.
    pub(super) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failures.extend(other.failures);
        self.skipped.extend(other.skipped);
        self.reasons.extend(other.reasons);
    }

    /// Counts `test result: ok. 3 passed; …` and `test name ... FAILED`, and keeps what follows `---- name stdout ----`.
    fn line(&mut self, line: &str) {
        if output_heading(line).is_some() {
            self.reasons.push(Reason::default());
        }
        if let Some(reason) = self.reasons.last_mut() {
            reason.push(line);
        }
        if let Some(counts) = line.strip_prefix("test result: ") {
            let passed =
                counts.split(". ").nth(1).and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok());
            self.passed += passed.unwrap_or(0);
        } else if let Some(name) = failed_test(line) {
            self.failures.push(name.to_owned());
        }
    }
}

fn failed_test(line: &str) -> Option<&str> {
    line.strip_prefix("test ")?.strip_suffix(" ... FAILED")
}

/// The test whose captured output follows this line.
fn output_heading(line: &str) -> Option<&str> {
    line.strip_prefix("---- ")?.strip_suffix(" stdout ----")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::program;

    fn counted(script: &str) -> Tally {
        let mut tally = Tally::default();
        tally.harness(program("sh").args(&["-c", script]), Duration::from_secs(60)).unwrap();
        tally
    }

    #[test]
    fn passed_and_failed_tests_are_counted() {
        let script = "printf 'test a::b ... ok\ntest c::d ... FAILED\ntest result: FAILED. 4 passed; 1 failed; 0 ignored\n'";
        assert_eq!(counted(script), Tally { passed: 4, failures: vec!["c::d".into()], ..Tally::default() });
    }

    #[test]
    fn long_failure_output_is_cut_in_the_middle() {
        let numbers: Vec<String> = (1..=100).map(|number| number.to_string()).collect();
        let long = numbers.join("\n");
        let output =
            format!("failures:\n---- a stdout ----\n\nwhy\n---- b stdout ----\n{long}\nfailures:\n  a\n  b");
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.line(line));
        let shown: Vec<String> = tally.reasons.iter().map(Reason::to_string).collect();
        let cut =
            format!("---- b stdout ----\n{}\n…\n{}\n", numbers[..9].join("\n"), numbers[70..].join("\n"));
        assert_eq!(shown, ["---- a stdout ----\nwhy\n", cut.as_str()]);
    }

    #[test]
    fn a_panic_is_kept_although_output_surrounds_it() {
        let (mut reason, panic) = (Reason::default(), "thread 'a' panicked at a.rs:1:1:");
        [&["log"; 50][..], &[panic, "why"], &["log"; 50]].concat().iter().for_each(|line| reason.push(line));
        assert_eq!(reason.panic, [panic, "why", "log", "log", "log", "log"]);
    }

    #[test]
    fn a_program_that_dies_or_runs_no_test_is_a_failure() {
        assert_eq!(counted("exit 101").failed(), 1);
        assert_eq!(counted("exit 0").failed(), 1);
        assert_eq!(counted("echo 'test result: ok. 1 passed; 0 failed;'").failed(), 0);
    }

    #[test]
    fn a_missing_tool_skips_only_its_own_tests_and_fails_them_in_ci() {
        let counts = |requires_tools, rest: &str| {
            let mut tally = Tally { requires_tools, ..Tally::default() };
            let script = format!("echo 'test chart ... FAILED\n{rest}'; exit 101");
            let lacks = |name: &str| (name == "chart").then_some(Missing(crate::test::Tool::Helm));
            tally
                .harness_with_skips(program("sh").args(&["-c", &script]), Duration::from_secs(60), &lacks)
                .unwrap();
            (tally.passed, tally.failed(), tally.skipped.len())
        };
        let summary = "failures:\ntest result: FAILED. 4 passed; 1 failed;";
        assert_eq!(counts(false, summary), (4, 0, 1));
        assert_eq!(counts(true, summary), (4, 1, 0));
        assert_eq!(
            counts(false, "test other ... FAILED\ntest result: FAILED. 3 passed; 2 failed;"),
            (3, 1, 1)
        );
        assert_eq!(counts(false, "the executable crashed"), (0, 1, 1));
    }
}
