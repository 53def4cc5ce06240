//! Finds orchestrations that the owner's workers declare and a standby site's workers do not.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::Lease;

use super::filter::{Eligibility, Filter, WorkerFilter};
use super::offer::Kind;

/// The missing orchestration names and versions of each standby site whose workers all have filters.
pub type StandbyGaps = BTreeMap<String, BTreeSet<(String, String)>>;

pub(super) fn gaps<'a>(lease: &Lease, profiles: impl Iterator<Item = &'a Eligibility>) -> StandbyGaps {
    let owner = WorkerFilter::from(lease.lease_owner());
    let (mut declared, mut standbys) = (Vec::new(), BTreeMap::<&str, Vec<&Filter>>::new());
    for Eligibility { site, app, filter, .. } in profiles.filter(|_| !lease.is_every_sites()) {
        if *site != lease.owner && lease.standby_app().is_none_or(|wanted| wanted == app) {
            standbys.entry(site).or_default().push(filter);
        } else if let Filter::Named { turns, .. } = filter
            && owner.includes(site, app)
        {
            declared.extend(turns);
        }
    }
    standbys.retain(|_, filters| !filters.contains(&&Filter::Everything));
    let mut gaps = StandbyGaps::new();
    for (site, filters) in standbys {
        let missing = gaps.entry(site.to_owned()).or_default();
        for &(name, versions) in &declared {
            let has_name =
                |it: &&Filter| matches!(it, Filter::Named { turns, .. } if turns.contains_key(name));
            if versions.is_empty() && !filters.iter().any(has_name) {
                missing.insert((name.clone(), String::new()));
            }
            let is_missing =
                |version: &&String| !filters.iter().any(|it| it.accepts(Kind::Turn, name, version));
            missing.extend(versions.iter().filter(is_missing).map(|version| (name.clone(), version.clone())));
        }
    }
    gaps
}
