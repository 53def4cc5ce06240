//! Metrics of injected faults and drills.

use super::{Counters, Gauges};

/// All are labelled by `kind`.
#[derive(Debug, Default)]
pub struct FaultMetrics {
    pub injected: Counters,
    pub active: Gauges,
    pub drill_due: Gauges,
    pub drill_failed: Gauges,
    pub drill_rto: Gauges,
    pub drill_rpo: Gauges,
}
