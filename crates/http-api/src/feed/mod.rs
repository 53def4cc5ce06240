//! Lifecycle events: `routes` has the handlers and `partitions` reads and writes.

mod partitions;
pub(super) mod routes;
mod subscriptions;
