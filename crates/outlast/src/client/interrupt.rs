//! What a command that is ended by ^C, or cannot print, has to say of the changes that it has sent.
//!
//! Not here: hearing the signal (`commands`).

use std::sync::atomic::{AtomicBool, Ordering};

use server::observe::codes;

use super::note;
use crate::failed::{Exit, Failed};

/// Whether this process has begun to send something that may change anything. It outlives a command that is dropped.
static HAS_SENT_CHANGE: AtomicBool = AtomicBool::new(false);
/// Whether the server has yet to say that it has done the last of these.
static IS_CHANGE_UNANSWERED: AtomicBool = AtomicBool::new(false);

/// A change is about to be sent.
pub(super) fn sent() {
    HAS_SENT_CHANGE.store(true, Ordering::Relaxed);
    IS_CHANGE_UNANSWERED.store(true, Ordering::Relaxed);
}

/// The server has done it.
pub(super) fn done() {
    IS_CHANGE_UNANSWERED.store(false, Ordering::Relaxed);
}

/// The same failure, of a command that may have changed something before.
pub(crate) fn after_changes(failed: Failed) -> Failed {
    if !HAS_SENT_CHANGE.load(Ordering::Relaxed) {
        return failed;
    }
    failed
        .not_happened("what was sent is not taken back; only the answer could not be shown")
        .next("look at what it was to change before you repeat it")
}

/// How a command ends at ^C: silently if it has only looked.
pub(crate) fn interrupted() -> Result<Exit, Failed> {
    const SAID: &str = "interrupted; what was sent is not taken back";
    if IS_CHANGE_UNANSWERED.load(Ordering::Relaxed) {
        return Err(Failed::new(Exit::Interrupted, &codes::OUTCOME_UNKNOWN, SAID)
            .not_happened("whether anything was changed is not known")
            .next("look at what it was to change before you repeat it"));
    }
    if HAS_SENT_CHANGE.load(Ordering::Relaxed) {
        note(SAID);
    }
    Ok(Exit::Interrupted)
}
