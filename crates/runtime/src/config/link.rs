//! The `[link]` settings. The links themselves are in the catalog.

use std::time::Duration;

use super::typed::Read;

/// Nodes read the ownership record every second, so a shorter lease would expire in normal operation.
const LEASE_MIN: Duration = Duration::from_secs(3);

/// How this cluster takes part in links.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// `link.address`; `None` for `auto`.
    pub address: Option<String>,
    /// `link.lag_warning`
    pub lag_warning: Duration,
    /// `link.lease`
    pub lease: Duration,
}

impl Link {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            address: Some(read.text("link.address")).filter(|address| address != "auto"),
            lag_warning: read.time("link.lag_warning"),
            lease: read.time("link.lease"),
        }
    }

    /// The lease for a new link; 0 for none.
    pub fn lease_ms(&self) -> u64 {
        if self.lease.is_zero() {
            0
        } else {
            u64::try_from(self.lease.max(LEASE_MIN).as_millis()).unwrap_or(u64::MAX)
        }
    }
}
