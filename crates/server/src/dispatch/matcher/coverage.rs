//! What a partition's work would find at another site: whether somebody there takes it.
//!
//! Not here: how far the replicas there are (`partition::answers`), and whether that speaks against a move
//! (`ingress::http::leases`). Also what nodes send each other: field numbers are never reused.

use std::collections::BTreeSet;

use engine::catalog::{LogPosition, OpenWork, Party};
use engine::id::PartitionId;

use super::{Kind, LaneKey, Matcher, State, Whose};

/// A question to a partition's leader, and with the gaps filled its answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerCoverage {
    /// The site.
    #[prost(string, tag = "1")]
    pub site: String,
    /// The partition's replicas there.
    #[prost(uint64, repeated, tag = "2")]
    pub replicas: Vec<u64>,
    /// Work that the partition will have, besides what it has now; in the answer: what nobody there takes.
    #[prost(message, repeated, tag = "3")]
    pub needed: Vec<Needed>,
    /// Answer: whether any worker is connected there.
    #[prost(bool, tag = "4")]
    pub has_workers: bool,
    /// Answer: activities that workers have, wherever they are.
    #[prost(uint64, tag = "5")]
    pub activities: u64,
    /// Answer: entries that the best replica there lacks; absent where there is none.
    #[prost(uint64, optional, tag = "6")]
    pub behind: Option<u64>,
    /// The app whose workers there count; empty: those of every app.
    #[prost(string, tag = "7")]
    pub app: String,
    /// Up to how many open activities and timers are to be counted; 0: none are.
    #[prost(uint32, tag = "8")]
    pub open_max: u32,
    /// Answer: what is.
    #[prost(message, optional, tag = "9")]
    pub open: Option<OpenWork>,
    /// Answer: how far the partition's log is committed.
    #[prost(message, optional, tag = "10")]
    pub committed: Option<LogPosition>,
}

/// Work of one name and version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Needed {
    /// What.
    #[prost(enumeration = "NeededKind", tag = "1")]
    pub kind: i32,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its version, or "".
    #[prost(string, tag = "3")]
    pub version: String,
}

/// A [`Kind`] as it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NeededKind {
    /// An orchestration.
    Orchestration = 0,
    /// An activity.
    Activity = 1,
    /// An entity.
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
    /// Fills the gaps that concern workers.
    pub(in crate::dispatch) fn judge(&self, partition: PartitionId, fitness: &mut WorkerCoverage) {
        let mut needed: BTreeSet<Needed> = std::mem::take(&mut fitness.needed).into_iter().collect();
        for item in self.items.values().filter(|item| item.partition == partition) {
            let Some((LaneKey { kind, name, version, .. }, _)) = self.lanes.key(item.lane) else { continue };
            let is_out = matches!(item.state, State::Out { .. } | State::Answered { .. });
            fitness.activities += u64::from(is_out && *kind == Kind::Activity);
            let kind = NeededKind::from(*kind).into();
            needed.insert(Needed { kind, name: name.clone(), version: version.clone() });
        }
        let party = Party { site: &fitness.site, app: &fitness.app };
        fitness.has_workers = self.lanes.has_workers_of(&Whose::from(party));
        needed.retain(|Needed { name, version, kind }| {
            let kind = NeededKind::try_from(*kind).unwrap_or(NeededKind::Orchestration).into();
            !self.lanes.is_taken_by(&self.whose_of(party, kind, name), (kind, name, version))
        });
        fitness.needed = needed.into_iter().collect();
    }
}
