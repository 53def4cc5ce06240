//! Issues, stores and renews the nodes' [credentials](crate::credentials).
//!
//! - [`ca`] issues certificates, [`clients`] those for client listeners, and [`files`] stores them.
//! - [`bootstrap`] creates a cluster. [`tokens`], [`joining`] and [`admission`] add nodes.
//! - [`discovery`] does both unattended, from a peer list and a shared secret.
//! - [`renewal`] renews a certificate before it expires. [`ca_rotation`] replaces the CA.
//! - [`rejoin`] handles a member that has lost its data directory.

pub mod admission;
pub mod bootstrap;
pub mod ca;
pub mod ca_rotation;
pub mod clients;
pub mod discovery;
pub mod files;
pub mod joining;
pub mod rejoin;
pub mod renewal;
pub mod tokens;
pub mod validity;

#[cfg(test)]
mod joining_tests;
#[cfg(test)]
mod renewal_tests;
