//! Metrics of links to other clusters. The catalog leader reports them.

use super::{Counters, Gauges, Labels};

/// Gauges and counters by hub. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct LinkMetrics {
    pub(super) owner: Gauges,
    pub(super) lag: Gauges,
    pub(super) degraded: Gauges,
    pub(super) transfers: Counters,
}

/// The gauges of one link, removed on drop.
#[derive(Debug)]
pub struct LinkGauges {
    metrics: LinkMetrics,
    labels: Labels,
}

fn transfer_labels(hub: &str, kind: &str) -> Labels {
    vec![("hub", hub.to_owned()), ("kind", kind.to_owned())]
}

impl LinkMetrics {
    /// Registers a link. Its counters start at 0, so that the first transfer shows as an increase.
    pub fn gauges(&self, hub: &str) -> LinkGauges {
        for kind in ["switchover", "failover"] {
            self.transfers.get_or_create(&transfer_labels(hub, kind)).inc_by(0);
        }
        LinkGauges { metrics: self.clone(), labels: vec![("hub", hub.to_owned())] }
    }

    /// Counts a `switchover` or `failover` to this cluster.
    pub fn count_transfer(&self, hub: &str, kind: &str) {
        self.transfers.get_or_create(&transfer_labels(hub, kind)).inc();
    }
}

impl LinkGauges {
    /// Without a lag, which means without a standby copy, that series is absent.
    pub fn set(&self, is_owner: bool, lag_ms: Option<u64>, problem: Option<&str>) {
        let Self { metrics, labels } = self;
        metrics.owner.get_or_create(labels).set(is_owner.into());
        metrics.degraded.get_or_create(labels).set(problem.is_some().into());
        if let Some(millis) = lag_ms {
            metrics.lag.get_or_create(labels).set(i64::try_from(millis.div_ceil(1_000)).unwrap_or(i64::MAX));
        } else {
            metrics.lag.remove(labels);
        }
    }
}

impl Drop for LinkGauges {
    fn drop(&mut self) {
        for gauges in [&self.metrics.owner, &self.metrics.lag, &self.metrics.degraded] {
            gauges.remove(&self.labels);
        }
    }
}
