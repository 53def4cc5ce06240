//! Counts each tenant's work, and applies a change of the tags that order it. `lane_queue` has the order itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::id::{PartitionId, Text};

use super::{Action, Item, Kind, Matcher, Offer, PerKind, State};
use crate::dispatch::lane_queue::{Claimant, Share};
use crate::dispatch::tenancy::{OrderingTags, Tenancy};

/// A tenant is small while it has at most this many items of a kind.
const SMALL_ITEMS_MAX: usize = 8;
/// Tenants of a partition whose dropped offers are counted, over all partitions.
const DROPPED_TENANTS_MAX: usize = 100_000;

/// The unfinished turns and activities of one tenant and priority.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TenantBacklog {
    pub tenant: String,
    pub priority: u8,
    /// Turns that wait.
    pub turns: usize,
    /// Activities that wait.
    pub activities: usize,
    /// Turns and activities that workers hold.
    pub running: usize,
    /// The longest time that one of them has waited in the matcher.
    pub waited: Duration,
    /// The counts include dropped offers, which may be repeated or out of date.
    pub is_estimate: bool,
}

#[derive(Debug)]
struct Tenant {
    name: Text,
    items: PerKind<usize>,
}

impl Tenant {
    fn named(name: Text) -> Self {
        Self { name, items: PerKind::default() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Tenants {
    tags: Option<Arc<OrderingTags>>,
    /// Invariant: counts the items that have a share.
    members: BTreeMap<Share, Tenant>,
    /// Offers dropped since the partition was last asked to repeat them.
    dropped: BTreeMap<(PartitionId, Share), Tenant>,
}

impl Tenants {
    pub(super) fn share_of(&self, offer: &Offer) -> Share {
        if self.tags.is_none() || offer.work.kind() == Kind::Batch {
            return Share::default();
        }
        Share::of(offer.tenancy.as_deref().unwrap_or(&Tenancy::DEFAULT))
    }

    pub(super) fn join(&mut self, share: Share, kind: Kind, tenancy: Option<&Tenancy>) {
        if !share.is_none() {
            let tenant = self.members.entry(share).or_insert_with(|| Tenant::named(name_of(tenancy)));
            *tenant.items.of_mut(kind) += 1;
        }
    }

    pub(super) fn leave(&mut self, item: &Item) {
        let Some(tenant) = self.members.get_mut(&item.share) else { return };
        *tenant.items.of_mut(item.work.kind()) -= 1;
        if tenant.items == PerKind::default() {
            self.members.remove(&item.share);
        }
    }

    pub(super) fn claimant(&self, item: &Item) -> Claimant {
        let kind = item.work.kind();
        let is_small = self.members.get(&item.share).is_some_and(|it| *it.items.of(kind) <= SMALL_ITEMS_MAX);
        // An instance has only one turn or batch.
        Claimant { flow: (kind == Kind::Activity).then_some(item.hash), share: item.share, is_small }
    }

    /// `tenancy` is needed only for a tenant without items.
    pub(super) fn count_dropped(&mut self, key: (PartitionId, Share), kind: Kind, tenancy: Option<&Tenancy>) {
        if key.1.is_none() || self.dropped.len() >= DROPPED_TENANTS_MAX && !self.dropped.contains_key(&key) {
            return;
        }
        let name = || self.members.get(&key.1).map_or_else(|| name_of(tenancy), |it| it.name.clone());
        *self.dropped.entry(key).or_insert_with(|| Tenant::named(name())).items.of_mut(kind) += 1;
    }

    pub(super) fn forget_dropped(&mut self, partition: PartitionId) {
        self.dropped.retain(|(of, _), _| *of != partition);
    }
}

fn name_of(tenancy: Option<&Tenancy>) -> Text {
    tenancy.map(|it| it.tenant.as_str().into()).unwrap_or_default()
}

impl Matcher {
    pub(in crate::dispatch) fn ordering_tags(&self) -> Option<Arc<OrderingTags>> {
        self.tenants.tags.clone()
    }

    /// Items do not hold their tags, so the waiting ones are dropped and offered again. The others count as untagged.
    pub(super) fn set_ordering_tags(&mut self, tags: Option<OrderingTags>) {
        if self.tenants.tags.as_deref() == tags.as_ref() {
            return;
        }
        let is_tagged = |item: &Item| item.work.kind() != Kind::Batch;
        let mut partitions = std::collections::BTreeSet::new();
        for id in self.items.ids_where(|item| is_tagged(item) && item.state == State::Waiting) {
            partitions.extend(self.items.get(&id).map(|item| item.partition));
            self.remove(id);
        }
        self.actions.extend(partitions.into_iter().map(Action::Refill));
        let share = if tags.is_some() { Share::of(&Tenancy::DEFAULT) } else { Share::default() };
        self.lanes.is_by_tenant = tags.is_some();
        self.tenants = Tenants { tags: tags.map(Arc::new), ..Tenants::default() };
        for item in self.items.values_mut().filter(|item| is_tagged(item)) {
            item.share = share;
            self.tenants.join(share, item.work.kind(), None);
        }
    }

    /// In no particular order. Without the tags, all work is in one entry.
    pub(in crate::dispatch) fn tenant_backlogs(&self) -> Vec<TenantBacklog> {
        let blank = |share: Share, tenant: Option<&Tenant>| TenantBacklog {
            tenant: tenant.map(|it| it.name.as_str().to_owned()).unwrap_or_default(),
            priority: if share.is_none() { Tenancy::DEFAULT.priority } else { share.priority() },
            ..TenantBacklog::default()
        };
        let mut all = BTreeMap::new();
        for item in self.items.values().filter(|item| item.work.kind() != Kind::Batch) {
            let share = item.share;
            let backlog = all.entry(share).or_insert_with(|| blank(share, self.tenants.members.get(&share)));
            if matches!(item.state, State::Waiting | State::Delayed { .. }) {
                *if item.work.kind() == Kind::Turn { &mut backlog.turns } else { &mut backlog.activities } +=
                    1;
                backlog.waited = backlog.waited.max(self.now.saturating_sub(item.offered));
            } else {
                backlog.running += 1;
            }
        }
        for ((_, share), tenant) in &self.tenants.dropped {
            let backlog = all.entry(*share).or_insert_with(|| blank(*share, Some(tenant)));
            backlog.turns += tenant.items.turns;
            backlog.activities += tenant.items.activities;
            backlog.is_estimate = true;
        }
        all.into_values().collect()
    }
}
