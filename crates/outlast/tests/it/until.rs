//! Waiting for a state that nobody announces: it is looked for again and again.
//!
//! The one place where a test lets time pass. Nothing depends on how much: without it each test that waits would take a
//! processor from the servers that it waits for. Not here: waiting for a line (`program`).

use std::time::{Duration, Instant};

use crate::program::DEADLINE;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What `look` finds at last; or the test fails with what it has seen instead.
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

/// The same for something that is seen each time, and has to become so.
#[track_caller]
pub(crate) fn until_it_is<T: std::fmt::Debug>(mut look: impl FnMut() -> T, is: impl Fn(&T) -> bool) -> T {
    until(|| {
        let seen = look();
        if is(&seen) { Ok(seen) } else { Err(format!("{seen:?}")) }
    })
}
