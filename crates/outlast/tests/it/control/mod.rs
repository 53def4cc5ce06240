//! Tests control plane operations on real nodes.
//!
//! `cluster` covers node loss under load.

mod health;
mod naming;
mod placement;
mod restoring;
