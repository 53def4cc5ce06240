//! The checkpoint thread: writes one transaction of committed rows at a time, off the hot path.
//!
//! A full disk postpones the checkpoint, because the log still has the data; any other failure
//! halts the partition. Idle table files release their memory, since each has a fixed overhead.
//! Between checkpoints the thread runs `scrubber`. `partition::core` schedules
//! checkpoints.

use std::sync::Weak;
use std::time::Duration;

use partition::core::Halt;
use partition::jobs::StoreJob;
use partition::mailbox::Mailbox;
use partition::messages::Event;
use platform::Clock;
use prometheus_client::metrics::gauge::Gauge;
use runtime::observe::metrics::LogMetrics;
use storage::tables::{Batch, Durability, Tables};

use crate::node_storage::scrubber::Scrubber;

/// An idle file releases its memory after one to two of these intervals.
const REST_AFTER: Duration = Duration::from_secs(10);

/// Runs until told to stop.
pub(crate) fn run(
    mailbox: &Mailbox<StoreJob>,
    metrics: &LogMetrics,
    mut scrubber: Scrubber,
    (clock, on_idle): (&dyn Clock, fn()),
) {
    let mut jobs = Vec::new();
    let mut open: Vec<(Weak<Tables>, Gauge)> = Vec::new();
    let mut look_at = clock.monotonic() + REST_AFTER;
    loop {
        let wake_at = look_at.min(scrubber.step(clock));
        mailbox.receive_with_idle(&mut jobs, || Some(wake_at.saturating_sub(clock.monotonic())), on_idle);
        if clock.monotonic() >= look_at {
            open.retain(|(tables, is_short)| {
                tables.upgrade().is_some_and(|tables| rests(&tables, is_short.get() != 0))
            });
            scrubber.count();
            look_at = clock.monotonic() + REST_AFTER;
        }
        for job in jobs.drain(..) {
            match job {
                StoreJob::Store { owner, tables, batch, upto } => {
                    let (rows, bytes) = size(&batch);
                    let event = match tables.store(batch, Durability::Checkpoint) {
                        Ok(()) => {
                            metrics.checkpoints.inc();
                            metrics.rows.inc_by(rows);
                            metrics.row_bytes.inc_by(bytes);
                            Event::Stored { upto }
                        }
                        Err(error @ storage::Error::Full { .. }) => {
                            tracing::warn!(code = error.code(), %error, "checkpoint is waiting for disk space");
                            Event::StoreDeferred
                        }
                        Err(error) => {
                            tracing::error!(code = error.code(), %error, "checkpoint failed");
                            Event::from(&Halt::Tables(error))
                        }
                    };
                    owner.send(event);
                }
                StoreJob::Opened(tables, is_short) => open.push((tables, is_short)),
                StoreJob::Stop => return,
            }
        }
    }
}

/// Releases idle tables' resources. When disk space is low, busy tables also return their free
/// space. Returns `false` if the tables have failed, which their next user is told.
fn rests(tables: &Tables, is_short: bool) -> bool {
    let rested = if is_short { tables.shrink().and_then(|()| tables.rest()) } else { tables.rest() };
    if let Err(error) = &rested {
        tracing::error!(code = error.code(), %error, "failed to close or shrink a table file");
    }
    rested.is_ok()
}

/// A batch's row count and size in bytes.
fn size(batch: &Batch) -> (u64, u64) {
    let row = |(key, value): &(bytes::Bytes, Option<bytes::Bytes>)| {
        key.len() + value.as_ref().map_or(0, bytes::Bytes::len)
    };
    let bytes: usize = batch.writes.iter().map(row).sum();
    (u64::try_from(batch.writes.len()).unwrap_or(u64::MAX), u64::try_from(bytes).unwrap_or(u64::MAX))
}
