//! Work item filters: the names and versions that a worker declared when it connected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engine::catalog::{Lease, LeaseOwner, LeasePolicy, PlaceRule, WorkerGrant};

use super::offer::{Kind, PerKind};
use super::size::SizeLimit;

/// The work that a worker accepts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Filter {
    /// Everything: the worker named nothing.
    Everything,
    /// Only the named work. A kind without names is not accepted.
    Named {
        /// Orchestrations, by exact name.
        turns: Names,
        /// Activities, by exact name.
        activities: Names,
        /// Entities, by exact name, which is in lower case; they have no versions.
        batches: Names,
    },
}

/// A worker's eligibility: the work that its filter accepts, from partitions that its site and app own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Eligibility {
    pub(super) filter: Filter,
    pub(super) site: String,
    pub(super) app: String,
    /// Work that it received and has not registered, regardless of its filter.
    pub(super) lacks: PerKind<Names>,
    /// Versions that it recently rejected.
    pub(super) rejects: PerKind<Names>,
    pub(super) size: SizeLimit,
    /// An activity timed out on it, and it has completed none since.
    pub(super) is_stalled: bool,
}

impl Eligibility {
    pub(super) fn new(filter: Filter, site: String, app: String) -> Self {
        let (lacks, rejects) = (PerKind::default(), PerKind::default());
        Self { filter, site, app, lacks, rejects, size: SizeLimit::default(), is_stalled: false }
    }
}

/// Selects workers by site, app and trust.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct WorkerFilter {
    /// The required site; `None` for any.
    pub site: Option<String>,
    /// The required app; `None` for any.
    pub app: Option<String>,
    /// The site whose free workers are preferred, if any.
    pub first: Option<String>,
    /// Restricts the selection to trusted workers; `None` trusts all.
    pub trusted: Option<Trusted>,
    /// Sites whose workers are left out.
    #[serde(default)]
    pub drained: Vec<String>,
}

/// Workers that may run activities which need not run at the owner's site.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Trusted {
    /// The owner's site, whose workers need no grant.
    pub home: String,
    /// The operators' grants for workers at other sites.
    #[serde(skip)]
    pub grants: Arc<[WorkerGrant]>,
}

impl WorkerFilter {
    /// The workers that receive a hub's turns.
    pub fn of_lease(lease: &Lease) -> Self {
        Self::of_owner(&lease.policy, lease.lease_owner())
    }

    /// The workers that receive the turns of a hub that `owner` owns.
    pub fn of_owner(policy: &LeasePolicy, owner: LeaseOwner<'_>) -> Self {
        let owners = Self::from(owner);
        if policy.is_every_sites() {
            Self { site: None, drained: policy.drained.clone(), ..owners }
        } else {
            owners
        }
    }

    /// The workers that may take this work. `grants` are those of the policy, which filters share.
    pub fn of_work(
        (policy, grants): (&LeasePolicy, &Arc<[WorkerGrant]>),
        owner: LeaseOwner<'_>,
        kind: Kind,
        name: &str,
    ) -> Self {
        let owners = Self::of_owner(policy, owner);
        if kind != Kind::Activity {
            return owners;
        }
        let (first, site) = match policy.place_of(name) {
            (PlaceRule::Owner, _) => return owners,
            (PlaceRule::PreferOwner, _) => (owners.site, None),
            (PlaceRule::EverySite, _) => (None, None),
            (PlaceRule::OneSite, site) => (None, Some(site.to_owned())),
        };
        let trusted = (!policy.is_every_sites())
            .then(|| Trusted { home: owner.site.to_owned(), grants: Arc::clone(grants) });
        Self { app: owners.app, first, site, trusted, drained: owners.drained }
    }

    /// Whether this selects a worker of this site and app.
    pub fn includes(&self, site: &str, app: &str) -> bool {
        self.has_site(site)
            && self.app.as_ref().is_none_or(|own| own == app)
            && self.trusts(site, |grant| grant.includes(site, app))
    }

    /// Whether this can select any worker at the site.
    pub fn may_be_at(&self, site: &str) -> bool {
        self.has_site(site) && self.trusts(site, |grant| grant.site.is_empty() || grant.site == site)
    }

    fn has_site(&self, site: &str) -> bool {
        self.site.as_ref().is_none_or(|own| own == site) && self.drained.iter().all(|drained| drained != site)
    }

    fn trusts(&self, site: &str, is_granted: impl Fn(&WorkerGrant) -> bool) -> bool {
        self.trusted.as_ref().is_none_or(|to| to.home == site || to.grants.iter().any(is_granted))
    }
}

/// Selects an owner's workers. A hub that names no app accepts every app.
impl From<LeaseOwner<'_>> for WorkerFilter {
    fn from(owner: LeaseOwner<'_>) -> Self {
        let app = Some(owner.app).filter(|app| !app.is_empty());
        Self { site: Some(owner.site.to_owned()), app: app.map(str::to_owned), ..Self::default() }
    }
}

/// Names and, for each, the versions taken; an empty set of versions means any.
pub type Names = BTreeMap<String, BTreeSet<String>>;

impl Filter {
    /// The kinds, names and versions that it lists, with "" for any version.
    pub fn declared(&self) -> Vec<(Kind, &str, &str)> {
        let Self::Named { turns, activities, batches } = self else { return Vec::new() };
        let mut declared = Vec::new();
        for (kind, names) in Kind::ALL.into_iter().zip([turns, activities, batches]) {
            for (name, versions) in names {
                let versions = versions.iter().map(String::as_str).chain(versions.is_empty().then_some(""));
                declared.extend(versions.map(|version| (kind, name.as_str(), version)));
            }
        }
        declared
    }

    /// Whether a worker with this filter takes work of this name and version ("" for none).
    pub fn accepts(&self, kind: Kind, name: &str, version: &str) -> bool {
        match self {
            Self::Everything => true,
            Self::Named { turns, activities, batches } => {
                let names = *PerKind { turns, activities, batches }.of(kind);
                names.get(name).is_some_and(|versions| versions.is_empty() || versions.contains(version))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &[(&str, &[&str])]) -> Names {
        let versions = |versions: &[&str]| versions.iter().map(ToString::to_string).collect();
        list.iter().map(|(name, of)| (name.to_string(), versions(of))).collect()
    }

    #[test]
    fn a_named_filter_takes_exact_names_and_listed_versions() {
        let filter = Filter::Named {
            turns: names(&[("a", &[]), ("b", &["1", ""])]),
            activities: Names::new(),
            batches: names(&[("counter", &[])]),
        };
        assert!(filter.accepts(Kind::Batch, "counter", ""));
        assert!(!filter.accepts(Kind::Batch, "a", ""));
        assert!(filter.accepts(Kind::Turn, "a", "7"));
        assert!(filter.accepts(Kind::Turn, "b", "1"));
        assert!(filter.accepts(Kind::Turn, "b", ""));
        assert!(!filter.accepts(Kind::Turn, "b", "2"));
        assert!(!filter.accepts(Kind::Turn, "A", "7"));
    }

    #[test]
    fn a_kind_without_names_gets_nothing() {
        let filter =
            Filter::Named { turns: names(&[("a", &[])]), activities: Names::new(), batches: Names::new() };
        assert!(!filter.accepts(Kind::Activity, "a", ""));
    }
}
