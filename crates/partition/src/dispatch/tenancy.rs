//! How a hub's tags give work a tenant and a priority.

use engine::catalog::HubLimits;

/// Priorities run from 1, which is served first, to this.
pub(super) const PRIORITIES: u8 = 5;
const PRIORITY_DEFAULT: u8 = 3;

/// The names of the tags that order a hub's work. One may be empty.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OrderingTags {
    pub(crate) tenant: String,
    pub(crate) priority: String,
}

impl OrderingTags {
    pub(super) fn of(limits: &HubLimits) -> Option<Self> {
        limits
            .orders_by_tags()
            .then(|| Self { tenant: limits.fair_by_tag.clone(), priority: limits.priority_by_tag.clone() })
    }
}

/// The tenant and priority of a piece of work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenancy {
    /// Empty without the tag.
    pub(super) tenant: String,
    pub(super) priority: u8,
}

impl Tenancy {
    /// For work without the tags.
    pub(super) const DEFAULT: Self = Self { tenant: String::new(), priority: PRIORITY_DEFAULT };

    /// From the values of the two tags.
    pub(crate) fn new(tenant: Option<String>, priority: Option<&str>) -> Self {
        let priority = priority.and_then(|text| text.parse().ok()).filter(|it| (1..=PRIORITIES).contains(it));
        Self { tenant: tenant.unwrap_or_default(), priority: priority.unwrap_or(PRIORITY_DEFAULT) }
    }
}
