//! The recent output of an instance, in a fixed amount of memory, which also feeds its [`LogFile`].

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runtime::observe::metrics::Metrics;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt as _;
use tokio::process::ChildStderr;

use super::log_file::LogFile;

const BYTES_KEPT: usize = 256 << 10;
/// One read of this size per pause limits a process to about 3 MB/s. Beyond that its writes block.
const READ_BYTES: usize = 64 << 10;
const READ_PAUSE: Duration = Duration::from_millis(20);
const EXCERPT_LINES: usize = 3;

/// Lines of output, and the offset that follows them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::hosting) struct Page {
    pub(in crate::hosting) lines: Vec<String>,
    pub(in crate::hosting) next: u64,
}

#[derive(Debug)]
pub(super) struct Output {
    service: String,
    metrics: Arc<Metrics>,
    /// The first offset. It is derived from the time, so that offsets keep rising when the node restarts.
    origin: u64,
    ring: Mutex<Ring>,
    /// Bytes at the origin that were read back from the file.
    restored: u64,
    file: Option<Arc<LogFile>>,
}

#[derive(Debug, Default)]
struct Ring {
    bytes: VecDeque<u8>,
    dropped: u64,
}

impl Output {
    pub(super) fn new(
        service: &str,
        metrics: Arc<Metrics>,
        now: Duration,
        file: Option<Arc<LogFile>>,
    ) -> Self {
        let bytes = VecDeque::from(file.as_ref().map(|it| it.tail(BYTES_KEPT)).unwrap_or_default());
        let (restored, ring) = (bytes.len() as u64, Mutex::new(Ring { bytes, dropped: 0 }));
        let origin = u64::try_from(now.as_nanos() / 10).unwrap_or(0);
        Self { service: service.to_owned(), metrics, origin, ring, restored, file }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn append(&self, bytes: &[u8]) {
        let mut ring = self.ring();
        self.file.iter().for_each(|file| file.append(bytes));
        ring.bytes.extend(bytes);
        let excess = ring.bytes.len().saturating_sub(BYTES_KEPT);
        ring.bytes.drain(..excess);
        ring.dropped += excess as u64;
    }

    /// Adds a line from the supervisor.
    pub(super) fn note(&self, text: &str) {
        let separator = if self.ring().bytes.back().is_some_and(|last| *last != b'\n') { "\n" } else { "" };
        self.append(format!("{separator}outlast: {text}\n").as_bytes());
    }

    /// Copies a pipe into the buffer until it closes.
    pub(super) async fn collect(self: Arc<Self>, mut pipe: ChildStderr) {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
            self.append(&buffer[..length]);
            self.metrics.hosting.count_output(&self.service, length as u64);
            tokio::time::sleep(READ_PAUSE).await;
        }
    }

    /// The last `tail` lines after an offset, preceded by a note if output was dropped.
    pub(super) fn read(&self, after: Option<u64>, tail: usize) -> Page {
        let mut ring = self.ring();
        // A reader from before the node's restart has seen what was restored.
        let from = after.map_or(0, |after| after.checked_sub(self.origin).unwrap_or(self.restored));
        let dropped = ring.dropped;
        let bytes: &[u8] = ring.bytes.make_contiguous();
        let skipped = usize::try_from(from.saturating_sub(dropped)).unwrap_or(usize::MAX);
        let text = String::from_utf8_lossy(bytes.get(skipped..).unwrap_or_default());
        let mut lines: Vec<String> = text.lines().rev().take(tail).map(str::to_owned).collect();
        if from < dropped {
            let mut note = format!("outlast: {} bytes of older output were dropped", dropped - from);
            note.extend(self.file.iter().map(|it| format!(" from memory; see {}", it.path.display())));
            lines.push(note);
        }
        lines.reverse();
        Page { lines, next: self.origin + dropped + bytes.len() as u64 }
    }

    /// The end of the output after an offset, as one short printable line.
    pub(super) fn excerpt(&self, after: u64) -> String {
        let mut lines = self.read(Some(after), EXCERPT_LINES).lines;
        // The node's own notes may be about another process.
        lines.retain(|line| !line.starts_with("outlast:"));
        let clipped: Vec<_> = lines.iter().map(|line| format!("{:.200}", line.trim())).collect();
        clipped.join(" | ").replace(char::is_control, " ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(seconds: u64) -> Output {
        Output::new("web", Arc::new(Metrics::new("0", Duration::ZERO)), Duration::from_secs(seconds), None)
    }

    #[test]
    fn a_cursor_skips_old_lines_and_survives_a_node_restart() {
        let (before, restarted) = (output(1), output(2));
        before.append(b"one\r\ntwo\n");
        let Page { lines, next } = before.read(None, 10);
        assert_eq!(lines, ["one", "two"]);
        before.append(b"\xff");
        before.note("exited");
        assert_eq!(before.read(Some(next), 10).lines, ["\u{fffd}", "outlast: exited"]);
        restarted.append(b"a longer first line\n");
        assert_eq!(restarted.read(Some(next), 10).lines, ["a longer first line"]);
    }

    #[test]
    fn an_excerpt_omits_the_notes_of_the_node() {
        let output = output(1);
        output.append(b"boom");
        output.note("stopped on request");
        assert_eq!(output.excerpt(0), "boom");
    }

    #[test]
    fn an_endless_line_is_bounded_and_reported() {
        let output = output(1);
        output.append(&vec![b'x'; BYTES_KEPT + 7]);
        assert_eq!(
            output.read(None, 1).lines,
            ["outlast: 7 bytes of older output were dropped".to_owned(), "x".repeat(BYTES_KEPT)]
        );
        assert!(output.excerpt(0).len() < 300);
    }
}
