//! Posts node and quorum events straight from memory, because a feed would need the quorum that is lost.
//!
//! The reachable node with the lowest id announces every current outage that it has not announced itself, and later
//! its end. If that node fails, the next one repeats the outages that still last.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::catalog::CATALOG;
use engine::id::{HubId, NodeId};
use engine::time::Timestamp;
use runtime::config::Subscription;
use runtime::observe::{codes, rfc3339};
use runtime::webhook::cluster::{ClusterEvent, Notification};
use runtime::webhook::post::{Connections, Outcome};
use serde_json::json;

use super::receiver::Receiver;
use super::sender::RETRY;
use crate::Node;
use crate::cluster::outages::{Outages, by_hub};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Node(NodeId),
    Quorum(HubId),
}

/// The affected partitions, if any, and the onset.
type Outage = (Vec<u32>, Timestamp);

/// Posts one subscription's events in order, until cancelled.
pub(super) async fn announce(node: Arc<Node>, subscription: Subscription, connections: Connections) {
    let receiver = Receiver::new(&node, &subscription, &connections);
    let (mut outages, mut announced) = (node.outages(), BTreeMap::new());
    loop {
        let change = next_change(&outages.borrow_and_update(), &mut announced);
        if let Some((event, subject, outage)) = change {
            if subscription.cluster.contains(&event)
                && let Some(notification) = notification(&node, event, subject, &outage)
            {
                deliver(&node, &subscription, &receiver, &notification).await;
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
    let nodes = outages.nodes.iter().map(|(node, since)| (Subject::Node(*node), (Vec::new(), *since)));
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
    node: &Node,
    event: ClusterEvent,
    subject: Subject,
    (partitions, since): &Outage,
) -> Option<Notification> {
    let layout = node.layout_last_known();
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
    data["reported_by"] = layout.node(node.gateway().me()).map(|me| me.name.clone()).into();
    let id = format!("cluster-{:016x}", node.platform().entropy.next_u64());
    Some(Notification { id, event, subject, time: rfc3339::since_1970(node.clock().wall()), data })
}

async fn deliver(node: &Node, subscription: &Subscription, receiver: &Receiver, event: &Notification) {
    let (settings, clock) = (&node.config().events, &node.platform().clock);
    let deadline = clock.monotonic() + settings.retry_for;
    let task = node.tasks().reporter(&format!("webhook {}", subscription.name));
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
