//! Deterministic simulation of Outlast: one seed, one run, one thread.
//!
//! - [`cluster`]: the world; [`control`]: what its nodes do about the catalog
//! - `backup`: archivers, retention and restores around two worlds
//! - [`faults`], [`workloads`]: what happens in it
//! - [`program`], [`workers`]: the orchestrations and those who run them
//! - [`checkers`], [`violation`]: what must hold; [`models`]: rules that runs are compared with
//! - [`trace`], [`marks`]: what happened, and which rare situations came up
//! - [`mutants`]: bugs put in on purpose, to see whether they are found
//!
//! Not here: the machines themselves. Engine, log, tables, groups and partition cores are the
//! real ones; only threads, disks, clocks, networks and people are played.

mod backup;
pub mod checkers;
pub mod cluster;
pub mod control;
pub mod entities;
pub mod faults;
mod forced_recovery;
mod log_alone;
pub mod marks;
pub mod models;
pub mod mutants;
pub mod program;
mod scenario;
pub mod trace;
pub mod violation;
mod whole;
mod witness;
pub mod workers;
pub mod workloads;

pub use scenario::{Failure, Options, Report, Shape, run};
