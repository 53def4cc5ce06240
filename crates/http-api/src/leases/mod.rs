//! Handlers for app leases. The checks are in `operations::admin::{handover, lease_policy}`.

mod handover;

mod convert;
pub(super) mod routes;
#[cfg(test)]
mod tests;

pub(super) use convert::{changed, ownership};
pub(super) use handover::take_over;
