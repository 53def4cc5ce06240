//! Polls all nodes for their workers, on the catalog leader, and proposes what `follow` decides.
//!
//! A poll is one call per node for all hubs, and wakes no Raft group. A cluster with one site is not polled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{self, Command, FOLLOW_WORKERS_SINCE, Lease};
use engine::id::HubId;
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use partition::dispatch::Sighting;
use partition::messages::Unavailable;
use peers::node_calls::{NodeCall, Service};
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::follow::{Finding, OwnerWatch, Poll, fail_over};
use super::steps::BY;
use crate::Node;
use crate::catalog::access::audited;
use crate::jobs::{Job, JobError, JobSpec, Next};
use crate::survey::Survey;

const POLL_EVERY: Duration = Duration::from_millis(500);
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// The workers at a node, by hub id.
const PRESENCE: Survey<(), BTreeMap<u32, Vec<Sighting>>> = Survey {
    call: NodeCall::json(Service::WorkerPresence),
    answer: |node, ()| {
        let hubs =
            node.open_hub_list().into_iter().map(|hub| (hub.id().0, hub.links.presence.observations()));
        hubs.filter(|(_, sightings)| !sightings.is_empty()).collect()
    },
};

/// Answers polls, and polls while this node leads the catalog of a cluster with several sites.
pub(crate) fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("worker presence calls", node, |node, _| async move { PRESENCE.serve(&node).await });
    JobSpec::on_leader("worker presence")
        .spawn(node, tasks, node, |node| FollowWorkers { node, watches: BTreeMap::new() });
}

struct FollowWorkers {
    node: Arc<Node>,
    watches: BTreeMap<u32, OwnerWatch>,
}

impl Job for FollowWorkers {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let layout = self.node.catalog.cached();
            let has_sites = layout.nodes.windows(2).any(|pair| pair[0].site != pair[1].site);
            if !has_sites || layout.cluster_settings.cluster_version() < FOLLOW_WORKERS_SINCE {
                self.watches.clear();
                return Ok(Next::Idle);
            }
            poll_once(&self.node, &mut self.watches).await;
            Ok(Next::Pause(POLL_EVERY))
        })
    }
}

async fn poll_once(node: &Node, watches: &mut BTreeMap<u32, OwnerWatch>) {
    // Read first, so that no answer is older than the lease it is compared with.
    let leases: Vec<Lease> =
        node.open_hub_list().iter().filter_map(|hub| hub.lease().borrow().clone()).collect();
    let answers = PRESENCE.ask_all(node, &(), ANSWER_WAIT).await;
    let layout = node.catalog.cached();
    let sites = node.seen(&layout).eligible();
    let (now, at) = (node.platform.clock.monotonic(), node.now());
    let common = Poll { observations: &[], sites: &sites, timeout: node.config.lease.silence_max, now, at };
    let (mut before, mut steps) = (std::mem::take(watches), Vec::new());
    for lease in &leases {
        let watch = watches.entry(lease.hub).or_insert(before.remove(&lease.hub).unwrap_or_default());
        let at_owner = layout.nodes.iter().filter(|it| it.site == lease.owner);
        let at_owner: Vec<_> = at_owner.filter_map(|it| answers.get(&it.id)).collect();
        // A site that is down has its own trigger, and a slow node may have workers.
        if at_owner.is_empty() || at_owner.iter().any(|answer| answer.is_none()) {
            continue;
        }
        let of_hub = answers.values().flatten().filter_map(|hubs| hubs.get(&lease.hub));
        let sightings: Vec<Sighting> = of_hub.flatten().cloned().collect();
        let timeout = lease.policy.silence_max().unwrap_or(common.timeout);
        let finding = watch.observe(lease, &Poll { observations: &sightings, timeout, ..common });
        steps.push(async move {
            if let Err(why) =
                act(node, lease, finding, &Poll { observations: &sightings, timeout, ..common }).await
            {
                tracing::debug!(hub = lease.hub, %why, "cannot update a lease from its workers");
            }
        });
    }
    join_all(steps).await;
}

/// A refused or lost command follows again from the next poll.
async fn act(node: &Node, lease: &Lease, finding: Finding, poll: &Poll<'_>) -> Result<(), Unavailable> {
    match finding {
        Finding::Record(note) => drop(node.change_lease(Command::NoteWorker(note)).await?),
        // The receipts are read only if nothing but the flap budget could hold the hub.
        Finding::NoWorkers if fail_over(lease, &[], poll).is_ok() => {
            let (current, changes) = node.catalog().lease_and_changes(HubId(lease.hub)).await?;
            if current == *lease
                && let Ok(command) = fail_over(lease, &changes, poll)
                && let catalog::Reply::Lease(moved) =
                    node.change_lease(audited(BY, Command::MoveLease(command))).await?
            {
                let (hub, from, to) = (lease.hub, &lease.owner, moved.given().1.site);
                tracing::warn!(
                    code = codes::OWNER_WITHOUT_WORKERS.id,
                    hub,
                    from,
                    to,
                    "failing over: the owner site has no workers"
                );
            }
        }
        Finding::NoWorkers | Finding::Steady => {}
    }
    Ok(())
}
