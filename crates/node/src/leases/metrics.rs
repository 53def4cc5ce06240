//! App lease metrics, computed at scrape time.
//!
//! Every node exports its own view, so losing a node hides nothing. Only the leader of a hub's first partition
//! exports the owner, so that the sum over the cluster is one.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::catalog::Lease;
use engine::id::PartitionId;
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use runtime::observe::metrics::LeaseGauges;

use crate::Hub;
use crate::leases::status::AppLeases;

impl AppLeases {
    /// Sets the gauges of leases.
    pub(crate) fn measure_leases(&self) {
        let layout = self.catalog.cached();
        let (reachable, me) = (self.detector.connected(), self.gateway.me());
        let silent =
            layout.nodes.iter().filter(|node| node.id != me && !reachable.contains(&node.id)).count();
        self.metrics.leases.silent.set(i64::try_from(silent).unwrap_or(i64::MAX));
        let sites = layout.nodes.iter().map(|node| node.site.clone());
        let sites: BTreeSet<String> = sites.chain([self.gateway.site().to_owned()]).collect();
        let now = self.time.now();
        let see = |hub: &Arc<Hub>| {
            // An isolated node's stale lease would keep alerts firing for a hub that has recovered.
            let lease = hub.lease().borrow().clone().filter(|_| self.gateway.serves());
            let seen = lease.map(|lease| seen(hub, &lease, (&sites, now)));
            // For example after a start without quorum, when leaderless partitions matter most.
            let unknown =
                || LeaseGauges { hub: hub.name().to_owned(), is_stale: true, ..LeaseGauges::default() };
            let is_led = |id: &PartitionId| hub.route(*id).is_some_and(|route| route.is_led());
            let leaderless = hub.partition_ids().filter(|id| !is_led(id)).count() as u64;
            LeaseGauges { leaderless, ..seen.unwrap_or_else(unknown) }
        };
        self.metrics.leases.show(&self.hub_registry.list().iter().map(see).collect::<Vec<_>>());
    }
}

fn seen(hub: &Hub, lease: &Lease, (sites, now): (&BTreeSet<String>, Timestamp)) -> LeaseGauges {
    let partitions = || hub.partition_ids();
    let is_led_here = |id: PartitionId| hub.route(id).is_some_and(|route| route.at_home(|_| ()).is_some());
    let count = |is: &dyn Fn(PartitionId) -> bool| {
        u64::try_from(partitions().filter(|id| is(*id)).count()).unwrap_or(u64::MAX)
    };
    let since = |then: Timestamp| now.since(then).as_secs();
    let unowned = unowned_since(lease);
    let reports_owner = is_led_here(PartitionId(0));
    let sites = sites.iter().chain([&lease.owner]).collect::<BTreeSet<_>>();
    let work = sites.iter().map(|site| (String::clone(site), hub.dispatch().open_at(site)));
    let work = work.map(|(site, open)| (site, [open.turns, open.activities, open.batches])).collect();
    LeaseGauges {
        app: lease.app.clone(),
        work,
        hub: hub.name().to_owned(),
        sites: sites
            .into_iter()
            .filter(|_| reports_owner)
            .map(|site| (site.clone(), *site == lease.owner && unowned.is_none()))
            .collect(),
        epoch: lease.epoch,
        unowned: unowned.map_or(0, since),
        moving: lease.moving.as_ref().map_or(0, |moving| since(moving.began.into()).max(1)),
        behind: count(&|id| {
            is_led_here(id) && hub.dispatch().lease_epoch(id).is_some_and(|epoch| epoch.0 < lease.given().0)
        }),
        ..LeaseGauges::default()
    }
}

/// Since when a hub has lacked a live owner. Never for a hub that every site may run.
fn unowned_since(lease: &Lease) -> Option<Timestamp> {
    let fails_over = lease.moving.as_ref().filter(|moving| moving.cause() == LeaseCause::Failover);
    let since = lease.unowned_since.or_else(|| fails_over.map(|moving| moving.began));
    since.filter(|_| !lease.is_every_sites()).map(Timestamp::from)
}

#[cfg(test)]
mod tests {
    use engine::catalog::Ownership;

    use super::*;

    #[test]
    fn every_site_hub_never_counts_as_unowned() {
        let mut lease = Lease { unowned_since: Some(Timestamp::ZERO.into()), ..Lease::default() };
        assert_eq!(unowned_since(&lease), Some(Timestamp::ZERO));
        lease.policy.set_ownership(Ownership::EverySite);
        assert_eq!(unowned_since(&lease), None);
    }
}
