//! Schedules: `routes` has the handlers, `parse` validates and `node` calls the partitions.

mod node;
mod parse;
pub(super) mod routes;

pub(super) use node::{change, list, put, show};
