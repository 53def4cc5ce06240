//! Leases in the API: which site owns a task hub, and moving it.
//!
//! `routes` are the handlers, `plan` says whether a move would do, `moving` begins one and waits for its end,
//! `policy` is what operators want.
//! Not here: what may become of a lease (`engine::catalog`).

mod handover;

mod convert;
pub(super) mod routes;
#[cfg(test)]
pub(super) mod tests;

pub(super) use handover::take_over;

pub(super) use convert::{changed, ownership};
