//! Test support shared with `ingress`. It has no feature flag, so that tests reuse the ordinary build of this crate.
//!
//! [`cable`] carries frames between nodes of one process, [`cluster`] starts such nodes, [`docs`] keeps generated pages
//! fresh, and [`clock`] provides a wall clock that can jump.

pub mod cable;
pub mod clock;
pub mod cluster;
pub mod docs;
pub mod layout;
