//! Hubs go back to the site that they prefer, by themselves, through the gates of their policies.
//!
//! Not here: the gates (`engine::catalog::may_return`). What follows is the hand-over that a person would ask
//! for, and can be given up like that. Every node watches for how long sites have been there, so that a new
//! leader of the catalog does not begin to count. Only that leader asks anybody.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{
    self, Gate, Lease, LeaseCause, MoveLease, NoteReturn, Party, ReturnFacts, may_return, returns_of_lease,
};
use engine::id::{HubId, PartitionId};
use engine::time::Timestamp;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use tokio::sync::watch;

use super::preflight::{replicas_at, takes_all};
use super::steps;
use crate::auth::PROBE_HEADER;
use crate::node::access::audited;
use crate::node::{Hub, Node};
use crate::observe::codes;
use crate::partition::clock::timestamp;
use crate::webhook::post::Outcome;
use crate::webhook::post::{self, Post};

/// How often it is looked whether sites are there. A shorter gap is none.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Before anybody is asked again about a hub that does not go back yet.
const ASK_EVERY: Duration = Duration::from_secs(5);
/// How long whoever says whether a site is fine may take.
const HEALTH_WAIT: Duration = Duration::from_secs(5);
/// After so long a hub stays where it is: as by hand.
const SECONDS_MAX: u32 = 30;

/// Sends hubs back for as long as it is polled.
pub(in crate::node::cluster) async fn run(node: Arc<Node>) {
    let (there, seen) = watch::channel(BTreeMap::new());
    // Apart, since asking takes seconds in which a site may go and come.
    tokio::join!(watch_sites(&node, there), send_hubs_back(&node, seen));
}

/// Says of each site that is there since when it has been.
async fn watch_sites(node: &Node, there: watch::Sender<BTreeMap<String, Duration>>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let (layout, now) = (Arc::clone(&node.known.borrow()), node.platform.clock.monotonic());
        let seen = node.seen(&layout);
        there.send_modify(|there| {
            there.retain(|site, _| seen.sites().any(|known| known == site));
            for site in seen.sites() {
                there.entry(site.to_owned()).or_insert(now);
            }
        });
    }
}

async fn send_hubs_back(node: &Node, mut seen: watch::Receiver<BTreeMap<String, Duration>>) {
    // When each may be asked about again; never while it is.
    let mut asked: BTreeMap<HubId, Duration> = BTreeMap::new();
    let mut closed: BTreeMap<HubId, Gate> = BTreeMap::new();
    // Each at its own pace: one may take minutes.
    let mut under_way = FuturesUnordered::new();
    loop {
        let looked: Option<(Option<Gate>, Arc<Hub>, Duration)> = tokio::select! {
            biased;
            Some(looked) = under_way.next() => Some(looked),
            changed = seen.changed() => if changed.is_ok() { None } else { return },
        };
        let now = node.platform.clock.monotonic();
        if let Some((gate, hub, began)) = looked {
            note_gate(&mut closed, &hub, gate);
            // It rests for as long again as it took: a look at very many instances is not cheap.
            asked.insert(hub.id(), now + now.saturating_sub(began) + ASK_EVERY);
        } else if node.leads_catalog() {
            let there = seen.borrow_and_update().clone();
            asked.retain(|_, again| *again > now);
            for hub in node.open_hub_list() {
                if let Entry::Vacant(again) = asked.entry(hub.id())
                    && let Some((lease, facts)) = node.ready(&hub, &there, now)
                {
                    again.insert(Duration::MAX);
                    let seen = seen.clone();
                    under_way.push(async move {
                        let gate = node.send_back(&hub, &lease, facts, &seen).await;
                        (gate, hub, now)
                    });
                }
            }
        } else {
            closed.clear();
        }
    }
}

/// Says which gate keeps a hub where it is, when that is another than before.
fn note_gate(closed: &mut BTreeMap<HubId, Gate>, hub: &Hub, gate: Option<Gate>) {
    let Some(gate) = gate else {
        closed.remove(&hub.id());
        return;
    };
    if closed.insert(hub.id(), gate) != Some(gate) {
        tracing::info!(hub = hub.name(), %gate, "a task hub does not go back yet");
    }
}

/// Whether nothing but an approval may be missing.
fn is_open(lease: &Lease, at: Timestamp, facts: &ReturnFacts) -> bool {
    matches!(may_return(lease, at, facts), Ok(_) | Err(Gate::Approval))
}

impl Node {
    /// The lease of a hub that may go back as far as can be seen without asking anybody, and what is known.
    fn ready(
        &self,
        hub: &Hub,
        there: &BTreeMap<String, Duration>,
        now: Duration,
    ) -> Option<(Lease, ReturnFacts)> {
        let lease = hub.lease().borrow().clone()?;
        let heard_for = now.saturating_sub(*there.get(lease.policy.preferred.as_ref()?)?);
        let facts = ReturnFacts { heard_for, returns: 0, behind: 0, objection: None };
        let at = timestamp(self.clock().wall());
        let is_ready = match may_return(&lease, at, &facts) {
            Ok(_) => true,
            // What has been proposed waits for a person.
            Err(Gate::Approval) => lease.returning.as_ref().is_none_or(|proposed| !proposed.is_open(at)),
            Err(_) => false,
        };
        is_ready.then_some((lease, facts))
    }

    /// What is known once the partitions are asked, when, and those with more open instances than were looked at.
    async fn ask_around(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        facts: &ReturnFacts,
    ) -> Option<(ReturnFacts, Timestamp, BTreeSet<PartitionId>)> {
        let at = timestamp(self.clock().wall());
        let (_, changes) = self.lease_and_changes(hub.id()).await.ok()?;
        let site = lease.policy.preferred.as_deref()?;
        let mut facts = ReturnFacts { returns: returns_of_lease(&changes, site, at), ..*facts };
        let layout = Arc::clone(&self.known.borrow());
        let prospect = self.prospect(hub, &layout, Party { site, app: &lease.app }).await;
        // Its replicas there may have been replaced elsewhere while it was gone: then it lacks everything.
        let has_rows = |at| !replicas_at(&layout, (hub, PartitionId(at)), site).is_empty();
        facts.behind = if (0..hub.partitions()).any(has_rows) { prospect.behind } else { u64::MAX };
        let is_served = prospect.has_workers && prospect.untaken.is_empty() && prospect.silent.is_empty();
        facts.objection = (!is_served).then_some(Gate::Workers);
        // Whoever says whether the site is fine is asked only if it matters.
        if is_open(lease, at, &facts) {
            facts.objection = (!is_healthy(hub, lease, site).await).then_some(Gate::Health);
        }
        Some((facts, at, prospect.partial))
    }

    /// Sends a hub back if every gate is open, or proposes it where only an approval is missing. The first gate
    /// that is closed, if one is.
    async fn send_back(
        &self,
        hub: &Arc<Hub>,
        lease: &Lease,
        facts: ReturnFacts,
        seen: &watch::Receiver<BTreeMap<String, Duration>>,
    ) -> Option<Gate> {
        let site = lease.policy.preferred.as_deref()?;
        let (mut facts, mut at, partial) = self.ask_around(hub, lease, &facts).await?;
        if !partial.is_empty() && is_open(lease, at, &facts) {
            if !takes_all(hub, &partial, Party { site, app: &lease.app }).await {
                return Some(Gate::Workers);
            }
            // That may have taken minutes.
            let Some(since) = seen.borrow().get(site).copied() else { return Some(Gate::Stable) };
            facts.heard_for = self.platform.clock.monotonic().saturating_sub(since);
            (facts, at, _) = self.ask_around(hub, lease, &facts).await?;
        }
        let command = match may_return(lease, at, &facts) {
            Ok(site) => {
                let mut operation = [0; 16];
                self.platform.entropy.fill(&mut operation);
                catalog::Command::MoveLease(MoveLease {
                    operation: operation.iter().map(|byte| format!("{byte:02x}")).collect(),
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
        match self.change_layout(audited(steps::BY, command)).await {
            Ok(catalog::Reply::Lease(now)) => {
                let (from, hub) = (&now.owner, hub.name());
                if now.moving.is_some() {
                    tracing::info!(hub, from, to = site, "a task hub goes back");
                } else {
                    tracing::warn!(
                        code = codes::RETURN_NOT_APPROVED.id,
                        hub,
                        from,
                        to = site,
                        "a task hub waits for approval to go back"
                    );
                }
                self.catalog_moved();
            }
            refused => tracing::debug!(hub = hub.name(), ?refused, "a task hub does not go back"),
        }
        None
    }
}

/// Whether the one who is to be asked says that a site is fine, if there is one.
async fn is_healthy(hub: &Hub, lease: &Lease, site: &str) -> bool {
    let ask = lease.policy.fail_back.as_ref().map_or("", |wanted| &wanted.ask);
    if ask.is_empty() {
        return true;
    }
    let Ok(url) = ask.parse() else { return false };
    let body = json!({ "hub": hub.name(), "from": lease.owner, "to": site }).to_string();
    let headers =
        vec![("content-type", "application/json".to_owned()), (PROBE_HEADER, "fail-back".to_owned())];
    let connections = post::connect(ask.starts_with("https://"), 0);
    match post::send(&connections, Post { url, headers, body, permit: None }, HEALTH_WAIT).await {
        Outcome::Taken => true,
        Outcome::Refused(why) | Outcome::Failed(why) => {
            tracing::debug!(hub = hub.name(), ask, why, "a site is not said to be fine");
            false
        }
    }
}
