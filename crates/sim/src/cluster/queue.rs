//! The global event queue.
//!
//! Simultaneous events run in insertion order, so a run depends only on its seed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::id::PartitionId;
use engine::serving::seed::Grant;
use server::dispatch::Work;
use server::partition::messages::{Event, Query, Request, Settled, StoreOutput};
use storage::Tables;

use super::snapshots::Carried;
use super::webhooks::Posted;

/// Microseconds since the world began.
pub type Micros = u64;

/// A millisecond.
pub const MS: Micros = 1000;

/// One process of one node: what belongs to an earlier life is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The node's number.
    pub node: usize,
    /// Its how manieth process.
    pub number: u64,
}

/// The recipient of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// A client, by the number of its call.
    Client(u64),
    /// An auxiliary workload, by call number.
    AuxiliaryOp(u64),
    /// A worker, by the number of its work item.
    Worker(u64),
    /// The webhook sender of the partition itself.
    Courier,
    /// The ticker of the partition itself.
    Ticker,
    /// Another partition, which gets its reply as a message.
    Peer,
    /// A node, by its process and the number of its call.
    Node(ProcessId, u64),
    /// The operator.
    Operator,
    /// A probe that only checks whether there is a reply.
    Onlooker,
    /// A task of a backup run, by the number of its call.
    Task(u64),
}

/// A hand-out of work; `generation` tells it from an earlier one of the same work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOut {
    /// Whose leader handed it out.
    pub life: ProcessId,
    /// The partition.
    pub partition: PartitionId,
    /// The work item to dispatch.
    pub work: Work,
    /// The how manieth attempt.
    pub generation: u32,
}

/// Everything that can happen.
#[derive(Debug)]
pub enum SimEvent {
    /// A node starts.
    Start(usize),
    /// A tick of the groups' clock.
    Tick(ProcessId),
    /// A batch of events ends.
    Settle(ProcessId, PartitionId),
    /// Delivers an event to a core.
    Feed(ProcessId, PartitionId, Box<Event>),
    /// The log thread writes what has gathered.
    LogWrite(ProcessId),
    /// The log thread tells what is durable.
    LogDone(ProcessId, Vec<(PartitionId, u64)>),
    /// The watchdog finds that the log has stalled, or goes on.
    Stalled(ProcessId, bool),
    /// The log thread has been idle, unless more than so many appends were made by now.
    LogIdle(ProcessId, u64),
    /// The store thread writes a checkpoint, to the file that was the replica's when it was begun.
    Store(ProcessId, PartitionId, Box<(Arc<Tables>, StoreOutput)>),
    /// Another replica's rows arrive.
    Rows {
        /// At which node, for which replica.
        to: (usize, u64),
        /// The affected partition.
        partition: PartitionId,
        /// The snapshot being delivered.
        carried: Arc<Carried>,
    },
    /// A message between replicas arrives.
    Message {
        /// At which node, for which replica.
        to: (usize, u64),
        /// The affected partition.
        partition: PartitionId,
        /// From which node and replica.
        from: (usize, u64),
        /// The encoded message.
        bytes: Bytes,
    },
    /// A request arrives.
    Ask {
        /// At which node.
        to: usize,
        /// For which partition.
        partition: PartitionId,
        /// The command to propose.
        request: Box<Request>,
        /// Who asks.
        asker: Asker,
    },
    /// A query arrives.
    Question {
        /// At which node.
        to: usize,
        /// For which partition.
        partition: PartitionId,
        /// The query to evaluate.
        question: Box<Query>,
        /// How far the partition was committed when it was asked.
        committed: u64,
        /// Who asks.
        asker: Asker,
    },
    /// Steps the webhook sender that started at this time, if it still exists.
    Courier(ProcessId, PartitionId, Micros),
    /// A new leader is told who should take part, where no catalog does that.
    TellWanted(ProcessId, PartitionId),
    /// Delivers a webhook response.
    Posted(Posted),
    /// The ticker of a leader looks what is due.
    Ticker(ProcessId, PartitionId),
    /// A node looks what the catalog says.
    Follow(ProcessId),
    /// A node looks who owns the hub.
    LookAtLeases(ProcessId),
    /// A node asks the seeds whether it may go on to serve.
    AskForLease(ProcessId),
    /// One of them is asked.
    LeaseAsked {
        /// The node's number.
        seed: usize,
        /// By whom.
        by: ProcessId,
        /// When, by the asker's clock.
        asked: Duration,
        /// Of the lineages that the asker knows.
        mark: u64,
    },
    /// It has said yes.
    LeaseGranted {
        /// To whom.
        to: ProcessId,
        /// The node's number.
        seed: usize,
        /// See [`Self::LeaseAsked`].
        asked: Duration,
        /// The seed node's grant.
        grant: Grant,
        /// What the seed's wall clock showed.
        wall: Duration,
    },
    /// A node is told what came of its call.
    Told(ProcessId, u64, Box<Settled>),
    /// A worker takes a work item.
    HandOut(HandOut),
    /// A work item has timed out.
    Overdue(HandOut),
    /// A client does its next thing.
    Client(usize),
    /// The next round of background traffic.
    Bustle,
    /// The next round of auxiliary workloads.
    Errands,
    /// A client has waited long enough for an answer.
    Impatient {
        /// The call.
        call: u64,
        /// The try it waited for.
        tries: u32,
    },
    /// Something breaks, by its number in the plan.
    Fault(usize),
    /// What a fault began ends.
    FaultEnds(usize),
}

impl SimEvent {
    /// The node whose process has to run for this to happen.
    pub fn node(&self) -> Option<usize> {
        match self {
            Self::Tick(life)
            | Self::Settle(life, _)
            | Self::Courier(life, ..)
            | Self::TellWanted(life, _)
            | Self::Ticker(life, _)
            | Self::Follow(life)
            | Self::LookAtLeases(life)
            | Self::AskForLease(life)
            | Self::LeaseGranted { to: life, .. }
            | Self::Told(life, ..)
            | Self::Feed(life, ..)
            | Self::LogWrite(life)
            | Self::LogDone(life, _)
            | Self::Stalled(life, _)
            | Self::LogIdle(life, _)
            | Self::Store(life, ..) => Some(life.node),
            Self::Posted(posted) => Some(posted.node()),
            Self::HandOut(hand_out) | Self::Overdue(hand_out) => Some(hand_out.life.node),
            Self::Message { to, .. } | Self::Rows { to, .. } => Some(to.0),
            Self::Ask { to, .. } | Self::Question { to, .. } | Self::LeaseAsked { seed: to, .. } => Some(*to),
            Self::Start(_)
            | Self::Client(_)
            | Self::Bustle
            | Self::Errands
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
    /// Something will happen at `at`.
    pub fn push(&mut self, at: Micros, happening: SimEvent) {
        self.next += 1;
        self.waiting.insert((at, self.next), happening);
    }

    /// The next thing to happen.
    pub fn pop(&mut self) -> Option<(Micros, SimEvent)> {
        self.waiting.pop_first().map(|((at, _), happening)| (at, happening))
    }
}
