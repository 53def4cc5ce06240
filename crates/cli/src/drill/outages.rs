//! The drills that the cluster must survive without an operator: the loss of a node, a zone, a site or the workers.

use std::time::Instant;

use api::{DrillKind, MoveLeaderQuery, NewLeaseMove, NewLeasePolicy, Partition};
use runtime::observe::codes;

use super::cluster::{Endpoint, Member};
use super::plan::crash;
use super::run::Run;
use super::{real_hubs, refused};
use crate::failed::Failed;

fn holds(node: &Member, partition: &Partition) -> bool {
    partition.replicas.iter().any(|it| !it.witness && it.node_name.as_ref() == Some(&node.name))
}

impl Run<'_> {
    pub(super) async fn lose_nodes(&mut self) -> Result<(), Failed> {
        let (plan, partitions) = (self.plan, self.until_replicated().await?);
        let has_replica = |node: &Member| partitions.iter().any(|it| holds(node, it));
        let rank =
            |nodes: &[Member]| nodes.iter().map(|it| (has_replica(it), it.site == plan.contact.site)).max();
        let (name, victims) = plan
            .targets
            .iter()
            .max_by_key(|(name, nodes)| (!plan.harmful.contains(*name), rank(nodes)))
            .ok_or_else(|| refused("there is no target"))?;
        self.skip("Destroyed disks, and the rebuilding of replicas: the nodes come back with their data.");
        let mut doomed = None;
        match victims.iter().find(|it| has_replica(it)) {
            Some(leader) if leader.site == plan.contact.site => {
                self.move_leaders(leader, &partitions).await?
            }
            Some(leader) => match self.reach(leader).await {
                Ok(endpoint) => {
                    self.workload.add_worker(&endpoint)?;
                    self.hand_over(&leader.site).await?;
                    self.move_leaders(leader, &partitions).await?;
                    doomed = Some(endpoint);
                }
                Err(failed) if plan.options.kind == DrillKind::SiteLoss => return Err(failed),
                Err(failed) => self.skip(&format!("The loss of a leader: {}.", failed.happened())),
            },
            None => self.skip(&format!("The loss of a leader: {name} holds no data of the scratch hub.")),
        }
        let before = real_hubs::sites(self.cluster).await?;
        self.copy_failover_policy().await?;
        self.warm_up().await;
        self.inject(crash(victims, 0), "crashed and disconnected").await?;
        if let Some(endpoint) = &doomed {
            self.workload.kill_worker(endpoint);
        }
        self.end_outage().await;
        self.pin_new_leaders().await?;
        let after = real_hubs::sites(self.cluster).await?;
        for (hub, site) in
            before.iter().filter(|(hub, site)| after.get(*hub).is_some_and(|now| now != *site)).take(20)
        {
            self.timeline
                .add(&format!("task hub {hub} has failed over too, and returns to site {site} afterwards"));
        }
        Ok(())
    }

    /// Gives the scratch hub the real hub's rules for failover. It must be at the site that it will fail over from.
    async fn copy_failover_policy(&self) -> Result<(), Failed> {
        let Some(real) = &self.plan.template else { return Ok(()) };
        let lease = self.cluster.send(api::show_lease(&real.name)).await?;
        let owner = self.cluster.send(api::show_lease(self.hub)).await?.owner;
        let mut changes = vec![NewLeasePolicy {
            ownership: Some(lease.ownership),
            failure_timeout: lease.failure_timeout_ms.map(|it| format!("{it}ms")),
            failover_paused_for: real_hubs::is_paused(&lease).then(|| "1h".to_owned()),
            ..NewLeasePolicy::default()
        }];
        let exists =
            |site: &str| self.plan.others.iter().chain([&self.plan.contact]).any(|it| it.site == site);
        let drained = lease.drained.into_iter().filter(|it| *it != owner && exists(it));
        changes.extend(drained.map(|site| NewLeasePolicy { drain: Some(site), ..NewLeasePolicy::default() }));
        for change in changes {
            self.cluster.send(api::set_lease_policy(self.hub, &change)).await?;
        }
        Ok(())
    }

    async fn hand_over(&self, site: &str) -> Result<(), Failed> {
        self.timeline.add(&format!("handing the scratch hub over to site {site}"));
        let request =
            NewLeaseMove { to: Some(site.to_owned()), by: "drill".to_owned(), ..NewLeaseMove::default() };
        self.cluster
            .send_despite(
                &[&codes::LEASE_CANNOT_MOVE, &codes::LEASE_WENT_BACK],
                api::move_lease(self.hub, &request),
            )
            .await?;
        self.cluster
            .until(api::show_lease(self.hub), |it| it.owner == site && it.moving.is_none())
            .await
            .map(drop)
    }

    async fn move_leaders(&self, to: &Member, partitions: &[Partition]) -> Result<(), Failed> {
        self.timeline.add(&format!("moving its leaders to {}", to.name));
        let query = MoveLeaderQuery { to: to.name.clone() };
        for partition in partitions.iter().filter(|it| holds(to, it)) {
            self.cluster
                .send_despite(
                    &[&codes::LEADER_STAYS],
                    api::move_leader(self.hub, partition.partition, &query),
                )
                .await?;
        }
        Ok(())
    }

    /// Replaces the pins on the crashed node. It has forgotten them, and would keep passing its leaderships back.
    async fn pin_new_leaders(&self) -> Result<(), Failed> {
        for partition in self.cluster.send(api::list_partitions(self.hub)).await?.partitions {
            if let Some(leader) = partition.leader {
                let query = MoveLeaderQuery { to: leader.to_string() };
                // A refusal only slows the audit down.
                drop(self.cluster.client.send(api::move_leader(self.hub, partition.partition, &query)).await);
            }
        }
        Ok(())
    }

    pub(super) async fn lose_app(&mut self, home: &Endpoint) -> Result<(), Failed> {
        let (plan, partitions) = (self.plan, self.until_replicated().await?);
        self.copy_failover_policy().await?;
        let drained = self.cluster.send(api::show_lease(self.hub)).await?.drained;
        let standby = plan
            .others
            .iter()
            .filter(|node| node.site != plan.contact.site && partitions.iter().any(|it| holds(node, it)))
            .min_by_key(|it| drained.contains(&it.site));
        self.skip("A worker that hangs, or whose machine vanishes without closing its connection.");
        if let Some(node) = standby {
            let endpoint = self.reach(node).await?;
            self.workload.add_worker(&endpoint)?;
            self.timeline.add(&format!("a standby worker waits at site {}", node.site));
        }
        self.warm_up().await;
        self.workload.kill_worker(home);
        self.begin_outage(Instant::now(), "killed the owner's worker");
        if standby.is_none() {
            self.skip("Failover to another site, because there is none, and the time that your workers take to restart.");
            self.workload.add_worker(home)?;
            self.timeline.add("started a new worker");
        }
        self.end_outage().await;
        Ok(())
    }
}
