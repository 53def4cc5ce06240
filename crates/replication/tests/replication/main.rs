//! Tests of the public API over in-memory disks and network. The `sim` crate covers the real WAL and partitions.

mod first_election;
mod hostile_messages;
mod idle_mode;
mod members;
mod members_accidents;
mod members_model;
#[cfg(debug_assertions)]
mod mutants;
mod one_voter;
mod suspects;
mod three_voters;
mod witness;
