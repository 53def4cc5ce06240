//! Queues a caller's write if no leader is reachable.
//!
//! The option applies to a whole request, so a [`QueueRequest`] is scoped around it, where `Hub::submit` finds it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::{InstanceId, LogId};
use engine::partition::command::{Command, RequestId};
use engine::partition::effect::Reply;
use partition::messages::Unavailable;
use peers::route::Route;

use crate::Hub;
use crate::queued::{LEADER_TIMEOUT, QueueError, Queued, Write, verb};

tokio::task_local! {
    static CURRENT: Arc<QueueRequest>;
}

/// A caller's request to queue its write if no leader is reachable.
#[derive(Debug)]
pub struct QueueRequest {
    queued: Arc<Queued>,
    /// A request id for the write, remembered as long as a caller's own.
    key: String,
    outcome: Mutex<Option<Result<Receipt, QueueError>>>,
}

/// Confirms that a write was queued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// Its number on this node.
    pub number: u64,
    /// The instance or entity.
    pub instance: String,
}

impl QueueRequest {
    /// `key` must be a unique string of 32 hex digits.
    pub fn new(queued: Arc<Queued>, key: String) -> Self {
        Self { queued, key, outcome: Mutex::default() }
    }

    /// Runs `does` with queueing enabled. If a receipt is returned, the result confirms only the queueing.
    pub async fn around<T>(self, does: impl Future<Output = T>) -> Result<(T, Option<Receipt>), QueueError> {
        let queue_request = Arc::new(self);
        let done = CURRENT.scope(Arc::clone(&queue_request), does).await;
        let outcome = queue_request.outcome().take();
        Ok((done, outcome.transpose()?))
    }

    /// The current task's queue request, if any.
    pub fn now() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Whether this task's write was queued, in which case there is nothing to read or wait for yet.
    pub fn is_queued() -> bool {
        Self::now().is_some_and(|queue_request| matches!(*queue_request.outcome(), Some(Ok(_))))
    }

    fn outcome(&self) -> MutexGuard<'_, Option<Result<Receipt, QueueError>>> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a command to the instance's partition, and queues it if it was not applied or its outcome is unknown.
    pub async fn submit(
        &self,
        hub: &Hub,
        instance: &InstanceId,
        mut command: Command,
    ) -> Result<Reply, Unavailable> {
        let Some(verb) = verb(&command) else { return hub.submit_now(instance, command).await };
        if let Some(request) = command.request_mut() {
            request.get_or_insert_with(|| RequestId { source: self.key.clone(), counter: 0 });
        }
        let execution = match &command {
            Command::StartOrchestration(start) => start.execution.clone(),
            _ => String::new(),
        };
        let partition = instance.partition(hub.partitions());
        let mut write = Write {
            hub: hub.id().0,
            hub_name: hub.name().to_owned(),
            partition: partition.0,
            instance: instance.as_str().to_owned(),
            verb: verb.to_owned(),
            execution,
            ..Write::default()
        };
        let route = hub.route(partition);
        let is_behind = |is_led| self.queued.store().is_behind(&write, is_led);
        let mut is_led = route.as_ref().is_some_and(Route::is_led);
        if let Some(route) = route.filter(|_| !is_led && !is_behind(false)) {
            is_led = route.leads_within(LEADER_TIMEOUT).await.is_ok();
        }
        if is_led {
            self.queued.wait_for_drain(&write).await;
        }
        let mut why = Unavailable::NotLeading;
        if is_led && !is_behind(true) {
            let began_ms = self.queued.store().now_ms();
            why = match hub.submit_now(instance, command.clone()).await {
                Err(why @ (Unavailable::NotLeading | Unavailable::NotServing | Unavailable::Unknown)) => why,
                outcome => return outcome,
            };
            write.unsure_ms = (why == Unavailable::Unknown).then_some(began_ms);
        }
        let reply = if write.execution.is_empty() {
            Reply::Done
        } else {
            Reply::Started { instance: instance.clone(), by: LogId { term: 0, index: 0 } }
        };
        let queued = self.queued.change(|store| {
            if hub.is_on_a_removed_node() {
                return Some(Err(QueueError::Removed));
            }
            // Checked under the store's lock, which a switchover takes to list the queue.
            if !hub.gate().may_queue() {
                return None;
            }
            let was_sound = store.fault().is_none();
            let queued = store.push(write, command);
            // The disk failed during this write, so the next start may still find and send it.
            if was_sound && store.fault().is_some() {
                why = Unavailable::Unknown;
            }
            Some(queued)
        });
        let Some(queued) = queued else { return Err(why) };
        let is_queued = queued.is_ok();
        // Reporting an unknown outcome takes precedence over a failure to queue.
        if is_queued || why != Unavailable::Unknown {
            let receipt = queued.map(|number| Receipt { number, instance: instance.as_str().to_owned() });
            *self.outcome() = Some(receipt);
        }
        if is_queued { Ok(reply) } else { Err(why) }
    }
}
