//! Handlers for app leases. The decisions are in `operations::admin::{lease_move, lease_policy}`.

pub(super) mod routes;
#[cfg(test)]
mod tests;
