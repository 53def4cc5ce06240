//! Whether this node may serve a linked hub, according to the last ownership record that it has read.
//!
//! A closed gate acts like a freeze that is not in the log. Leaders still commit maintenance commands, so a superseded
//! owner can freeze durably and archive its tail.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use archive::link::Record;
use engine::partition::maintenance::BackupConfig;
use platform::Clock;
use tokio::sync::watch;

use super::serving::micros;

const FOREVER: u64 = u64::MAX;

/// One hub's gate on one node. It is always open while the hub is not linked.
#[derive(Debug)]
pub struct LinkGate {
    /// Monotonic microseconds. It is written only under the lock of `state`.
    open_until: AtomicU64,
    clock: Arc<dyn Clock>,
    lineage: u64,
    state: watch::Sender<GateState>,
}

/// A gate's state apart from its deadline.
#[derive(Debug, Clone, Default)]
pub struct GateState {
    /// The hub's newest backup configuration.
    pub config: BackupConfig,
    /// The last record that was read under it; 0 if none was.
    pub record: u64,
    /// The other cluster's address, if that record forbids serving.
    pub moved_to: Option<String>,
    /// No write is queued until a record after this one is read.
    queue_held: Option<u64>,
}

impl LinkGate {
    /// The gate of a linked hub starts closed: ownership may have moved while the node was down.
    pub fn new(config: &BackupConfig, lineage: u64, clock: Arc<dyn Clock>) -> Self {
        let open_until = AtomicU64::new(if config.link.is_some() { 0 } else { FOREVER });
        let state = watch::Sender::new(GateState { config: config.clone(), ..GateState::default() });
        Self { open_until, clock, lineage, state }
    }

    /// Whether the node may act for the hub now.
    pub fn is_open(&self) -> bool {
        let until = self.open_until.load(Ordering::Relaxed);
        until == FOREVER || micros(self.clock.monotonic()) < until
    }

    /// Whether the node may acknowledge a write that it only queues.
    pub fn may_queue(&self) -> bool {
        self.is_open() && self.state.borrow().queue_held.is_none()
    }

    /// Changes with every configuration and every read of a record.
    pub fn state(&self) -> watch::Receiver<GateState> {
        self.state.subscribe()
    }

    /// Applies a configuration unless a newer one came first.
    pub fn configure(&self, config: &BackupConfig) {
        self.state.send_if_modified(|state| {
            if config.generation <= state.config.generation {
                return false;
            }
            if (&config.link, &config.url) != (&state.config.link, &state.config.url) {
                *state = GateState::default();
            }
            state.config = config.clone();
            let until = config.link.as_ref().map_or(FOREVER, |link| {
                deadline(self.clock.monotonic(), link.lease_ms).min(self.open_until.load(Ordering::Relaxed))
            });
            self.open_until.store(until, Ordering::Relaxed);
            true
        });
    }

    /// Applies the newest record. `sent_at` is the monotonic time before the read began.
    pub fn observe(&self, record: &Record, sent_at: Duration) {
        self.state.send_modify(|state| {
            let Some(link) = &state.config.link else { return };
            let is_permitted = record.permits(&link.cluster, self.lineage);
            // Only the store to which the link has moved can renew the lease.
            if is_permitted && record.moved.is_some() {
                return;
            }
            let other = if record.owner.cluster == link.cluster { &record.standby } else { &record.owner };
            let until = if is_permitted { deadline(sent_at, link.lease_ms) } else { 0 };
            self.open_until.store(until, Ordering::Relaxed);
            state.record = record.number;
            state.moved_to = (!is_permitted).then(|| other.address.clone());
            let held = state.queue_held.filter(|held| *held >= record.number);
            state.queue_held = held.or(record.is_switching().then_some(record.number));
        });
    }

    /// Stops queueing for the switchover in this record, even if the node has not read it yet.
    pub fn hold_queue(&self, record: u64) {
        self.state.send_modify(|state| {
            if state.config.link.is_some() {
                state.queue_held = state.queue_held.max(Some(record));
            }
        });
    }
}

fn deadline(from: Duration, lease_ms: u64) -> u64 {
    if lease_ms == 0 { FOREVER } else { micros(from.saturating_add(Duration::from_millis(lease_ms))) }
}
