//! Automatic failback: returns hubs to their preferred site once the gates of their policy are open.
//!
//! `engine::catalog::may_return` defines the gates. A failback is an ordinary handover and can be aborted like one.
//! Every node tracks site uptime, so a new catalog leader need not start counting. Only that leader sends probes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use engine::catalog::{
    self, Gate, Lease, LeaseOwner, MoveLease, NoteReturn, ReturnFacts, may_return, returns_of_lease,
};
use engine::id::{HubId, PartitionId};
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use runtime::auth::PROBE_HEADER;
use runtime::http_client;
use runtime::observe::codes;
use runtime::webhook::post::{self, Outcome, Post};
use serde_json::json;
use tokio::sync::watch;

use super::preflight::{replicas_at, takes_all};
use super::steps;
use crate::catalog::CatalogClient;
use crate::catalog::access::{BY, audited};
use crate::hub::registry::HubRegistry;
use crate::leases::status::AppLeases;
use crate::liveness::FailureDetector;
use crate::time::TrustedTime;
use crate::{Hub, Platform};

/// The sampling interval for site liveness. Shorter outages go unnoticed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between checks of a blocked failback.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of the health probe.
const HEALTH_WAIT: Duration = Duration::from_secs(5);
/// The handover's timeout, as for a manual one.
const SECONDS_MAX: u32 = 30;

/// The task that returns hubs to their preferred site.
#[derive(Debug)]
pub(crate) struct Failback {
    pub(crate) platform: Platform,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) leases: Arc<AppLeases>,
}

/// Runs the failback controller. Never returns.
pub(crate) async fn run(failback: Arc<Failback>) {
    let (there, seen) = watch::channel(BTreeMap::new());
    // Separate loops, because a site can fail and return during one check.
    tokio::join!(watch_sites(&failback, there), send_hubs_back(&failback, seen));
}

/// Publishes since when each live site has been up.
async fn watch_sites(failback: &Failback, there: watch::Sender<BTreeMap<String, Duration>>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (layout, now) = (failback.catalog.cached(), failback.platform.clock.monotonic());
        let seen = failback.detector.sites(&layout);
        there.send_modify(|there| {
            there.retain(|site, _| seen.sites().any(|known| known == site));
            for site in seen.sites() {
                there.entry(site.to_owned()).or_insert(now);
            }
        });
    }
}

async fn send_hubs_back(failback: &Failback, mut seen: watch::Receiver<BTreeMap<String, Duration>>) {
    // The earliest next check of each hub; never while one is in progress.
    let mut sent_at: BTreeMap<HubId, Duration> = BTreeMap::new();
    // Checks run independently, because one can take minutes.
    let mut under_way = FuturesUnordered::new();
    loop {
        let looked: Option<(Option<Gate>, Arc<Hub>, Duration)> = tokio::select! {
            biased;
            Some(looked) = under_way.next() => Some(looked),
            changed = seen.changed() => if changed.is_ok() { None } else { return },
        };
        let now = failback.platform.clock.monotonic();
        if let Some((gate, hub, began)) = looked {
            note_gate(&hub, gate);
            // Pause for as long as the check took: scanning many instances is expensive.
            sent_at.insert(hub.id(), now + now.saturating_sub(began) + REFRESH_INTERVAL);
        } else if failback.catalog.is_leader() {
            let there = seen.borrow_and_update().clone();
            sent_at.retain(|_, again| *again > now);
            for hub in failback.hub_registry.list() {
                let Entry::Vacant(again) = sent_at.entry(hub.id()) else { continue };
                match failback.ready(&hub, &there, now) {
                    Ok((lease, facts)) => {
                        again.insert(Duration::MAX);
                        let seen = seen.clone();
                        under_way.push(async move {
                            let gate = failback.send_back(&hub, &lease, facts, &seen).await;
                            (gate, hub, now)
                        });
                    }
                    Err(gate) => note_gate(&hub, Some(gate).filter(|gate| *gate != Gate::Policy)),
                }
            }
        } else {
            failback.hub_registry.list().iter().for_each(|hub| note_gate(hub, None));
        }
    }
}

/// Keeps the gate that blocks a failback for reports, and logs it when it changes.
fn note_gate(hub: &Hub, gate: Option<Gate>) {
    let before =
        std::mem::replace(&mut *hub.failback_gate.lock().unwrap_or_else(PoisonError::into_inner), gate);
    if let Some(gate) = gate.filter(|_| gate != before) {
        tracing::info!(hub = hub.name(), %gate, "failback is blocked");
    }
}

/// Whether every gate except approval is open.
fn is_open(lease: &Lease, at: Timestamp, facts: &ReturnFacts) -> bool {
    matches!(may_return(lease, at, facts), Ok(_) | Err(Gate::Approval))
}

impl Failback {
    /// The lease and the local facts, or the first closed gate of those that need no query.
    fn ready(
        &self,
        hub: &Hub,
        there: &BTreeMap<String, Duration>,
        now: Duration,
    ) -> Result<(Lease, ReturnFacts), Gate> {
        let lease = hub.lease().borrow().clone().ok_or(Gate::Policy)?;
        let since = lease.policy.preferred.as_ref().and_then(|site| there.get(site));
        let reachable_for = since.map_or(Duration::ZERO, |since| now.saturating_sub(*since));
        let facts = ReturnFacts { reachable_for, returns: 0, behind: 0, objection: None };
        let at = self.time.now();
        match may_return(&lease, at, &facts) {
            Err(Gate::Policy) => Err(Gate::Policy),
            _ if since.is_none() => Err(Gate::Stable),
            // A proposed failback waits for an operator.
            Err(Gate::Approval) if lease.returning.as_ref().is_none_or(|it| !it.is_open(at)) => Ok(()),
            checked => checked.map(drop),
        }
        .map(|()| (lease, facts))
    }

    /// Queries the partitions. Returns the facts, their time, and the partitions that were only partly scanned.
    async fn query_partitions(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        facts: &ReturnFacts,
    ) -> Option<(ReturnFacts, Timestamp, BTreeSet<PartitionId>)> {
        let at = self.time.now();
        let (_, changes) = self.catalog.lease_and_changes(hub.id()).await.ok()?;
        let site = lease.policy.preferred.as_deref()?;
        let mut facts = ReturnFacts { returns: returns_of_lease(&changes, site, at), ..*facts };
        let layout = self.catalog.cached();
        let preflight =
            self.leases.handover_preflight(hub, &layout, LeaseOwner { site, app: &lease.app }).await;
        // The site's replicas may have been replaced during its outage. It then lacks the whole log.
        let has_rows = |at| !replicas_at(&layout, (hub, PartitionId(at)), site).is_empty();
        facts.behind = if (0..hub.partitions()).any(has_rows) { preflight.behind } else { u64::MAX };
        let is_served = preflight.has_workers && preflight.untaken.is_empty() && preflight.silent.is_empty();
        facts.objection = (!is_served).then_some(Gate::Workers);
        // Send the health probe only if the other gates are open.
        if is_open(lease, at, &facts) {
            facts.objection = (!is_healthy(hub, lease, site).await).then_some(Gate::Health);
        }
        Some((facts, at, preflight.partial))
    }

    /// Starts the failback if every gate is open, or proposes it if only approval is missing. Returns the first
    /// closed gate, if any.
    async fn send_back(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        facts: ReturnFacts,
        seen: &watch::Receiver<BTreeMap<String, Duration>>,
    ) -> Option<Gate> {
        let site = lease.policy.preferred.as_deref()?;
        let (mut facts, mut at, partial) = self.query_partitions(hub, lease, &facts).await?;
        if !partial.is_empty() && is_open(lease, at, &facts) {
            if !takes_all(hub, &partial, LeaseOwner { site, app: &lease.app }).await {
                return Some(Gate::Workers);
            }
            // The check may have taken minutes.
            let Some(since) = seen.borrow().get(site).copied() else { return Some(Gate::Stable) };
            facts.reachable_for = self.platform.clock.monotonic().saturating_sub(since);
            (facts, at, _) = self.query_partitions(hub, lease, &facts).await?;
        }
        let command = match may_return(lease, at, &facts) {
            Ok(site) => {
                let mut operation = [0; 16];
                self.platform.entropy.fill(&mut operation);
                catalog::Command::MoveLease(MoveLease {
                    operation: hex::encode(operation),
                    seconds_max: SECONDS_MAX,
                    ..steps::send(lease, site.to_owned(), LeaseCause::FailBack, 0)
                })
            }
            Err(Gate::Approval) => catalog::Command::NoteReturn(NoteReturn {
                hub: lease.hub,
                version: lease.version,
                is_approved: false,
                by: String::new(),
            }),
            Err(gate) => return Some(gate),
        };
        match self.catalog.propose(audited(BY, command)).await {
            Ok(catalog::Reply::Lease(now)) => {
                let (from, hub) = (&now.owner, hub.name());
                if now.moving.is_some() {
                    tracing::info!(hub, from, to = site, "failback started");
                } else {
                    tracing::warn!(
                        code = codes::RETURN_NOT_APPROVED.id,
                        hub,
                        from,
                        to = site,
                        "failback awaits approval"
                    );
                }
                self.catalog.announce_change();
            }
            refused => tracing::debug!(hub = hub.name(), ?refused, "cannot start failback"),
        }
        None
    }
}

/// Calls the policy's health probe, if it has one.
async fn is_healthy(hub: &Hub, lease: &Lease, site: &str) -> bool {
    let ask = lease.policy.fail_back.as_ref().map_or("", |wanted| &wanted.ask);
    if ask.is_empty() {
        return true;
    }
    let Ok(url) = ask.parse() else { return false };
    let body = json!({ "hub": hub.name(), "from": lease.owner, "to": site }).to_string();
    let headers =
        vec![("content-type", "application/json".to_owned()), (PROBE_HEADER, "fail-back".to_owned())];
    let client = http_client::new(http_client::authorities(ask.starts_with("https://")));
    match post::send(&client, Post { url, headers, body, permit: None }, HEALTH_WAIT).await {
        Outcome::Taken => true,
        Outcome::Refused(why) | Outcome::Failed(why) => {
            tracing::debug!(hub = hub.name(), ask, why, "site health probe failed");
            false
        }
    }
}
