//! Simulated clock, randomness and disk, with fault injection.
//!
//! The same seed and the same calls always give the same bytes. The simulator decides when faults happen.

mod clock;
mod disk;
mod entropy;

pub use clock::SimClock;
pub use disk::{Counters, Restart, SimDisk};
pub use entropy::SimEntropy;
