//! Writes log lines to an output that may block, such as an unread pipe or a hung disk.
//!
//! A caller waits briefly for its line to be written, so that the last lines before an abort are not lost.
//! After a timeout, callers stop waiting until the output catches up.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use super::codes;

/// Buffer capacity. Further lines are dropped and counted.
const LINES_MAX: usize = 4_096;
/// How long a caller waits for its line. Shorter than the election timeout.
const TIMEOUT: Duration = Duration::from_millis(200);

/// A line and the channel that confirms it was written.
type Line = (Vec<u8>, SyncSender<()>);

/// Handle to the writer thread. Each write is one line.
#[derive(Debug)]
pub(super) struct Relay {
    lines: SyncSender<Line>,
    backlog: Arc<Backlog>,
}

#[derive(Debug, Default)]
struct Backlog {
    is_behind: AtomicBool,
    lost: AtomicU64,
}

impl Relay {
    /// Starts the writer thread, which exits when the relay is dropped.
    pub(super) fn to(output: impl Write + Send + 'static) -> io::Result<Self> {
        let ((lines, waiting), backlog) = (sync_channel(LINES_MAX), Arc::<Backlog>::default());
        let relay = Self { lines, backlog: Arc::clone(&backlog) };
        std::thread::Builder::new()
            .name("outlast-lines".to_owned())
            .spawn(move || run(output, &waiting, &backlog))?;
        Ok(relay)
    }
}

fn run(mut output: impl Write, waiting: &Receiver<Line>, backlog: &Backlog) {
    while let Ok(first) = waiting.recv() {
        for (line, written) in std::iter::once(first).chain(waiting.try_iter()) {
            // A write error cannot be logged, and the caller may have stopped waiting.
            let _lost = (output.write_all(&line), written.send(()));
        }
        let lines = backlog.lost.swap(0, Ordering::Relaxed);
        if lines > 0 {
            tracing::warn!(code = codes::LINES_LOST.id, lines, "log lines dropped: standard error blocked");
        }
        backlog.is_behind.store(false, Ordering::Relaxed);
    }
}

impl Write for &Relay {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (Backlog { is_behind, lost }, (written, is_written)) = (&*self.backlog, sync_channel(1));
        if self.lines.try_send((line.to_vec(), written)).is_err() {
            lost.fetch_add(1, Ordering::Relaxed);
        } else if !is_behind.load(Ordering::Relaxed) && is_written.recv_timeout(TIMEOUT).is_err() {
            is_behind.store(true, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_pipe_blocks_no_caller_and_each_line_is_written_or_counted() {
        const LINES: u64 = 3 * LINES_MAX as u64;
        let (reader, writer) = io::pipe().unwrap();
        let relay = Relay::to(writer).unwrap();
        (0..LINES).for_each(|number| (&relay).write_all(format!("{number:0499}\n").as_bytes()).unwrap());
        let lost = relay.backlog.lost.load(Ordering::Relaxed);
        drop(relay);
        let written: Vec<u64> =
            io::read_to_string(reader).unwrap().lines().map(|it| it.parse().unwrap()).collect();
        assert!(lost > 0 && written.is_sorted());
        assert_eq!(written.len() as u64 + lost, LINES);
    }
}
