//! What an operator asks of the control plane of real nodes.
//!
//! Not here: nodes that are lost under load (`cluster`).

mod health;
mod naming;
mod placement;
mod restoring;
