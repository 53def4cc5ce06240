//! Advances app leases on the catalog leader. Each step follows from the lease's record alone.
//!
//! ```text
//! moving --> leaders move to the site --> every partition commits the epoch --> granted
//! owner's site is down --> fail over to a live site, or record that none qualifies
//! ```
//!
//! Raising an epoch and granting a lease are idempotent, so a failed or lost step is repeated. `steps` chooses the
//! step.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{self, GrantLease, Lease, LeaseMove, LeaseOwner, LogPosition};
use engine::id::{HubId, PartitionId};
use engine::partition::command::Command;
use engine::partition::feed::command::LeaseCause;
use engine::partition::view::OpenWork;
use futures_util::future::join_all;
use partition::dispatch::{WorkerCoverage, WorkerFilter};
use partition::messages::Unavailable;
use partition::query;
use runtime::observe::codes;
use tokio::task::JoinSet;

use super::pause::{Pause, Pauses};
use super::steps::{self, HubFacts, LeaseTracker, Raised, Step};
use crate::Hub;
use crate::catalog::CatalogClient;
use crate::catalog::access::{BY, audited};
use crate::catalog::layout::Layout;
use crate::leases::LeaseController;
use crate::liveness::sites::SiteView;
use crate::time::TimeStatus;

/// How long to wait for all partitions before checking that the move is still wanted.
const RAISE_WAIT: Duration = Duration::from_secs(2);
/// The shorter wait if a partition has no leader, because all other leases wait as well.
const RAISE_WAIT_UNLED: Duration = Duration::from_millis(400);

/// Limits the open activities and timers counted per partition, to bound the load.
const OPEN_MAX: u32 = 1_000;
/// How long counting open work may delay the grant. The hub already runs meanwhile.
const COUNT_WAIT: Duration = Duration::from_millis(500);

impl LeaseController {
    /// Takes the next step of every lease.
    pub(super) async fn move_leases(
        &self,
        (layout, seen): (&Layout, &SiteView<'_>),
        watch: &mut LeaseTracker,
        pauses: &mut Pauses,
    ) {
        if self.time.status() == TimeStatus::Unknown {
            return;
        }
        let times = (self.clock.monotonic(), self.time.now());
        let mut due = Vec::new();
        for lease in watch.leases().to_vec() {
            let Some(hub) = self.hub_registry.by_id(HubId(lease.hub)) else {
                pauses.remove(&HubId(lease.hub));
                continue;
            };
            let (step, successors) = {
                let known = HubFacts {
                    hub: hub.id(),
                    partitions: hub.partitions(),
                    layout,
                    seen,
                    leader_of: &|partition| self.gateway.leader_of((hub.id(), partition)),
                    has_workers_at: &|site| {
                        let successor = LeaseOwner { site, app: lease.given().1.app };
                        hub.dispatch().has_workers_of(&WorkerFilter::from(successor))
                    },
                };
                let step = watch.next(&lease, &known, times, self.config.lease.failover_timeout);
                let fails_over = matches!(step, Step::Move(_, LeaseCause::Failover));
                (step, if fails_over { known.failover_targets(&lease) } else { Vec::new() })
            };
            // Failovers come in bulk, and their pause is better measured from the site's last contact.
            if lease.moving.as_ref().is_some_and(|moving| moving.cause() != LeaseCause::Failover) {
                pauses.entry(hub.id()).or_insert_with(|| Pause::watch(&hub, &self.clock));
            } else {
                pauses.remove(&hub.id());
            }
            if step != Step::Rest {
                let silent = watch.silent_for(&lease.owner, times.0);
                due.push((hub, lease, step, successors, silent));
            }
        }
        // Concurrently, so that no hub waits for another's commit or unresponsive partition.
        let pauses = &*pauses;
        let taken = due.iter().map(|(hub, lease, step, successors, silent)| {
            self.take_lease_step(hub, lease, (step, successors.as_slice()), (pauses.get(&hub.id()), *silent))
        });
        join_all(taken).await;
    }

    /// `successors` are the candidate sites of a failover, and empty for any other step.
    async fn take_lease_step(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        (step, successors): (&Step, &[String]),
        (pause, silent): (Option<&Pause>, Duration),
    ) {
        match (step, &lease.moving) {
            (Step::Move(to, cause), _) => {
                let successor = self.leases.first_with_workers(hub, successors, lease.given().1.app).await;
                self.send_lease(lease, successor.unwrap_or_else(|| to.clone()), (*cause, 0)).await;
            }
            (Step::Note { is_gone }, _) => self.note_owner(lease, *is_gone).await,
            (Step::Advance, Some(moving)) => self.advance_move(hub, lease, (moving, pause, silent)).await,
            (Step::Rest | Step::Advance, _) => {}
        }
    }

    async fn send_lease(&self, lease: &Lease, to: String, (cause, epoch_known): (LeaseCause, u64)) {
        let command = steps::send(lease, to.clone(), cause, epoch_known);
        self.metrics.leases.messages.inc();
        match self.catalog.propose(audited(BY, catalog::Command::MoveLease(command))).await {
            Ok(catalog::Reply::Lease(lease)) => {
                tracing::info!(hub = lease.hub, from = lease.owner, to, ?cause, "lease move started");
                self.catalog.announce_change();
            }
            // The lease has changed concurrently. Another pass follows immediately.
            Ok(refused) => tracing::debug!(hub = lease.hub, ?refused, "cannot move a lease"),
            Err(why) => tracing::debug!(hub = lease.hub, %why, "cannot move a lease"),
        }
    }

    /// Records that the owner's site is down and keeps the hub, or that it is back.
    async fn note_owner(&self, lease: &Lease, is_gone: bool) {
        let note = steps::note(lease, is_gone);
        self.metrics.leases.messages.inc();
        match self.catalog.propose(audited(BY, catalog::Command::NoteOwner(note))).await {
            Ok(catalog::Reply::Lease(Lease { hub, owner, .. })) => {
                if is_gone {
                    tracing::warn!(
                        code = codes::LEASE_UNOWNED.id,
                        hub,
                        owner,
                        "task hub is stalled: its owner site is down"
                    );
                } else {
                    tracing::info!(hub, owner, "the owner site of a task hub is back");
                }
                self.catalog.announce_change();
            }
            refused => {
                tracing::debug!(hub = lease.hub, ?refused, "cannot record the owner site's status")
            }
        }
    }

    /// Raises every partition to the move's epoch, then grants the lease. `pause` holds the read probe and how long
    /// the owner has been unresponsive.
    async fn advance_move(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        (moving, pause, silent): (&LeaseMove, Option<&Pause>, Duration),
    ) {
        // Includes the grant.
        self.metrics.leases.messages.inc_by(u64::from(hub.partitions()) + 1);
        let is_led =
            (0..hub.partitions()).all(|at| self.gateway.leader_of((hub.id(), PartitionId(at))).is_some());
        let timeout = if is_led { RAISE_WAIT } else { RAISE_WAIT_UNLED };
        let raised = tokio::time::timeout(timeout, raise(hub, (lease, moving))).await;
        match raised.unwrap_or(Raised::Some) {
            Raised::All => {}
            Raised::Some => return tracing::debug!(hub = lease.hub, "some partitions have an older lease"),
            Raised::Over => {
                let known = tokio::time::timeout(timeout, self.highest_epoch(hub)).await;
                let known = known.ok().and_then(Result::ok).unwrap_or(0);
                return self.send_lease(lease, moving.to.clone(), (LeaseCause::Renewed, known)).await;
            }
        }
        let pause = pause.map(Pause::longest).max(Some(silent).filter(|silent| !silent.is_zero()));
        let pause_ms = pause.map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
        let counted = tokio::time::timeout(COUNT_WAIT, open_work(hub)).await.ok().flatten();
        let (open, positions) = counted.map_or((None, Vec::new()), |(open, at)| (Some(open), at));
        let command = GrantLease { pause_ms, open, positions, ..steps::grant(lease, moving) };
        match self.catalog.propose(catalog::Command::GrantLease(command)).await {
            Ok(catalog::Reply::Lease(granted)) => {
                tracing::info!(
                    hub = hub.name(),
                    epoch = granted.epoch,
                    owner = %granted.lease_owner(),
                    before = %lease.lease_owner(),
                    "a task hub has a new lease"
                );
                self.catalog.announce_change();
            }
            Ok(refused) => tracing::debug!(hub = lease.hub, ?refused, "cannot grant a lease"),
            Err(why) => tracing::debug!(hub = lease.hub, %why, "cannot grant a lease"),
        }
    }

    /// The highest lease epoch that a partition of a hub has.
    async fn highest_epoch(&self, hub: &Hub) -> Result<u64, Unavailable> {
        let mut highest = 0;
        let requests = (0..hub.partitions()).map(|partition| hub.query(PartitionId(partition), query::Meta));
        for meta in join_all(requests).await {
            highest = highest.max(meta?.epoch.lease.0);
        }
        Ok(highest)
    }
}

/// The hub's open work and log positions under its new owner. `None` if a partition did not respond.
async fn open_work(hub: &Hub) -> Option<(OpenWork, Vec<LogPosition>)> {
    let counts = || WorkerCoverage { open_max: OPEN_MAX, ..WorkerCoverage::default() };
    let requests = hub.partition_ids();
    let requests = requests.map(|partition| hub.query(partition, query::Fitness(counts())));
    let (mut open, mut positions) = (OpenWork::default(), Vec::new());
    for outcome in join_all(requests).await {
        let Ok(WorkerCoverage { open: Some(found), committed: Some(at), .. }) = outcome else {
            return None;
        };
        open.activities += found.activities;
        open.timers += found.timers;
        positions.push(at);
    }
    Some((open, positions))
}

async fn raise(hub: &Arc<Hub>, (lease, moving): (&Lease, &LeaseMove)) -> Raised {
    let mut requests = JoinSet::new();
    for partition in hub.partition_ids() {
        let (hub, command) = (Arc::clone(hub), steps::raise(lease, moving));
        requests.spawn(async move { hub.submit_to_partition(partition, Command::RaiseEpoch(command)).await });
    }
    let mut raised = Raised::All;
    while let Some(outcome) = requests.join_next().await {
        let answer = outcome.ok().and_then(Result::ok);
        raised = raised.max(Raised::by(answer.as_ref()));
        if raised == Raised::Over {
            break;
        }
    }
    raised
}

/// Commits a new hub's owner in its partitions, which would otherwise serve any app until the next lease pass.
/// That pass also covers a partition that is late here.
pub(crate) async fn announce_first_owner(catalog: &CatalogClient, hub: &Arc<Hub>, to: String, app: String) {
    catalog.announce_change();
    let first = LeaseMove { epoch: 1, to, app, ..LeaseMove::default() };
    let _late = tokio::time::timeout(RAISE_WAIT, raise(hub, (&Lease::default(), &first))).await;
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::testing::cluster::{Net, start};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_lease_waits_until_the_move_of_another_is_committed() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        member.has_voters(1).await;
        let (node, layout) = (Arc::clone(&member.node), Layout::default());
        node.hub_admin.create("later", (1, catalog::Mode::Conservative), "ann").await.expect("it is created");
        // An implicit lease is recorded by moving it to its current owner.
        let implied =
            |hub: &Arc<Hub>| Lease { hub: hub.id().0, owner: "none".to_owned(), ..Lease::default() };
        let (mut watch, mut pauses) = (LeaseTracker::default(), Pauses::new());
        watch.on_leases(node.hub_registry.list().iter().map(implied).collect(), Duration::ZERO);
        let (seen, before) = (node.detector.sites(&layout), node.metrics.leases.messages.get());
        let controller = crate::lifecycle::background::lease_controller(&node);
        let _ended = controller.move_leases((&layout, &seen), &mut watch, &mut pauses).now_or_never();
        assert!(node.metrics.leases.messages.get() >= before + 2, "both are sent before anything is awaited");
        drop((controller, node));
        member.end(&net).await;
        net.cable.unplug();
    }
}
