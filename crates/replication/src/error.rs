//! Replication errors, grouped by how the caller reacts.

use storage::GroupKey;

/// What the caller must do: drop the input, or stop this replica of this group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The input was rejected and changed nothing; drop it and count it.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// This replica has stopped permanently and needs an operator. Other replicas are unaffected.
    #[error("group {group:?} has stopped: {why}")]
    Stopped {
        group: GroupKey,
        /// The cause.
        why: String,
    },
    /// The group's WAL records are inconsistent; it must not be opened.
    #[error("log of group {group:?} is corrupt: {why}")]
    Corrupt {
        group: GroupKey,
        /// The inconsistency.
        why: String,
    },
    /// The configuration is invalid.
    #[error("configuration of group {group:?} is invalid: {why}")]
    Config {
        group: GroupKey,
        /// The violated constraint.
        why: String,
    },
}

/// Why an input was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The bytes do not decode as a message.
    #[error("message cannot be decoded")]
    Undecodable,
    /// A message of another group or lineage, or for another replica.
    #[error("message is meant for another group, lineage or replica")]
    Misdirected,
    /// The sender is not a member, or does not match the connection's peer.
    #[error("sender is not a member of this group")]
    UnknownSender,
    /// A kind of message that no replica sends, or does not send yet.
    #[error("message of kind {0} is not accepted")]
    Kind(i32),
    /// A field has a value that no correct replica sends in this situation.
    #[error("field {0} is out of range")]
    Field(&'static str),
    /// The leader relies on entries that this replica lacks.
    #[error("the leader expects entries beyond the end of this log")]
    BeyondTheLog,
    /// The leader's log conflicts with a follower's committed entries: a quorum has lost acknowledged writes.
    #[error("the leader's log conflicts with committed entries")]
    Forked,
    /// Only a leader that is established can do this.
    #[error("this replica is not the leader")]
    NotEstablished,
    /// Another membership change or a snapshot installation is in progress.
    #[error("another change is in progress")]
    Changing,
    /// The membership is invalid, or not allowed yet.
    #[error("invalid membership: {0}")]
    Members(&'static str),
    /// The snapshot's position is already in the log, or is obsolete.
    #[error("the log is at this position already")]
    NothingNew,
    /// A witness may start only at a position up to which every non-witness voter has the log.
    #[error("another voter lacks a part of the log before this position")]
    NotInFull,
    /// Installing a snapshot requires a known leader; retry once there is one.
    #[error("no leader is known")]
    NoLeader,
    /// No output with this number was emitted.
    #[error("output {0} was never issued")]
    UnknownOutput(u64),
}

/// Why a proposal was rejected. Nothing was appended to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not an established leader, or is transferring leadership; retry at the leader.
    #[error("this replica is not the leader")]
    NotEstablished,
    /// The proposal exceeds the entry size limit.
    #[error("proposal of {size} bytes is over the limit of {limit}")]
    TooLarge {
        /// The proposal's size in bytes.
        size: usize,
        /// [`crate::Limits::entry_bytes_max`].
        limit: usize,
    },
    /// The proposal is empty. Empty entries are reserved for new leaders.
    #[error("proposal is empty")]
    Empty,
    /// Too much is waiting to be committed: try again after the next `Committed`.
    #[error("too many uncommitted bytes")]
    Busy,
    /// This replica has stopped permanently.
    #[error("this replica has stopped")]
    Stopped,
}
