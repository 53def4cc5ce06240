//! Posts node and quorum events straight from memory, because a feed would need the quorum that is lost.
//!
//! The reachable node with the lowest id announces every current outage that it has not announced itself, and later
//! its end. If that node fails, the next one repeats the outages that still last.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::catalog::{CATALOG, Webhook};
use engine::id::{HubId, NodeId};
use engine::time::Timestamp;
use runtime::config::Subscription;
use runtime::observe::{codes, rfc3339};
use runtime::tasks::{Supervisor, TaskSet};
use runtime::webhook::cluster::{ClusterEvent, Notification};
use runtime::webhook::post::Outcome;
use serde_json::json;

use super::receiver::{Clients, Receiver};
use super::sender::RETRY;
use crate::cluster::outages::{Outages, by_hub};
use crate::events::Webhooks;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Node(NodeId),
    Quorum(HubId),
}

/// The affected partitions, if any, and the onset.
type Outage = (Vec<u32>, Timestamp);

/// Runs a task for each subscription of the node or of an open hub that asks for these events.
pub(super) fn spawn(webhooks: &Arc<Webhooks>, clients: &Arc<Clients>, tasks: &Supervisor) {
    let context = (Arc::clone(webhooks), Arc::clone(clients), tasks.clone());
    tasks.spawn("cluster events", &context, |(webhooks, clients, tasks), _| async move {
        let (mut running, mut changes) = (TaskSet::new(&tasks), webhooks.hub_registry.changes());
        loop {
            let wanted = subscriptions(&webhooks);
            running.sync(wanted.keys().cloned(), |key, tasks| {
                let context = (Arc::clone(&webhooks), wanted[key].clone(), Arc::clone(&clients));
                let name = format!("cluster events for {}/{}", key.0, key.1);
                tasks.spawn(name, &context, |(webhooks, subscription, clients), _| {
                    announce(webhooks, subscription, clients)
                });
            });
            let _open = changes.changed().await;
        }
    });
}

/// By hub, name and, for a hub's own subscription, definition.
fn subscriptions(webhooks: &Webhooks) -> BTreeMap<(String, String, Option<Webhook>), Subscription> {
    let of_node = webhooks.config.events.cluster_subscriptions.iter();
    let mut all =
        BTreeMap::from_iter(of_node.map(|it| ((it.hub.clone(), it.name.clone(), None), it.clone())));
    for hub in webhooks.hub_registry.list() {
        for (name, webhook) in hub.own_subscriptions().webhooks {
            all.remove(&(hub.name().to_owned(), name.clone(), None));
            let parsed =
                Subscription::of_hub(hub.name(), &name, &webhook).ok().filter(|it| !it.cluster.is_empty());
            all.extend(parsed.map(|it| ((it.hub.clone(), name, Some(webhook)), it)));
        }
    }
    all
}

/// Posts one subscription's events in order, until cancelled.
async fn announce(webhooks: Arc<Webhooks>, subscription: Subscription, clients: Arc<Clients>) {
    let receiver = Receiver::new(&webhooks, &subscription, &clients);
    let (mut outages, mut announced) = (webhooks.outage_detector.subscribe(), BTreeMap::new());
    loop {
        let change = next_change(&outages.borrow_and_update(), &mut announced);
        if let Some((event, subject, outage)) = change {
            if subscription.cluster.contains(&event)
                && let Some(notification) = notification(&webhooks, event, subject, &outage)
            {
                deliver(&webhooks, &subscription, &receiver, &notification).await;
            }
        } else if outages.changed().await.is_err() {
            return;
        }
    }
}

/// Moves `announced` one event closer to the current outages.
fn next_change(
    outages: &Outages,
    announced: &mut BTreeMap<Subject, Outage>,
) -> Option<(ClusterEvent, Subject, Outage)> {
    let nodes =
        outages.nodes.iter().map(|(webhooks, since)| (Subject::Node(*webhooks), (Vec::new(), *since)));
    let hubs = by_hub(&outages.quorums).into_iter().map(|(hub, outage)| (Subject::Quorum(hub), outage));
    let current: BTreeMap<_, _> = nodes.chain(hubs).collect();
    let events = |subject| match subject {
        Subject::Node(_) => (ClusterEvent::NodeDown, ClusterEvent::NodeUp),
        Subject::Quorum(_) => (ClusterEvent::QuorumLost, ClusterEvent::QuorumRestored),
    };
    if let Some(ended) = announced.keys().copied().find(|subject| !current.contains_key(subject)) {
        return Some((events(ended).1, ended, announced.remove(&ended)?));
    }
    let is_new = |(subject, (partitions, _)): &(Subject, Outage)| {
        announced.get(subject).is_none_or(|(known, _)| partitions.iter().any(|it| !known.contains(it)))
    };
    let (subject, outage) = current.into_iter().find(is_new).filter(|_| outages.is_announcer)?;
    announced.insert(subject, outage.clone());
    Some((events(subject).0, subject, outage))
}

/// `None` if the outage ended because its node was removed or its hub deleted.
fn notification(
    webhooks: &Webhooks,
    event: ClusterEvent,
    subject: Subject,
    (partitions, since): &Outage,
) -> Option<Notification> {
    let layout = webhooks.layouts.last_accepted();
    let (subject, mut data) = match subject {
        Subject::Node(id) => {
            let it = layout.node(id)?;
            let data = json!({"node": it.name, "address": it.address, "site": it.site, "fault_domain": it.fault_domain});
            (format!("node/{}", it.name), data)
        }
        Subject::Quorum(CATALOG) => ("catalog".to_owned(), json!({"hub": null, "partitions": partitions})),
        Subject::Quorum(id) => {
            let hub = layout.hubs.iter().find(|hub| hub.id == id && hub.deleted.is_none())?;
            (format!("hub/{}", hub.name), json!({"hub": hub.name, "partitions": partitions}))
        }
    };
    data["since"] = rfc3339::format(since.seconds(), since.nanos()).into();
    data["reported_by"] = layout.node(webhooks.gateway.me()).map(|me| me.name.clone()).into();
    let id = format!("cluster-{:016x}", webhooks.platform.entropy.next_u64());
    Some(Notification { id, event, subject, time: rfc3339::since_1970(webhooks.time.clock().wall()), data })
}

async fn deliver(
    webhooks: &Webhooks,
    subscription: &Subscription,
    receiver: &Receiver,
    event: &Notification,
) {
    let (settings, clock) = (&webhooks.config.events, &webhooks.platform.clock);
    let deadline = clock.monotonic() + settings.retry_for;
    let task = webhooks.tasks.reporter(&format!("webhook {}", subscription.name));
    loop {
        let outcome = loop {
            match receiver.post(event.id.clone(), event.body(subscription.format, subscription.batch)).await {
                Ok(outcome) => break outcome,
                Err(pause) => tokio::time::sleep(pause).await,
            }
        };
        let (why, will_retry) = match outcome {
            Outcome::Taken => return,
            Outcome::Refused(why) => (why, false),
            Outcome::Failed(why) => (why, clock.monotonic() < deadline),
        };
        let (code, subscription) = (codes::CLUSTER_EVENT_UNDELIVERED.id, &subscription.name);
        tracing::warn!(
            code,
            subscription,
            subject = event.subject,
            why,
            will_retry,
            "failed to post an event"
        );
        if !will_retry {
            return;
        }
        tokio::time::sleep(RETRY.delay(task.failed(&why), None)).await;
    }
}

#[cfg(test)]
mod tests {
    use engine::id::PartitionId;

    use super::*;

    #[test]
    fn an_outage_is_announced_when_it_begins_or_grows_and_ended_by_its_announcer() {
        let mut announced = BTreeMap::new();
        let mut events = |partitions: &[u32], is_announcer| {
            let quorums =
                partitions.iter().map(|it| ((HubId(1), PartitionId(*it)), Timestamp::ZERO)).collect();
            let outages = Outages { quorums, is_announcer, ..Outages::default() };
            Vec::from_iter(std::iter::from_fn(|| next_change(&outages, &mut announced)).map(|it| it.0))
        };
        assert_eq!(events(&[0], false), []);
        assert_eq!(events(&[0], true), [ClusterEvent::QuorumLost]);
        assert_eq!(events(&[0, 1], true), [ClusterEvent::QuorumLost]);
        assert_eq!(events(&[1], true), []);
        assert_eq!(events(&[], false), [ClusterEvent::QuorumRestored]);
    }
}
