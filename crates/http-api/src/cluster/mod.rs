//! Handlers for nodes, partitions, placement and health.

pub(super) mod constraints;
pub(super) mod diagnosis;
pub(super) mod health;

mod convert;
pub(super) mod replicas;
pub(super) mod resolve;
pub(super) mod routes;
#[cfg(test)]
mod tests;
