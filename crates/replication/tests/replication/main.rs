//! Groups of replicas on toy disks and a toy network, as their callers see them.
//!
//! Not here: the real log and partitions (`sim`).

mod dozing;
mod hostile_messages;
mod members;
mod members_accidents;
mod members_model;
#[cfg(debug_assertions)]
mod mutants;
mod one_voter;
mod suspects;
mod three_voters;
mod witness;
