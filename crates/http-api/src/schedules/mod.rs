//! Schedules: `routes` has the handlers, `parse` validates and `partitions` reads and writes.

mod parse;
mod partitions;
pub(super) mod routes;
