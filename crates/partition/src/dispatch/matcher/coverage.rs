//! Checks whether another site has workers for a partition's work, for the handover preflight.
//!
//! These types are sent between nodes, so field numbers are never reused.

use std::collections::BTreeSet;

use engine::catalog::{LeaseOwner, LogPosition};
use engine::id::PartitionId;
use engine::partition::view::OpenWork;

use super::{Kind, LaneKey, Matcher, State, WorkerFilter};
use crate::dispatch::size::SizeCheck;

/// A query to a partition's leader, which fills in the result fields and returns it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerCoverage {
    #[prost(string, tag = "1")]
    pub site: String,
    /// The partition's replicas at that site.
    #[prost(uint64, repeated, tag = "2")]
    pub replicas: Vec<u64>,
    /// Request: work expected in addition to the current work. Result: work that no worker at the site
    /// accepts.
    #[prost(message, repeated, tag = "3")]
    pub needed: Vec<Needed>,
    /// Result: whether the site has any connected worker.
    #[prost(bool, tag = "4")]
    pub has_workers: bool,
    /// Result: running activities, at any site.
    #[prost(uint64, tag = "5")]
    pub activities: u64,
    /// Result: lag in entries of the site's most up-to-date replica, if it has one.
    #[prost(uint64, optional, tag = "6")]
    pub behind: Option<u64>,
    /// Only workers of this app count; empty for any app.
    #[prost(string, tag = "7")]
    pub app: String,
    /// Limit for counting open activities and timers; 0 skips the count.
    #[prost(uint32, tag = "8")]
    pub open_max: u32,
    /// Result: the open activities and timers.
    #[prost(message, optional, tag = "9")]
    pub open: Option<OpenWork>,
    /// Result: the partition's commit position.
    #[prost(message, optional, tag = "10")]
    pub committed: Option<LogPosition>,
    /// Asks about work item sizes instead.
    #[prost(message, optional, tag = "130")]
    pub size: Option<SizeCheck>,
    /// Asks for the work available to the site and app instead.
    #[prost(message, optional, tag = "140")]
    pub backlog: Option<WorkCounts>,
}

/// Numbers of waiting and running work items.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WorkCounts {
    #[prost(uint64, tag = "1")]
    pub orchestrations: u64,
    #[prost(uint64, tag = "2")]
    pub activities: u64,
    #[prost(uint64, tag = "3")]
    pub entities: u64,
}

/// Work of one name and version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Needed {
    #[prost(enumeration = "NeededKind", tag = "1")]
    pub kind: i32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its version, or "".
    #[prost(string, tag = "3")]
    pub version: String,
}

/// Wire form of [`Kind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NeededKind {
    Orchestration = 0,
    Activity = 1,
    Entity = 2,
}

impl From<NeededKind> for Kind {
    fn from(kind: NeededKind) -> Self {
        match kind {
            NeededKind::Orchestration => Self::Turn,
            NeededKind::Activity => Self::Activity,
            NeededKind::Entity => Self::Batch,
        }
    }
}

impl From<Kind> for NeededKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Turn => Self::Orchestration,
            Kind::Activity => Self::Activity,
            Kind::Batch => Self::Entity,
        }
    }
}

impl Matcher {
    fn count_work(&self, partition: PartitionId, lease_owner: LeaseOwner<'_>, counts: &mut WorkCounts) {
        let items = self.items.values().filter(|item| item.partition == partition);
        let lanes = items.filter_map(|item| self.lanes.key(item.lane));
        for (lane, _) in
            lanes.filter(|(lane, _)| lane.worker_filter.includes(lease_owner.site, lease_owner.app))
        {
            match lane.kind {
                Kind::Turn => counts.orchestrations += 1,
                Kind::Activity => counts.activities += 1,
                Kind::Batch => counts.entities += 1,
            }
        }
    }

    /// Fills in the result fields about workers.
    pub(in crate::dispatch) fn judge(&self, partition: PartitionId, coverage: &mut WorkerCoverage) {
        if let Some(check) = &mut coverage.size {
            return self.report_size_limits(partition, check);
        }
        if let Some(counts) = &mut coverage.backlog {
            return self.count_work(
                partition,
                LeaseOwner { site: &coverage.site, app: &coverage.app },
                counts,
            );
        }
        let mut needed: BTreeSet<Needed> = std::mem::take(&mut coverage.needed).into_iter().collect();
        for item in self.items.values().filter(|item| item.partition == partition) {
            let Some((LaneKey { kind, name, version, .. }, _)) = self.lanes.key(item.lane) else { continue };
            let is_out = matches!(item.state, State::Out { .. } | State::Answered { .. });
            coverage.activities += u64::from(is_out && *kind == Kind::Activity);
            let kind = NeededKind::from(*kind).into();
            needed.insert(Needed { kind, name: name.clone(), version: version.clone() });
        }
        let lease_owner = LeaseOwner { site: &coverage.site, app: &coverage.app };
        coverage.has_workers = self.lanes.has_workers_of(&WorkerFilter::from(lease_owner));
        needed.retain(|Needed { name, version, kind }| {
            let kind = NeededKind::try_from(*kind).unwrap_or(NeededKind::Orchestration).into();
            !self.lanes.is_taken_by(&self.worker_filter_of(lease_owner, kind, name), (kind, name, version))
        });
        coverage.needed = needed.into_iter().collect();
    }
}
