//! Polls for a state that has no notification.
//!
//! This is the only place where tests sleep. The duration does not affect results; it only keeps waiting tests from
//! taking CPU from the servers. `program` waits for output lines.

use std::time::{Duration, Instant};

use crate::program::DEADLINE;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Polls until `probe` succeeds, or fails the test with its last error.
#[track_caller]
pub(crate) fn until<T>(mut probe: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match probe() {
            Ok(found) => return found,
            Err(seen) => assert!(began.elapsed() < DEADLINE, "not in {DEADLINE:?}: {seen}"),
        }
        std::thread::sleep(POLL_INTERVAL);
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
