//! Sends queued writes once their partition has a leader, sequentially per instance.
//!
//! `queued::store` decides which writes need an operator's decision first.

use std::sync::Arc;
use std::time::Duration;

use engine::id::{HubId, InstanceId, PartitionId};
use futures_util::future::join_all;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use crate::Hub;
use crate::catalog::CatalogClient;
use crate::hub::registry::HubRegistry;
use crate::queued::outcome::settle;
use crate::queued::store::{Attempt, Ended, Store};
use crate::queued::{QueueError, Queued};
use crate::time::TrustedTime;

/// The polling interval for sendable writes.
const EVERY: Duration = Duration::from_millis(500);
/// The polling interval after a disk failure.
const EVERY_BROKEN: Duration = Duration::from_secs(30);
/// Maximum instances per partition with a write in flight.
const CONCURRENCY_MAX: usize = 32;
/// Maximum batches per round. Writes may keep arriving, and other partitions wait for the round to end.
const ROUND_MAX: usize = 256;

/// Sends the node's queued writes.
#[derive(Debug)]
pub(crate) struct QueueSender {
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) queued: Arc<Queued>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
}

/// Starts sending the node's queued writes.
pub(crate) fn spawn(sender: &Arc<QueueSender>, tasks: &Supervisor) {
    // Critical, because only a restart of the node marks interrupted attempts as undecided.
    let sender = Arc::clone(sender);
    tasks.spawn_critical(
        "queued writes",
        Box::pin(async move {
            let mut pause = EVERY;
            loop {
                tokio::time::sleep(pause).await;
                let places = sender.queued.store().places();
                let sent = join_all(places.into_iter().map(|place| send(&sender, place))).await;
                pause = if sent.contains(&Ok(true)) { Duration::ZERO } else { EVERY };
                if let Some(problem) = sent.into_iter().find_map(Result::err) {
                    tracing::error!(code = codes::QUEUE_BROKEN.id, trouble = %problem, "failed to send queued writes");
                    pause = EVERY_BROKEN;
                }
            }
        }),
    );
}

/// Runs one round for a partition. Returns whether more writes could be sent immediately.
async fn send(sender: &QueueSender, place: (u32, u32)) -> Result<bool, QueueError> {
    if sender.time.trusted().is_some() {
        sender.queued.change(Store::trust_clock);
    }
    sender.queued.change(Store::persist_unknown_outcomes)?;
    let (id, partition) = (HubId(place.0), PartitionId(place.1));
    let Some(hub) = sender.hub_registry.by_id(id) else {
        return refuse_if_removed(sender, place).await.map(|()| false);
    };
    let (queued, is_led) = (&sender.queued, || hub.route(partition).is_some_and(|route| route.is_led()));
    if is_led() {
        settle_starts(queued, &hub, place).await?;
    }
    for _ in 0..ROUND_MAX {
        let mut in_flight = Vec::new();
        while in_flight.len() < CONCURRENCY_MAX && is_led() {
            match queued.change(|store| store.begin(place, &in_flight)) {
                Ok(Some(attempt)) => in_flight.push(attempt),
                Err(error) if in_flight.is_empty() => return Err(error),
                // Writes already marked as attempted must still be sent.
                Ok(None) | Err(_) => break,
            }
        }
        let sent = join_all(in_flight.into_iter().map(|attempt| send_one(queued, &hub, attempt))).await;
        let continues: Vec<bool> = sent.into_iter().collect::<Result<_, _>>()?;
        if continues.is_empty() || continues.contains(&false) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A hub that is not open may be undeleted later, or be new to this node. Only the catalog knows if it was removed.
async fn refuse_if_removed(sender: &QueueSender, place: (u32, u32)) -> Result<(), QueueError> {
    let known = tokio::time::timeout(EVERY, sender.catalog.unless_older(sender.catalog.hubs())).await;
    if known.is_ok_and(|known| known.is_ok_and(|known| known.iter().all(|hub| hub.id.0 != place.0))) {
        sender.queued.change(|store| store.refuse_all(place, "its task hub was removed"))?;
    }
    Ok(())
}

/// Marks a start as applied if its execution exists. That needs no operator, however old the attempt is.
async fn settle_starts(queued: &Queued, hub: &Hub, place: (u32, u32)) -> Result<(), QueueError> {
    let undecided = queued.store().undecided_starts(place);
    for (number, write) in undecided {
        let Ok(instance) = InstanceId::parse(&write.instance) else { continue };
        // Each further lookup would wait just as long for a leader, delaying all partitions.
        let Ok(found) = hub.instance(&instance, false).await else { break };
        if found.is_some_and(|found| found.execution == write.execution) {
            queued.change(|store| store.end(number, Ended::Done, String::new()))?;
        }
    }
    Ok(())
}

/// Sends one write. Returns whether the next may follow.
async fn send_one(queued: &Queued, hub: &Hub, attempt: Attempt) -> Result<bool, QueueError> {
    let Attempt { number, instance, command, is_first } = attempt;
    let Ok(instance) = InstanceId::parse(&instance) else { return Ok(false) };
    let answer = hub.submit(&instance, command).await;
    queued.change(|store| settle(store, number, is_first, answer))
}
