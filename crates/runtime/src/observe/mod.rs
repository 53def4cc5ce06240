//! Observability: error codes, logs, metrics, traces and stall detection.
//!
//! `http_api` serves the metrics. The node sends no telemetry unless configured to.

pub mod codes;
mod floods;
pub mod log;
mod log_filter;
pub(crate) mod log_settings;
pub mod metrics;
pub mod pulse;
mod relay;
pub mod rfc3339;
pub mod traces;
