//! The cluster in the API: its nodes, where the replicas of partitions are, and what the layout survives.
//!
//! `shaped` makes shapes of the catalog's views, with `majorities`; the others are handlers. Not here: choosing nodes
//! (`engine::catalog::placement`), and the members that a group has by now: what is shown is what is wanted.

pub(super) mod constraints;
pub(super) mod health;

mod convert;
pub(super) mod replicas;
pub(super) mod resolve;
pub(super) mod routes;
#[cfg(test)]
pub(super) mod tests;
