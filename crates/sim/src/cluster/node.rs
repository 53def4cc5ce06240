//! A simulated machine: a persistent disk, a clock and at most one process.
//!
//! A crash halts the disk first, so that destructors cannot write.

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use engine::serving::Lineages;
use engine::time::Timestamp;
use platform::Clock as _;
use platform::fault::{Restart, SimClock, SimDisk};

use super::process::Process;
use super::queue::{Micros, ProcessId};

/// The start time of every run, in seconds since 1970.
pub const EPOCH_SECONDS: i64 = 1_700_000_000;

/// A simulated machine, which outlives its processes.
#[derive(Debug)]
pub struct Node {
    /// Storage that survives crashes.
    pub disk: SimDisk,
    /// The cached catalog layout, which a server keeps on disk.
    pub kept: Option<Arc<Layout>>,
    /// The lineage changes that it has persisted as a seed node.
    pub lineages: Lineages,
    /// The local clock.
    pub clock: Arc<SimClock>,
    clock_at: Micros,
    /// How much faster its clock runs than simulated time, in thousandths.
    pub drift: i64,
    /// The running process, if any.
    pub process: Option<Process>,
    incarnations: u64,
    /// How the disk comes back at the next start.
    pub restart: Restart,
    /// Its process is paused until this time, without noticing.
    pub paused_until: Micros,
    /// The length of a pause to inject between its next reply and the end of that batch.
    pub pause_due: Option<Micros>,
    /// It is down and will be started.
    pub restarting: bool,
    /// Where its last synced write was corrupted, if it has not started since. It may refuse to
    /// start.
    pub corrupted: Option<String>,
    /// Syncs that had failed when the process began.
    failed_before: u64,
}

impl Node {
    /// Its own clock's time, or the seed nodes' if they contradict it.
    pub fn time_of_day(&self) -> Timestamp {
        let agreed = self.process.as_ref().map(|process| process.agreed.wall(&*self.clock));
        Timestamp::ZERO.plus(agreed.unwrap_or_else(|| self.clock.wall()))
    }

    /// A machine that was never started.
    pub fn new(seed: u64) -> Self {
        Self {
            disk: SimDisk::new(seed),
            kept: None,
            lineages: Lineages::default(),
            clock: Arc::new(SimClock::new(Duration::from_secs(EPOCH_SECONDS.unsigned_abs()))),
            clock_at: 0,
            drift: 0,
            process: None,
            incarnations: 0,
            restart: Restart::ProcessKilled,
            paused_until: 0,
            pause_due: None,
            restarting: false,
            corrupted: None,
            failed_before: 0,
        }
    }

    /// Lets this machine's clock catch up with the world.
    pub fn catch_up(&mut self, now: Micros) {
        self.clock.advance(Duration::from_nanos((now - self.clock_at) * self.pace()));
        self.clock_at = now;
    }

    /// The simulated time in which this machine's clock advances by `span`.
    pub fn takes(&self, span: Micros) -> Micros {
        (span * 1_000).div_ceil(self.pace())
    }

    /// Local nanoseconds per simulated microsecond.
    fn pace(&self) -> u64 {
        1_000_u64.saturating_add_signed(self.drift)
    }

    /// Allocates the id of a new process.
    pub fn next_process_id(&mut self, node: usize) -> ProcessId {
        self.incarnations += 1;
        ProcessId { node, number: self.incarnations }
    }

    /// The process with this id, if it is still running.
    pub fn process(&mut self, process_id: ProcessId) -> Option<&mut Process> {
        self.process.as_mut().filter(|process| process.process_id == process_id)
    }

    /// Kills the process between two I/Os.
    pub fn die(&mut self, how: Restart) {
        self.disk.halt();
        self.process = None;
        self.restart = how;
    }

    /// Whether a sync has failed in this process, in which case halting is correct.
    pub fn may_halt(&self) -> bool {
        self.disk.counters().syncs_failed > self.failed_before
    }

    /// Whether its disk has failed, possibly still undetected.
    pub fn is_failing(&self) -> bool {
        self.may_halt() || self.disk.is_halted()
    }

    /// Restarts the disk if necessary.
    pub fn bring_up_disk(&mut self) {
        if self.disk.is_halted() || self.restart == Restart::PowerCut {
            self.disk.restart(self.restart);
        }
        self.restart = Restart::ProcessKilled;
        self.restarting = false;
        self.failed_before = self.disk.counters().syncs_failed;
    }
}
