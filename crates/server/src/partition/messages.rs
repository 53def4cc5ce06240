//! Inputs and outputs of a partition core, as plain data without channels or futures.
//!
//! The fields of [`Outputs`] document the ordering requirements.

pub use super::reads::queries::{Query, QueryResult, ReplicationProgress};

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

use super::{core::Halt, log_writer::Demand, replica::MembersWanted};
use crate::dispatch::Owner;
use crate::dispatch::{Ended, Work};

/// Whom to answer; the shell that feeds the core knows what it stands for.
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
                let goes_on = |action: &Action| matches!(action.kind, Some(ActionKind::ScheduleTask(_)));
                let asks = !turn.actions.is_empty() && turn.actions.iter().all(goes_on);
                activities == Durability::Proposed && asks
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

    /// Which work items this answers, in the order of the replies.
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

    /// The partition whose acknowledgement this is, its lineage, and how far it goes.
    pub(super) fn acknowledges(&self) -> Option<(PartitionId, u64, u64)> {
        match self {
            Self::Partition(partition::command::Command::AcknowledgeMessages(acknowledged)) => {
                Some((PartitionId(acknowledged.from), acknowledged.from_lineage, acknowledged.upto))
            }
            Self::Partition(_) | Self::Catalog(_) => None,
        }
    }
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// Nothing was changed: this replica is not an active leader, or waits for a voter. Reported to
    /// a caller only if every replica tried returned it.
    #[error("the partition has no active leader; nothing was changed")]
    NotLeading,
    /// Nothing was changed: this node cannot reach a quorum of seed nodes.
    #[error("this node stopped serving: it cannot reach a quorum of seed nodes; nothing was changed")]
    NotServing,
    /// Nothing was changed: too much is waiting already.
    #[error("too many pending requests; nothing was changed")]
    Overloaded,
    /// Nothing was changed: the partition has stopped for a reason that a person must look at.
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
        /// What fits.
        bytes_max: usize,
    },
    /// Nothing was changed: no worker could receive the event or signal, so its target would be stuck.
    #[error(
        "with the target's history or state, the request needs a work item of {bytes} bytes, but workers accept \
         {bytes_max}; send less data, or raise the workers' gRPC receive limit and `outlast hub limit HUB \
         --max-work-item`; nothing was changed"
    )]
    Undeliverable { bytes: usize, bytes_max: usize },
    /// It may have happened or not: the wait was over, leadership ended, or the disk filled up.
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
    /// The text of one without its promise that nothing was changed: for a step that followed others.
    pub fn cause_in(told: &str) -> &str {
        told.trim_end_matches("; nothing was changed")
    }
}

/// The reply to a command's caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// By a partition.
    Partition(Reply),
    /// By the catalog.
    Catalog(Box<catalog::Reply>),
}

/// What a held request or read ends with.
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
    Asked {
        /// The command to propose.
        request: Box<Request>,
        /// Identifies the waiting caller.
        ticket: Option<Ticket>,
    },
    /// A read.
    Questioned {
        /// The query to evaluate.
        question: Query,
        /// Identifies the waiting caller.
        ticket: Ticket,
    },
    /// Another replica of this group says something.
    Received {
        /// The replica.
        from: u64,
        /// A message of `replication::wire`.
        bytes: Bytes,
    },
    /// One tick of the group's clock, at this time of the process, which never jumps. They come as often as
    /// [`super::core::Partition::pace`] says.
    Ticked(Duration),
    /// A node came or went, and may have led the group.
    Stirred,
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
    /// Who should take part in the group; the leader sees to it, a step with each tick.
    Wanted(MembersWanted),
    /// The hub's owner, as last known to this node.
    OwnedBy(Owner),
    /// Hand leadership over, if this replica has it.
    HandOver {
        /// To the first of these that votes and has most of the log. It should be up: meanwhile nothing is
        /// proposed.
        to: Vec<u64>,
    },
    /// A leader is to keep still until another leads, for [`super::replica::ASIDE_TICKS`] at most. It sends no heartbeats
    /// and gives up no hand-over meanwhile: over slow links its heir gets all that it lacks, or the others elect.
    StepAside,
    /// Another replica's rows are here, whole, in a file beside this replica's. Not to come while
    /// [`super::core::Partition::is_replaced`].
    Brought {
        /// The file; its position is that of the rows.
        tables: Arc<storage::Tables>,
        /// Who took part in the group as of that position.
        members: replication::Membership,
    },
    /// Nothing happened, but the time the core asked for has come.
    Woke,
    /// It is another time than was thought, maybe an earlier one.
    TimeSet,
    /// The disk has become full, or has space again.
    DiskFull(bool),
    /// The node has stalled, or goes on again (`node::cluster::watchdog`).
    Stalled(bool),
    /// The matcher dropped offers and has capacity again: offer everything outstanding.
    Refill,
    /// A checkpoint failed for lack of disk space, and will be retried.
    StoreDeferred,
    /// The WAL or the tables have failed permanently.
    Failed {
        /// What happened.
        why: String,
    },
    /// A reader found this replica's rows corrupt.
    Damaged {
        /// What was found.
        why: String,
    },
}

impl Event {
    /// Whether it brings work that others may pass: commands and a leader's entries. Votes, heartbeats and the fence
    /// of a new owner wait for nothing.
    pub(super) fn can_wait(&self) -> bool {
        match self {
            Self::Asked { request, .. } => request.raises().is_none(),
            Self::Received { bytes, .. } => !replication::may_overtake(bytes),
            _ => false,
        }
    }

    /// [`Self::Asked`], whose request is in a box: it is twice as large as any other event.
    pub fn asked(request: Request, ticket: Option<Ticket>) -> Self {
        Self::Asked { request: Box::new(request), ticket }
    }
}

/// Records for the WAL.
#[derive(Debug)]
pub struct LogOutput {
    /// To give back in [`Event::Persisted`].
    pub number: u64,
    /// What to write.
    pub records: Vec<storage::Record>,
    /// Whether to start a commit now, rather than wait for the next one.
    pub urgent: bool,
    /// What makes it durable.
    pub proof: replication::SyncLevel,
}

/// A transaction for the tables.
#[derive(Debug)]
pub struct StoreOutput {
    /// Rows and the applied position.
    pub batch: storage::tables::Batch,
    /// To give back in [`Event::Stored`].
    pub upto: u64,
}

/// An effect whose time has come, for the shell to perform in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Perform {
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
    },
    /// Offer an entity's batch to workers.
    OfferBatch(EntityId),
    /// An entity batch's completion was applied.
    BatchEnded(EntityId, Ended),
    /// A turn's completion was applied.
    TurnEnded(InstanceId, Ended),
    /// An activity's completion was applied.
    ActivityEnded(ActivityKey, Ended),
    /// Give a partition of the same hub a part of a large payload that messages will name.
    Provide {
        /// The receiver.
        to: PartitionId,
        /// The part.
        part: StorePayload,
    },
    /// Hand messages to a partition of the same hub.
    Deliver {
        /// The receiver.
        to: PartitionId,
        /// The page of messages to deliver.
        messages: ReceiveMessages,
    },
    /// Tell a partition of the same hub what has arrived durably.
    Acknowledge {
        /// The sender.
        to: PartitionId,
        /// Up to and including.
        upto: u64,
    },
    /// Wake those who wait on an instance; its status now, or `None` where it was removed.
    InstanceChanged(InstanceId, Option<StatusName>),
    /// The leader has ended this instance, since no worker confirmed its termination in time.
    TerminationForced(String),
    /// An entity or a schedule has started nothing, since this id is in use.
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
    /// The log says who owns the partition from here on: turns and batches that were handed out before
    /// do not count any more.
    OwnedBy(Owner),
    /// Leadership ended: forget every offer of this partition.
    LeadingEnded,
}

/// Everything one or more steps produced, in the order it must be dealt with.
#[derive(Debug, Default)]
pub struct Outputs {
    /// For the WAL, in order.
    pub log: Vec<LogOutput>,
    /// Records that were to ride along have waited long enough: start a commit.
    pub flush: bool,
    /// To other replicas, at once.
    pub messages: Vec<(u64, Bytes)>,
    /// Effects to perform, in order.
    pub perform: Vec<Perform>,
    /// Replies and query results, by ticket.
    pub settled: Vec<(Ticket, Settled)>,
    /// Replicas that entries cannot bring up to date: each needs the rows as they are in the tables now.
    /// Said again with each tick until they have come.
    pub behind: Vec<u64>,
    /// The file of [`Event::Brought`] has to take the place of this replica's, before anything else
    /// is written. The index of the last entry in it.
    pub replaced: Option<u64>,
    /// For the tables; the next comes only after [`Event::Stored`].
    pub store: Option<StoreOutput>,
    /// When to send [`Event::Woke`] at the latest, by the same clock as `now`.
    pub wake_at: Option<Timestamp>,
    /// Set once, when the partition halts.
    pub halted: Option<Halt>,
}
