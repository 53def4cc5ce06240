//! An inert Tokio runtime, entered while orchestration code runs.
//!
//! On the worker's real runtime, Tokio timers, sockets and tasks would appear to work but differ between
//! replays. Here timers and sockets panic immediately and spawned tasks never run, so misuse is detected.

use std::sync::OnceLock;

use tokio::runtime::{Builder, EnterGuard, Runtime};

static NOWHERE: OnceLock<Option<Runtime>> = OnceLock::new();

/// Leaves the worker's runtime until the guard is dropped.
pub(super) fn enter() -> Option<EnterGuard<'static>> {
    // If the runtime cannot be created, run without this check.
    NOWHERE.get_or_init(|| Builder::new_current_thread().build().ok()).as_ref().map(Runtime::enter)
}

/// Whether a panic is that of a tokio timer or socket that found no driver.
pub(super) fn is_refusal(message: &str) -> bool {
    message.starts_with("A Tokio 1.x context was found, but")
}
