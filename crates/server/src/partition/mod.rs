//! Running partitions: the log driver, the machine and the rows of each, and the threads they run on.
//!
//! - [`core`]: one replica of one partition, synchronous; [`messages`]: what goes in and comes out
//! - `proposing`, `leader_tasks`, `answers`, `storing`, `leader`, [`owner`], `reads`, `loading`, [`machine`], [`overlay`]: its parts
//! - [`runner`]: feeds cores; its `handle`: which thread does; [`executor`]: performs their effects
//! - `replica`: a replica among others: members, messages, copies of rows
//! - [`address`], [`mailbox`], [`watch`], [`clock`]: how the rest of the server reaches and hears them
//!
//! Not here: what a command means (`engine`), how bytes stay safe (`storage`, `replication`).

pub mod address;
mod answers;
pub mod budget;
pub mod clock;
pub mod core;
pub mod executor;
pub mod jobs;
mod leader;
mod leader_tasks;
mod loading;
pub mod log_writer;
pub mod machine;
pub mod mailbox;
pub mod maintenance;
pub mod messages;
pub mod mutants;
pub mod overlay;
pub mod owner;
pub mod payloads;
mod proposing;
mod reads;
pub mod replica;
pub mod runner;
pub mod serving;
mod storing;
#[cfg(test)]
mod tests;
pub mod watch;

pub(crate) use proposing::PURGE_FILTER_SINCE;
pub(crate) use reads::moves::ScheduleMoves;
