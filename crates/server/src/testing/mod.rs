//! What tests of this crate share with those of `ingress`; built for them alone, by the feature `testing`.
//!
//! [`cable`] carries frames between nodes of one process, [`cluster`] starts such nodes, [`docs`] keeps generated
//! pages fresh, [`clock`] jumps. Not here: listeners.

pub mod cable;
pub mod clock;
pub mod cluster;
pub mod docs;
pub mod layout;
