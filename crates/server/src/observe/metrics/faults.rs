//! Metrics of injected faults and drills.

use super::{Counters, Gauges};

/// All are labelled by `kind`.
#[derive(Debug, Default)]
pub struct FaultMetrics {
    pub(crate) injected: Counters,
    pub(crate) active: Gauges,
    pub(crate) drill_due: Gauges,
    pub(crate) drill_failed: Gauges,
    pub(crate) drill_rto: Gauges,
    pub(crate) drill_rpo: Gauges,
}
