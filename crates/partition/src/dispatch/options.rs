//! Node-local dispatch limits. Work dropped because of them is offered again.
//!
//! Limits that all replicas must agree on are in `engine::limits`.

use std::time::Duration;

/// Dispatch settings (`work.*` in the configuration).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// Slots of a worker that states none, for each kind: the SDKs send 0 for "not stated".
    pub slots_default: u32,
    /// Maximum slots per worker and kind. Each may hold a work item.
    pub slots_max: u32,
    /// Maximum items in the matcher. Further offers are dropped and requested again later. At about 300 bytes
    /// per item, this bounds a hub without workers to some 60 MB. Each tenant adds about 1 KB.
    pub items_max: usize,
    /// Maximum delivery attempts before an item is treated as poison.
    pub attempts_max: u32,
    /// Bytes of a work item, unless its worker or hub sets a limit.
    pub item_bytes_max: usize,
    /// Consecutive redeliveries without backoff after worker disconnects.
    pub immediate_attempts: u32,
    /// How long a worker may take for an orchestrator turn or an entity's batch.
    pub turn_max: Option<Duration>,
    /// The same for an activity.
    pub activity_max: Option<Duration>,
    /// The interval between timeout checks.
    pub check_every: Duration,
    /// The backoff after an item is first abandoned. It doubles each time.
    pub backoff_min: Duration,
    /// The maximum backoff.
    pub backoff_max: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            slots_default: 100,
            slots_max: 10_000,
            items_max: 200_000,
            attempts_max: 20,
            item_bytes_max: engine::limits::WORK_ITEM_BYTES_MAX,
            immediate_attempts: 3,
            turn_max: Some(Duration::from_secs(300)),
            activity_max: None,
            check_every: Duration::from_secs(1),
            backoff_min: Duration::from_millis(200),
            backoff_max: Duration::from_secs(30),
        }
    }
}

impl Options {
    /// The backoff after `failures` earlier ones.
    pub(super) fn backoff(&self, failures: u32) -> Duration {
        let factor = 2u32.saturating_pow(failures.min(16));
        self.backoff_min.saturating_mul(factor).min(self.backoff_max)
    }

    /// The slots granted to a worker that requested `requested`.
    pub(super) fn slots(&self, requested: i32) -> u32 {
        match u32::try_from(requested) {
            Ok(0) | Err(_) => self.slots_default,
            Ok(requested) => requested.min(self.slots_max),
        }
    }
}
