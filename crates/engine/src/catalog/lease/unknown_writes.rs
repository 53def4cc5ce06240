//! Records writes with an unknown outcome in the receipt of the ownership change that they
//! overlapped.
//!
//! Each node knows only its own responses, and adds them when it learns of the change.

use crate::catalog::rows::{lease_change_key, lease_changes};
use crate::catalog::{LeaseChange, Refusal, Reply, State};
use crate::id::{HubId, InstanceId};
use crate::rows::{Loaded, Range, decode};
use crate::time::StoredTimestamp;

/// Maximum unknown writes per receipt, and per report from a node.
pub const UNKNOWN_WRITES_MAX: usize = 100;
/// Size limit of an operation name.
const VERB_BYTES_MAX: usize = 32;

/// A write whose caller was told that its outcome is not known.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnknownWrite {
    /// The operation, such as `start` or `raise`.
    #[prost(string, tag = "1")]
    pub verb: String,
    /// The target instance or entity.
    #[prost(string, tag = "2")]
    pub instance: String,
    /// When the response was sent.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// The node that responded.
    #[prost(uint64, tag = "4")]
    pub node: u64,
}

/// Adds writes to the receipt that ended an epoch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordUnknownWrites {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease epoch in which the writes were requested.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// At most [`UNKNOWN_WRITES_MAX`].
    #[prost(message, repeated, tag = "3")]
    pub writes: Vec<UnknownWrite>,
}

impl State<'_> {
    /// Repeating the command has no effect.
    pub(in crate::catalog) fn record_unknown_writes(
        &mut self,
        command: &RecordUnknownWrites,
    ) -> Loaded<Reply> {
        let cluster_version = self.cluster_settings().cluster_version();
        let is_write = |write: &UnknownWrite| {
            (1..=VERB_BYTES_MAX).contains(&write.verb.len())
                && InstanceId::parse_in(cluster_version, &write.instance).is_ok()
        };
        if command.writes.len() > UNKNOWN_WRITES_MAX || !command.writes.iter().all(is_write) {
            return Ok(Reply::Refused(Refusal::LeaseInvalid));
        }
        let hub = HubId(command.hub);
        let kept = self.tx.range(&Range::all(lease_changes(hub), usize::MAX))?;
        let mut receipts = kept.iter().map(|(_, bytes)| decode::<LeaseChange>(bytes));
        let Some(mut receipt) = receipts.find(|receipt| receipt.epoch_before == command.epoch) else {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        };
        for write in &command.writes {
            if receipt.unsettled.len() < UNKNOWN_WRITES_MAX && !receipt.unsettled.contains(write) {
                receipt.unsettled.push(write.clone());
            }
        }
        self.tx.put(lease_change_key(hub, receipt.epoch), &receipt)?;
        Ok(Reply::Noted)
    }
}
