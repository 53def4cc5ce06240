//! Schedules in the API: recurring starts of an orchestration.
//!
//! `routes` are the handlers, `parse` reads what is asked for, `node` asks the partitions. Not here:
//! ticks (`server::schedules`).

mod node;
mod parse;
pub(super) mod routes;

pub(super) use node::{change, list, put, show};
