//! The global event queue.
//!
//! Simultaneous events run in insertion order, so a run depends only on its seed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::id::PartitionId;
use engine::serving::seed::Grant;
use partition::dispatch::Work;
use partition::messages::{Event, Query, Request, Settled, StoreOutput};
use storage::Tables;

use super::snapshots::InFlightSnapshot;
use super::webhooks::Posted;

/// Microseconds since the run started.
pub type Micros = u64;

/// A millisecond.
pub const MS: Micros = 1000;

/// Identifies one process of one node. Events for an earlier process are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The node's number.
    pub node: usize,
    /// Counts the node's processes from 1.
    pub number: u64,
}

/// The recipient of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requester {
    /// A client, by the number of its call.
    Client(u64),
    /// An auxiliary workload, by call number.
    AuxiliaryOp(u64),
    /// A worker, by the number of its work item.
    Worker(u64),
    /// The webhook sender of the partition itself.
    WebhookSender,
    /// The ticker of the partition itself.
    Ticker,
    /// Another partition, which gets its reply as a message.
    Peer,
    /// A node, by its process and the number of its call.
    Node(ProcessId, u64),
    /// The operator.
    Operator,
    /// A probe that only checks whether there is a reply.
    Probe,
    /// A task of a backup run, by the number of its call.
    Task(u64),
}

/// One dispatch attempt of a work item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryAttempt {
    /// The process of the dispatching leader.
    pub process_id: ProcessId,
    /// The partition.
    pub partition: PartitionId,
    /// The work item to dispatch.
    pub work: Work,
    /// The attempt number, which distinguishes repeated dispatches.
    pub generation: u32,
}

/// An event in the simulation.
#[derive(Debug)]
pub enum SimEvent {
    /// A node starts.
    Start(usize),
    /// A Raft tick.
    Tick(ProcessId),
    /// A batch of events ends.
    Settle(ProcessId, PartitionId),
    /// Delivers an event to a core.
    Feed(ProcessId, PartitionId, Box<Event>),
    /// The WAL thread writes its queued jobs.
    LogWrite(ProcessId),
    /// The WAL thread reports which outputs are durable.
    LogDone(ProcessId, Vec<(PartitionId, u64)>),
    /// The watchdog reports that the WAL has stalled or resumed.
    Stalled(ProcessId, bool),
    /// The WAL's idle timer fires. Ignored if the append count has passed this value.
    LogIdle(ProcessId, u64),
    /// The checkpoint thread writes to the file that the replica had when the checkpoint started.
    Store(ProcessId, PartitionId, Box<(Arc<Tables>, StoreOutput)>),
    /// A snapshot arrives.
    Rows {
        /// The destination node and replica.
        to: (usize, u64),
        /// The affected partition.
        partition: PartitionId,
        /// The snapshot being delivered.
        carried: Arc<InFlightSnapshot>,
    },
    /// A message between replicas arrives.
    Message {
        /// The destination node and replica.
        to: (usize, u64),
        /// The affected partition.
        partition: PartitionId,
        /// The sending node and replica.
        from: (usize, u64),
        /// The encoded message.
        bytes: Bytes,
    },
    /// A request arrives.
    Ask {
        /// The destination node.
        to: usize,
        /// The target partition.
        partition: PartitionId,
        /// The command to propose.
        request: Box<Request>,
        /// The recipient of the reply.
        requester: Requester,
    },
    /// A query arrives.
    Query {
        /// The destination node.
        to: usize,
        /// The target partition.
        partition: PartitionId,
        /// The query to evaluate.
        query: Box<Query>,
        /// The partition's commit index when the query was issued.
        committed: u64,
        /// The recipient of the result.
        requester: Requester,
    },
    /// Steps the webhook sender that started at this time, if it still exists.
    WebhookSender(ProcessId, PartitionId, Micros),
    /// Sends a new leader its desired membership, in runs without a catalog.
    SendDesiredMembers(ProcessId, PartitionId),
    /// Delivers a webhook response.
    Posted(Posted),
    /// A leader's ticker checks for due schedules.
    Ticker(ProcessId, PartitionId),
    /// A node starts a reconciler round.
    Follow(ProcessId),
    /// A node reads the app lease.
    PollLeases(ProcessId),
    /// A node renews its node lease.
    AskForLease(ProcessId),
    /// A node lease request reaches a seed node.
    LeaseAsked {
        /// The seed node's index.
        seed: usize,
        /// The requesting process.
        by: ProcessId,
        /// The request time, by the requester's clock.
        asked: Duration,
        /// Identifies the lineages that the requester knows.
        mark: u64,
    },
    /// A seed node's grant arrives.
    LeaseGranted {
        /// The requesting process.
        to: ProcessId,
        /// The seed node's index.
        seed: usize,
        /// See [`Self::LeaseAsked`].
        asked: Duration,
        /// The seed node's grant.
        grant: Grant,
        /// The seed node's wall clock time.
        wall: Duration,
    },
    /// A node receives the response to its call.
    CallReply(ProcessId, u64, Box<Settled>),
    /// A worker takes a work item.
    DeliverWork(DeliveryAttempt),
    /// A work item has timed out.
    Overdue(DeliveryAttempt),
    /// A client takes its next step.
    Client(usize),
    /// The next round of background traffic.
    BackgroundTraffic,
    /// The next round of auxiliary workloads.
    AuxiliaryRound,
    /// A client's call times out.
    Impatient {
        /// The call's number.
        call: u64,
        /// The attempt that timed out.
        tries: u32,
    },
    /// Starts the fault with this index in the plan.
    Fault(usize),
    /// Ends the fault with this index.
    FaultEnds(usize),
}

impl SimEvent {
    /// The node whose process handles this event, if any.
    pub fn node(&self) -> Option<usize> {
        match self {
            Self::Tick(process_id)
            | Self::Settle(process_id, _)
            | Self::WebhookSender(process_id, ..)
            | Self::SendDesiredMembers(process_id, _)
            | Self::Ticker(process_id, _)
            | Self::Follow(process_id)
            | Self::PollLeases(process_id)
            | Self::AskForLease(process_id)
            | Self::LeaseGranted { to: process_id, .. }
            | Self::CallReply(process_id, ..)
            | Self::Feed(process_id, ..)
            | Self::LogWrite(process_id)
            | Self::LogDone(process_id, _)
            | Self::Stalled(process_id, _)
            | Self::LogIdle(process_id, _)
            | Self::Store(process_id, ..) => Some(process_id.node),
            Self::Posted(posted) => Some(posted.node()),
            Self::DeliverWork(hand_out) | Self::Overdue(hand_out) => Some(hand_out.process_id.node),
            Self::Message { to, .. } | Self::Rows { to, .. } => Some(to.0),
            Self::Ask { to, .. } | Self::Query { to, .. } | Self::LeaseAsked { seed: to, .. } => Some(*to),
            Self::Start(_)
            | Self::Client(_)
            | Self::BackgroundTraffic
            | Self::AuxiliaryRound
            | Self::Impatient { .. }
            | Self::Fault(_)
            | Self::FaultEnds(_) => None,
        }
    }
}

/// Future events, ordered by time and then by insertion.
#[derive(Debug, Default)]
pub struct Queue {
    waiting: BTreeMap<(Micros, u64), SimEvent>,
    next: u64,
}

impl Queue {
    /// Schedules an event for time `at`.
    pub fn push(&mut self, at: Micros, event: SimEvent) {
        self.next += 1;
        self.waiting.insert((at, self.next), event);
    }

    /// Removes and returns the earliest event.
    pub fn pop(&mut self) -> Option<(Micros, SimEvent)> {
        self.waiting.pop_first().map(|((at, _), event)| (at, event))
    }
}
