//! Tracks whether a write was sent.
//!
//! A command that is interrupted, or cannot print its result, must not claim that nothing was changed.

use std::sync::atomic::{AtomicBool, Ordering};

use runtime::observe::codes;

use crate::failed::{Exit, Failed};
use crate::output::note;

/// Whether this process has started to send a write. Static, because Ctrl-C drops the command's future.
static HAS_SENT_CHANGE: AtomicBool = AtomicBool::new(false);
/// Whether the latest write is still unacknowledged.
static IS_CHANGE_UNANSWERED: AtomicBool = AtomicBool::new(false);

/// Call before sending a write.
pub(super) fn sent() {
    HAS_SENT_CHANGE.store(true, Ordering::Relaxed);
    IS_CHANGE_UNANSWERED.store(true, Ordering::Relaxed);
}

/// Call when the server has acknowledged the write.
pub(super) fn done() {
    IS_CHANGE_UNANSWERED.store(false, Ordering::Relaxed);
}

/// Adds a warning to the error if a write was already sent.
pub(crate) fn after_changes(failed: Failed) -> Failed {
    if !HAS_SENT_CHANGE.load(Ordering::Relaxed) {
        return failed;
    }
    failed
        .not_happened("changes already sent are not rolled back; only the output failed")
        .next("check the current state before you retry")
}

/// The result of a command on Ctrl-C. Prints nothing if the command only read.
pub(crate) fn interrupted() -> Result<Exit, Failed> {
    const MESSAGE: &str = "interrupted; changes already sent are not rolled back";
    if IS_CHANGE_UNANSWERED.load(Ordering::Relaxed) {
        return Err(Failed::new(Exit::Interrupted, &codes::OUTCOME_UNKNOWN, MESSAGE)
            .not_happened("the change may or may not have been applied")
            .next("check the current state before you retry"));
    }
    if HAS_SENT_CHANGE.load(Ordering::Relaxed) {
        note(MESSAGE);
    }
    Ok(Exit::Interrupted)
}
