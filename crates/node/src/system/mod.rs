//! A node's interface to the operating system.
//!
//! All I/O goes through [`Platform`], so tests can supply a simulated disk and clock.

pub mod files;
pub(crate) mod threads;

use std::sync::Arc;

use platform::clock::Clock;
use platform::disk::Disk;
use platform::entropy::Entropy;

/// A node's interface to the operating system.
#[derive(Debug, Clone)]
pub struct Platform {
    /// The file system, real or simulated.
    pub disk: Arc<dyn Disk>,
    /// The source of wall-clock and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// Random bytes.
    pub entropy: Arc<dyn Entropy>,
    /// Returns the calling thread's freed memory to the system. Called after a short idle period.
    pub calm: fn(),
}

impl Platform {
    /// The real machine. Releasing memory is left to the allocator unless `calm` is set.
    pub fn real() -> Self {
        Self {
            disk: Arc::new(platform::real::RealDisk),
            clock: Arc::new(platform::real::RealClock::new()),
            entropy: Arc::new(platform::real::RealEntropy),
            calm: || {},
        }
    }

    /// 32 random hex digits, for the id of an execution, request or operation.
    pub fn fresh_id(&self) -> String {
        let mut bytes = [0; 16];
        self.entropy.fill(&mut bytes);
        runtime::hex::encode(&bytes)
    }

    /// Generates an id for an instance that is started without one.
    pub fn new_instance_id(&self) -> String {
        runtime::hex::time_ordered(self.fresh_id(), self.clock.wall())
    }
}
