//! Lifecycle events: `routes` has the handlers and `node` queries the partitions.

mod node;
pub(super) mod routes;

pub(super) use node::{letters, page, resend, standing};
