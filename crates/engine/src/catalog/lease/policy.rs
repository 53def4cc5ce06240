//! A hub's lease policy and its consistency checks. The parent module checks that its sites have
//! nodes.

use std::collections::BTreeSet;

use super::record::{Lease, LeasePolicy, OtherApps, Ownership, PlaceRule, WorkerGrant};
use super::{fail_back, lease_of, moves};
use crate::catalog::rows::{HubRow, lease_key};
use crate::catalog::{Refusal, State, nodes};
use crate::id::HubId;
use crate::rows::Loaded;

/// Maximum activities in a policy.
const ACTIVITIES_MAX: usize = 256;
/// Maximum worker grants, and maximum drained sites.
const PARTIES_MAX: usize = 64;
/// Allowed failure timeouts: long enough to ride out a reconnect, and at most ten minutes.
const SILENCE_MS: std::ops::RangeInclusive<u32> = 1_000..=600_000;

impl Lease {
    /// The lease of an undeleted hub with these sites drained; `None` if they already are.
    pub fn with_drained_sites(&self, sites: &[String]) -> Option<Self> {
        let drained: BTreeSet<&String> = self.policy.drained.iter().chain(sites).collect();
        let policy = LeasePolicy { drained: drained.into_iter().cloned().collect(), ..self.policy.clone() };
        let has_changed = sites.iter().any(|site| !self.policy.drained.contains(site));
        has_changed.then(|| Self { policy, version: self.version + 1, returning: None, ..self.clone() })
    }
}

impl State<'_> {
    /// Drains additional sites for an undeleted hub, or returns a refusal.
    pub(in crate::catalog) fn drain_sites(
        &mut self,
        hub: &HubRow,
        sites: &[String],
    ) -> Loaded<Option<Refusal>> {
        let Some(lease) = lease_of(&self.tx, hub)?.with_drained_sites(sites) else { return Ok(None) };
        if lease.policy.flaw().is_some() {
            return Ok(Some(Refusal::LeaseInvalid));
        }
        self.tx.put(lease_key(HubId(lease.hub)), &lease).map(|()| None)
    }
}

impl LeasePolicy {
    /// The name of the first invalid part, if any.
    pub fn flaw(&self) -> Option<&'static str> {
        let parts = [
            ("ownership", Ownership::try_from(self.ownership).is_ok()),
            ("other_apps", OtherApps::try_from(self.other_apps).is_ok()),
            ("fail_back", fail_back::is_consistent(self)),
            ("activities", has_activities(self)),
            ("grants", self.grants.len() <= PARTIES_MAX && self.grants.iter().all(has_subject)),
            (
                "drained",
                self.drained.len() <= PARTIES_MAX && self.drained.iter().all(|site| nodes::is_site(site)),
            ),
            ("silence_max", self.silence_ms == 0 || SILENCE_MS.contains(&self.silence_ms)),
        ];
        parts.into_iter().find_map(|(part, is_allowed)| (!is_allowed).then_some(part))
    }

    /// The sites to which this policy, but not `before`, assigns the hub or some of its work. Each needs a node that
    /// can lead.
    pub fn sites_beyond<'a>(&'a self, before: Option<&'a Self>) -> impl Iterator<Item = &'a str> {
        self.sites().filter(move |site| before.is_none_or(|before| before.sites().all(|old| old != *site)))
    }

    fn sites(&self) -> impl Iterator<Item = &str> {
        let at_one = self.activities.iter().filter(|place| place.rule() == PlaceRule::OneSite);
        let trusted = self.grants.iter().map(|grant| &grant.site).filter(|site| !site.is_empty());
        at_one.map(|place| &place.site).chain(trusted).chain(&self.preferred).map(String::as_str)
    }
}

fn has_activities(policy: &LeasePolicy) -> bool {
    let names = || policy.elsewhere.iter().chain(policy.activities.iter().map(|place| &place.activity));
    names().count() <= ACTIVITIES_MAX
        && names().all(|name| moves::is_text(name) && !name.is_empty())
        && policy.activities.iter().all(|place| PlaceRule::try_from(place.rule).is_ok())
}

/// A grant that names nothing would trust every worker.
fn has_subject(grant: &WorkerGrant) -> bool {
    let WorkerGrant { site, app } = grant;
    nodes::is_site(site) && moves::is_app(app) && (!site.is_empty() || !app.is_empty())
}
