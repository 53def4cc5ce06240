//! The effects of an entry, and the durability that each requires before the `partition` crate
//! executes it.
//!
//! Losing an effect is harmless: `outstanding` re-derives unfinished effects from state.

use crate::id::{EntityId, InstanceId, LogId, PartitionId, Text};
use crate::partition::StatusName;
use crate::partition::command::{ActivityKey, Command};
use crate::time::Timestamp;

/// When an effect may be performed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// As soon as the cause is proposed, because the effect is not externally visible.
    Proposed,
    /// Once the cause is committed: a person or another system can see it.
    Committed,
}

/// An action to execute outside the state machine.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// An instance has a turn to hand to a worker: [`Durability::Proposed`]. Offered again after
    /// each turn that leaves something in the inbox.
    OfferTurn {
        /// The instance id.
        instance: InstanceId,
        /// Its orchestration's name, to find a worker.
        name: Text,
        /// Its version; empty where it has none.
        version: Text,
    },
    /// An activity to hand to a worker: [`Durability::Committed`], or [`Durability::Proposed`] where the
    /// hub is speculative.
    OfferActivity {
        /// Identifies the scheduled activity.
        activity: ActivityKey,
        /// Its name, to find a worker.
        name: Text,
        /// Its version, or its orchestration's where it has none: for matching only.
        version: Text,
        /// It is not to be delivered again. The leader proposes `MarkStuck` once no worker runs it.
        is_cancelled: bool,
    },
    /// An entity has operations to hand to a worker: [`Durability::Proposed`]. Offered again after
    /// each batch that leaves something in the mailbox.
    OfferBatch {
        /// The entity id.
        entity: EntityId,
    },
    /// Withdraws any offered turn of an instance that was ended externally: [`Durability::Proposed`].
    WithdrawTurn {
        /// The instance id.
        instance: InstanceId,
    },
    /// Cancels an entity's offered batch, whose operations were discarded.
    WithdrawBatch {
        /// The entity.
        entity: EntityId,
    },
    /// A turn's result was discarded, and the turn is to be retried after a backoff: [`Durability::Proposed`].
    HoldTurn {
        /// The instance id.
        instance: InstanceId,
        /// The reason, unless the instance was held already.
        first_reason: Option<String>,
    },
    /// Withdraws an activity whose execution has ended: [`Durability::Committed`], so that it follows the offer.
    WithdrawActivity {
        /// Identifies the scheduled activity.
        activity: ActivityKey,
    },
    /// The reply to the entry's proposer: [`Durability::Committed`]. At most one per entry, or per result in a batch.
    Reply(Reply),
    /// New messages for a partition are in the outbox: [`Durability::Committed`].
    Send {
        /// The receiver.
        to: PartitionId,
        /// The highest sequence number that this entry allocated. Later messages come from entries that may be
        /// uncommitted.
        upto: u64,
    },
    /// Acknowledges messages to their sender: [`Durability::Committed`].
    Acknowledge {
        /// The sender.
        to: PartitionId,
        /// All messages up to and including this sequence number.
        upto: u64,
    },
    /// Notifies waiters that an instance changed status or was removed, or that an entity answered a client's call:
    /// [`Durability::Committed`].
    InstanceChanged {
        /// The instance id.
        instance: InstanceId,
        /// The new status; `None` if it was removed, and for an entity.
        status: Option<StatusName>,
    },
    /// A timer is due then: [`Durability::Proposed`]. The leader proposes `FireTimers` at that time.
    WakeAt(Timestamp),
    /// A termination awaits a worker's confirmation: [`Durability::Proposed`]. The leader proposes `ForceTerminate`
    /// after a timeout.
    AwaitTermination {
        /// The instance id.
        instance: InstanceId,
        /// The execution to terminate.
        execution: String,
    },
    /// The feed has events or dead letters to deliver: [`Durability::Committed`].
    FeedGrew(Growth),
    /// The schedule of this name has changed, and this is its next tick: [`Durability::Committed`].
    ScheduleMoved(String, Option<Timestamp>),
    /// A start by an entity or schedule, neither of which awaits a reply, was dropped because the id is in use:
    /// [`Durability::Committed`].
    StartDropped(InstanceId),
    /// The next bounded step of a cascade, for the leader to propose: [`Durability::Proposed`].
    FollowUp(Box<Command>),
}

/// What was added to a feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// Lifecycle events.
    Events,
    /// Dead letters marked for redelivery.
    Letters,
}

impl Effect {
    /// Builds [`Self::FollowUp`]. The command is boxed because it is several times as large as any other effect.
    pub fn follow_up(command: Command) -> Self {
        Self::FollowUp(Box::new(command))
    }

    /// How durable the cause must be before this may be performed.
    pub fn durability(&self) -> Durability {
        match self {
            Self::OfferTurn { .. }
            | Self::OfferBatch { .. }
            | Self::WithdrawTurn { .. }
            | Self::WithdrawBatch { .. }
            | Self::HoldTurn { .. }
            | Self::WakeAt(_)
            | Self::AwaitTermination { .. }
            | Self::FollowUp(_) => Durability::Proposed,
            Self::OfferActivity { .. }
            | Self::WithdrawActivity { .. }
            | Self::Reply(_)
            | Self::Send { .. }
            | Self::Acknowledge { .. }
            | Self::InstanceChanged { .. }
            | Self::FeedGrew(_)
            | Self::StartDropped(_)
            | Self::ScheduleMoved(..) => Durability::Committed,
        }
    }
}

/// The reply to an entry's proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// This entry made the change.
    Done,
    /// Nothing had to change: the state already held, the instance had finished, or the result was a duplicate.
    Unchanged,
    /// An instance was created.
    Started {
        /// The instance id.
        instance: InstanceId,
        /// The entry that created it.
        by: LogId,
    },
    /// Instances removed by a purge.
    Purged {
        /// The number of instances removed.
        count: u32,
    },
    /// The command was refused, and nothing changed.
    Refused(Refusal),
}

/// Why a command was refused. It is the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// No such instance.
    InstanceNotFound,
    /// An instance of this id exists and may not be replaced.
    InstanceExists,
    /// The work item belongs to another epoch, turn or execution.
    StaleWorkItem,
    /// The instance's inbox is full ([`crate::limits::INBOX_EVENTS_MAX`]).
    InboxFull,
    /// The entry was decided under a superseded lease.
    EpochOver,
    /// The instance has not ended, and only an ended one can be restarted under its own id.
    NotEnded,
    /// The instance has not failed, and only a failed one can be rewound.
    NotFailed,
    /// The orchestration failed while it held entity locks, which have since been released, or while it awaited an
    /// entity call, which would run twice.
    UsedEntities,
    /// The history is larger than one entry may rewrite ([`crate::limits::REWIND_BYTES_MAX`]).
    HistoryTooLarge,
    /// The instance cannot be reset to that event. [`crate::partition::rewind_preview`] gives the cause.
    InvalidResetPoint,
    /// The entity's mailbox is full ([`crate::limits::MAILBOX_LENGTH_MAX`]).
    MailboxFull,
    /// The partition has reached [`crate::limits::SCHEDULES_MAX`].
    TooManySchedules,
    /// The schedule no longer has the expected generation.
    ScheduleChanged,
    /// The idempotency key was used for a request with another name or input.
    KeyReused,
    /// A key or queue head no longer has the version that the transaction read.
    Conflict,
    /// The transaction's fence is not that of the partition's active process.
    Fenced,
    /// The entry references a missing or incomplete payload, which must be uploaded again.
    PayloadMissing,
}

/// All effects of one entry, in order.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Effects(Vec<Effect>);

impl Effects {
    /// An empty list.
    pub fn none() -> Self {
        Self::default()
    }

    /// Appends an effect.
    pub fn push(&mut self, effect: Effect) {
        self.0.push(effect);
    }

    /// Iterates over the effects in order.
    pub fn iter(&self) -> impl Iterator<Item = &Effect> {
        self.0.iter()
    }
}

impl IntoIterator for Effects {
    type Item = Effect;
    type IntoIter = std::vec::IntoIter<Effect>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
