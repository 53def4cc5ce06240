//! Records which local replicas must stay closed, and why.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::id::{HubId, PartitionId};
use storage::GroupKey;

/// Why a partition's replica here is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClosedReason {
    /// It is corrupt, so a retry would fail too.
    Damaged(GroupKey),
    /// It failed to open, and may open after a restart.
    Failed(GroupKey),
    /// A rolled-back catalog has given its hub's id to another hub.
    Contested,
    /// An operator is restarting it.
    Restarting,
    /// An injected fault keeps it closed. If `is_lost`, a recovery treats it as destroyed.
    Paused { is_lost: bool },
}

/// The partitions whose local replica must not open.
#[derive(Debug, Default)]
pub(crate) struct ClosedReasons(Mutex<BTreeMap<(HubId, PartitionId), ClosedReason>>);

impl ClosedReasons {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(HubId, PartitionId), ClosedReason>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the local replica of a partition from opening.
    pub(crate) fn keep_closed(&self, place: (HubId, PartitionId), why: ClosedReason) {
        self.lock().insert(place, why);
    }

    /// See [`ClosedReason::Contested`].
    pub(crate) fn is_contested(&self, hub: HubId) -> bool {
        self.lock().get(&(hub, PartitionId(0))) == Some(&ClosedReason::Contested)
    }

    /// Replicas that did not open.
    pub(crate) fn unopened(&self) -> Vec<(GroupKey, ClosedReason)> {
        let reasons = self.lock();
        let unopened = reasons.values().filter_map(|why| match why {
            ClosedReason::Damaged(key) | ClosedReason::Failed(key) => Some((*key, *why)),
            ClosedReason::Contested | ClosedReason::Restarting | ClosedReason::Paused { .. } => None,
        });
        unopened.collect()
    }

    /// Allows the partition to have a local replica again.
    pub(crate) fn mark_repaired(&self, place: (HubId, PartitionId)) {
        self.lock().remove(&place);
    }

    /// See [`ClosedReason::Restarting`].
    pub(crate) fn is_restarting(&self, place: (HubId, PartitionId)) -> bool {
        self.lock().get(&place) == Some(&ClosedReason::Restarting)
    }

    /// If the replica is [`ClosedReason::Paused`], whether it counts as lost.
    pub(crate) fn paused(&self, place: (HubId, PartitionId)) -> Option<bool> {
        let why = self.lock().get(&place).copied();
        if let Some(ClosedReason::Paused { is_lost }) = why { Some(is_lost) } else { None }
    }

    /// Whether the local replica must stay closed.
    pub(crate) fn must_stay_closed(&self, hub: HubId, partition: PartitionId) -> bool {
        self.lock().contains_key(&(hub, partition))
    }
}
