//! Inputs and outputs of a partition core, as plain data without channels or futures.
//!
//! The fields of [`Outputs`] document the ordering requirements.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::event::{Action, ActionKind};
use engine::id::{EntityId, Epoch, InstanceId, PartitionId, Text};
use engine::partition::StatusName;
use engine::partition::command::{ActivityKey, CompleteActivity, ReceiveMessages, StorePayload};
use engine::partition::effect::{Durability, Growth, Reply};
use engine::time::Timestamp;
use engine::{catalog, partition};

pub use super::query::{Query, QueryResult, ReplicationProgress};
use super::{core::Halt, log_writer::Demand, replica::MembersWanted};
use crate::dispatch::Owner;
use crate::dispatch::{Ended, Work};

/// Identifies a waiting caller. Only the core's driver interprets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A command for whichever machine the core runs.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// For a partition of a task hub.
    Partition(partition::command::Command),
    /// For the catalog.
    Catalog(catalog::Command),
}

impl Request {
    /// Whether its record may wait briefly to share a commit: either it leads to a turn, which
    /// commits anyway, or no caller awaits it.
    ///
    /// In a speculative hub this includes turns that schedule more activities.
    pub(super) fn may_ride(&self, activities: Durability) -> bool {
        use partition::command::Command;
        match self {
            Self::Partition(Command::CompleteOrchestrationTurn(turn)) => {
                let is_schedule = |action: &Action| matches!(action.kind, Some(ActionKind::ScheduleTask(_)));
                let only_schedules = !turn.actions.is_empty() && turn.actions.iter().all(is_schedule);
                activities == Durability::Proposed && only_schedules
            }
            Self::Partition(command) => matches!(
                command,
                Command::CompleteActivity(_)
                    | Command::CompleteActivities(_)
                    | Command::ReceiveMessages(_)
                    | Command::AcknowledgeMessages(_)
            ),
            Self::Catalog(_) => false,
        }
    }

    /// The work items that this completes, in reply order.
    pub(super) fn answers(&self) -> Vec<Work> {
        use partition::command::Command;
        let activity = |outcome: &CompleteActivity| Work::Activity { key: outcome.activity.clone() };
        let work = match self {
            Self::Partition(Command::CompleteOrchestrationTurn(turn)) => {
                InstanceId::parse(&turn.instance).ok().map(|instance| Work::Turn { instance })
            }
            Self::Partition(Command::CompleteActivity(outcome)) => Some(activity(outcome)),
            Self::Partition(Command::CompleteActivities(command)) => {
                return command.outcomes.iter().map(activity).collect();
            }
            Self::Partition(Command::CompleteTurns(command)) => {
                // The ids come from signed tokens, so all of them parse.
                let instances = command.turns.iter().map_while(|turn| InstanceId::parse(&turn.instance).ok());
                return instances.map(|instance| Work::Turn { instance }).collect();
            }
            Self::Partition(Command::CompleteEntityBatch(batch)) => {
                EntityId::parse(&batch.entity).ok().map(|entity| Work::Batch { entity })
            }
            Self::Partition(_) | Self::Catalog(_) => None,
        };
        work.into_iter().collect()
    }

    /// Counts this request for the WAL's commit policy.
    pub(super) fn add_to(&self, demand: &mut Demand, now: Timestamp) {
        use partition::command::Command;
        match self {
            Self::Partition(Command::CompleteOrchestrationTurn(turn)) => {
                demand.add_turn(now.since(turn.started_at.into()));
            }
            Self::Partition(Command::CompleteActivity(_)) => demand.add_activity(),
            Self::Partition(_) | Self::Catalog(_) if self.may_ride(Durability::Committed) => {}
            Self::Partition(_) | Self::Catalog(_) => demand.press(),
        }
    }

    /// The lease that this raises a partition to.
    pub(super) fn raises(&self) -> Option<Owner> {
        match self {
            Self::Partition(partition::command::Command::RaiseEpoch(raise)) => Some(raise.into()),
            Self::Partition(_) | Self::Catalog(_) => None,
        }
    }

    /// For an acknowledgement: its sender, the sender's lineage, and the highest sequence number covered.
    pub(super) fn acknowledges(&self) -> Option<(PartitionId, u64, u64)> {
        match self {
            Self::Partition(partition::command::Command::AcknowledgeMessages(acknowledged)) => {
                Some((PartitionId(acknowledged.from), acknowledged.from_lineage, acknowledged.upto))
            }
            Self::Partition(_) | Self::Catalog(_) => None,
        }
    }
}

/// Why a request or query has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// Nothing was changed: this replica is not an active leader, or waits for a voter. Reported to
    /// a caller only if every replica tried returned it.
    #[error("the partition has no active leader; nothing was changed")]
    NotLeading,
    /// Nothing was changed: this node cannot reach a quorum of seed nodes.
    #[error("this node stopped serving: it cannot reach a quorum of seed nodes; nothing was changed")]
    NotServing,
    /// Nothing was changed: too many requests are pending.
    #[error("too many pending requests; nothing was changed")]
    Overloaded,
    /// Nothing was changed: the partition has halted and needs an operator.
    #[error("the partition has halted: {0}; nothing was changed")]
    Halted(String),
    /// Nothing was changed: the disk has no space for another entry.
    #[error("the disk is full; nothing was changed")]
    DiskFull,
    /// Nothing was changed: the request is larger than a log entry may be.
    #[error(
        "the request has {bytes} bytes, exceeding the log entry limit of {bytes_max}; nothing was changed"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// Nothing was changed: no worker could receive the input, event or signal, so its target would be stuck.
    #[error(
        "with the target's history or state, the request needs a work item of {bytes} bytes, but workers accept \
         {bytes_max}; send less data, or raise the workers' gRPC receive limit and `outlast hub limit HUB \
         --max-work-item`; nothing was changed"
    )]
    Undeliverable { bytes: usize, bytes_max: usize },
    /// The outcome is unknown: the wait timed out, leadership ended, or the disk filled up.
    #[error(
        "outcome unknown after a timeout, leader change or full disk; the request may or may not have been \
         applied"
    )]
    Unknown,
    /// Nothing was changed: the partition accepts no writes until its hub is thawed.
    #[error("the task hub is frozen; nothing was changed")]
    Frozen,
}

impl Unavailable {
    /// The error for a reply of the wrong kind, which is a bug in the replica.
    pub fn unexpected_reply() -> Self {
        debug_assert!(false, "the reply does not match the request");
        Self::Halted("the reply does not match the request".to_owned())
    }

    /// Strips "nothing was changed" from an error text, for a step that followed earlier ones.
    pub fn cause_in(message: &str) -> &str {
        message.trim_end_matches("; nothing was changed")
    }
}

/// The reply to a command's caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// A partition's reply.
    Partition(Reply),
    /// The catalog's reply.
    Catalog(Box<catalog::Reply>),
}

impl Outcome {
    /// The reply to a [`Request::Partition`].
    #[inline]
    pub fn into_partition(self) -> Result<Reply, Unavailable> {
        if let Self::Partition(reply) = self { Ok(reply) } else { Err(Unavailable::unexpected_reply()) }
    }

    /// The reply to a [`Request::Catalog`].
    pub fn into_catalog(self) -> Result<catalog::Reply, Unavailable> {
        if let Self::Catalog(reply) = self { Ok(*reply) } else { Err(Unavailable::unexpected_reply()) }
    }
}

/// The final result of a request or query.
#[derive(Debug)]
pub enum Settled {
    /// The outcome of a [`Request`], committed.
    Reply(Result<Outcome, Unavailable>),
    /// The outcome of a [`Query`].
    Answer(Result<QueryResult, Unavailable>),
}

/// Everything that can reach a partition core.
#[derive(Debug)]
pub enum Event {
    /// A command, with a ticket if a caller awaits the reply.
    Command {
        /// The command to propose.
        request: Box<Request>,
        /// Identifies the waiting caller.
        ticket: Option<Ticket>,
        /// The sender has already found that the command [joins](crate::batching::is_batchable) others.
        is_known_batchable: bool,
    },
    /// A read.
    Query {
        /// The query to evaluate.
        query: Query,
        /// Identifies the waiting caller.
        ticket: Ticket,
    },
    /// A Raft message from another replica of this group.
    Received {
        /// The sending replica.
        from: u64,
        /// A message of `replication::wire`.
        bytes: Bytes,
    },
    /// A Raft tick, with the monotonic time. [`super::core::Partition::pace`] sets the rate.
    Ticked(Duration),
    /// A node that may have led the group connected or disconnected.
    PeerChanged,
    /// The records of this output, and of all before it, are durable.
    Persisted {
        /// [`LogOutput::number`].
        number: u64,
    },
    /// The tables hold everything up to and including this index durably.
    Stored {
        /// The index.
        upto: u64,
    },
    /// The desired membership. The leader converges on it, one step per tick.
    DesiredMembers(MembersWanted),
    /// The hub's owner, as last known to this node.
    OwnedBy(Owner),
    /// Transfers leadership, if this replica is the leader.
    HandOver {
        /// Candidates. The target is the first voter among them that is nearly caught up. It should be reachable,
        /// because nothing is proposed during the transfer.
        to: Vec<u64>,
    },
    /// Pauses a leader until another replica leads, for at most [`super::replica::LEADER_PAUSE_TICKS`]. It sends no heartbeats
    /// and aborts no leadership transfer, so that on a slow link either the target catches up or the others hold an
    /// election.
    PauseLeader,
    /// A complete snapshot is staged beside this replica's table file. Must not be sent while
    /// [`super::core::Partition::is_replaced`].
    SnapshotStaged {
        /// The staged file, which records the snapshot's position.
        tables: Arc<storage::Tables>,
        /// The membership at that position.
        members: replication::Membership,
    },
    /// The requested wake-up time has come.
    Woke,
    /// The clock was corrected, possibly backwards.
    TimeSet,
    /// The disk has become full, or has space again.
    DiskFull(bool),
    /// The node has stalled or resumed (`node::cluster::watchdog`).
    Stalled(bool),
    /// The matcher dropped offers and has capacity again: offer everything outstanding.
    Refill,
    /// A checkpoint failed for lack of disk space, and will be retried.
    StoreDeferred,
    /// The WAL or the tables have failed permanently.
    Failed {
        /// The error.
        why: String,
    },
    /// A reader found this replica's rows corrupt.
    Damaged {
        /// A description of the corruption.
        why: String,
    },
}

impl Event {
    /// Whether other events may overtake this one, as with commands and a leader's entries. Votes, heartbeats and a new
    /// owner's fence are never delayed.
    pub(super) fn can_wait(&self) -> bool {
        match self {
            Self::Command { request, .. } => request.raises().is_none(),
            Self::Received { bytes, .. } => !replication::may_overtake(bytes),
            _ => false,
        }
    }

    /// Builds [`Self::Command`]. The request is boxed because it is twice as large as any other event.
    pub fn asked(request: Request, ticket: Option<Ticket>) -> Self {
        Self::Command { request: Box::new(request), ticket, is_known_batchable: false }
    }
}

/// Records for the WAL.
#[derive(Debug)]
pub struct LogOutput {
    /// Returned in [`Event::Persisted`].
    pub number: u64,
    /// The records to append.
    pub records: Vec<storage::Record>,
    /// Whether to start a commit now, rather than wait for the next one.
    pub urgent: bool,
    /// The sync level that the records need.
    pub proof: replication::SyncLevel,
}

/// A transaction for the tables.
#[derive(Debug)]
pub struct StoreOutput {
    /// Rows and the applied position.
    pub batch: storage::tables::Batch,
    /// Returned in [`Event::Stored`].
    pub upto: u64,
}

/// A released effect. The driver performs effects in order.
#[derive(Debug, Clone, PartialEq)]
pub enum ReleasedEffect {
    /// Offer an orchestrator turn to workers.
    OfferTurn {
        /// The instance.
        instance: InstanceId,
        /// Its name.
        name: Text,
        /// Its version, or empty.
        version: Text,
    },
    /// Offer an activity to workers.
    OfferActivity {
        /// Identifies the scheduled activity.
        activity: ActivityKey,
        /// Its name.
        name: Text,
        /// Its version, or empty.
        version: Text,
        /// It is to fail once no worker runs it.
        is_cancelled: bool,
    },
    /// Offer an entity's batch to workers.
    OfferBatch(EntityId),
    /// An entity batch's completion was applied.
    BatchEnded(EntityId, Ended),
    /// A turn's completion was applied.
    TurnEnded(InstanceId, Ended),
    /// Logs why an instance is now held.
    InstanceHeld(InstanceId, String),
    /// An activity's completion was applied.
    ActivityEnded(ActivityKey, Ended),
    /// Send part of a large payload to a partition of the same hub, ahead of the messages that reference it.
    Provide {
        /// The receiver.
        to: PartitionId,
        /// The part.
        part: StorePayload,
    },
    /// Send messages to a partition of the same hub.
    Deliver {
        /// The receiver.
        to: PartitionId,
        /// The page of messages to deliver.
        messages: ReceiveMessages,
    },
    /// Acknowledge durably received messages to a partition of the same hub.
    Acknowledge {
        /// The sender.
        to: PartitionId,
        /// The highest acknowledged sequence number.
        upto: u64,
    },
    /// Wake an instance's waiters with its current status, or `None` if it was removed.
    InstanceChanged(InstanceId, Option<StatusName>),
    /// The leader has ended this instance, since no worker confirmed its termination in time.
    TerminationForced(String),
    /// A start by an entity or schedule was dropped, because this id is in use.
    StartDropped(InstanceId),
    /// The schedule of this name has changed, and this is its next tick.
    ScheduleMoved(String, Option<Timestamp>),
    /// The feed has something new to deliver.
    FeedGrew(Growth),
    /// Timers are being fired.
    TimersFired {
        /// How late the earliest of them is.
        late: Duration,
    },
    /// Leadership began: offers will come.
    Leading(Epoch),
    /// The log records a new owner, which invalidates the turns and batches dispatched earlier.
    OwnedBy(Owner),
    /// Leadership ended: forget every offer of this partition.
    LeadingEnded,
}

/// The outputs of one or more steps, in the order in which they must be handled.
#[derive(Debug, Default)]
pub struct Outputs {
    /// For the WAL, in order.
    pub log: Vec<LogOutput>,
    /// Deferred records have reached their deadline: start a commit.
    pub flush: bool,
    /// Raft messages, to be sent immediately.
    pub messages: Vec<(u64, Bytes)>,
    /// Effects to perform, in order.
    pub perform: Vec<ReleasedEffect>,
    /// Replies and query results, by ticket.
    pub settled: Vec<(Ticket, Settled)>,
    /// Replicas that the log cannot catch up, which need a snapshot of the current tables. Repeated on each tick until
    /// it has arrived.
    pub behind: Vec<u64>,
    /// The last index of the snapshot from [`Event::SnapshotStaged`], which must replace this replica's table file before
    /// anything else is written.
    pub replaced: Option<u64>,
    /// A checkpoint. The next one follows only after [`Event::Stored`].
    pub store: Option<StoreOutput>,
    /// When to send [`Event::Woke`] at the latest, by the same clock as `now`.
    pub wake_at: Option<Timestamp>,
    /// Set once, when the partition halts.
    pub halted: Option<Halt>,
}
