//! Leases in the API: which site owns a task hub, and moving it.
//!
//! `routes` are the handlers, `plan` says whether a move would do, `moving` begins one and waits for its end,
//! `policy` is what operators want.
//! Not here: what may become of a lease (`engine::catalog`).

mod moving;

pub(super) mod routes;
mod shaped;
#[cfg(test)]
pub(super) mod tests;

pub(super) use moving::take_over;

pub(super) use shaped::{changed, ownership};
