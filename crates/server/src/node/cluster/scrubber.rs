//! Reads all rows of all replicas of the node, a little at a time, so that rot is found while others are whole.
//!
//! Nothing is held between two steps but a key, so files neither grow nor stay open for it. Not here: what becomes
//! of a replica that has rot (`mending`). The one thing to know: it halts none.

use std::sync::Arc;
use std::time::Duration;

use platform::Clock;

use super::Seats;
use crate::observe::codes;
use crate::observe::metrics::LogMetrics;
use crate::partition::replica::Seat;

/// What one step reads. A checkpoint may wait for as much.
const STEP_BYTES: usize = 512 << 10;
/// Between two steps; a hundredth of the interval where that is less.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// So long after the start the first pass begins at the latest: a node that is started each day has one too.
const FIRST_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// See the file's header.
#[derive(Debug)]
pub(in crate::node) struct Scrubber {
    seats: Seats,
    metrics: LogMetrics,
    interval: Duration,
    /// Replicas that this pass is not through with, and from which key on the last of them is to be read.
    left: Vec<Arc<Seat>>,
    from: Vec<u8>,
    /// When the next step is due, by the monotonic clock.
    due_at: Duration,
}

impl Scrubber {
    /// One that waits `interval` between two passes; zero: it makes none.
    pub(in crate::node) fn new(seats: Seats, metrics: LogMetrics, interval: Duration, now: Duration) -> Self {
        let due_at = if interval.is_zero() { Duration::MAX } else { now + interval.min(FIRST_AFTER_MAX) };
        Self { seats, metrics, interval, left: Vec::new(), from: Vec::new(), due_at }
    }

    /// Takes a step if one is due, and says when the next is.
    pub(in crate::node) fn step(&mut self, clock: &dyn Clock) -> Duration {
        if clock.monotonic() < self.due_at {
            return self.due_at;
        }
        if self.left.is_empty() {
            self.left = self.seats.all().into_iter().map(|(seat, _)| seat).collect();
        }
        if let Some(seat) = self.left.pop() {
            let from = std::mem::take(&mut self.from);
            if let Some(next) = self.read(&seat, from) {
                self.from = next;
                self.left.push(seat);
            }
        }
        let pause = if self.left.is_empty() {
            self.metrics.scrubbed_at.set(i64::try_from(clock.wall().as_secs()).unwrap_or(i64::MAX));
            self.interval
        } else {
            PAUSE_MAX.min(self.interval / 100)
        };
        self.due_at = clock.monotonic() + pause;
        self.due_at
    }

    /// From where to go on in this replica's rows. The first damage ends that: no key behind it can be trusted to lead on.
    fn read(&self, seat: &Seat, from: Vec<u8>) -> Option<Vec<u8>> {
        let tables = seat.tables().filter(|_| !seat.has_halted())?;
        match tables.scrub_from(&from, STEP_BYTES) {
            Ok(Some(next)) => return Some(next),
            Ok(None) => seat.scrubbed(None),
            // A file that rests is written to when it is opened.
            Err(storage::Error::Full { .. }) => return Some(from),
            Err(error) => {
                let (code, hub, partition) = (codes::ROWS_ROTTED.id, seat.hub.0, seat.partition.0);
                tracing::warn!(code, hub, partition, %error, "rows that nobody has asked for are damaged");
                seat.scrubbed(Some(error.to_string()));
                self.count();
            }
        }
        None
    }

    /// Says how many replicas have rot. To be called now and then: they go without a word.
    pub(in crate::node) fn count(&self) {
        let rotted = self.seats.all().iter().filter(|(seat, _)| seat.rot().is_some()).count();
        self.metrics.rotted.set(i64::try_from(rotted).unwrap_or(i64::MAX));
    }
}
