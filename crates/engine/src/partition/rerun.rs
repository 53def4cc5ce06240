//! Commands and the message that restart, rewind or reset an instance.
//!
//! For replacing an instance by a start with the same id, see
//! [`crate::partition::command::ReusePolicy`].

use crate::event::{EventKind, HistoryEvent};
use crate::partition::command::{Redelivery, RequestId, StartChild};
use crate::partition::view::InstanceView;
use crate::time::Timestamp;

/// First cluster version with resets, rewind previews, events kept for failed instances and recursive restarts.
pub const RESET_SINCE: u32 = 6;

/// Restarts a finished instance, keeping only its id, name, version, input and tags.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Restart {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`crate::partition::command::StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// 32 hex digits, minted at ingress.
    #[prost(string, tag = "3")]
    pub execution: String,
    /// Terminates its running descendants, whose ids the new run may need. From cluster version 6.
    #[prost(bool, tag = "4")]
    pub recursive: bool,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

impl InstanceView {
    /// Whether the instance has continued as new, which replaced its input. Only the start and rewind events of its
    /// history matter: a rewind also begins an execution, but keeps the start event and its time.
    pub fn has_continued<'a>(&self, mut events: impl Iterator<Item = &'a HistoryEvent> + Clone) -> bool {
        let started = events.clone().find(|it| matches!(it.kind, Some(EventKind::ExecutionStarted(_))));
        let was_rewound = events.any(|it| matches!(it.kind, Some(EventKind::ExecutionRewound(_))));
        started.is_some_and(|it| it.timestamp.map(Timestamp::from) != Some(self.created))
            || (!was_rewound && self.first_execution.is_some())
    }
}

/// Resumes a failed instance by removing the failed steps from its history, so that they run again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored command")]
pub struct Rewind {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`crate::partition::command::StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// A reason, for display only.
    #[prost(string, optional, tag = "3")]
    pub reason: Option<String>,
    /// Also removes earlier failures that caused no action and may have been caught. Does not apply
    /// to children. Needs cluster version 4.
    #[prost(bool, tag = "4")]
    pub all_failures: bool,
    /// Resets the instance to this point instead, whatever its status. Needs cluster version 6.
    #[prost(message, optional, tag = "5")]
    pub to: Option<ResetPoint>,
    /// Continues a critical section although others may have used its entities since the failure. Needs cluster version 6.
    #[prost(bool, tag = "6")]
    pub relock: bool,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// The first history event that a reset discards.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResetPoint {
    /// Its position, from 1. A result stands for the event that scheduled its step.
    #[prost(uint64, tag = "1")]
    pub event: u64,
    /// The execution whose history the position refers to; empty for the current one.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The events of the descendants that it discards, including those that an earlier reset still holds.
    #[prost(message, optional, boxed, tag = "3")]
    pub descendants: Option<Box<Redelivery>>,
    /// Keys of the events that those descendants sent, and will send again.
    #[prost(fixed64, repeated, tag = "4")]
    pub resent: Vec<u64>,
}

/// What a rewound parent asks of a child that has ended without success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ChildRewind {
    /// A failed child is rewound, and a terminated one is created again.
    Retry = 0,
    /// The child reports its outcome. It is rewound only if non-determinism failed it.
    Await = 1,
    /// Like `Await`, but a terminated child continues, because its parent's termination is undone.
    Resume = 2,
}

/// A rewound parent again awaits a child that had failed or been abandoned. A missing one is created again.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RewindChild {
    /// The child as it would be created, with the parent's new execution.
    #[prost(message, required, tag = "1")]
    pub start: StartChild,
    /// A reason, for display only.
    #[prost(string, optional, tag = "2")]
    pub reason: Option<String>,
    /// From cluster version 6.
    #[prost(enumeration = "ChildRewind", tag = "3")]
    pub mode: i32,
}
