//! The resources that this process uses, for metrics.

use std::path::Path;
use std::time::Duration;

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use rustix::time::{ClockId, clock_gettime};

/// One measurement. `None` means that the system does not report the quantity.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// User and system time of all threads.
    pub cpu: Duration,
    /// Resident set size.
    pub resident_bytes: Option<u64>,
    /// Space that an unprivileged user can still write.
    pub disk_free_bytes: Option<u64>,
    /// Size of the file system.
    pub disk_size_bytes: Option<u64>,
}

impl Usage {
    /// Measures this process, and the file system of `dir`.
    pub fn measure(dir: &Path) -> Self {
        let disk = rustix::fs::statvfs(dir).ok();
        Self {
            cpu: Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default(),
            resident_bytes: resident_bytes(),
            disk_free_bytes: disk.as_ref().map(|it| it.f_bavail.saturating_mul(it.f_frsize)),
            disk_size_bytes: disk.as_ref().map(|it| it.f_blocks.saturating_mul(it.f_frsize)),
        }
    }
}

fn resident_bytes() -> Option<u64> {
    Status::from_file("/proc/self/status").ok()?.vmrss?.checked_mul(1_024)
}
