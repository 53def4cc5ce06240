//! Predicts whether a hub that keeps its quorums also keeps an owner, and workers for all its work.
//!
//! The choice of a standby and of a worker is made by the same functions as in the lease controller and in dispatch.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::HubOutcome;
use engine::catalog::{Lease, LeaseOwner, PlaceRule};
use node::leases::follow::{Hold, choose_standby};
use node::liveness::sites::SiteView;
use partition::dispatch::{Kind, Needed, NeededKind, WorkerFilter};
use peers::gateway::work::WorkerGroup;
use runtime::config::Value;

use super::facts::{Facts, HubFacts};
use super::{Loss, Verdict};
use crate::admin::convert::time;
use crate::admin::handover::describe_work;
use crate::admin::workers::describe_hold;

const NO_WORKER_REMAINS: &str = "no worker remains, unless those of the lost nodes can connect to another";

/// One hub under one loss.
pub(super) struct Work<'a> {
    pub(super) facts: &'a Facts,
    pub(super) hub: &'a HubFacts,
    pub(super) lease: &'a Lease,
    pub(super) loss: &'a Loss<'a>,
}

fn stops(why: impl Into<String>) -> Verdict {
    (HubOutcome::Stops, why.into())
}

impl Work<'_> {
    /// The verdict if these workers are connected afterwards.
    pub(super) fn with(&self, workers: &[&WorkerGroup]) -> Verdict {
        let before = self.lease.given().1;
        let site = match self.owner_site(workers) {
            Ok(site) => site,
            Err(verdict) => return verdict,
        };
        if let Some(verdict) = self.unserved(LeaseOwner { site, ..before }, workers) {
            return verdict;
        }
        if site == before.site {
            return (HubOutcome::KeepsRunning, String::new());
        }
        let after = Value::Duration(self.lease.policy.silence_max().unwrap_or(self.facts.failover_timeout));
        (HubOutcome::Pauses, format!("it fails over to site {site} after {after}"))
    }

    /// The site that owns the hub afterwards and has a worker.
    fn owner_site<'a>(&'a self, workers: &[&'a WorkerGroup]) -> Result<&'a str, Verdict> {
        let Self { facts, hub, lease, loss } = self;
        let (policy, owner, nodes) = (&lease.policy, lease.given().1, &loss.layout.nodes);
        let has_worker = |site: &str| {
            let takers = WorkerFilter::of_owner(policy, LeaseOwner { site, ..owner });
            workers.iter().any(|it| takers.includes(&it.site, &it.app))
        };
        let up = nodes.iter().map(|it| it.id).filter(|it| loss.spares(*it));
        let sites = SiteView::new(nodes, up, &BTreeSet::new());
        let mut targets = sites.eligible();
        let stays = lease.is_every_sites() || sites.sites().any(|it| it == owner.site);
        if stays && has_worker(owner.site) {
            return Ok(owner.site);
        }
        if !stays {
            if let Some(until) = policy.failover_paused_until.filter(|_| !policy.fails_over(facts.now)) {
                return Err(stops(format!("its failover is paused until {}", time(until.into()))));
            }
            targets.retain(|site| policy.drained.iter().all(|it| it != site));
            if targets.is_empty() {
                return Err(stops("every other site is drained, or cannot lead"));
            }
        }
        if hub.workers.iter().all(|(_, it)| !owner.app.is_empty() && it.app != owner.app) {
            return Err((HubOutcome::NoWorkers, "it serves clients, but no worker is connected".to_owned()));
        }
        if !stays {
            targets.retain(|site| has_worker(site));
            let best = targets.into_iter().rev().max_by_key(|it| policy.preferred.as_deref() == Some(it));
            return best.ok_or_else(|| stops("it has no worker at a site that could take over"));
        }
        let standbys = workers.iter().map(|it| (it.site.as_str(), it.app.as_str()));
        choose_standby(lease, &hub.changes, standbys, &targets, facts.now).map_err(|hold| match hold {
            Hold::NoStandby if workers.is_empty() => stops(NO_WORKER_REMAINS),
            Hold::NoStandby => stops("no remaining worker may take its work"),
            hold => stops(format!(
                "site {} has no worker, and {}",
                owner.site,
                describe_hold(&hub.name, lease, hold)
            )),
        })
    }

    /// The verdict if some work has a worker before the loss and none under `owner` afterwards.
    fn unserved(&self, owner: LeaseOwner<'_>, workers: &[&WorkerGroup]) -> Option<Verdict> {
        let policy = &self.lease.policy;
        let grants = Arc::from(policy.grants.as_slice());
        let takes = |owner, worker: &WorkerGroup, (kind, name, version): (Kind, &str, &str)| {
            worker.filter.accepts(kind, name, version)
                && WorkerFilter::of_work((policy, &grants), owner, kind, name)
                    .includes(&worker.site, &worker.app)
        };
        let before = || self.hub.workers.iter().map(|(_, group)| group);
        let is_lost = |work| {
            !workers.iter().any(|it| takes(owner, it, work))
                && before().any(|it| takes(self.lease.given().1, it, work))
        };
        let mut pinned = policy.activities.iter().filter(|it| it.rule() == PlaceRule::OneSite);
        // A rule can also strand an activity without any loss, as at a drained site.
        let is_stranded = |name: &str| {
            !workers.iter().any(|it| takes(owner, it, (Kind::Activity, name, "")))
                && before().any(|it| it.filter.accepts(Kind::Activity, name, ""))
        };
        if let Some(rule) = pinned.find(|it| is_stranded(&it.activity)) {
            return Some(stops(format!("its activity {} runs only at site {}", rule.activity, rule.site)));
        }
        if let Some((kind, name, version)) =
            before().flat_map(|it| it.filter.declared()).find(|it| is_lost(*it))
        {
            let work = Needed {
                kind: NeededKind::from(kind).into(),
                name: name.to_owned(),
                version: version.to_owned(),
            };
            return Some(stops(format!("no remaining worker handles {}", describe_work(&work))));
        }
        // No filter lists the empty name, so only a worker without a filter takes it.
        is_lost((Kind::Turn, "", "")).then(|| {
            (
                HubOutcome::Unknown,
                "the lost workers do not declare their work, and the others take only some".to_owned(),
            )
        })
    }
}
