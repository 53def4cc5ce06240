//! One running node: runs the machines over their logs, and performs effects.
//!
//! Not here: anything that must be the same on all replicas (`engine` decides that), and listeners (`ingress`).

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
