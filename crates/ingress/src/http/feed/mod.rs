//! Lifecycle events in the API: the feed as pages, who is told, what could not be delivered.
//!
//! `routes` are the handlers, `node` asks the partitions. Not here: delivering (`server::events`).

mod node;
pub(super) mod routes;

pub(super) use node::{letters, page, resend, standing};
