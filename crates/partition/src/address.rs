//! A partition's address, the messages it accepts, and waiting for replies.
//!
//! Sending never blocks. Each waiting caller holds an admission permit, which bounds their number.

use tokio::sync::oneshot;

use super::core::Partition;
use super::executor::EffectExecutor;
use super::mailbox::Admitted;
use super::messages::{Event, Outcome, Query, QueryResult, Request, Unavailable};
use super::runner::handle::RunnerHandle;
use crate::dispatch::Grant;

/// A mailbox length that a healthy runner never reaches.
const FLOOD: usize = 1 << 18;

/// The outcomes of a batch of commands, in its order.
pub type Outcomes = Vec<Result<Outcome, Unavailable>>;

/// A handle for sending messages to one local replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    runner_handle: RunnerHandle,
    slot: u64,
}

/// A message in a runner's mailbox.
#[derive(Debug)]
pub enum Delivery {
    /// An event for one slot's core.
    Event {
        /// The partition's runner slot.
        slot: u64,
        /// The event for the core.
        event: Event,
    },
    /// A command whose caller awaits the reply.
    Ask {
        /// The partition's runner slot.
        slot: u64,
        /// The command to propose.
        request: Box<Request>,
        /// Receives the outcome.
        waiting: Waiting<Outcome>,
    },
    /// Worker results whose caller waits for all of them.
    AskAll {
        /// The partition's runner slot.
        slot: u64,
        /// The commands to propose.
        requests: Vec<Box<Request>>,
        /// Receives the outcomes.
        waiting: Waiting<Outcomes>,
    },
    /// A read.
    Query {
        /// The partition's runner slot.
        slot: u64,
        /// The query to evaluate.
        query: Box<Query>,
        /// Receives the answer.
        waiting: Waiting<QueryResult>,
    },
    /// A worker's slot is free for work that was offered before.
    Claim {
        /// The partition's runner slot.
        slot: u64,
        /// The work and its worker.
        grant: Grant,
    },
    /// See [`Partition::is_spare`].
    Compare {
        /// The partition's runner slot.
        slot: u64,
        /// Its leader's position.
        leaders: storage::Applied,
        /// Receives the outcome.
        is_spare: oneshot::Sender<bool>,
    },
    /// A partition to run from now on.
    Adopt {
        /// Its slot, unique in this runner.
        slot: u64,
        /// The partition.
        replica: Box<(Partition, EffectExecutor)>,
    },
    /// Stops running a partition. The checkpoint thread reports the outcome of its last checkpoint, if any.
    Release {
        /// Its slot.
        slot: u64,
        /// Notified once the partition is fully released.
        done: oneshot::Sender<()>,
    },
    /// End the thread.
    Stop,
    /// See [`Address::visit`].
    Visit {
        /// The replica's slot in the runner.
        slot: u64,
        /// Dropped if the replica is gone.
        visitor: Visitor,
    },
}

/// A class of one slot's messages that stay in order while queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MailFlow {
    /// Commands, a leader's entries, and work to be handed out.
    Work(u64),
    /// Queries, which stay correct if evaluated later.
    Reads(u64),
}

impl Delivery {
    /// The number of individual messages that this represents.
    pub(super) fn weight(&self) -> usize {
        if let Self::AskAll { requests, .. } = self { requests.len() } else { 1 }
    }

    /// `None` for messages that are never queued, such as votes, heartbeats and a new owner's fence.
    pub(super) fn flow(&self) -> Option<MailFlow> {
        match self {
            Self::Ask { slot, request, .. } => request.raises().is_none().then_some(MailFlow::Work(*slot)),
            Self::Event { slot, event } => event.can_wait().then_some(MailFlow::Work(*slot)),
            Self::AskAll { slot, .. } | Self::Claim { slot, .. } => Some(MailFlow::Work(*slot)),
            Self::Query { slot, .. } => Some(MailFlow::Reads(*slot)),
            Self::Compare { .. }
            | Self::Visit { .. }
            | Self::Adopt { .. }
            | Self::Release { .. }
            | Self::Stop => None,
        }
    }
}

/// A caller that awaits a reply.
#[derive(Debug)]
pub struct Waiting<T> {
    to: To<T>,
    _admitted: Admitted,
}

#[derive(Debug)]
enum To<T> {
    Here(oneshot::Sender<Result<T, Unavailable>>),
    Elsewhere(Box<dyn RemoteReplier<T>>),
}

/// Replies to a remote caller. Called from runner threads, so it must only enqueue. Dropping it
/// reports an unknown outcome.
pub trait RemoteReplier<T>: Send + std::fmt::Debug {
    /// Sends the outcome.
    fn respond(self: Box<Self>, outcome: Result<T, Unavailable>);
}

impl<T> Waiting<T> {
    /// Creates a waiter for a local caller, and the receiver of its reply.
    pub fn new(admitted: Admitted) -> (Self, oneshot::Receiver<Result<T, Unavailable>>) {
        let (answer, receiver) = oneshot::channel();
        (Self { to: To::Here(answer), _admitted: admitted }, receiver)
    }

    /// A waiter for a remote caller.
    pub fn elsewhere(admitted: Admitted, caller: Box<dyn RemoteReplier<T>>) -> Self {
        Self { to: To::Elsewhere(caller), _admitted: admitted }
    }

    pub(super) fn respond(self, outcome: Result<T, Unavailable>) {
        match self.to {
            // The caller may have gone.
            To::Here(answer) => drop(answer.send(outcome)),
            To::Elsewhere(caller) => caller.respond(outcome),
        }
    }
}

impl Address {
    /// Slot `slot` of a runner.
    pub fn new(runner_handle: RunnerHandle, slot: u64) -> Self {
        Self { runner_handle, slot }
    }

    /// Sends an event to the partition.
    pub fn send(&self, event: Event) {
        self.runner_handle.post(Delivery::Event { slot: self.slot, event });
    }

    /// Sends an event that is resent if lost, or drops it if the mailbox is flooded. This bounds the memory of a runner
    /// that stalls for days.
    pub fn send_unless_flooded(&self, event: Event) {
        if self.runner_handle.mail().len() < FLOOD {
            self.send(event);
        }
    }

    /// Submits a command whose caller awaits the reply.
    pub fn submit(&self, request: Box<Request>, waiting: Waiting<Outcome>) {
        self.runner_handle.post(Delivery::Ask { slot: self.slot, request, waiting });
    }

    /// Submits commands that the runner handles without a pause, so they must be few, and each must satisfy
    /// [`is_batchable`](crate::batching::is_batchable).
    pub fn ask_all(&self, requests: Vec<Box<Request>>, waiting: Waiting<Outcomes>) {
        self.runner_handle.post(Delivery::AskAll { slot: self.slot, requests, waiting });
    }

    /// Submits a query.
    pub fn submit_query(&self, query: Box<Query>, waiting: Waiting<QueryResult>) {
        self.runner_handle.post(Delivery::Query { slot: self.slot, query, waiting });
    }

    /// Claims offered work for a worker that is free now.
    pub fn claim(&self, grant: Grant) {
        self.runner_handle.post(Delivery::Claim { slot: self.slot, grant });
    }

    /// Compares the replica with its leader, and reports whether it [is
    /// spare](Partition::is_spare).
    pub fn compare(&self, leaders: storage::Applied) -> oneshot::Receiver<bool> {
        let (is_spare, outcome) = oneshot::channel();
        self.runner_handle.post(Delivery::Compare { slot: self.slot, leaders, is_spare });
        outcome
    }

    /// Hands a partition over to the runner.
    pub fn adopt(&self, partition: Partition, executor: EffectExecutor) {
        let hosted = Box::new((partition, executor));
        self.runner_handle.post(Delivery::Adopt { slot: self.slot, replica: hosted });
    }

    /// Takes a partition away from the runner.
    pub fn release(&self, done: oneshot::Sender<()>) {
        self.runner_handle.post(Delivery::Release { slot: self.slot, done });
    }

    /// Runs a short function on the replica between two of its steps. The receiver fails if the replica has stopped.
    pub fn visit<T: Send + 'static>(
        &self,
        visit: impl FnOnce(&mut Partition) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (result, outcome) = oneshot::channel();
        let visitor = Visitor(Box::new(move |partition| {
            if partition.halted.is_none() {
                drop(result.send(visit(partition)));
            }
        }));
        self.runner_handle.post(Delivery::Visit { slot: self.slot, visitor });
        outcome
    }

    /// Like [`Self::visit`], but read-only, and also for a replica that has halted.
    pub fn inspect<T: Send + 'static>(
        &self,
        inspect: impl FnOnce(&Partition) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (result, outcome) = oneshot::channel();
        let visitor = Visitor(Box::new(move |partition| drop(result.send(inspect(partition)))));
        self.runner_handle.post(Delivery::Visit { slot: self.slot, visitor });
        outcome
    }
}

/// A function to run on a replica.
pub struct Visitor(pub(super) Box<dyn FnOnce(&mut Partition) + Send>);

impl std::fmt::Debug for Visitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Visitor")
    }
}
