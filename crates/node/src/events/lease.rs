//! Appends app lease events to the feed of a task hub's first partition, on that partition's leader.
//!
//! The events are derived from the catalog (`engine::catalog::lease_events_since`) and the feed stores its
//! position, so any leader can resume.

use std::sync::Arc;

use engine::catalog::{Lease, lease_events_since};
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::feed::Lifecycle;
use engine::partition::feed::command::{AppendLeaseEvents, LeaseCursor, LeaseEvent};
use partition::messages::Unavailable;

use super::sender::RETRY;
use crate::Hub;
use crate::events::Webhooks;

/// The partition whose feed holds lease events.
pub(super) const LEASE_FEED_PARTITION: PartitionId = PartitionId(0);
/// Maximum attempts to append an event such as a worker's rejection.
const REFUSED_ATTEMPTS: u32 = 4;

/// Appends lease events after position `reported`, until cancelled.
pub(super) async fn publish_events(webhooks: &Webhooks, hub: &Hub, mut reported: Option<LeaseCursor>) {
    let mut moved = hub.lease();
    let mut failures = 0;
    loop {
        match publish_once(webhooks, hub, reported).await {
            Ok(now) if now == reported => {
                failures = 0;
                if moved.changed().await.is_err() {
                    return;
                }
            }
            Ok(now) => reported = now,
            Err(why) => {
                tracing::debug!(hub = hub.name(), %why, "lease events are delayed");
                failures += 1;
                tokio::time::sleep(RETRY.delay(failures, None)).await;
            }
        }
    }
}

/// Appends new lease events and returns the feed's lease position.
async fn publish_once(
    webhooks: &Webhooks,
    hub: &Hub,
    after: Option<LeaseCursor>,
) -> Result<Option<LeaseCursor>, Unavailable> {
    let current = hub.lease().borrow().clone();
    if current.is_none_or(|lease| lease_events_since(&lease, &[], after).is_none()) {
        return Ok(after);
    }
    let (lease, changes) = webhooks.catalog.lease_and_changes(hub.id()).await?;
    let Some((upto, events)) = lease_events_since(&lease, &changes, after) else { return Ok(after) };
    let command = Command::AppendLeaseEvents(AppendLeaseEvents { after, upto, events });
    match hub.submit_to_partition(LEASE_FEED_PARTITION, command).await? {
        Reply::Done => Ok(Some(upto)),
        // Already appended by another request.
        Reply::Unchanged | Reply::Started { .. } | Reply::Purged { .. } | Reply::Refused(_) => {
            Ok(hub.feed(LEASE_FEED_PARTITION).await?.lease)
        }
    }
}

/// Appends an event for a rejected worker of another app: `from` is the worker and `to` the owner. The event is dropped
/// under constant contention or without a leader, since the worker will reconnect.
pub async fn publish_rejected_worker(hub: Arc<Hub>, lease: Lease, (site, app): (String, String)) {
    let event = LeaseEvent {
        what: Lifecycle::RefusedWorker.into(),
        epoch: lease.epoch,
        from: site,
        from_app: app,
        to: lease.owner,
        to_app: lease.app,
        ..LeaseEvent::default()
    };
    append(&hub, event).await;
}

/// Appends an event that is not derived from the lease record. Returns false if it was certainly not appended.
pub(super) async fn append(hub: &Hub, event: LeaseEvent) -> bool {
    for attempt in 1..=REFUSED_ATTEMPTS {
        let Ok(status) = hub.feed(LEASE_FEED_PARTITION).await else { return false };
        if status.keep == 0 {
            return false;
        }
        if let Some(place) = status.lease {
            let command = AppendLeaseEvents { after: Some(place), upto: place, events: vec![event.clone()] };
            match hub.submit_to_partition(LEASE_FEED_PARTITION, Command::AppendLeaseEvents(command)).await {
                Ok(Reply::Unchanged) => {}
                // The outcome is unknown, and a retry could append a duplicate.
                Ok(_) | Err(_) => return true,
            }
        }
        tokio::time::sleep(RETRY.delay(attempt, None)).await;
    }
    false
}
