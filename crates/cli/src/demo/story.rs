//! The demo's timestamped event log.
//!
//! Events are printed at once, or buffered for `screen`.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::output::note;

/// Lines that are kept.
const KEPT_MAX: usize = 100;

/// Where events go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    /// Discarded, for `--quiet`.
    Nobody,
    /// Printed on standard error.
    Lines,
    /// Buffered for the live display.
    Screen,
}

/// The event log. Timestamps are relative to its creation.
#[derive(Debug)]
pub(super) struct Story {
    begun: Instant,
    reader: Reader,
    lines: Mutex<Vec<String>>,
}

impl Story {
    pub(super) fn new(reader: Reader) -> Self {
        Self { begun: Instant::now(), reader, lines: Mutex::default() }
    }

    pub(super) fn report(&self, what: &str) {
        self.write_line(format!("{:>7.2} s  {what}", self.begun.elapsed().as_secs_f64()));
    }

    /// Adds a line without a timestamp.
    pub(super) fn explain(&self, what: &str) {
        self.write_line(format!("  {what}"));
    }

    fn write_line(&self, line: String) {
        match self.reader {
            Reader::Nobody => {}
            Reader::Lines => note(&line),
            Reader::Screen => {
                let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
                if lines.len() == KEPT_MAX {
                    lines.remove(0);
                }
                lines.push(line);
            }
        }
    }

    /// The last lines, the newest at the end.
    pub(super) fn last(&self, count: usize) -> Vec<String> {
        let lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        lines[lines.len().saturating_sub(count)..].to_vec()
    }

    pub(super) fn reader(&self) -> Reader {
        self.reader
    }

    /// Time since the log was created.
    pub(super) fn took(&self) -> Duration {
        self.begun.elapsed()
    }
}
