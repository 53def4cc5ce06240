//! Admission by free disk space.
//!
//! The node rejects new work while there is still space for the commands that finish work and free space, because a
//! completely full disk accepts no command at all.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use engine::partition::collections::Verb;
use engine::partition::command::Command;
use engine::partition::schedules::command::Change;
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use platform::Disk;
use prometheus_client::metrics::gauge::Gauge;
use runtime::config;
use runtime::observe::codes;

/// Free space is checked once per this many commands without large payloads.
const COMMANDS_PER_CHECK: u32 = 64;
/// Disk space reserved for checkpoints, as a multiple of the checkpoint size. Each change is written twice, and the
/// next checkpoint accumulates meanwhile.
const CHECKPOINTS_LEFT: u64 = 4;

/// Admits new work while the disk has enough free space.
#[derive(Debug)]
pub(crate) struct DiskBudget {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// New work is refused below this many free bytes.
    bytes_min: u64,
    gateway: Arc<Gateway>,
    asked: AtomicU32,
    is_short: AtomicBool,
    /// Exports `is_short` as a metric.
    gauge: Gauge,
}

impl DiskBudget {
    /// Monitors the disk that holds the given directory.
    pub(crate) fn new(
        (disk, dir): (Arc<dyn Disk>, PathBuf),
        storage: &config::Storage,
        gateway: Arc<Gateway>,
        gauge: Gauge,
    ) -> Self {
        let checkpoint = u64::try_from(storage.checkpoint_bytes).unwrap_or(u64::MAX);
        let bytes_min = storage.segment_bytes.saturating_add(checkpoint.saturating_mul(CHECKPOINTS_LEFT));
        let (calls, is_short) = (AtomicU32::new(0), AtomicBool::new(false));
        Self { disk, dir, bytes_min, gateway, asked: calls, is_short, gauge }
    }

    /// Whether to admit a command.
    pub(crate) fn takes(&self, command: &Command, has_large_texts: bool) -> bool {
        if !brings_work(command) {
            return true;
        }
        let is_due = self.asked.fetch_add(1, Ordering::Relaxed).is_multiple_of(COMMANDS_PER_CHECK);
        !(is_due || has_large_texts || self.is_short.load(Ordering::Relaxed)) || self.check_space()
    }

    /// Refuses a new task hub while new work is refused.
    pub(crate) fn admit_hub(&self) -> Result<(), Unavailable> {
        if self.check_space() { Ok(()) } else { Err(Unavailable::DiskFull) }
    }

    /// Whether there is space for new work. Always true in a cluster, where a full node yields
    /// leadership instead.
    pub(crate) fn check_space(&self) -> bool {
        let free = self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX);
        let is_short = free < self.bytes_min && !self.gateway.reaches_others();
        let was_short = self.is_short.swap(is_short, Ordering::Relaxed);
        if is_short {
            self.gauge.set(1);
        } else if was_short {
            self.gauge.set(0);
        }
        let (needed, dir) = (self.bytes_min, self.dir.display());
        match (was_short, is_short) {
            (false, true) => {
                let code = codes::DISK_FULL.id;
                tracing::error!(code, free, needed, %dir, "disk almost full; rejecting new work (old instances can still be purged)");
            }
            (true, false) => tracing::info!(free, %dir, "disk space recovered; accepting new work"),
            (true, true) | (false, false) => {}
        }
        !is_short
    }
}

/// Whether a command adds work or data. Other commands finish work, free space or belong to
/// accepted work; lock and singleton holders must be able to continue.
pub(crate) fn brings_work(command: &Command) -> bool {
    match command {
        Command::StartOrchestration(_)
        | Command::RaiseEvent(_)
        | Command::Restart(_)
        | Command::Rewind(_)
        | Command::ImportInstance(_)
        | Command::Install(_)
        | Command::SignalEntity(_)
        | Command::PutSchedule(_)
        | Command::FireSchedule(_) => true,
        Command::Transact(transaction) => transaction.has(Verb::Put),
        Command::ChangeSchedule(changed) => matches!(changed.change, Some(Change::Trigger(_))),
        Command::Suspend(_)
        | Command::Resume(_)
        | Command::CancelActivity(_)
        | Command::Terminate(_)
        | Command::Purge(_)
        | Command::ResendEvents(_)
        | Command::DeleteEntity(_)
        | Command::ReleaseLock(_)
        | Command::ResumeEntity(_)
        | Command::StopEntity(_)
        | Command::StorePayload(_)
        | Command::HoldSingleton(_)
        | Command::CompleteOrchestrationTurn(_)
        | Command::CompleteActivity(_)
        | Command::CompleteEntityBatch(_)
        | Command::CompleteActivities(_)
        | Command::CompleteTurns(_)
        | Command::ReceiveMessages(_)
        | Command::AcknowledgeMessages(_)
        | Command::RaiseEpoch(_)
        | Command::FireTimers(_)
        | Command::Sweep(_)
        | Command::BackfillIndex(_)
        | Command::Recheck(_)
        | Command::MarkStuck(_)
        | Command::ForceTerminate(_)
        | Command::ConfigureFeed(_)
        | Command::AcknowledgeFeed(_)
        | Command::AppendLeaseEvents(_)
        | Command::ReportBackup(_)
        | Command::MarkEntityStuck(_)
        | Command::Maintain(_)
        | Command::AdvanceEntity(_) => false,
    }
}
