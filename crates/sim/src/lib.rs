//! Deterministic simulation of Outlast: one seed, one run, one thread.
//!
//! - [`cluster`]: the simulated world; [`control`]: its control plane
//! - `backup`: archivers, retention and restores around two worlds
//! - `recovery`: quorum loss, fences and recovery jobs around one world
//! - `resize`: a hub that moves from one world to another
//! - [`faults`], [`workloads`]: its inputs
//! - `rolling_upgrade`: an upgrade of Outlast under faults; `service_rollout`: the same for a hosted service
//! - `clock_faults`: controllers on a machine whose clock is wrong
//! - `link`: switchover and failover between two clusters
//! - `flapping`: failover between sites whose workers come and go
//! - [`program`], [`workers`]: orchestrations and their workers
//! - [`checkers`], [`violation`]: invariants; [`models`]: reference models
//! - [`trace`], [`marks`]: the event trace and coverage marks
//! - [`mutants`]: seeded bugs that the checkers must find
//!
//! The engine, WAL, tables, Raft groups and partition cores are the
//! real ones; only threads, disks, clocks, networks and users are modelled.

mod backup;
pub mod checkers;
mod clock_faults;
pub mod cluster;
pub mod control;
pub mod entities;
pub mod faults;
mod flapping;
mod forced_recovery;
mod link;
mod log_alone;
pub mod marks;
pub mod models;
pub mod mutants;
pub mod program;
mod recovery;
mod resize;
mod rolling_upgrade;
mod scenario;
mod service_rollout;
pub mod trace;
pub mod violation;
mod whole;
mod witness;
pub mod workers;
pub mod workloads;

pub use scenario::{Failure, Options, Report, Shape, run};
