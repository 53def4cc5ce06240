//! Counts passed and failed tests from the output of `cargo test`.
//!
//! The exit code counts too, because a test binary that crashes prints no summary.

use std::collections::VecDeque;
use std::fmt;

use anyhow::Result;

use crate::process::Program;

/// Of what a failed test has said, so many lines of the beginning and of the end are shown again.
const FIRST_LINES: usize = 10;
const LAST_LINES: usize = 30;

/// What passed, and what did not.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) passed: u64,
    /// One line for each failure.
    pub(super) failures: Vec<String>,
    /// What failed tests have said.
    pub(super) reasons: Vec<Reason>,
}

/// The beginning and the end of what a failed test has said.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reason {
    lines: VecDeque<String>,
    is_cut: bool,
    is_complete: bool,
}

impl Reason {
    fn push(&mut self, line: &str) {
        // The harness goes on with the list of their names.
        self.is_complete |= line == "failures:";
        if self.is_complete || line.is_empty() {
            return;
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
    /// One more passed.
    pub(super) fn pass(&mut self) {
        self.passed += 1;
    }

    /// One more failed.
    pub(super) fn fail(&mut self, what: String) {
        println!("FAILED: {what}");
        self.failures.push(what);
    }

    /// How many failed.
    pub(super) fn failed(&self) -> u64 {
        u64::try_from(self.failures.len()).expect("a count of lines in memory")
    }

    /// Passed or failed as one check.
    pub(super) fn check(&mut self, name: &str, outcome: Result<()>) {
        match outcome {
            Ok(()) => self.pass(),
            Err(error) => self.fail(format!("{name}: {error:#}")),
        }
    }

    /// Runs a program that tests with cargo's harness, shows its output and counts its tests.
    pub(super) fn harness(&mut self, program: Program, limit: std::time::Duration) -> Result<()> {
        let before = self.failed();
        let status = program.lines(limit, |line| {
            println!("{line}");
            self.line(line);
        })?;
        if !status.success() && self.failed() == before {
            self.fail(format!("ended with {status} before its tests were counted"));
        }
        Ok(())
    }

    /// Adds another count.
    pub(super) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failures.extend(other.failures);
        self.reasons.extend(other.reasons);
    }

    /// Counts `test result: ok. 3 passed; …` and `test name ... FAILED`, and keeps what follows `---- name stdout ----`.
    fn line(&mut self, line: &str) {
        if line.starts_with("---- ") && line.ends_with(" stdout ----") {
            self.reasons.push(Reason::default());
        }
        if let Some(reason) = self.reasons.last_mut() {
            reason.push(line);
        }
        if let Some(counts) = line.strip_prefix("test result: ") {
            let passed =
                counts.split(". ").nth(1).and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok());
            self.passed += passed.unwrap_or(0);
        } else if let Some(name) =
            line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED"))
        {
            self.failures.push(name.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::process::program;

    fn counted(script: &str) -> Tally {
        let mut tally = Tally::default();
        tally.harness(program("sh").args(&["-c", script]), Duration::from_secs(60)).unwrap();
        tally
    }

    #[test]
    fn passed_and_failed_tests_are_counted() {
        let said = "printf 'test a::b ... ok\ntest c::d ... FAILED\ntest result: FAILED. 4 passed; 1 failed; 0 ignored\n'";
        assert_eq!(counted(said), Tally { passed: 4, failures: vec!["c::d".into()], ..Tally::default() });
    }

    #[test]
    fn what_failed_tests_have_said_is_kept_without_its_middle() {
        let numbers: Vec<String> = (1..=100).map(|number| number.to_string()).collect();
        let long = numbers.join("\n");
        let said =
            format!("failures:\n---- a stdout ----\n\nwhy\n---- b stdout ----\n{long}\nfailures:\n  a\n  b");
        let mut tally = Tally::default();
        said.lines().for_each(|line| tally.line(line));
        let shown: Vec<String> = tally.reasons.iter().map(Reason::to_string).collect();
        let cut =
            format!("---- b stdout ----\n{}\n…\n{}\n", numbers[..9].join("\n"), numbers[70..].join("\n"));
        assert_eq!(shown, ["---- a stdout ----\nwhy\n", cut.as_str()]);
    }

    #[test]
    fn a_program_that_dies_is_a_failure() {
        assert_eq!(counted("exit 101").failed(), 1);
        assert_eq!(counted("exit 0").failed(), 0);
    }
}
