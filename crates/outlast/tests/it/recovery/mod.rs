//! Quorum loss: diagnosis and recovery.

mod clones;
mod data_loss;
mod diagnosis;
mod earlier_archives;
mod offline;
pub(crate) mod online;
mod printed;
mod replaced;
