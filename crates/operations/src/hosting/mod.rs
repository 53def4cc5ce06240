//! Hosted services. See `docs/internals/hosting.md`.
//!
//! `changes` and [`definition`] turn requests into catalog commands. On the catalog leader, `scheduler` assigns
//! nodes. On every node, `follower` passes the assignments to the [`Agent`], which supervises the processes.
//! `status` collects their state over `calls`.

mod agent;
mod calls;
mod changes;
pub mod definition;
mod difference;
mod error;
mod follower;
mod resources;
mod scheduler;
mod status;
mod stops;

use std::sync::Arc;

use control::Layout;
use node::jobs::JobSpec;
use runtime::tasks::Supervisor;

pub(crate) use self::agent::workers::{ConnectionWork, Owner, WorkQuery, WorkReport};
pub use self::agent::{Agent, Endpoint, Endpoints, shim};
pub use self::calls::{StopMode, logs, restart};
pub(crate) use self::calls::{claims, received, work};
pub(crate) use self::changes::plan;
pub use self::changes::{create, delete, scale, undelete};
pub use self::status::{describe, find, find_host, health, instances, isolation_notice, list, warnings};
pub(crate) use self::stops::Hosts;
pub use self::stops::{check_removal, check_restart, drain_blocker};

/// Separates the cause of a failure from the process's output, which may contain secrets or payloads.
pub const LAST_OUTPUT: &str = "; last output: ";

/// A failure without the process's output. Only this may reach the catalog, the audit log or the node's log.
pub fn without_output(failure: &str) -> &str {
    failure.split(LAST_OUTPUT).next().unwrap_or_default()
}

/// Starts this node's hosting tasks.
pub fn spawn(agent: &Arc<Agent>, tasks: &Supervisor) {
    let (node, has_services) = (&agent.node, |layout: &Layout| layout.cluster_settings.services_version > 0);
    tasks.spawn("service calls", agent, |agent, _| async move { calls::serve(&agent).await });
    tasks.spawn("service cleanup", agent, Agent::keep_cleaning);
    JobSpec::on_every_node("service assignments").when(has_services).spawn(
        node.jobs(),
        tasks,
        agent,
        follower::Follower::new,
    );
    JobSpec::on_leader("service scheduler").when(has_services).spawn(
        node.jobs(),
        tasks,
        node,
        scheduler::Scheduling::new,
    );
}
