//! The holder of a task hub's app lease, which determines the workers that receive work.

use engine::catalog::{Lease, LeaseOwner};
use engine::id::LeaseEpoch;
use engine::partition::command::RaiseEpoch;
use engine::partition::view::Meta;

/// Who owns a hub, and since which epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owner {
    /// Higher than that of any owner before.
    pub epoch: LeaseEpoch,
    /// The site; empty where nodes name none.
    pub site: String,
    /// The app; empty: workers of every app are given work.
    pub app: String,
}

impl Owner {
    /// The site and the app.
    pub fn lease_owner(&self) -> LeaseOwner<'_> {
        LeaseOwner { site: &self.site, app: &self.app }
    }

    /// An epoch has one owner, but the first epoch may start before its owner is known.
    pub(crate) fn comes_after(&self, own: &Self) -> bool {
        let no_owner = LeaseOwner { site: "", app: "" };
        let names_first = own.lease_owner() == no_owner && self.lease_owner() != no_owner && own.epoch.0 <= 1;
        self.epoch > own.epoch || (self.epoch == own.epoch && names_first)
    }
}

impl From<&Meta> for Owner {
    fn from(meta: &Meta) -> Self {
        Self { epoch: meta.epoch.lease, site: meta.owner.clone(), app: meta.app.clone() }
    }
}

impl From<&Lease> for Owner {
    fn from(lease: &Lease) -> Self {
        Self { epoch: LeaseEpoch(lease.epoch), site: lease.owner.clone(), app: lease.app.clone() }
    }
}

impl From<&RaiseEpoch> for Owner {
    fn from(command: &RaiseEpoch) -> Self {
        Self { epoch: LeaseEpoch(command.lease), site: command.owner.clone(), app: command.app.clone() }
    }
}
