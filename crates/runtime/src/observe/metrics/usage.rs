//! CPU, memory and disk space, measured at each scrape.

use std::sync::atomic::{AtomicU64, Ordering};

use platform::real::Usage;
use prometheus_client::metrics::counter::Counter;

use super::{Gauges, Labels, Register};

/// The gauges are families without labels, so that an unknown value is absent instead of 0.
#[derive(Debug, Default)]
pub struct UsageMetrics {
    cpu: Counter<f64, AtomicU64>,
    resident: Gauges,
    disk_free: Gauges,
    disk_size: Gauges,
}

impl UsageMetrics {
    pub(super) fn register(register: &mut Register) -> Self {
        let it = Self::default();
        register.seconds(
            "process_cpu",
            "",
            "CPU time of the server, without hosted services",
            it.cpu.clone(),
        );
        for (name, help, gauges) in [
            ("process_resident_memory", "Resident memory of the server, on Linux", &it.resident),
            ("disk_free", "Free space in the file system of the data directory", &it.disk_free),
            ("disk_size", "Size of the file system of the data directory", &it.disk_size),
        ] {
            register.bytes(name, "", help, gauges.clone());
        }
        it
    }

    /// Records a measurement.
    pub fn set(&self, usage: Usage) {
        // Positive floats order like their bits, so concurrent scrapes cannot lower the counter.
        self.cpu.inner().fetch_max(usage.cpu.as_secs_f64().to_bits(), Ordering::Relaxed);
        for (gauges, bytes) in [
            (&self.resident, usage.resident_bytes),
            (&self.disk_free, usage.disk_free_bytes),
            (&self.disk_size, usage.disk_size_bytes),
        ] {
            if let Some(bytes) = bytes {
                gauges.get_or_create(&Labels::new()).set(i64::try_from(bytes).unwrap_or(i64::MAX));
            } else {
                gauges.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::observe::metrics::Metrics;

    #[test]
    fn a_disk_that_cannot_be_measured_has_no_series() {
        let metrics = Metrics::new("", Duration::ZERO);
        let value = |name: &str| -> Option<f64> {
            let text = metrics.classic();
            let line = text.lines().find(|line| line.starts_with(name))?;
            line.rsplit_once(' ')?.1.parse().ok()
        };
        metrics.usage.set(Usage::measure(".".as_ref()));
        assert!(value("outlast_process_cpu_seconds_total").unwrap() > 0.0);
        assert!(value("outlast_disk_size_bytes").unwrap() >= value("outlast_disk_free_bytes").unwrap());
        metrics.usage.set(Usage::measure("no such directory".as_ref()));
        assert!(value("outlast_disk_free_bytes").is_none());
    }
}
