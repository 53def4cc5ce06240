//! Polls for a state that has no notification.
//!
//! This is the only place where tests sleep. The duration does not affect results; it only keeps waiting tests from
//! taking CPU from the servers. `program` waits for output lines.

use std::time::{Duration, Instant};

use crate::program::DEADLINE;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Most probes start the CLI. At the shortest interval, six waiting tests would keep two cores busy.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(3);

/// Polls until `probe` succeeds, or fails the test with its last error.
#[track_caller]
pub(crate) fn until<T>(probe: impl FnMut() -> Result<T, String>) -> T {
    poll(POLL_INTERVAL_MAX, probe)
}

/// Like [`until`], but polls less often the longer it waits.
#[track_caller]
pub(crate) fn until_with_backoff<T>(probe: impl FnMut() -> Result<T, String>) -> T {
    poll(BACKOFF_MAX, probe)
}

#[track_caller]
fn poll<T>(interval_max: Duration, mut probe: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match probe() {
            Ok(found) => return found,
            Err(seen) => assert!(began.elapsed() < DEADLINE, "not in {DEADLINE:?}: {seen}"),
        }
        std::thread::sleep((began.elapsed() / 4).clamp(POLL_INTERVAL, interval_max));
    }
}

/// Polls until the value satisfies `is`.
#[track_caller]
pub(crate) fn until_it_is<T: std::fmt::Debug>(mut probe: impl FnMut() -> T, is: impl Fn(&T) -> bool) -> T {
    until(|| {
        let seen = probe();
        if is(&seen) { Ok(seen) } else { Err(format!("{seen:?}")) }
    })
}
