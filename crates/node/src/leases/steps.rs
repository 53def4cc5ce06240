//! Decides the next step of each app lease, without I/O or clocks.
//!
//! [`LeaseTracker`] holds all the state. The server (`controller`) and the simulator execute the steps, and
//! `engine::catalog` validates them.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::catalog::{GrantLease, Lease, LeaseMove, LeasePolicy, MoveLease, NoteOwner};
use engine::id::{HubId, NodeId, PartitionId};
use engine::partition::command::RaiseEpoch;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use partition::mutants;

use crate::catalog::access::BY;
use crate::catalog::layout::Layout;
use crate::leader_balance::BalancerState;
use crate::liveness::sites::{SiteLiveness, SiteView};

/// How often unchanged owners are resent to the replicas.
const RESEND_INTERVAL: Duration = Duration::from_secs(2);
/// How long to wait for leaders to move to the target site before raising the epoch wherever they are.
const LEADERS_WAIT: Duration = Duration::from_secs(1);
/// How long to wait for elections before concluding that no site can take a hub.
const FAILOVER_TARGET_WAIT: Duration = Duration::from_millis(1_500);

/// What a node knows of a hub and its cluster at one moment.
pub struct HubFacts<'a> {
    /// The hub whose lease is decided.
    pub hub: HubId,
    /// How many partitions it has.
    pub partitions: u32,
    /// The last layout read from the catalog.
    pub layout: &'a Layout,
    /// The live sites.
    pub seen: &'a SiteView<'a>,
    /// The known leader of a partition.
    pub leader_of: &'a dyn Fn(PartitionId) -> Option<NodeId>,
    /// Whether workers of the hub are known to be at a site.
    pub has_workers_at: &'a dyn Fn(&str) -> bool,
}

/// The lease controller's state. Times are by the node's monotonic clock.
#[derive(Debug, Default)]
pub struct LeaseTracker {
    silence: SiteLiveness,
    leases: Vec<Lease>,
    sent_at: Option<Duration>,
    leaders: BalancerState,
    /// The epoch and start time of each move that this node advances.
    carried: BTreeMap<HubId, (u64, Duration)>,
    /// Since when a hub's owner or target site has been down with no eligible alternative.
    no_target_since: BTreeMap<HubId, Duration>,
}

/// The next step for a lease.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing for now.
    Rest,
    /// Start a move to this site.
    Move(String, LeaseCause),
    /// Continue the move: raise every partition to its epoch, then grant the lease.
    Advance,
    /// Record that the owner's site is down with no eligible alternative, or that it is back.
    Note {
        /// False if the site is back.
        is_gone: bool,
    },
}

/// `is_gone` tells whether a site is down. `successor` returns the best site other than the given one.
fn next_step(
    lease: &Lease,
    at: Timestamp,
    is_gone: impl Fn(&str) -> bool,
    successor: impl Fn(&str) -> Option<String>,
) -> Step {
    let fail_over = |from: &str| successor(from).map(|to| Step::Move(to, LeaseCause::Failover));
    let is_noted = lease.unowned_since.is_some();
    match &lease.moving {
        // An implicit lease would change with the first node's site, so record it.
        None if lease.version == 0 && !lease.owner.is_empty() => {
            Step::Move(lease.owner.clone(), LeaseCause::Renewed)
        }
        None if is_gone(&lease.owner) => {
            let stays =
                if is_noted || lease.is_every_sites() { Step::Rest } else { Step::Note { is_gone: true } };
            let next_step = if lease.policy.fails_over(at) { fail_over(&lease.owner) } else { None };
            next_step.unwrap_or(stays)
        }
        None if is_noted => Step::Note { is_gone: false },
        None => Step::Rest,
        Some(moving) if is_gone(&moving.to) => fail_over(&moving.to).unwrap_or(Step::Advance),
        Some(moving) => {
            let is_over = moving.expires.is_some_and(|expires| Timestamp::from(expires) <= at);
            if is_over && lease.is_leaving() && !is_gone(&lease.owner) {
                Step::Move(lease.owner.clone(), LeaseCause::Expired)
            } else {
                Step::Advance
            }
        }
    }
}

impl LeaseTracker {
    /// Records which sites are live.
    pub fn observe(&mut self, seen: &SiteView<'_>, now: Duration) {
        let sites = self.leases.iter().flat_map(|lease| [lease.owner.as_str(), lease.given().1.site]);
        self.silence.observe(seen, sites, now);
    }

    /// Records the catalog's leases, and returns whether to send them to the local replicas.
    pub fn on_leases(&mut self, leases: Vec<Lease>, now: Duration) -> bool {
        let should_announce =
            leases != self.leases || self.sent_at.is_none_or(|at| at + RESEND_INTERVAL <= now);
        if should_announce {
            self.sent_at = Some(now);
        }
        self.leases = leases;
        should_announce
    }

    /// The leases last read from the catalog.
    pub fn leases(&self) -> &[Lease] {
        &self.leases
    }

    /// How long an owner or target site has been unresponsive; zero if it is live.
    pub fn silent_for(&self, site: &str, now: Duration) -> Duration {
        self.silence.since(site).map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// Whether an owner has just shut down. Its hubs can fail over as soon as their partitions have leaders.
    pub fn is_left(&self, now: Duration) -> bool {
        self.silence.has_left(now, FAILOVER_TARGET_WAIT)
    }

    /// The leader balancer's state.
    pub fn leaders(&mut self) -> &mut BalancerState {
        &mut self.leaders
    }

    /// The next step of a hub's lease. `at` is wall-clock time; `timeout` is the default failover timeout.
    pub fn next(
        &mut self,
        lease: &Lease,
        known: &HubFacts<'_>,
        (now, at): (Duration, Timestamp),
        timeout: Duration,
    ) -> Step {
        let timeout = lease.policy.silence_max().unwrap_or(timeout);
        let is_gone = |site: &str| self.silence.is_gone(site, now, timeout);
        // Some partitions may have lost their quorum with the site. The others must not wait forever.
        let since = self.no_target_since.get(&known.hub);
        let has_waited =
            lease.unowned_since.is_some() || since.is_some_and(|since| *since + FAILOVER_TARGET_WAIT <= now);
        let led = if has_waited { LeadersRequired::Some } else { LeadersRequired::All };
        let successor = |from: &str| known.failover_target(from, &lease.policy, led);
        let step = next_step(lease, at, is_gone, successor);
        let stays = step == Step::Note { is_gone: true };
        let goes_nowhere = step == Step::Advance && lease.moving.as_ref().is_some_and(|it| is_gone(&it.to));
        if !stays && !goes_nowhere {
            self.no_target_since.remove(&known.hub);
        } else if *self.no_target_since.entry(known.hub).or_insert(now) + FAILOVER_TARGET_WAIT > now && stays
        {
            return Step::Rest;
        }
        match (&step, &lease.moving) {
            (Step::Rest, _) => drop(self.carried.remove(&known.hub)),
            (Step::Advance, Some(moving)) => {
                let since = self.carried.entry(known.hub).or_insert((moving.epoch, now));
                if since.0 != moving.epoch {
                    *since = (moving.epoch, now);
                }
                if since.1 + LEADERS_WAIT > now && !known.is_led_at(&moving.to) {
                    return Step::Rest;
                }
            }
            (Step::Move(..) | Step::Advance | Step::Note { .. }, _) => {}
        }
        step
    }
}

impl std::fmt::Debug for HubFacts<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HubFacts").field("hub", &self.hub).finish_non_exhaustive()
    }
}

/// How many partitions need a leader before a hub can fail over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeadersRequired {
    All,
    Some,
}

impl HubFacts<'_> {
    fn all(&self) -> impl Iterator<Item = PartitionId> {
        (0..self.partitions).map(PartitionId)
    }

    /// The best site except `but`: by known workers, then preference, then number of replicas. `None` while too few
    /// partitions have a leader.
    fn failover_target(&self, but: &str, policy: &LeasePolicy, led: LeadersRequired) -> Option<String> {
        let is_led = |partition| (self.leader_of)(partition).is_some();
        let continues = match led {
            LeadersRequired::All => self.all().all(is_led),
            LeadersRequired::Some => self.all().any(is_led),
        };
        if !continues {
            return None;
        }
        let worth = |site: &&str| {
            let replicas = self.all().filter(|partition| self.has_replica_at(*partition, site)).count();
            ((self.has_workers_at)(site), Some(*site) == policy.preferred.as_deref(), replicas)
        };
        let may = |site: &str| site != but && !policy.drained.iter().any(|drained| drained == site);
        let others = self.seen.sites().filter(|site| may(site) && self.seen.at(site).next().is_some());
        // Ties go to the first name.
        others.rev().max_by_key(worth).map(str::to_owned)
    }

    /// Every site to which a lease could fail over, the best first.
    pub(super) fn failover_targets(&self, lease: &Lease) -> Vec<String> {
        let (mut successors, mut without) = (Vec::new(), lease.policy.clone());
        while let Some(site) = self.failover_target(lease.given().1.site, &without, LeadersRequired::Some) {
            without.drained.push(site.clone());
            successors.push(site);
        }
        successors
    }

    /// Whether every partition that has a replica at a site is led there.
    fn is_led_at(&self, site: &str) -> bool {
        self.all().all(|partition| {
            let leader = (self.leader_of)(partition);
            !self.has_replica_at(partition, site)
                || leader.is_some_and(|leader| self.seen.at(site).any(|node| node == leader))
        })
    }

    /// Whether a partition has a replica at this site, and the site is live.
    fn has_replica_at(&self, partition: PartitionId, site: &str) -> bool {
        let placement = self.layout.placement(self.hub, partition);
        placement.is_some_and(|placement| {
            self.seen.at(site).any(|node| placement.replicas.iter().any(|replica| replica.node == node))
        })
    }
}

/// The result of raising a hub's partitions to an epoch, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Raised {
    /// Each has the epoch, durably.
    All,
    /// Some did not answer.
    Some,
    /// Some already have a higher epoch.
    Over,
}

impl Raised {
    /// Classifies one partition's reply.
    pub fn by(answer: Option<&Reply>) -> Self {
        match answer {
            Some(Reply::Done) => Self::All,
            Some(Reply::Refused(Refusal::EpochOver)) => Self::Over,
            None if mutants::active("lease-granted-before-all-are-raised") => Self::All,
            Some(_) | None => Self::Some,
        }
    }
}

/// Raises a partition to the epoch of a move.
pub fn raise(lease: &Lease, moving: &LeaseMove) -> RaiseEpoch {
    let owner =
        if mutants::active("raised-for-the-old-owner") { lease.lease_owner() } else { moving.lease_owner() };
    let app = if mutants::active("raised-for-every-app") { "" } else { owner.app };
    let (owner, app) = (owner.site.to_owned(), app.to_owned());
    RaiseEpoch { lease: moving.epoch, owner, app, ..RaiseEpoch::default() }
}

/// The command that completes a move once every partition has its epoch.
pub fn grant(lease: &Lease, moving: &LeaseMove) -> GrantLease {
    let LeaseMove { epoch, to, app, .. } = moving.clone();
    GrantLease { hub: lease.hub, epoch, to, app, ..GrantLease::default() }
}

/// The command for [`Step::Note`].
pub fn note(lease: &Lease, is_gone: bool) -> NoteOwner {
    NoteOwner { hub: lease.hub, version: lease.version, is_gone }
}

/// The command that starts a move, with an epoch above the highest known in any partition.
pub fn send(lease: &Lease, to: String, cause: LeaseCause, epoch_known: u64) -> MoveLease {
    MoveLease {
        hub: lease.hub,
        version: lease.version,
        to,
        cause: cause.into(),
        by: BY.to_owned(),
        epoch_known,
        ..MoveLease::default()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use engine::id::NodeId;

    use super::*;
    use crate::liveness::sites::tests::node;

    fn lease(owner: &str, moving: Option<(&str, u64)>) -> Lease {
        let moving = moving.map(|(to, expires)| LeaseMove {
            epoch: 2,
            to: to.to_owned(),
            expires: Some(Timestamp::ZERO.plus(Duration::from_secs(expires)).into()),
            ..LeaseMove::default()
        });
        Lease { epoch: 1, version: 1, owner: owner.to_owned(), moving, ..Lease::default() }
    }

    /// The next step at second 10 if the `gone` sites are down. "east" is the best alternative, then "south".
    fn step(lease: &Lease, gone: &[&str]) -> Step {
        let successor = |from: &str| {
            let there = ["east", "south"].into_iter().find(|site| *site != from && !gone.contains(site));
            there.map(str::to_owned)
        };
        next_step(
            lease,
            Timestamp::ZERO.plus(Duration::from_secs(10)),
            |site| gone.contains(&site),
            successor,
        )
    }

    fn to(site: &str, cause: LeaseCause) -> Step {
        Step::Move(site.to_owned(), cause)
    }

    #[test]
    fn lease_fails_over_only_from_a_site_that_is_down() {
        let rests = lease("west", None);
        assert_eq!(step(&rests, &[]), Step::Rest);
        assert_eq!(step(&rests, &["east"]), Step::Rest);
        assert_eq!(step(&rests, &["west"]), to("east", LeaseCause::Failover));
        let all = ["west", "east", "south"];
        assert_eq!(step(&rests, &all), Step::Note { is_gone: true }, "no site could take it");
        let unowned = Lease { unowned_since: Some(Timestamp::ZERO.into()), ..rests.clone() };
        assert_eq!(step(&unowned, &all), Step::Rest, "that is known");
        assert_eq!(step(&unowned, &["west"]), to("east", LeaseCause::Failover));
        assert_eq!(step(&unowned, &[]), Step::Note { is_gone: false }, "it is back");
        let paused = LeasePolicy {
            failover_paused_until: Some(Timestamp::ZERO.plus(Duration::from_secs(11)).into()),
            ..LeasePolicy::default()
        };
        assert_eq!(step(&Lease { policy: paused, ..rests }, &["west"]), Step::Note { is_gone: true });
    }

    #[test]
    fn hub_fails_over_even_if_some_partitions_are_lost_with_the_site() {
        let second = Duration::from_secs;
        let nodes = [node(1, "west"), node(2, "east")];
        let seen = SiteView::new(&nodes, [NodeId(2)].into_iter(), &BTreeSet::new());
        let known = HubFacts {
            hub: HubId(1),
            partitions: 2,
            layout: &Layout::default(),
            seen: &seen,
            leader_of: &|partition| (partition.0 == 0).then_some(NodeId(2)),
            has_workers_at: &|_| true,
        };
        let mut watch = LeaseTracker::default();
        watch.on_leases(vec![lease("west", None)], Duration::ZERO);
        watch.observe(
            &SiteView::new(&nodes, nodes.iter().map(|node| node.id), &BTreeSet::new()),
            Duration::ZERO,
        );
        watch.observe(&seen, second(1));
        let noted = Lease { unowned_since: Some(Timestamp::ZERO.into()), ..lease("west", None) };
        let mut next =
            |lease: &Lease, now| watch.next(lease, &known, (now, Timestamp::ZERO.plus(now)), second(1));
        assert_eq!(next(&noted, second(3)), to("east", LeaseCause::Failover), "no site could keep it");
        let mut step = |now| next(&lease("west", None), now);
        assert_eq!(step(second(5)), Step::Rest, "the other partition may still be led");
        assert_eq!(step(second(5) + FAILOVER_TARGET_WAIT / 2), Step::Rest);
        assert_eq!(step(second(5) + FAILOVER_TARGET_WAIT), to("east", LeaseCause::Failover));
        let mut step = |now| next(&lease("east", Some(("west", 100))), now);
        assert_eq!(step(second(9)), Step::Advance);
        assert_eq!(
            step(second(9) + FAILOVER_TARGET_WAIT),
            to("east", LeaseCause::Failover),
            "it was moving there"
        );
    }

    #[test]
    fn move_continues_until_it_ends_or_its_target_site_is_down() {
        assert_eq!(step(&lease("west", Some(("east", 11))), &[]), Step::Advance);
        assert_eq!(step(&lease("west", Some(("east", 11))), &["west"]), Step::Advance);
        assert_eq!(step(&lease("west", Some(("east", 10))), &[]), to("west", LeaseCause::Expired));
        assert_eq!(
            step(&lease("west", Some(("east", 10))), &["west"]),
            Step::Advance,
            "there is no failback"
        );
        assert_eq!(step(&lease("west", Some(("west", 10))), &[]), Step::Advance, "failback is in progress");
        let gone = step(&lease("west", Some(("east", 11))), &["east"]);
        assert_eq!(gone, to("south", LeaseCause::Failover));
    }

    #[test]
    fn implicit_owner_is_recorded() {
        let implied = |owner| Lease { version: 0, ..lease(owner, None) };
        assert_eq!(step(&implied("west"), &[]), to("west", LeaseCause::Renewed));
        assert_eq!(step(&implied(""), &[]), Step::Rest, "nodes name no sites");
    }
}
