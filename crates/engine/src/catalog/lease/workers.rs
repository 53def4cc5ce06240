//! Records what failover needs to know about a hub's workers, so that it survives a change of catalog leader.
//!
//! Part of the log format: numbers are never reused.

use super::record::Lease;
use crate::catalog::rows::lease_key;
use crate::catalog::{Refusal, Reply, State};
use crate::id::HubId;
use crate::rows::Loaded;

/// First cluster version in which a lease follows its workers and a new hub can be pinned to an app.
pub const FOLLOW_WORKERS_SINCE: u32 = 5;

/// Refines a move's cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum MoveReason {
    /// No further detail.
    Unspecified = 0,
    /// An operator skipped the preflight checks.
    Forced = 1,
    /// The owner site was up but had no workers.
    NoWorkers = 2,
}

/// Records that the owner site has had a worker in the current epoch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteWorker {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease epoch in which the worker was seen.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The worker's app; empty if it named none.
    #[prost(string, tag = "3")]
    pub app: String,
}

impl Lease {
    /// The app that a standby worker must belong to in order to attract the lease. `None` accepts any.
    pub fn standby_app(&self) -> Option<&str> {
        if self.app.is_empty() { self.last_worker_app.as_deref() } else { Some(&self.app) }
    }
}

impl State<'_> {
    /// Leaves the lease's version unchanged, so that a connecting worker cannot fail an operator's request.
    pub(in crate::catalog) fn note_worker(&mut self, command: &NoteWorker) -> Loaded<Reply> {
        let lease = match self.known_lease(command.hub)? {
            Ok(lease) => lease,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if !super::moves::is_text(&command.app) {
            return Ok(Reply::Refused(Refusal::LeaseInvalid));
        }
        if lease.version == 0 || lease.epoch != command.epoch {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        }
        let lease = Lease { last_worker_app: Some(command.app.clone()), awaits_worker: false, ..lease };
        self.tx.put(lease_key(HubId(lease.hub)), &lease)?;
        Ok(Reply::Lease(lease))
    }
}
