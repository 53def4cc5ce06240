//! Sends queued writes once their partition has a leader, sequentially per instance.
//!
//! `store` decides which writes need an operator's decision first.

use std::sync::Arc;
use std::time::Duration;

use engine::id::{HubId, InstanceId, PartitionId};
use engine::partition::effect::{Refusal, Reply};
use futures_util::future::join_all;
use partition::messages::Unavailable;
use partition::mutants;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::store::{Attempt, Ended, Store};
use super::{QueueError, Queued};
use crate::{Hub, Node};

/// The polling interval for sendable writes.
const EVERY: Duration = Duration::from_millis(500);
/// The polling interval after a disk failure.
const EVERY_BROKEN: Duration = Duration::from_secs(30);
/// Maximum instances per partition with a write in flight.
const CONCURRENCY_MAX: usize = 32;
/// Maximum batches per round. Writes may keep arriving, and other partitions wait for the round to end.
const ROUND_MAX: usize = 256;

/// Starts sending the node's queued writes.
pub fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    // Critical, because only a restart of the node marks interrupted attempts as undecided.
    let node = Arc::clone(node);
    tasks.spawn_critical(
        "queued writes",
        Box::pin(async move {
            let mut pause = EVERY;
            loop {
                tokio::time::sleep(pause).await;
                let places = node.queued().store().places();
                let sent = join_all(places.into_iter().map(|place| send(&node, place))).await;
                pause = if sent.contains(&Ok(true)) { Duration::ZERO } else { EVERY };
                if let Some(trouble) = sent.into_iter().find_map(Result::err) {
                    tracing::error!(code = codes::QUEUE_BROKEN.id, %trouble, "failed to send queued writes");
                    pause = EVERY_BROKEN;
                }
            }
        }),
    );
}

/// Runs one round for a partition. Returns whether more writes could be sent immediately.
async fn send(node: &Node, place: (u32, u32)) -> Result<bool, QueueError> {
    if node.time().trusted().is_some() {
        node.queued().change(Store::trust_clock);
    }
    node.queued().change(Store::persist_unknown_outcomes)?;
    let (id, partition) = (HubId(place.0), PartitionId(place.1));
    let Some(hub) = node.open_hub_of(id) else { return refuse_if_removed(node, place).await.map(|()| false) };
    let (queued, is_led) = (node.queued(), || hub.route(partition).is_some_and(|route| route.is_led()));
    if is_led() {
        settle_starts(queued, &hub, place).await?;
    }
    for _ in 0..ROUND_MAX {
        let mut begun = Vec::new();
        while begun.len() < CONCURRENCY_MAX && is_led() {
            match queued.change(|store| store.begin(place, &begun)) {
                Ok(Some(attempt)) => begun.push(attempt),
                Err(error) if begun.is_empty() => return Err(error),
                // Writes already marked as attempted must still be sent.
                Ok(None) | Err(_) => break,
            }
        }
        let sent = join_all(begun.into_iter().map(|attempt| send_one(queued, &hub, attempt))).await;
        let continues: Vec<bool> = sent.into_iter().collect::<Result<_, _>>()?;
        if continues.is_empty() || continues.contains(&false) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A hub that is not open may be undeleted later, or be new to this node. Only the catalog knows if it was removed.
async fn refuse_if_removed(node: &Node, place: (u32, u32)) -> Result<(), QueueError> {
    let known = tokio::time::timeout(EVERY, node.catalog().unless_older(node.catalog().hubs())).await;
    if known.is_ok_and(|known| known.is_ok_and(|known| known.iter().all(|hub| hub.id.0 != place.0))) {
        node.queued().change(|store| store.refuse_all(place, "its task hub was removed"))?;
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

/// Records an attempt's outcome. Returns whether the next write may follow.
pub(super) fn settle(
    store: &mut Store,
    number: u64,
    is_first: bool,
    answer: Result<Reply, Unavailable>,
) -> Result<bool, QueueError> {
    let (ended, refused) = match answer {
        Ok(Reply::Refused(refusal)) => (Ended::Refused, why(refusal).to_owned()),
        Ok(Reply::Done | Reply::Unchanged | Reply::Started { .. } | Reply::Purged { .. }) => {
            (Ended::Done, String::new())
        }
        Err(why @ (Unavailable::TooLarge { .. } | Unavailable::Undeliverable { .. })) => {
            (Ended::Refused, why.to_string())
        }
        Err(Unavailable::Unknown) => return store.mark_outcome_unknown(number).map(|()| false),
        Err(
            Unavailable::NotLeading
            | Unavailable::NotServing
            | Unavailable::Overloaded
            | Unavailable::Halted(_)
            | Unavailable::Frozen
            | Unavailable::DiskFull,
        ) => {
            // This attempt was not applied, but an earlier one may have been.
            if is_first || mutants::active("queued-write-forgets-its-first-attempt") {
                store.retry(number)?;
            }
            return Ok(false);
        }
    };
    store.end(number, ended, refused)
}

/// Describes a partition's refusal of a queued write.
fn why(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::InstanceNotFound => "the instance does not exist",
        Refusal::InstanceExists => "an instance with this id already exists",
        Refusal::InboxFull | Refusal::MailboxFull => "the inbox or mailbox is full",
        Refusal::PayloadMissing => "it contains text that is reserved for large payload references",
        Refusal::KeyReused => "its idempotency key was used for another request",
        Refusal::StaleWorkItem
        | Refusal::ScheduleChanged
        | Refusal::Conflict
        | Refusal::Fenced
        | Refusal::EpochOver
        | Refusal::NotEnded
        | Refusal::NotFailed
        | Refusal::UsedEntities
        | Refusal::HistoryTooLarge
        | Refusal::InvalidResetPoint
        | Refusal::TooManySchedules => "its partition rejected it",
    }
}
