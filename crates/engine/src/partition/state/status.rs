//! Instance status. Only the `become_*` methods in this file change it.
//!
//! ```text
//! (none)      --(start)-------------------> Pending
//! Pending     --(first turn)--------------> Running
//! Pending, Running --(suspend)------------> Suspended --(resume)--> as before
//! Pending, Running --(no worker can)------> Stuck     --(resume)--> as before
//! Running     --(terminate)---------------> Terminating
//! Suspended   --(terminate)---------------> Terminated
//! Running, Terminating --(turn result)----> Completed | Failed | Terminated
//! any open    --(forced, or never began)--> Terminated
//! Failed      --(rewind)------------------> Running
//! any but Suspended --(reset)-------------> Running
//! ```
//!
//! Continue-as-new is not a transition: the instance stays Running in a new execution.

use crate::time::{StoredTimestamp, Timestamp};

/// An instance's stored status. Numbers are part of the row format and never reused.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Status {
    #[prost(message, tag = "40")]
    Pending(Pending),
    #[prost(message, tag = "41")]
    Running(Running),
    #[prost(message, tag = "42")]
    Suspended(InboxHold),
    #[prost(message, tag = "43")]
    Stuck(InboxHold),
    #[prost(message, tag = "44")]
    Terminating(Terminating),
    #[prost(message, tag = "45")]
    Completed(Ended),
    #[prost(message, tag = "46")]
    Failed(Ended),
    #[prost(message, tag = "47")]
    Terminated(Ended),
}

/// No turn has completed yet.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Pending {
    /// Set until the scheduled start. No turn is offered meanwhile.
    #[prost(message, optional, tag = "1")]
    pub(crate) until: Option<StoredTimestamp>,
}

/// At least one turn has completed.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Running {}

/// Inbox delivery is paused, because the instance is suspended or stuck.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct InboxHold {
    #[prost(string, tag = "1")]
    pub(crate) reason: String,
    /// Set where the instance was pending before; otherwise it was running.
    #[prost(message, optional, tag = "2")]
    pub(crate) pending: Option<Pending>,
}

/// Termination awaits the worker's confirmation.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Terminating {
    #[prost(bool, tag = "1")]
    pub(crate) recursive: bool,
}

/// The instance has finished.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Ended {
    #[prost(message, required, tag = "1")]
    pub(crate) at: StoredTimestamp,
}

/// How an instance ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Completed,
    Failed,
    Terminated,
}

impl Status {
    pub(super) fn start(until: Option<Timestamp>) -> Self {
        Self::Pending(Pending { until: until.map(StoredTimestamp::from) })
    }

    /// Whether a turn may be dispatched if the inbox is not empty.
    pub(crate) fn is_runnable(&self) -> bool {
        match self {
            Self::Pending(pending) => pending.until.is_none(),
            Self::Running(_) | Self::Terminating(_) => true,
            Self::Suspended(_)
            | Self::Stuck(_)
            | Self::Completed(_)
            | Self::Failed(_)
            | Self::Terminated(_) => false,
        }
    }

    pub(crate) fn ended_at(&self) -> Option<Timestamp> {
        match self {
            Self::Completed(ended) | Self::Failed(ended) | Self::Terminated(ended) => Some(ended.at.into()),
            Self::Pending(_)
            | Self::Running(_)
            | Self::Suspended(_)
            | Self::Stuck(_)
            | Self::Terminating(_) => None,
        }
    }

    /// The status to restore on resume; `None` if the instance cannot be suspended or marked stuck.
    fn holdable(&self) -> Option<Option<Pending>> {
        match self {
            Self::Pending(pending) => Some(Some(*pending)),
            Self::Running(_) => Some(None),
            Self::Suspended(_)
            | Self::Stuck(_)
            | Self::Terminating(_)
            | Self::Completed(_)
            | Self::Failed(_)
            | Self::Terminated(_) => None,
        }
    }

    pub(super) fn become_suspended(&mut self, reason: String) -> bool {
        let Some(pending) = self.holdable() else { return false };
        *self = Self::Suspended(InboxHold { reason, pending });
        true
    }

    pub(super) fn become_stuck(&mut self, reason: String) -> bool {
        let Some(pending) = self.holdable() else { return false };
        *self = Self::Stuck(InboxHold { reason, pending });
        true
    }

    pub(super) fn become_released(&mut self) -> bool {
        let (Self::Suspended(held) | Self::Stuck(held)) = self else { return false };
        *self = match held.pending {
            Some(pending) => Self::Pending(pending),
            None => Self::Running(Running {}),
        };
        true
    }

    /// The scheduled start is due.
    pub(super) fn become_due(&mut self) {
        match self {
            Self::Pending(pending) => pending.until = None,
            Self::Suspended(held) | Self::Stuck(held) => {
                if let Some(pending) = &mut held.pending {
                    pending.until = None;
                }
            }
            Self::Running(_)
            | Self::Terminating(_)
            | Self::Completed(_)
            | Self::Failed(_)
            | Self::Terminated(_) => {}
        }
    }

    /// Records that the first turn has completed, even if the instance became suspended or stuck meanwhile.
    pub(super) fn become_running(&mut self) {
        match self {
            Self::Pending(_) => *self = Self::Running(Running {}),
            Self::Suspended(held) | Self::Stuck(held) => held.pending = None,
            Self::Running(_)
            | Self::Terminating(_)
            | Self::Completed(_)
            | Self::Failed(_)
            | Self::Terminated(_) => {}
        }
    }

    pub(super) fn become_terminating(&mut self, recursive: bool) {
        *self = Self::Terminating(Terminating { recursive });
    }

    pub(super) fn become_rewound(&mut self) {
        if !matches!(self, Self::Suspended(_)) {
            *self = Self::Running(Running {});
        }
    }

    pub(super) fn become_ended(&mut self, ending: Ending, at: Timestamp) {
        let ended = Ended { at: at.into() };
        *self = match ending {
            Ending::Completed => Self::Completed(ended),
            Ending::Failed => Self::Failed(ended),
            Ending::Terminated => Self::Terminated(ended),
        };
    }

    /// The externally visible status.
    pub(crate) fn shown(&self) -> StatusName {
        match self {
            Self::Pending(_) => StatusName::Pending,
            Self::Running(_) | Self::Terminating(_) => StatusName::Running,
            Self::Suspended(_) => StatusName::Suspended,
            Self::Stuck(held) if held.pending.is_some() => StatusName::Pending,
            Self::Stuck(_) => StatusName::Running,
            Self::Completed(_) => StatusName::Completed,
            Self::Failed(_) => StatusName::Failed,
            Self::Terminated(_) => StatusName::Terminated,
        }
    }
}

/// A status as the protocol defines it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusName {
    /// Created, no turn done.
    Pending,
    /// At least one turn done, not ended.
    Running,
    /// Inbox delivery is paused.
    Suspended,
    /// Ended successfully.
    Completed,
    /// Ended with failure details.
    Failed,
    /// Ended by a termination request.
    Terminated,
}

impl StatusName {
    /// Every status, in display order.
    pub const ALL: [Self; 6] =
        [Self::Pending, Self::Running, Self::Suspended, Self::Completed, Self::Failed, Self::Terminated];

    /// The wire's `OrchestrationStatus` number.
    pub fn wire(self) -> i32 {
        match self {
            Self::Running => 0,
            Self::Completed => 1,
            Self::Failed => 3,
            Self::Terminated => 5,
            Self::Pending => 6,
            Self::Suspended => 7,
        }
    }

    /// Whether the instance has finished.
    pub fn is_terminal(self) -> bool {
        match self {
            Self::Completed | Self::Failed | Self::Terminated => true,
            Self::Pending | Self::Running | Self::Suspended => false,
        }
    }

    pub(crate) fn ending(self) -> Option<Ending> {
        match self {
            Self::Completed => Some(Ending::Completed),
            Self::Failed => Some(Ending::Failed),
            Self::Terminated => Some(Ending::Terminated),
            Self::Pending | Self::Running | Self::Suspended => None,
        }
    }

    /// Converts from the protocol's number; `None` for statuses that are never exposed.
    pub fn from_wire(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.wire() == number)
    }
}
