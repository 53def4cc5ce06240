//! Tuning parameters of a partition core, and their defaults.
//!
//! `node::opening` fills them from the settings. Limits that all replicas must share are in
//! `engine::limits`.

use std::time::Duration;

use engine::partition::effect::Durability;
use runtime::transport::cluster_version::ClusterVersion;

use super::backpressure::Backpressure;
use crate::budget::Budget;
use crate::clock::{AgreedTime, LogLead};
use crate::payloads::PayloadThresholds;
use crate::serving::Serving;

/// A core's tuning parameters. `sim` uses tiny values.
#[derive(Debug, Clone)]
pub struct Tuning {
    /// For rows kept in memory.
    pub working_set: Budget,
    /// For row changes that are not in the tables; a checkpoint is begun when it is used up.
    pub changes: Budget,
    /// For committed entries that are not archived yet; they are dropped when it is used up.
    pub unarchived: Budget,
    /// Throttling for when checkpoints fall behind.
    pub backpressure: Backpressure,
    /// Rows of committed entries after which the rest waits for the next round: some milliseconds of work.
    pub portion_rows: usize,
    /// The age of the oldest unstored change that triggers a checkpoint.
    pub checkpoint_age: Duration,
    /// How long a record without a waiter may be deferred to share a commit.
    pub ride_along: Duration,
    /// How long a termination waits for a worker before it is forced.
    pub termination_wait: Duration,
    /// How long messages stay unacknowledged before they are sent again.
    pub resend_after: Duration,
    /// Messages in one delivery.
    pub messages_max: usize,
    /// How durable the cause of an activity must be before it may run. Nothing else is ever released
    /// before it is committed.
    pub activities: Durability,
    /// Maximum bytes of large payloads sent ahead of one delivery. A single message's payloads may exceed it.
    pub provided_max: usize,
    /// Thresholds for out-of-line payloads.
    pub apart: PayloadThresholds,
    /// The largest work item that workers accept, in bytes.
    pub work_item_bytes: usize,
    /// After how many entries replicas compare their rows. All have to use the same number.
    pub compared_every: u64,
    /// Whether to check each entry's changes against the engine's invariants, as debug builds always do.
    pub is_checked: bool,
    /// The node lease.
    pub serving: Serving,
    /// Whether the node's time is held or limited.
    pub time: AgreedTime,
    /// Where the core publishes how far its log is ahead.
    pub log_lead: LogLead,
    /// Whether this cluster owns the hub; `None` for the catalog.
    pub gate: Option<std::sync::Arc<crate::link_gate::LinkGate>>,
    /// The cluster version.
    pub cluster_version: ClusterVersion,
    /// The initial feed configuration, applied before a partition's first request.
    pub feed: Option<engine::partition::feed::command::ConfigureFeed>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            working_set: Budget::new(8 << 20),
            changes: Budget::new(4 << 20),
            unarchived: Budget::new(256 << 20),
            backpressure: Backpressure::default(),
            portion_rows: 2_048,
            checkpoint_age: Duration::from_secs(5),
            ride_along: Duration::from_millis(2),
            termination_wait: Duration::from_secs(5),
            resend_after: Duration::from_secs(1),
            messages_max: 256,
            activities: Durability::Committed,
            provided_max: 4 << 20,
            apart: PayloadThresholds::default(),
            work_item_bytes: engine::limits::WORK_ITEM_BYTES_MAX,
            compared_every: 1_024,
            is_checked: false,
            serving: Serving::default(),
            time: AgreedTime::default(),
            log_lead: LogLead::default(),
            gate: None,
            cluster_version: ClusterVersion::default(),
            feed: None,
        }
    }
}
