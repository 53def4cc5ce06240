//! Quorum loss: diagnosis and recovery.

mod data_loss;
mod diagnosis;
mod offline;
pub(crate) mod online;
