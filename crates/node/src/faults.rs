//! The fault injection points of a node.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

/// One node's part in a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultEffect {
    /// Restart without a shutdown.
    Crash,
    /// Kill the local instance of this service.
    KillService(String),
    /// Have no session with these nodes.
    Sever(Vec<u64>),
    /// Fail the uploads of this hub, or all store access.
    BlockArchive(Option<u32>),
    /// Keep these replicas closed.
    Pause { hub: u32, partitions: Vec<u32>, is_lost: bool },
    /// Lead these partitions.
    Lead { hub: u32, partitions: Vec<u32> },
}

#[derive(Debug)]
pub struct ActiveFault {
    pub fault: api::Fault,
    pub effect: FaultEffect,
    /// Dropping it ends the fault.
    pub _keep: oneshot::Sender<()>,
}

/// The early end of a drill.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DrillAbort {
    pub drill: u64,
    pub why: String,
    /// The caller's name in the audit event.
    pub by: String,
}

/// Kept only in memory, so a restart ends all faults of a node.
#[derive(Debug, Default)]
pub struct InjectedFaults {
    active: Mutex<BTreeMap<u64, ActiveFault>>,
    unrecorded_abort: Mutex<Option<DrillAbort>>,
    pub crash: Notify,
}

impl InjectedFaults {
    pub fn active(&self) -> MutexGuard<'_, BTreeMap<u64, ActiveFault>> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An abort that has ended a fault on this node, until the catalog has it.
    pub fn unrecorded_abort(&self) -> MutexGuard<'_, Option<DrillAbort>> {
        self.unrecorded_abort.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails while a fault blocks this hub's uploads, or for `None` all store access.
    pub fn check_archive(&self, hub: Option<u32>) -> Result<(), archive::Error> {
        let blocker = self
            .active()
            .values()
            .find(|it| it.effect == FaultEffect::BlockArchive(hub))
            .map(|it| it.fault.id);
        blocker
            .map_or(Ok(()), |id| Err(archive::Error::Unavailable(format!("blocked by injected fault {id}"))))
    }
}
