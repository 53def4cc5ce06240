//! Polls all nodes for their workers, on the catalog leader, and proposes what `follow` decides.
//!
//! A poll is one call per node for all hubs, and wakes no Raft group. A cluster with one site is not polled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{self, Command, Lease};
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use partition::dispatch::WorkerPresence;
use partition::messages::Unavailable;
use peers::node_calls::{NodeCall, Service};
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::follow::{Finding, OwnerWatch, Poll, fail_over};
use crate::catalog::CatalogClient;
use crate::catalog::access::{BY, audited};
use crate::hub::registry::HubRegistry;
use crate::jobs::{Job, JobError, JobSpec, Jobs, Next};
use crate::liveness::FailureDetector;
use crate::survey::{Survey, Surveyor};
use crate::time::TrustedTime;

const POLL_EVERY: Duration = Duration::from_millis(500);
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// The workers at a node, by hub id.
const PRESENCE: Survey<(), BTreeMap<u32, Vec<WorkerPresence>>> = Survey {
    call: NodeCall::json(Service::WorkerPresence),
    answer: |surveyor, ()| {
        let hubs = surveyor
            .hub_registry
            .list()
            .into_iter()
            .map(|hub| (hub.id().0, hub.links.presence.observations()));
        hubs.filter(|(_, presences)| !presences.is_empty()).collect()
    },
};

/// The task that fails a hub over when its owner has no workers.
#[derive(Debug)]
pub(crate) struct WorkerPoller {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) surveyor: Arc<Surveyor>,
}

/// Answers polls, and polls while this node leads the catalog of a cluster with several sites.
pub(crate) fn spawn(poller: &Arc<WorkerPoller>, tasks: &Supervisor) {
    tasks.spawn("worker presence calls", poller, |poller, _| async move {
        PRESENCE.serve(&poller.surveyor).await
    });
    JobSpec::on_leader("worker presence")
        .spawn(&poller.jobs, tasks, poller, |poller| FollowWorkers { poller, watches: BTreeMap::new() });
}

struct FollowWorkers {
    poller: Arc<WorkerPoller>,
    watches: BTreeMap<u32, OwnerWatch>,
}

impl Job for FollowWorkers {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let layout = self.poller.catalog.cached();
            let has_sites = layout.nodes.windows(2).any(|pair| pair[0].site != pair[1].site);
            if !has_sites {
                self.watches.clear();
                return Ok(Next::Idle);
            }
            poll_once(&self.poller, &mut self.watches).await;
            Ok(Next::Pause(POLL_EVERY))
        })
    }
}

async fn poll_once(poller: &WorkerPoller, watches: &mut BTreeMap<u32, OwnerWatch>) {
    // Read first, so that no answer is older than the lease it is compared with.
    let leases: Vec<Lease> =
        poller.hub_registry.list().iter().filter_map(|hub| hub.lease().borrow().clone()).collect();
    let answers = PRESENCE.ask_all(&poller.surveyor, &(), ANSWER_WAIT).await;
    let layout = poller.catalog.cached();
    let sites = poller.detector.sites(&layout).eligible();
    let (now, at) = (poller.clock.monotonic(), poller.time.now());
    let common =
        Poll { observations: &[], sites: &sites, timeout: poller.config.lease.failover_timeout, now, at };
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
        let presences: Vec<WorkerPresence> = of_hub.flatten().cloned().collect();
        let timeout = lease.policy.silence_max().unwrap_or(common.timeout);
        let finding = watch.observe(lease, &Poll { observations: &presences, timeout, ..common });
        steps.push(async move {
            if let Err(why) =
                act(poller, lease, finding, &Poll { observations: &presences, timeout, ..common }).await
            {
                tracing::debug!(hub = lease.hub, %why, "cannot update a lease from its workers");
            }
        });
    }
    join_all(steps).await;
}

/// A refused or lost command follows again from the next poll.
async fn act(
    poller: &WorkerPoller,
    lease: &Lease,
    finding: Finding,
    poll: &Poll<'_>,
) -> Result<(), Unavailable> {
    match finding {
        Finding::Record(note) => drop(poller.catalog.change_lease(Command::NoteWorker(note)).await?),
        // The receipts are read only if nothing but the flap budget could hold the hub.
        Finding::NoWorkers if fail_over(lease, &[], poll).is_ok() => {
            let (current, changes) = poller.catalog.lease_and_changes(HubId(lease.hub)).await?;
            if current == *lease
                && let Ok(command) = fail_over(lease, &changes, poll)
                && let catalog::Reply::Lease(moved) =
                    poller.catalog.change_lease(audited(BY, Command::MoveLease(command))).await?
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
