//! Metrics of hosted services. Each node reports its own instances.

use super::{Counters, Gauges};

/// Gauges and counters by service.
#[derive(Debug, Default)]
pub struct HostingMetrics {
    pub(super) ready: Gauges,
    pub(super) failures: Counters,
    pub(super) output: Counters,
}

fn labels(service: &str) -> Vec<(&'static str, String)> {
    vec![("service", service.to_owned())]
}

impl HostingMetrics {
    /// Records whether this node's instance is ready.
    pub fn set_ready(&self, service: &str, is_ready: bool) {
        self.ready.get_or_create(&labels(service)).set(i64::from(is_ready));
    }

    /// Counts a failed start, an exit or a restart after failed probes.
    pub fn count_failure(&self, service: &str) {
        self.failures.get_or_create(&labels(service)).inc();
    }

    /// Counts bytes of standard output and standard error.
    pub fn count_output(&self, service: &str, bytes: u64) {
        self.output.get_or_create(&labels(service)).inc_by(bytes);
    }

    /// Removes the series of an instance that has left this node.
    pub fn remove(&self, service: &str) {
        self.ready.remove(&labels(service));
        self.failures.remove(&labels(service));
        self.output.remove(&labels(service));
    }
}
