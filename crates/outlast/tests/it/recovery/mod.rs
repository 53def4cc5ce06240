//! Quorum loss: diagnosis and recovery.

mod diagnosis;
mod offline;
mod online;
