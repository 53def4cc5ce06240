//! Metrics of hosted services. Each node reports its own instances, and the catalog leader the totals.

use super::{Counters, Gauges};

/// Gauges and counters by service.
#[derive(Debug, Default)]
pub struct HostingMetrics {
    pub(super) ready: Gauges,
    pub(super) failures: Counters,
    pub(super) output: Counters,
    pub(super) memory: Gauges,
    pub(super) oom_kills: Counters,
    pub(super) instances_desired: Gauges,
    pub(super) instances_ready: Gauges,
}

fn labels(service: &str) -> Vec<(&'static str, String)> {
    vec![("service", service.to_owned())]
}

fn set_or_remove(gauges: &Gauges, service: &str, value: Option<u64>) {
    if let Some(value) = value {
        gauges.get_or_create(&labels(service)).set(i64::try_from(value).unwrap_or(i64::MAX));
    } else {
        gauges.remove(&labels(service));
    }
}

impl HostingMetrics {
    /// Records the desired and the ready instances in the whole cluster. `None` removes the series.
    pub fn set_instances(&self, service: &str, counts: Option<(usize, usize)>) {
        set_or_remove(&self.instances_desired, service, counts.map(|(desired, _)| desired as u64));
        set_or_remove(&self.instances_ready, service, counts.map(|(_, ready)| ready as u64));
    }

    /// Records the memory that this node's instance uses. `None` removes the series.
    pub fn set_memory(&self, service: &str, bytes: Option<u64>) {
        set_or_remove(&self.memory, service, bytes);
    }

    /// Counts a kill for exceeding the memory limit.
    pub fn count_oom_kill(&self, service: &str) {
        self.oom_kills.get_or_create(&labels(service)).inc();
    }

    /// Records whether this node's instance is ready.
    pub fn set_ready(&self, service: &str, is_ready: bool) {
        self.ready.get_or_create(&labels(service)).set(i64::from(is_ready));
        // Prometheus sees no increase in a series that starts at 1.
        self.oom_kills.get_or_create(&labels(service)).inc_by(0);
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
        self.memory.remove(&labels(service));
        self.oom_kills.remove(&labels(service));
    }
}
