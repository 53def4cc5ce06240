//! Partition commands, grouped by origin.
//!
//! The origin determines deduplication: clients by request id, workers by token, peers by sequence
//! number, the leader by epoch.
//!
//! These types are also the log format (version 1): field numbers are never reused. `ingress`
//! validates a command when it builds it. `apply` assumes that it is well formed, and returns a
//! refusal if the state does not allow it.

pub use crate::partition::apply::cancel_activity::{CANCELLATION_SINCE, CancelActivity};
pub use crate::partition::apply::carried_events::CarriedEvents;
pub(crate) use crate::partition::redelivery::Unread;
pub use crate::partition::redelivery::{BufferedEvent, ForwardEvents, Redelivery};
pub use crate::partition::rerun::{ChildRewind, RESET_SINCE, ResetPoint, Restart, Rewind, RewindChild};

use std::collections::BTreeMap;

use crate::event::{Action, CodeVersion, FailureDetails, OrchestrationTraceContext, TraceContext};
use crate::id::Text;
use crate::partition::collections::Transact;
pub use crate::partition::entities::command::*;
use crate::partition::feed::command::{
    AcknowledgeFeed, AppendLeaseEvents, ConfigureFeed, ReportBackup, ResendEvents,
};
use crate::partition::import::ImportInstance;
use crate::partition::maintenance::Maintain;
pub use crate::partition::message::*;
pub use crate::partition::payloads::StorePayload;
pub use crate::partition::quirks::{QUIRKS_SINCE, WorkerQuirks};
pub use crate::partition::recheck::Recheck;
pub use crate::partition::replay_check::{HOLDING_SINCE, ReplayCheck};
pub use crate::partition::request::RequestId;
use crate::partition::schedules::command::{ChangeSchedule, FireSchedule, PutSchedule};
pub use crate::partition::singletons::HoldSingleton;
use crate::partition::transfer::Install;
use crate::time::StoredTimestamp;

/// An entry in a partition's log. Its [`crate::id::LogId`] is assigned by the log and is not a field.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// When the leader proposed it: `max(previous at, leader's clock)`.
    #[prost(message, required, tag = "1")]
    pub at: StoredTimestamp,
    /// The cluster version at proposal time, whose rules always apply to this entry; 0 for versions before 4.
    #[prost(uint32, tag = "2")]
    pub cluster_version: u32,
    /// The command to apply.
    #[prost(
        oneof = "Command",
        tags = "10, 11, 12, 13, 14, 15, 18, 19, 20, 21, 22, 23, 25, 26, 27, 28, 29, 30, 31, 32, 33, 50, 51, 70, 71, 72, 73, 74, 80, 81, 82, 83, 85, 86, 90, 95, 96, 160, 220, 240, 260, 261, 97, 266"
    )]
    pub command: Option<Command>,
}

/// Everything that changes a partition. 10–29 clients, 30–49 workers, 50–69 peers, 70–89 the leader.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Command {
    /// Client: create an instance.
    #[prost(message, tag = "10")]
    StartOrchestration(StartOrchestration),
    /// Client: deliver an external event.
    #[prost(message, tag = "11")]
    RaiseEvent(RaiseEvent),
    /// Client: suspend an instance.
    #[prost(message, tag = "12")]
    Suspend(Suspend),
    /// Client: resume a suspended or stuck instance.
    #[prost(message, tag = "13")]
    Resume(Resume),
    /// Client: end an instance.
    #[prost(message, tag = "14")]
    Terminate(Terminate),
    /// Client: cancel an open activity. From cluster version 7 on.
    #[prost(message, tag = "266")]
    CancelActivity(CancelActivity),
    /// Client: remove a finished instance.
    #[prost(message, tag = "15")]
    Purge(Purge),
    /// Client: restart a finished instance.
    #[prost(message, tag = "18")]
    Restart(Restart),
    /// Client: let a failed instance try its failed steps again, or reset an instance to a step.
    #[prost(message, tag = "19")]
    Rewind(Rewind),
    /// Client: redeliver dead letters.
    #[prost(message, tag = "22")]
    ResendEvents(ResendEvents),
    /// Client: put an operation into an entity's mailbox.
    #[prost(message, tag = "20")]
    SignalEntity(SignalEntity),
    /// Client: remove an entity's state.
    #[prost(message, tag = "21")]
    DeleteEntity(DeleteEntity),
    /// Client: release a lock whose holder ended without unlocking.
    #[prost(message, tag = "25")]
    ReleaseLock(ReleaseLock),
    /// Client: resume a stuck entity.
    #[prost(message, tag = "23")]
    ResumeEntity(ResumeEntity),
    /// Client: stop an entity that signals itself. From cluster version 6 on.
    #[prost(message, tag = "260")]
    StopEntity(StopEntity),
    /// Client: create or change a schedule.
    #[prost(message, tag = "26")]
    PutSchedule(PutSchedule),
    /// Client: pause, resume, trigger or delete a schedule.
    #[prost(message, tag = "27")]
    ChangeSchedule(ChangeSchedule),
    /// Client: upload part of a large payload, ahead of the command that references it.
    #[prost(message, tag = "28")]
    StorePayload(StorePayload),
    /// Client: acquire, extend or release a singleton.
    #[prost(message, tag = "29")]
    HoldSingleton(HoldSingleton),
    /// Client: change dictionaries and queues atomically. From cluster version 5 on.
    #[prost(message, tag = "160")]
    Transact(Transact),
    /// Worker: an orchestrator turn's result.
    #[prost(message, tag = "30")]
    CompleteOrchestrationTurn(CompleteOrchestrationTurn),
    /// Worker: an activity's outcome.
    #[prost(message, tag = "31")]
    CompleteActivity(CompleteActivity),
    /// Worker: an entity batch's result.
    #[prost(message, tag = "32")]
    CompleteEntityBatch(CompleteEntityBatch),
    /// Worker: results of several activities that arrived together.
    #[prost(message, tag = "33")]
    CompleteActivities(CompleteActivities),
    /// Worker: results of several turns that arrived together. From cluster version 5 on.
    #[prost(message, tag = "240")]
    CompleteTurns(CompleteTurns),
    /// Peer: messages of another partition (or of this one to itself).
    #[prost(message, tag = "50")]
    ReceiveMessages(ReceiveMessages),
    /// Peer: a durable acknowledgement of this partition's messages.
    #[prost(message, tag = "51")]
    AcknowledgeMessages(AcknowledgeMessages),
    /// Leader: first entry of a new leadership or lease epoch.
    #[prost(message, tag = "70")]
    RaiseEpoch(RaiseEpoch),
    /// Leader: fire the timers that are due at the entry's `at`.
    #[prost(message, tag = "71")]
    FireTimers(FireTimers),
    /// Leader: the next page of a bounded clean-up.
    #[prost(message, tag = "72")]
    Sweep(Sweep),
    /// Leader: the next page of the index backfill. From cluster version 6 on.
    #[prost(message, tag = "261")]
    BackfillIndex(BackfillIndex),
    /// Leader: replay a page of the instances whose last turn did nothing. From cluster version 7 on.
    #[prost(message, tag = "220")]
    Recheck(Recheck),
    /// Leader: a work item that no worker can finish.
    #[prost(message, tag = "73")]
    MarkStuck(MarkStuck),
    /// Leader: end an instance whose worker did not confirm a termination.
    #[prost(message, tag = "74")]
    ForceTerminate(ForceTerminate),
    /// Leader: set the feed's retention and subscriptions.
    #[prost(message, tag = "80")]
    ConfigureFeed(ConfigureFeed),
    /// Leader: record a subscription's delivery progress.
    #[prost(message, tag = "81")]
    AcknowledgeFeed(AcknowledgeFeed),
    /// Leader: a schedule's tick is due.
    #[prost(message, tag = "82")]
    FireSchedule(FireSchedule),
    /// Leader: append lease events to the feed.
    #[prost(message, tag = "83")]
    AppendLeaseEvents(AppendLeaseEvents),
    /// Leader: an entity batch that no worker can finish.
    #[prost(message, tag = "85")]
    MarkEntityStuck(MarkEntityStuck),
    /// Leader: the next page of cancelled lock requests.
    #[prost(message, tag = "86")]
    AdvanceEntity(AdvanceEntity),
    /// Operator or leader: freezes, archive progress and lineage. From cluster version 5 on.
    #[prost(message, tag = "90")]
    Maintain(Maintain),
    /// Operator: restore one instance or entity. From cluster version 5 on.
    #[prost(message, tag = "95")]
    ImportInstance(ImportInstance),
    /// Operator: fill a partition of an incoming hub. From cluster version 7 on.
    #[prost(message, tag = "97")]
    Install(Install),
    /// Leader: the state of the hub's backup, for the feed. From cluster version 5 on.
    #[prost(message, tag = "96")]
    ReportBackup(ReportBackup),
}

/// Creates an instance. Tags 1 and 2 of every client command are the instance and the request id.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StartOrchestration {
    /// The instance id, already validated.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// 32 hex digits, minted at ingress.
    #[prost(string, tag = "3")]
    pub execution: String,
    /// The orchestration's name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The requested version.
    #[prost(string, optional, tag = "5")]
    pub version: Option<String>,
    /// JSON text. An absent value differs from an empty one.
    #[prost(string, optional, tag = "6")]
    pub input: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "7")]
    pub tags: BTreeMap<String, String>,
    /// The instance stays pending until this time, if it is later than the entry's `at`.
    #[prost(message, optional, tag = "8")]
    pub scheduled_start: Option<StoredTimestamp>,
    /// How to treat an existing instance with this id.
    #[prost(message, optional, tag = "9")]
    pub reuse: Option<ReusePolicy>,
    /// W3C trace context, passed through.
    #[prost(message, optional, tag = "10")]
    pub trace: Option<TraceContext>,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// Statuses in which an existing instance may be replaced by a new one of the same id.
/// Absent policy: never. Numbers are the wire's `OrchestrationStatus`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReusePolicy {
    /// Wire numbers of the statuses; empty: never replace.
    #[prost(int32, repeated, tag = "1")]
    pub replaceable: Vec<i32>,
}

/// Delivers an external event: buffered until awaited, kept over continue-as-new.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RaiseEvent {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The event's name, as sent. Workers compare it case-insensitively.
    #[prost(string, tag = "3")]
    pub name: String,
    /// JSON text.
    #[prost(string, optional, tag = "4")]
    pub input: Option<String>,
    /// Applied first, and ignored if the id is in use. It has this instance and no request id. From cluster version 7 on.
    #[prost(message, optional, boxed, tag = "5")]
    pub or_start: Option<Box<StartOrchestration>>,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// Suspends an instance. A turn in flight completes, but no further turn is dispatched.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Suspend {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// A reason, for display.
    #[prost(string, optional, tag = "3")]
    pub reason: Option<String>,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// Resumes a suspended or stuck instance.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Resume {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// A reason, for display.
    #[prost(string, optional, tag = "3")]
    pub reason: Option<String>,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// Asks an instance to end; its worker confirms, or the leader forces it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Terminate {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// JSON text that becomes the instance's output.
    #[prost(string, optional, tag = "3")]
    pub output: Option<String>,
    /// Also applies to sub-orchestrations.
    #[prost(bool, tag = "4")]
    pub recursive: bool,
    /// See [`crate::partition::callers`].
    #[prost(string, tag = "15")]
    pub caller: String,
}

/// Removes a finished instance: history, values, index entries. A running one is left alone.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Purge {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// See [`StartOrchestration::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// Also applies to sub-orchestrations.
    #[prost(bool, tag = "3")]
    pub recursive: bool,
    /// The filter that selected the instance, which may have run and ended again since. From cluster version 3 on.
    #[prost(message, optional, tag = "4")]
    pub only: Option<PurgeFilter>,
    /// The caller. Unless it is empty, entries from cluster version 5 on record it ([`crate::partition::purges`]).
    #[prost(string, tag = "5")]
    pub caller: String,
}

/// Conditions that an instance must still meet to be purged. Empty or absent fields match everything.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PurgeFilter {
    /// Wire numbers of the statuses.
    #[prost(int32, repeated, tag = "1")]
    pub statuses: Vec<i32>,
    /// Inclusive lower bound of the creation time.
    #[prost(message, optional, tag = "2")]
    pub created_from: Option<StoredTimestamp>,
    /// Exclusive upper bound of the creation time.
    #[prost(message, optional, tag = "3")]
    pub created_to: Option<StoredTimestamp>,
    /// Minimum time between the instance's end and the entry.
    #[prost(uint64, tag = "4")]
    pub ended_for_seconds: u64,
}

/// The epoch in which a work item was dispatched. A turn result is accepted only on an exact match.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TokenEpoch {
    /// [`crate::id::Epoch::lineage`].
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// [`crate::id::Epoch::lease`].
    #[prost(uint64, tag = "2")]
    pub lease: u64,
    /// [`crate::id::Epoch::term`].
    #[prost(uint64, tag = "3")]
    pub term: u64,
}

/// A worker's result for an orchestrator turn. `epoch`, `turn`, `started_at` and `delivered` come from the signed
/// token, so the log need not record the dispatch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteOrchestrationTurn {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The execution the turn belongs to.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// The epoch in which the turn was dispatched.
    #[prost(message, required, tag = "3")]
    pub epoch: TokenEpoch,
    /// The turn's number in the execution, from 1.
    #[prost(uint64, tag = "4")]
    pub turn: u64,
    /// The timestamp of the turn's `OrchestratorStarted`: recorded in history exactly as sent.
    #[prost(message, required, tag = "5")]
    pub started_at: StoredTimestamp,
    /// How many inbox events the turn was given, `OrchestratorStarted` not counted.
    #[prost(uint32, tag = "6")]
    pub delivered: u32,
    /// How many new events the worker consumed, `OrchestratorStarted` included; all if absent.
    #[prost(int32, optional, tag = "7")]
    pub events_processed: Option<i32>,
    /// The orchestration's actions, in order.
    #[prost(message, repeated, tag = "8")]
    pub actions: Vec<Action>,
    /// Absent: the code has none. Before cluster version 7, it was left as it was.
    #[prost(string, optional, tag = "9")]
    pub custom_status: Option<String>,
    /// Passed to the worker with the next turn.
    #[prost(message, optional, tag = "10")]
    pub trace: Option<OrchestrationTraceContext>,
    /// The [`LockRoute`] on which its lock requests begin. Set by the leader, from cluster version 4 on.
    #[prost(enumeration = "LockRoute", tag = "11")]
    pub lock_way: i32,
    /// Its sub-orchestrations may replace any finished instance with their id. From cluster version 5.
    #[prost(bool, tag = "200")]
    pub replaces_finished: bool,
    /// Recorded in the turn's `OrchestratorStarted`. From cluster version 5.
    #[prost(message, optional, boxed, tag = "201")]
    pub version: Option<Box<CodeVersion>>,
    /// From cluster version 6.
    #[prost(message, optional, boxed, tag = "202")]
    pub check: Option<Box<ReplayCheck>>,
    /// From cluster version 7.
    #[prost(message, optional, tag = "220")]
    pub quirks: Option<WorkerQuirks>,
    /// Replaces the events that its continue-as-new carries over. Set by the leader, from cluster version 7 on.
    #[prost(message, optional, boxed, tag = "221")]
    pub carried: Option<Box<CarriedEvents>>,
}

/// Turn results that share an entry. Each is applied or refused as if it were alone, in this order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteTurns {
    /// At least two.
    #[prost(message, repeated, tag = "1")]
    pub turns: Vec<CompleteOrchestrationTurn>,
}

/// Activity results, each applied as if it were alone, in this order. None has a large payload.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteActivities {
    /// At least two.
    #[prost(message, repeated, tag = "1")]
    pub outcomes: Vec<CompleteActivity>,
}

/// Identifies an activity by its scheduling entry and its ordinal within that entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
#[prost(prost_path = "crate::text::codec")]
pub struct ActivityKey {
    /// The instance that scheduled it.
    #[prost(string, tag = "1")]
    pub instance: Text,
    /// [`crate::id::LogId::term`] of the scheduling entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// [`crate::id::LogId::index`] of the scheduling entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// Position among the tasks that entry created, from 0.
    #[prost(uint32, tag = "4")]
    pub ordinal: u32,
}

/// An activity's result. Accepted if the task is still open, whatever epoch it ran under.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompleteActivity {
    /// Identifies the scheduled activity.
    #[prost(message, required, tag = "1")]
    pub activity: ActivityKey,
    /// The epoch in which it was dispatched. The lineage must match; the rest is only logged.
    #[prost(message, required, tag = "2")]
    pub epoch: TokenEpoch,
    /// The execution that scheduled it.
    #[prost(string, tag = "3")]
    pub execution: String,
    /// The scheduling action's id.
    #[prost(int32, tag = "4")]
    pub task: i32,
    /// JSON text, on success.
    #[prost(string, optional, tag = "5")]
    pub result: Option<String>,
    /// Set on failure.
    #[prost(message, optional, tag = "6")]
    pub failure: Option<FailureDetails>,
    /// The site of the worker that ran it.
    #[prost(string, tag = "7")]
    pub site: String,
}

/// Messages of one source partition, contiguous from `first`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReceiveMessages {
    /// The sending partition.
    #[prost(uint32, tag = "1")]
    pub from: u32,
    /// The sender's lineage.
    #[prost(uint64, tag = "2")]
    pub from_lineage: u64,
    /// The receiver's lineage, as known to the sender.
    #[prost(uint64, tag = "3")]
    pub to_lineage: u64,
    /// Sequence number of the first message; the rest follow without gaps.
    #[prost(uint64, tag = "4")]
    pub first: u64,
    /// The messages.
    #[prost(message, repeated, tag = "5")]
    pub messages: Vec<Message>,
    /// A committed index in `from` that includes the cause of this command. `apply` ignores it; backup cuts need it.
    #[prost(uint64, tag = "6")]
    pub from_index: u64,
}

/// A peer confirms, durably, all messages up to and including `upto`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AcknowledgeMessages {
    /// The receiving partition.
    #[prost(uint32, tag = "1")]
    pub from: u32,
    /// The receiver's lineage.
    #[prost(uint64, tag = "2")]
    pub from_lineage: u64,
    /// The last sequence number confirmed.
    #[prost(uint64, tag = "3")]
    pub upto: u64,
    /// A committed index in `from` that includes the cause of this command. `apply` ignores it; backup cuts need it.
    #[prost(uint64, tag = "6")]
    pub from_index: u64,
}

/// Sets the effective owner and epoch, for which the partition's own log is authoritative.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RaiseEpoch {
    /// The lineage of this log.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// The app lease's epoch; never lower than before.
    #[prost(uint64, tag = "2")]
    pub lease: u64,
    /// The owning site; empty until sites exist.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// Which partition of its hub this is. Fixed by the first entry of the log.
    #[prost(uint32, tag = "4")]
    pub partition: u32,
    /// How many partitions the hub has, at least 1. Fixed by the first entry of the log.
    #[prost(uint32, tag = "5")]
    pub partitions: u32,
    /// The owner app. If empty, workers of any app receive work.
    #[prost(string, tag = "6")]
    pub app: String,
}

/// Fires timers and scheduled starts due by the entry's `at`, at most a page of them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FireTimers {}

/// Removes what a finished execution or a purged instance left behind, a page at a time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sweep {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
}

/// Adds a page of older instances to the creation indexes. The partition records where to continue.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BackfillIndex {}

/// A work item that no connected worker can take, or that failed too often.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MarkStuck {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The affected execution.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// If set, this activity fails with `reason`. Otherwise the instance is marked stuck, with the reason, until it is
    /// resumed.
    #[prost(message, optional, tag = "3")]
    pub activity: Option<ActivityKey>,
    /// The cause and remedy, for display.
    #[prost(string, tag = "4")]
    pub reason: String,
}

/// Ends an instance whose termination no worker has confirmed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForceTerminate {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The execution to terminate.
    #[prost(string, tag = "2")]
    pub execution: String,
}
