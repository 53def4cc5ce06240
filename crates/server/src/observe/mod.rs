//! What people and machines can see of a node: codes, log lines, metrics, health.
//!
//! `codes` is the register behind every error and warning, `log` writes lines, `metrics` holds the
//! counters that the rooms increment, `pulse` who stands still.
//!
//! Not here: serving any of it (`ingress::http`). Nothing is sent anywhere that was not configured.

pub mod codes;
mod floods;
pub mod log;
pub(crate) mod log_settings;
pub mod metrics;
pub mod pulse;
mod relay;
pub mod rfc3339;
