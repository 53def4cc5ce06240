//! Deterministic state machines: a state and a command yield row changes and effects.
//!
//! [`partition`] runs the orchestrations of one partition; [`catalog`] tracks task hubs, nodes and
//! placement. Both keep their state as [`rows`]: `needs` lists the rows that an entry touches,
//! `apply` changes them, and `outstanding` re-derives unfinished effects. [`serving`] implements
//! the node lease.
//!
//! This crate uses no clock, randomness, file, thread or network. Times, ids and choices are
//! command fields, so every replica computes the same result.

#![forbid(unsafe_code)]
#![deny(missing_docs, clippy::wildcard_enum_match_arm, clippy::indexing_slicing)]

pub mod catalog;
pub mod cluster_version;
pub mod event;
mod format;
pub mod id;
pub mod limits;
pub mod mutants;
pub mod partition;
pub mod payload;
pub mod recovery;
pub mod rows;
pub mod serving;
mod text;
pub mod time;
mod wire;
