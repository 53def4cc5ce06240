//! Polls for a state that has no notification.
//!
//! This is the only place where tests sleep. The duration does not affect results; it only keeps waiting tests from
//! taking CPU from the servers. `program` waits for output lines.

use std::time::{Duration, Instant};

use crate::program::DEADLINE;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Polls until `look` succeeds, or fails the test with its last error.
#[track_caller]
pub(crate) fn until<T>(mut look: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match look() {
            Ok(found) => return found,
            Err(seen) => assert!(began.elapsed() < DEADLINE, "not in {DEADLINE:?}: {seen}"),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Polls until the value satisfies `is`.
#[track_caller]
pub(crate) fn until_it_is<T: std::fmt::Debug>(mut look: impl FnMut() -> T, is: impl Fn(&T) -> bool) -> T {
    until(|| {
        let seen = look();
        if is(&seen) { Ok(seen) } else { Err(format!("{seen:?}")) }
    })
}
