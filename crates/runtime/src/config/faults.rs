//! The `[faults]` and `[drills]` settings.

use std::time::Duration;

use super::typed::Read;

/// Whether this node accepts faults, and what it expects of drills.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Faults {
    /// `faults.enabled`
    pub enabled: bool,
    /// `drills.interval`
    pub drill_interval: Duration,
    /// `drills.timeout`
    pub drill_timeout: Duration,
}

impl Faults {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            enabled: read.flag("faults.enabled"),
            drill_interval: read.time("drills.interval"),
            drill_timeout: read.time("drills.timeout"),
        }
    }
}
