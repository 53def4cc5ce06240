//! The system clocks.
//!
//! A wall clock before 1970 reads as 1970. The server detects jumps by comparing the two clocks.

use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_gettime};

use crate::Clock;

/// Wall and monotonic clock of the operating system.
#[derive(Debug)]
pub struct RealClock {
    started: Duration,
}

impl RealClock {
    /// A clock whose monotonic time starts at zero now.
    pub fn new() -> Self {
        Self { started: since_boot() }
    }
}

impl Default for RealClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for RealClock {
    fn wall(&self) -> Duration {
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO)
    }

    fn monotonic(&self) -> Duration {
        since_boot().saturating_sub(self.started)
    }
}

/// Includes time spent suspended, so that timers fire and leases expire on schedule after the machine sleeps.
fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or(Duration::ZERO)
}
