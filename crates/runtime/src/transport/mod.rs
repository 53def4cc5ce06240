//! The messages that nodes exchange, and the interface for sending them. `peers::net` implements it over TCP.
//!
//! - [`frame`]: message types
//! - [`links`]: sending and receiving frames
//! - [`cluster_version`]: the cluster version, which travels with the frames

pub mod cluster_version;
pub mod frame;
pub mod links;
