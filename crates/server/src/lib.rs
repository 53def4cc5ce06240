//! A running node: drives the state machines from their logs, and executes their effects.
//!
//! Logic that must be identical on all replicas is in `engine`, and the listeners are in `ingress`.

pub mod accept;
pub mod admin;
pub mod auth;
pub mod backup;
pub mod config;
pub mod dispatch;
pub mod doctor;
pub mod events;
pub mod faults;
pub mod health;
pub mod hex;
pub mod hosting;
#[cfg(test)]
mod layering_tests;
pub mod lists;
pub mod node;
pub mod observe;
pub mod offline;
pub mod oidc;
pub mod otlp;
pub mod partition;
pub mod peers;
pub mod recovery;
pub mod retention;
pub mod schedules;
#[doc(hidden)]
pub mod testing;
pub mod transport;
pub mod unattended;
pub mod upgrade;
pub mod values;
pub mod webhook;
