//! The partition runtime: each replica's Raft driver, state machine and rows, and the threads that
//! run them.
//!
//! - [`core`]: one synchronous replica; [`messages`]: its inputs and outputs; [`query`]: the table of reads
//! - `proposing`, `leader_tasks`, `answers`, `checkpoints`, `leader`, [`owner`], `reads`, `loading`,
//!   [`machine`]: parts of the core
//! - [`runner`]: drives cores; [`executor`]: executes their effects
//! - `replica`: membership, Raft messages and snapshots
//! - [`address`], [`mailbox`], [`watch`], [`clock`]: the interface to the rest of the server
//!
//! Command semantics are in `engine`, and durability in `storage` and `replication`.

pub mod activity_probe;
pub mod address;
mod answers;
pub mod batching;
pub mod budget;
pub mod capture;
mod checkpoints;
pub mod clock;
pub mod core;
pub mod disk_space;
pub mod dispatch;
pub mod erasure;
pub mod evidence;
pub mod exception_text;
pub mod executor;
pub mod inline_tasks;
pub mod jobs;
mod leader;
mod leader_tasks;
pub mod link_gate;
mod loading;
pub mod log_writer;
pub mod machine;
pub mod mailbox;
pub mod maintenance;
pub mod messages;
pub mod mutants;
pub mod owner;
pub mod panics;
pub mod payloads;
mod proposing;
pub mod query;
mod reads;
pub mod registry;
pub mod replica;
pub mod runner;
pub mod serving;
pub mod snapshots;
#[cfg(test)]
mod tests;
pub mod transitions;
pub mod watch;

pub use reads::moves::ScheduleMoves;
