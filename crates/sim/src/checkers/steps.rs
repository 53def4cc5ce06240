//! LeaseFollowsItsModel: each change to a lease record is a step of the model, and each version is
//! identical on all nodes.
//!
//! `models::lease_worlds` model-checks those steps.

use std::collections::BTreeMap;

use engine::catalog::Lease;

use crate::models::lease::{OwnedEpoch, Record};
use crate::violation::{Violation, require};

/// Longer runs of unobserved changes are too ambiguous to check.
const UNSEEN_MAX: u64 = 4;

/// A site and an app.
type LeaseOwner = (String, String);

/// The observed lease records, by version.
#[derive(Debug, Default)]
pub struct Steps {
    announced: BTreeMap<u64, Record<LeaseOwner>>,
    parties: Vec<LeaseOwner>,
}

impl Steps {
    /// Checks a lease record. Versions may be observed late or never.
    pub fn on_lease(&mut self, lease: &Lease) -> Result<(), Violation> {
        let record = record(lease);
        for held in [&record.granted, record.given()] {
            if !self.parties.contains(&held.owner) {
                self.parties.push(held.owner.clone());
            }
        }
        let before = self.announced.range(..=lease.version).next_back();
        let after = self.announced.range(lease.version + 1..).next();
        let (before, after) = (before.map(|neighbour| (neighbour, (&lease.version, &record))), after);
        let after = after.map(|neighbour| ((&lease.version, &record), neighbour));
        let near = before.into_iter().chain(after).filter(|((from, _), (to, _))| **to - **from <= UNSEEN_MAX);
        for ((version, from), (next, to)) in near {
            require(from.can_become(to, next - version, &self.parties), "LeaseFollowsItsModel", || {
                format!("version {version} is {from:?}, and {next} is {to:?}")
            })?;
        }
        self.announced.insert(lease.version, record);
        Ok(())
    }
}

fn record(lease: &Lease) -> Record<LeaseOwner> {
    let held = |epoch, site: &str, app: &str| OwnedEpoch { epoch, owner: (site.to_owned(), app.to_owned()) };
    Record {
        granted: held(lease.epoch, &lease.owner, &lease.app),
        moving: lease.moving.as_ref().map(|moving| held(moving.epoch, &moving.to, &moving.app)),
    }
}
