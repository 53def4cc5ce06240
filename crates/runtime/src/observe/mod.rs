//! Observability: error codes, logs, metrics, traces and stall detection.
//!
//! `http_api` serves the metrics. The node sends no telemetry unless configured to.

pub mod codes;
pub mod log;
mod log_filter;
mod log_rate_limit;
pub(crate) mod log_settings;
pub mod metrics;
mod relay;
pub mod rfc3339;
pub mod traces;
pub mod watchdog;
