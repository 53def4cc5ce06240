//! Runs one controller for each link, while this node leads the catalog.

use std::sync::Arc;
use std::time::Duration;

use archive::link::{Controller, LinkStore, Record, State};
use engine::catalog::backup::{Backups, LinkRow, LinkStep};
use engine::catalog::{NodeState, Placed, PlacementPolicy};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::catalog::layout::ReplicasWanted;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, TaskSet};

use super::host::{LinkDriver, NodeHost};
use super::monitor::Monitor;
use super::stager::{Task, best_cut, call_stagers};
use super::{Link, LinkReporter, refused, with_remedy};
use crate::backup::is_in_use;
use crate::backup::restore::fit;

/// The pause between rounds while ownership is moving, and otherwise.
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(500);
/// The pause of a standby, which adds to its lag.
const FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// How often a controller reads the record while nothing moves. An owner hears of a new one from its gate.
const STANDBY_READ_EVERY: Duration = Duration::from_secs(5);
const OWNER_READ_EVERY: Duration = Duration::from_secs(20);
const ASSIGN_EVERY: Duration = Duration::from_secs(10);
/// A standby's tables move off a node that has been unresponsive for this many failure timeouts.
const STAGER_TIMEOUTS: u32 = 3;

pub(super) fn spawn(driver: &Arc<LinkDriver>, reporter: &LinkReporter, tasks: &Supervisor) {
    let parent = tasks.clone();
    let new = move |(driver, reporter)| Links {
        driver,
        reporter,
        running: TaskSet::new(&parent),
        monitors: TaskSet::new(&parent),
        empty_at: None,
    };
    JobSpec::on_leader("link list").when(is_in_use).spawn(
        driver.node.jobs(),
        tasks,
        &(Arc::clone(driver), reporter.clone()),
        new,
    );
}

struct Links {
    driver: Arc<LinkDriver>,
    reporter: LinkReporter,
    /// By hub, store and whether the link is offline, so that no round keeps waiting for a store that was given up.
    running: TaskSet<(String, String, bool)>,
    monitors: TaskSet<String>,
    /// The backup generation at which the catalog had no link. Entering a link raises it.
    empty_at: Option<u64>,
}

impl Job for Links {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let node = &self.driver.node;
            let generation = node.catalog().cached().cluster_settings.backup_generation;
            if self.empty_at == Some(generation) {
                return Ok(Next::Idle);
            }
            let Backups { links, .. } = node.catalog().backups().await?;
            self.empty_at = links.is_empty().then_some(generation);
            let keys = links.iter().map(|row| (row.hub.clone(), row.url.clone(), row.offline.is_some()));
            self.running.sync(keys, |(hub, ..), tasks| {
                let context = (Arc::clone(&self.driver), hub.clone());
                // Clients may be waiting for a switchover, so the delay does not grow.
                let spec = JobSpec::on_leader(format!("link {hub}")).retry(RetryPolicy::new(PAUSE, PAUSE));
                spec.spawn(node.jobs(), tasks, &context, LinkJob::new);
            });
            self.monitors.sync(links.into_iter().map(|row| row.hub), |hub, tasks| {
                let context = (self.driver.links.clone(), self.reporter.clone(), hub.clone());
                JobSpec::on_leader(format!("link {hub} monitor")).spawn(
                    node.jobs(),
                    tasks,
                    &context,
                    Monitor::new,
                );
            });
            Ok(Next::Idle)
        })
    }
}

struct LinkJob {
    driver: Arc<LinkDriver>,
    hub: String,
    controller: Controller,
    /// Monotonic time at which the standby's nodes were last chosen.
    assigned: Duration,
    /// The record in the last read, and its monotonic time. A failed round clears it.
    read: Option<(u64, Duration)>,
    /// The link, if the last round could read it and found no promotion.
    link: Option<Link>,
}

impl LinkJob {
    fn new((driver, hub): (Arc<LinkDriver>, String)) -> Self {
        Self {
            driver,
            hub,
            controller: Controller::default(),
            assigned: Duration::ZERO,
            read: None,
            link: None,
        }
    }
}

impl Job for LinkJob {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            self.link = None;
            let driver = &self.driver;
            self.link = Some(driver.links.link(&self.hub).await?).filter(|it| !it.is_promoting());
            let Some(link) = &mut self.link else { return Ok(Next::Poll(PAUSE)) };
            let now = driver.node.platform().clock.monotonic();
            let assignment = Box::pin(assign_if_due(driver, link, &mut self.assigned)).await;
            let read = self
                .read
                .take()
                .filter(|(number, at)| *number == link.record.number && now < *at + read_every(driver, link));
            let outcome =
                assignment.and(Box::pin(advance(driver, &mut self.controller, link, read.is_none())).await);
            let is_busy = outcome.map_err(|error| JobError(with_lost_store_remedy(error, link).record()))?;
            self.read = read.or(Some((link.record.number, now)));
            let pause = if link.view.is_none() { FOLLOW_PAUSE } else { PAUSE };
            Ok(Next::Pause(if is_busy { BUSY_PAUSE } else { pause }))
        })
    }

    fn set_blocked<'a>(&'a mut self, reason: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(report_problem(&self.driver, self.link.as_ref(), reason))
    }
}

/// Sets or clears the link's problem.
pub(super) async fn report_problem(driver: &LinkDriver, link: Option<&Link>, reason: Option<&str>) {
    let problem = reason.unwrap_or_default();
    // Only the code is compared, because a store's message may differ each time.
    if let Some(Link { row, .. }) = link
        && problem.split(' ').next() != row.problem.split(' ').next()
    {
        drop(driver.links.step_link(row, LinkStep::Report(problem.to_owned())).await);
    }
}

pub(super) fn with_lost_store_remedy(error: OperationError, link: &Link) -> OperationError {
    if !matches!(&error, OperationError::Archive(it) if it.is_unavailable()) {
        return error;
    }
    let hub = &link.row.hub;
    let remedy = match link.view {
        Some(_)
            if link.is_owner() && link.record.transfers.last().is_some_and(|it| it.resumed_at.is_none()) =>
        {
            format!(
                "If the store is lost, run `outlast link delete {hub} --force`, `outlast backup enable {hub} --to URL` and \
             `outlast hub thaw {hub}`"
            )
        }
        Some(_) => {
            format!("If the store is lost, `outlast backup enable {hub} --to URL` gives the next steps")
        }
        None => {
            format!("If the store is lost with the owner, run `outlast link failover {hub} --without-store`")
        }
    };
    with_remedy(error, &remedy)
}

fn read_every(driver: &LinkDriver, Link { record, view, .. }: &Link) -> Duration {
    let hub = view.as_ref().and_then(|view| driver.node.hub_registry().by_id(view.id));
    let is_settled = record.state() == State::Active && record.founding().is_none();
    match hub.map(|hub| hub.gate().state().borrow().record) {
        None if is_settled && view.is_none() => STANDBY_READ_EVERY,
        Some(number) if is_settled && number == record.number => OWNER_READ_EVERY,
        None | Some(_) => Duration::ZERO,
    }
}

/// Returns whether clients are waiting for the next round.
async fn advance(
    driver: &LinkDriver,
    controller: &mut Controller,
    link: &Link,
    reads: bool,
) -> Result<bool, OperationError> {
    if link.row.offline.is_some() {
        return Box::pin(driver.mover.begin_move(link)).await.map(|()| false);
    }
    if link.record.moved.is_some() && !link.is_superseded() {
        return Box::pin(driver.mover.follow_move(link, &link.record)).await.map(|()| false);
    }
    let (store, host) = (driver.links.link_store(&link.row)?, NodeHost { driver, link });
    let record = if reads { Box::pin(read_newest(&host, &store)).await? } else { link.record.clone() };
    let record = Box::pin(controller.act(&host, &store, record)).await?;
    if link.row.moving.is_some()
        && record == link.record
        && record.state() == State::Active
        && !link.is_superseded()
    {
        Box::pin(driver.mover.begin_move(link)).await?;
    }
    Ok(record.is_switching())
}

/// Reads the newest record. Fails if the hub has forked.
pub(super) async fn read_newest(host: &NodeHost<'_>, store: &LinkStore) -> Result<Record, OperationError> {
    let (driver, link) = (host.driver, host.link);
    if let (Err(forked), Some(view)) = (Box::pin(host.check_not_forked()).await, &link.view) {
        Box::pin(driver.links.dispute_receipt(view)).await?;
        let newest = store.read_on(link.record.number).await?;
        // While the other copy is the owner, this one must not act on its records, such as a move.
        if newest != link.record && !newest.is_owned_by(&link.cluster, view.lineage().0) {
            driver.links.step_link(&link.row, LinkStep::Observe(super::observed(&newest))).await?;
        }
        return Err(forked);
    }
    Ok(Controller::read(host, store, &link.record).await?)
}

/// Chooses a standby's nodes if it has none, or if `assigned`, the time of the last choice, is long ago.
pub(super) async fn assign_if_due(
    driver: &LinkDriver,
    link: &mut Link,
    assigned: &mut Duration,
) -> Result<(), OperationError> {
    let now = driver.node.platform().clock.monotonic();
    let is_following = link.view.is_none() && link.row.offline.is_none() && link.record.moved.is_none();
    if is_following && (link.row.nodes.is_empty() || now >= *assigned + ASSIGN_EVERY) {
        *assigned = now;
        Box::pin(assign(driver, link)).await?;
    }
    Ok(())
}

/// Chooses the hub's future voters. Nodes that have tables keep them while they are eligible.
async fn assign(driver: &LinkDriver, link: &mut Link) -> Result<(), OperationError> {
    if link.row.reserved == 0 {
        return driver.links.step_link(&link.row, LinkStep::Retire(0)).await;
    }
    let (_, descriptor) = driver.stores.bucket(&link.row.url)?.open(&link.record.archive).await?;
    let layout = driver.node.layouts().read().await?;
    let (hub, founder, _) = fit(&driver.node, descriptor.hub, &layout).await?;
    let wanted = ReplicasWanted {
        survive: hub.survive(),
        target: Some(hub.replicas_target).filter(|target| *target > 0),
        min: Some(1),
        one_domain_is_fine: true,
        policy: hub.placement.clone(),
        volatile: false,
    };
    let timeout = driver.node.config().peers.failure_timeout * STAGER_TIMEOUTS;
    let policy = hub.placement.as_ref().unwrap_or(PlacementPolicy::ANYWHERE);
    let is_eligible = |id: &u64| {
        layout.absent.nodes.get(&NodeId(*id)).is_none_or(|it| layout.absent.at < it.since + timeout)
            && layout.node(NodeId(*id)).is_some_and(|node| {
                !node.witness && node.state == NodeState::Active && policy.bars(&node.fault_domain).is_none()
            })
    };
    let placed = layout
        .first_placements(1, &wanted)
        .map_err(|why| refused(format!("cannot place the standby: {why}")))?;
    let chosen: Vec<u64> = placed.into_iter().flat_map(|it| it.nodes).filter(is_eligible).collect();
    let mut nodes: Vec<u64> = link.row.nodes.iter().copied().filter(is_eligible).collect();
    for node in &chosen {
        if nodes.len() < chosen.len() && !nodes.contains(node) {
            nodes.push(*node);
        }
    }
    if nodes.is_empty() {
        nodes.push(founder.0);
    }
    // A node keeps its tables until one of the others has a copy.
    let leaving =
        link.row.nodes.iter().filter(|id| !nodes.contains(id) && layout.node(NodeId(**id)).is_some());
    let leaving: Vec<u64> = leaving.copied().collect();
    if !leaving.is_empty() {
        let staying = LinkRow { nodes: nodes.clone(), ..link.row.clone() };
        if best_cut(&call_stagers(&driver.node, &staying, &link.record, Task::Status(())).await).is_none() {
            nodes.extend(leaving);
        }
    }
    if nodes != link.row.nodes {
        driver.links.step_link(&link.row, LinkStep::Assign(Placed { nodes: nodes.clone() })).await?;
        link.row.nodes = nodes;
    }
    Ok(())
}
