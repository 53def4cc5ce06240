//! The server spans of one task hub: client requests, deliveries of work items, and commits of their results.
//!
//! Parents come from the replicated rows, so a new leader continues the same trace.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::event::{EventKind, HistoryEvent};
use engine::id::{Epoch, InstanceId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use prost::Message as _;
use runtime::observe::traces::{Parent, Span, Tracer};

use super::token::{Task, Token};
use super::work_item::Item;

/// Deliveries that never get a result are forgotten beyond this, oldest first.
const DELIVERIES_MAX: usize = 65_536;

/// A delivery's number, partition and epoch. The number alone is reused by other nodes.
type DeliveryKey = (u64, u32, Epoch);

fn key(token: &Token) -> DeliveryKey {
    (token.hand_out.0, token.partition.0, token.epoch)
}

#[derive(Debug)]
pub struct HubTracer {
    tracer: Arc<Tracer>,
    hub: String,
    /// A result carries no trace context, so that of its delivery is remembered.
    deliveries: Mutex<BTreeMap<DeliveryKey, Parent>>,
}

impl HubTracer {
    pub fn new(tracer: &Arc<Tracer>, hub: &str) -> Self {
        Self { tracer: Arc::clone(tracer), hub: hub.to_owned(), deliveries: Mutex::default() }
    }

    /// Starts the span of a client's command.
    pub fn request(&self, instance: &InstanceId, command: &Command) -> Option<CommandSpan> {
        let (name, parent) = if let Command::StartOrchestration(start) = command {
            ("outlast.start", self.tracer.sample(&start.trace.as_ref()?.trace_parent)?)
        } else if let Command::SignalEntity(signal) = command {
            ("outlast.signal", self.signal_parent(&signal.event)?)
        } else {
            return None;
        };
        Some(CommandSpan(Box::new(
            self.with_instance(self.tracer.start(name, parent, Duration::ZERO), instance),
        )))
    }

    /// Records the time that an item waited for a worker.
    pub(super) fn delivered(&self, item: &Item, token: &Token, waited: Duration) {
        let Some((parent, name)) = self.parent_and_name(item) else { return };
        let span = self.with_token(self.tracer.start("outlast.dispatch", parent, waited), token);
        span.text("durabletask.task.name", name).finish(None);
        let mut deliveries = self.lock();
        deliveries.insert(key(token), parent);
        if deliveries.len() > DELIVERIES_MAX {
            deliveries.pop_first();
        }
    }

    /// Starts the span of a worker's result, if this node delivered the item.
    pub fn result(&self, token: &Token) -> Option<CommandSpan> {
        let parent = self.lock().remove(&key(token))?;
        Some(CommandSpan(Box::new(
            self.with_token(self.tracer.start("outlast.commit", parent, Duration::ZERO), token),
        )))
    }

    fn parent_and_name<'a>(&self, item: &'a Item) -> Option<(Parent, &'a str)> {
        match item {
            Item::Turn(turn, _) => {
                // The worker names the orchestration's own span in its first response.
                let own = turn.trace.as_ref().and_then(|it| it.span_id.as_deref());
                Some((self.tracer.sample(turn.trace_parent.as_deref()?)?.with_span(own), turn.name.as_str()))
            }
            Item::Activity(task, _) => {
                Some((self.tracer.sample(&task.trace.as_ref()?.trace_parent)?, task.name.as_str()))
            }
            Item::Batch(batch, _) => {
                let parent = |bytes: &Bytes| self.signal_parent(&HistoryEvent::decode(bytes.clone()).ok()?);
                Some((batch.operations.iter().find_map(parent)?, batch.entity.name()))
            }
        }
    }

    fn signal_parent(&self, event: &HistoryEvent) -> Option<Parent> {
        let Some(EventKind::EntityOperationSignaled(signal)) = &event.kind else { return None };
        self.tracer.sample(&signal.trace.as_ref()?.trace_parent)
    }

    fn with_instance(&self, span: Span, instance: &InstanceId) -> Span {
        span.text("outlast.hub", &self.hub).text("durabletask.task.instance_id", instance.as_str())
    }

    fn with_token(&self, span: Span, token: &Token) -> Span {
        let kind = match token.task {
            Task::Turn { .. } => "orchestration",
            Task::Activity { .. } => "activity",
            Task::Batch { .. } => "entity",
        };
        self.with_instance(span, &token.instance)
            .text("durabletask.type", kind)
            .number("outlast.partition", token.partition.0.into())
            .number("outlast.attempt", token.attempt.into())
            .number("outlast.raft_term", token.epoch.term)
            .number("outlast.lease_epoch", token.epoch.lease.0)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<DeliveryKey, Parent>> {
        self.deliveries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The span of a command, until its reply. Boxed to keep untraced requests small.
#[derive(Debug)]
pub struct CommandSpan(Box<Span>);

impl CommandSpan {
    pub fn finish<E: Display>(self, reply: Result<&Reply, &E>) {
        self.0.finish(match reply {
            Ok(Reply::Refused(why)) => Some(format!("refused: {why:?}")),
            Ok(_) => None,
            Err(why) => Some(why.to_string()),
        });
    }
}
