//! Minimal reference models, for exhaustive model checking and for comparison with runs.
//!
//! Models that drive the real state machines are in `engine/tests/engine/models`.

pub mod lease;
#[cfg(test)]
mod lease_worlds;
