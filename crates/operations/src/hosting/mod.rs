//! Hosted services. See `docs/internals/hosting.md`.
//!
//! `changes` and [`definition`] turn requests into catalog commands. On the catalog leader, `scheduler` assigns
//! nodes. On every node, `follower` passes the assignments to the [`Agent`], which supervises the processes.
//! `status` collects their state over `calls`.

mod agent;
mod calls;
mod changes;
pub mod definition;
mod error;
mod follower;
mod scheduler;
mod status;

use std::sync::Arc;

pub use self::agent::{Agent, Endpoint, Endpoints, shim};
pub use self::calls::{StopMode, logs, restart};
pub use self::changes::{create, delete, plan, scale, undelete};
pub use self::error::ServiceError;
pub use self::status::{describe, find, find_host, health, instances, isolation_notice, list, warnings};

/// Separates the cause of a failure from the process's output, which may contain secrets or payloads.
pub const LAST_OUTPUT: &str = "; last output: ";

/// Runs this node's hosting tasks until `stop`, then kills any process that [`Agent::shut_down`] has left.
pub async fn run(agent: Arc<Agent>, stop: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = stop => {}
        () = Box::pin(calls::serve(&agent)) => {}
        () = Box::pin(follower::run(&agent)) => {}
        () = Box::pin(scheduler::run(&agent.node)) => {}
    }
    agent.abort();
}
