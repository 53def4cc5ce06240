//! Test support for the crates above. It has no feature flag, so that tests reuse the ordinary build of this crate.
//!
//! [`cable`] carries frames between nodes of one process, [`docs`] keeps generated pages fresh, and [`clock`] provides
//! a wall clock that can jump.

pub mod cable;
pub mod clock;
pub mod docs;
