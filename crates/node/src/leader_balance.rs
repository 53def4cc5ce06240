//! Balances leaders: each node transfers the leaderships that belong elsewhere.
//!
//! Every node computes the same targets (`engine::catalog::placement`), so no coordination is needed. Balancing waits
//! until no leader has changed for a while, so that all nodes have the same view. An operator can pin a leader for a
//! limited time. `replication` performs the transfer, and rejects a target that lags too far.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::catalog::placement::{HandOver, Leadership, UnresponsiveNodes};
use engine::catalog::{HubView, Lease, PlacementView};
use engine::id::{HubId, NodeId, PartitionId};
use partition::dispatch::WorkerFilter;
use partition::messages::Event;
use partition::registry::ReplicaRegistry;
use peers::gateway::Gateway;
use platform::Clock;
use runtime::transport::frame::{self, Kind};

use crate::catalog::layout::Layout;
use crate::liveness::FailureDetector;
use crate::liveness::sites::SiteView;
use crate::wakeups::Wakeups;

/// How long leaders must be stable before balancing, so that all nodes know them.
const CALM: Duration = Duration::from_secs(5);
/// The delay before a transfer is retried. A transfer blocks proposals, and its target may be slow.
const AGAIN: Duration = Duration::from_secs(20);
/// The retry delay while an operator waits. Longer than the leader's transfer timeout.
const AGAIN_SOON: Duration = Duration::from_secs(2);
/// How long an operator's pin lasts.
const HELD: Duration = Duration::from_secs(10 * 60);
/// The timeout of a transfer that an operator requested.
const MOVE_MAX: Duration = Duration::from_secs(5);

type Group = (HubId, PartitionId);

/// The balancer's state: known leaders, the time of the last change, and requested transfers.
#[derive(Debug, Default)]
pub struct BalancerState {
    known: BTreeMap<Group, NodeId>,
    since: Duration,
    asked: BTreeMap<Group, PendingTransfer>,
}

/// A requested leadership transfer.
#[derive(Debug)]
struct PendingTransfer {
    /// The lease epoch and the pinned node at the time of the request.
    why: (u64, Option<NodeId>),
    first: Duration,
    last: Duration,
}

impl PendingTransfer {
    fn is_due(&self, now: Duration) -> bool {
        let is_awaited = self.why.1.is_some() && now < self.first + MOVE_MAX;
        self.last + if is_awaited { AGAIN_SOON } else { AGAIN } <= now
    }
}

/// The inputs of one balancing pass.
#[derive(Debug)]
pub struct BalanceInputs<'a> {
    /// The last layout read from the catalog.
    pub layout: &'a Layout,
    /// The nodes that can lead.
    pub seen: &'a SiteView<'a>,
    /// Unresponsive nodes.
    pub absent: &'a UnresponsiveNodes,
    /// The app lease of each hub.
    pub leases: &'a [Lease],
    /// The known leader of each group.
    pub leaders: BTreeMap<Group, NodeId>,
    /// Leaders pinned by an operator.
    pub held: BTreeMap<Group, NodeId>,
}

impl BalancerState {
    /// The transfers that node `here` should start now.
    pub fn hand_overs(&mut self, around: BalanceInputs<'_>, here: NodeId, now: Duration) -> Vec<HandOver> {
        let BalanceInputs { layout, seen, absent, leases, leaders, held } = around;
        // A node that is about to return or be replaced would change the balance.
        let is_whole = absent.nodes.keys().all(|node| absent.is_replaced(*node));
        if self.known != leaders || !is_whole {
            self.since = now;
            // Forget the request once leadership has moved.
            self.asked.retain(|group, _| self.known.get(group) == leaders.get(group));
            self.known.clone_from(&leaders);
        }
        // An operator's new request does not wait out the retry delay of an aborted one.
        self.asked.retain(|group, pending| pending.why.1 == held.get(group).copied());
        let at_owner = |lease: &Lease| {
            let nodes = working_sites(lease, seen).into_iter().flat_map(|site| seen.at(site));
            (HubId(lease.hub), nodes.collect())
        };
        let every_site = leases.iter().filter(|lease| lease.is_every_sites());
        let preferred = |hub: &HubView| {
            let nodes = layout.nodes.iter().filter(|node| hub.placement.prefers(node));
            (hub.id, nodes.map(|node| node.id).collect())
        };
        let leadership = Leadership {
            leaders,
            fit: seen
                .sites()
                .flat_map(|site| seen.at(site))
                .filter(|node| !absent.failed.contains(node))
                .collect(),
            slow: &absent.slow | &absent.slow_links,
            at_owner: leases.iter().map(at_owner).collect(),
            spread: every_site.flat_map(|lease| spread(lease, layout, seen)).collect(),
            preferred: layout.hubs.iter().map(preferred).collect(),
            held,
            is_calm: self.since + CALM <= now,
        };
        let epoch = |hub: HubId| leases.iter().find(|lease| lease.hub == hub.0).map_or(0, |it| it.given().0);
        let mut steps = leadership.hand_overs(&layout.placements);
        steps.retain(|step| {
            let why = (epoch(step.group.0), leadership.held.get(&step.group).copied());
            let pending = self.asked.get(&step.group).filter(|pending| pending.why == why);
            let should_request = step.from == here && pending.is_none_or(|pending| pending.is_due(now));
            if should_request {
                let first = pending.map_or(now, |pending| pending.first);
                self.asked.insert(step.group, PendingTransfer { why, first, last: now });
            }
            should_request
        });
        steps
    }
}

/// The live sites whose workers receive a hub's turns, once a move in progress has ended.
fn working_sites<'a>(lease: &Lease, seen: &SiteView<'a>) -> Vec<&'a str> {
    let workers = WorkerFilter::of_owner(&lease.policy, lease.given().1);
    seen.eligible().into_iter().filter(|site| workers.may_be_at(site)).collect()
}

/// Deals a hub's partitions out to the working sites that have their replicas. Each hub starts at another site.
fn spread(lease: &Lease, layout: &Layout, seen: &SiteView<'_>) -> Vec<(Group, BTreeSet<NodeId>)> {
    let mut sites: Vec<(&str, usize)> =
        working_sites(lease, seen).into_iter().map(|site| (site, 0)).collect();
    let first = (lease.hub as usize).checked_rem(sites.len()).unwrap_or(0);
    sites.rotate_left(first);
    let deal = |placement: &PlacementView| {
        let has_replica =
            |site| seen.at(site).any(|node| placement.replicas.iter().any(|it| it.node == node));
        let (site, led) =
            sites.iter_mut().filter(|(site, _)| has_replica(site)).min_by_key(|(_, led)| *led)?;
        *led += 1;
        Some(((placement.hub, placement.partition), seen.at(site).collect()))
    };
    layout.placements.iter().filter(|it| it.hub.0 == lease.hub).filter_map(deal).collect()
}

/// A pin, and its expiry time once it has been looked up.
type Pin = (frame::Hold, Option<Duration>);

/// The leaders that an operator has pinned. Each change wakes the task that balances leaders.
#[derive(Debug)]
pub(crate) struct LeaderPins {
    pins: Mutex<BTreeMap<Group, Pin>>,
    wakeups: Arc<Wakeups>,
}

impl LeaderPins {
    pub(crate) fn new(wakeups: Arc<Wakeups>) -> Self {
        Self { pins: Mutex::default(), wakeups }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Group, Pin>> {
        self.pins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pins a leader. A duration of zero removes the pin.
    pub(crate) fn insert(&self, pin: frame::Hold) {
        self.lock().insert((HubId(pin.hub), PartitionId(pin.partition)), (pin, None));
        self.wakeups.leases.notify_one();
    }

    /// Removes the pins to a node that shuts down. It will forget them, and would hand back every leadership that
    /// they send to it.
    pub(crate) fn remove_to(&self, node: NodeId) {
        self.lock().retain(|_, (pin, _)| pin.node != node.0);
        self.wakeups.leases.notify_one();
    }

    /// The pins in effect.
    pub(crate) fn current(&self, now: Duration) -> BTreeMap<Group, NodeId> {
        let mut pins = self.lock();
        pins.retain(|_, (pin, until)| {
            now < *until.get_or_insert(now + Duration::from_secs(pin.seconds.into()))
        });
        pins.iter().map(|(group, (pin, _))| (*group, NodeId(pin.node))).collect()
    }
}

/// Transfers leaderships, for balance or at the request of an operator.
#[derive(Debug)]
pub struct LeaderBalancer {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) pins: Arc<LeaderPins>,
}

impl LeaderBalancer {
    /// Transfers the local leaderships that belong on other nodes.
    pub(crate) fn hand_over_misplaced(
        &self,
        memory: &mut BalancerState,
        (layout, seen): (&Layout, &SiteView<'_>),
        leases: &[Lease],
    ) {
        let now = self.clock.monotonic();
        let groups = layout.placements.iter().map(|placement| (placement.hub, placement.partition));
        let absent = &self.detector.absent(&layout.nodes);
        let around = BalanceInputs {
            layout,
            seen,
            absent,
            leases,
            leaders: groups.filter_map(|group| Some((group, self.gateway.leader_of(group)?))).collect(),
            held: self.pins.current(now),
        };
        for HandOver { group, from, to } in memory.hand_overs(around, self.gateway.me(), now) {
            if let Some((replica_handle, address)) = self.registry.get(group.0, group.1)
                && let Some(replica) = replica_handle.replica_on(to)
            {
                tracing::info!(hub = group.0.0, partition = group.1.0, %to, "transferring partition leadership");
                address.send(Event::HandOver { to: vec![replica] });
                if absent.slow_links.contains(&from) && !absent.slow_links.contains(&to) {
                    address.send(Event::PauseLeader);
                }
            }
        }
    }

    /// Moves a partition's leader and pins it for a while. On timeout, removes the pin and returns `false`.
    pub async fn move_leader(&self, group: Group, to: NodeId) -> bool {
        self.pin(group, to, HELD);
        let leads = self.gateway.route(group);
        let has_moved = tokio::time::timeout(MOVE_MAX, leads.until_at(to)).await.is_ok();
        if !has_moved {
            self.pin(group, to, Duration::ZERO);
        }
        has_moved
    }

    /// Broadcasts a leader pin and its duration.
    pub fn pin(&self, (hub, partition): Group, to: NodeId, span: Duration) {
        let seconds = u32::try_from(span.as_secs()).unwrap_or(u32::MAX);
        let hold = frame::Hold { hub: hub.0, partition: partition.0, node: to.0, seconds };
        for node in self.detector.connected() {
            self.gateway.send(node, Kind::Hold(hold));
        }
        self.pins.insert(hold);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use engine::catalog::{PlacementView, ReplicaView};

    use super::*;
    use crate::liveness::sites::tests::node;

    /// Three nodes, the first of which leads the eight partitions of a hub.
    fn asked(memory: &mut BalancerState, second: u64, held: &[(u32, u64)]) -> Vec<(u32, u64)> {
        asked_of(1, memory, second, held)
    }

    /// Like `asked`, with another leader.
    fn asked_of(
        leader: u64,
        memory: &mut BalancerState,
        second: u64,
        held: &[(u32, u64)],
    ) -> Vec<(u32, u64)> {
        let nodes: Vec<_> = (1..=3).map(|id| node(id, "")).collect();
        let replicas: Vec<_> = (1..=3).map(|id| ReplicaView { replica: id, node: NodeId(id) }).collect();
        let placement = |partition| PlacementView {
            hub: HubId(1),
            partition: PartitionId(partition),
            first: vec![1, 2, 3],
            replicas: replicas.clone(),
            version: 1,
            fencing: None,
            left: Vec::new(),
            founded: None,
        };
        let layout = Layout { placements: (0..8).map(placement).collect(), ..Layout::default() };
        let group = |partition: u32| (HubId(1), PartitionId(partition));
        let around = BalanceInputs {
            layout: &layout,
            seen: &SiteView::new(&nodes, nodes.iter().map(|node| node.id), &BTreeSet::new()),
            absent: &UnresponsiveNodes::default(),
            leases: &[],
            leaders: (0..8).map(|partition| (group(partition), NodeId(leader))).collect(),
            held: held.iter().map(|(partition, node)| (group(*partition), NodeId(*node))).collect(),
        };
        let steps = memory.hand_overs(around, NodeId(1), Duration::from_secs(second));
        steps.iter().map(|step| (step.group.1.0, step.to.0)).collect()
    }

    #[test]
    fn leaders_are_balanced_once_stable_without_duplicate_transfers() {
        let mut memory = BalancerState::default();
        assert_eq!(asked(&mut memory, 100, &[]), []);
        assert_eq!(asked(&mut memory, 104, &[]), []);
        assert_eq!(asked(&mut memory, 105, &[]).len(), 1);
        assert_eq!(asked(&mut memory, 106, &[]), [], "the move is in progress");
        assert_eq!(asked(&mut memory, 125, &[]).len(), 1, "the successor was not ready");
    }

    #[test]
    fn pinned_leader_is_transferred_immediately() {
        let mut memory = BalancerState::default();
        assert_eq!(asked(&mut memory, 100, &[(3, 2)]), [(3, 2)]);
        assert_eq!(asked(&mut memory, 101, &[(3, 2)]), []);
        assert_eq!(asked(&mut memory, 102, &[(3, 3)]), [(3, 3)], "the operator changed the decision");
        assert_eq!(asked_of(3, &mut memory, 103, &[(3, 3)]), []);
        assert_eq!(asked(&mut memory, 104, &[(3, 3)]), [(3, 3)], "it came back");
    }

    #[test]
    fn transfer_is_retried_sooner_while_an_operator_waits() {
        let mut memory = BalancerState::default();
        let mut is_asked = |second| asked(&mut memory, second, &[(3, 2)]).contains(&(3, 2));
        let seconds: Vec<u64> = (100..=124).filter(|second| is_asked(*second)).collect();
        assert_eq!(seconds, [100, 102, 104, 124]);
    }

    #[test]
    fn repeating_an_aborted_pin_skips_the_retry_delay() {
        let mut memory = BalancerState::default();
        assert_eq!(asked(&mut memory, 100, &[(3, 2)]), [(3, 2)]);
        assert_eq!(asked(&mut memory, 101, &[]), []);
        assert_eq!(asked(&mut memory, 101, &[(3, 2)]), [(3, 2)]);
    }
}
