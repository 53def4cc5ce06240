//! Traits for clocks, disks and randomness, with real and simulated implementations.
//!
//! - [`clock`], [`disk`], [`entropy`]: the contracts, including what a crash may lose.
//! - [`real`]: the operating system.
//! - [`fault`]: in memory and seeded, with power cuts, bit flips, failing syncs and full disks.
//! - [`testing`]: the contract tests that both must pass.
//!
//! All calls are synchronous and blocking.

pub mod clock;
pub mod disk;
pub mod entropy;
pub mod fault;
pub mod real;
pub mod testing;

pub use clock::Clock;
pub use disk::{Disk, File, Lock, LockError, Mode};
pub use entropy::Entropy;
