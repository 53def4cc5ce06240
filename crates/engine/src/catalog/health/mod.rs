//! Cluster health, aggregated from the reports of nodes and watchdogs.
//!
//! `reports` stores reports, `observed` derives findings from the layout, and `verdict` applies a
//! policy. The model is Service Fabric's health store, whose entities are *subjects* here. Health
//! is informational: nothing in the cluster waits for a verdict.

mod observed;
mod reports;
#[cfg(test)]
mod tests;
mod verdict;

use crate::id::{HubId, NodeId, PartitionId};

pub use observed::observed;
pub use reports::{Report, ReportKey, SOURCE_OWN, TTL_MAX, reports};
pub use verdict::{Finding, Policy, Verdict, judge};

/// A health state, ordered from best to worst. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Health {
    /// No known problem.
    Ok = 0,
    /// Working, but needs attention.
    Warning = 1,
    /// Failed, or about to fail.
    Error = 2,
}

/// The cluster, a node, a hub or a partition. Each subject sorts directly before its children.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Subject {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, optional, tag = "2")]
    partition: Option<u32>,
    #[prost(uint64, tag = "3")]
    node: u64,
}

/// A [`Subject`] in a form for matching.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The whole cluster.
    Cluster,
    /// A node.
    Node(NodeId),
    /// The catalog's own group.
    Catalog,
    /// A task hub.
    Hub(HubId),
    /// A partition of a task hub.
    Partition(HubId, PartitionId),
}

impl From<Kind> for Subject {
    fn from(kind: Kind) -> Self {
        let (hub, partition, node) = match kind {
            Kind::Cluster => (0, None, 0),
            Kind::Node(node) => (0, None, node.0),
            Kind::Catalog => (0, Some(0), 0),
            Kind::Hub(hub) => (hub.0, None, 0),
            Kind::Partition(hub, partition) => (hub.0, Some(partition.0), 0),
        };
        Self { hub, partition, node }
    }
}

impl Subject {
    /// Converts the subject for matching.
    pub fn kind(self) -> Kind {
        match (self.hub, self.partition, self.node) {
            (0, None, 0) => Kind::Cluster,
            (0, None, node) => Kind::Node(NodeId(node)),
            (0, Some(_), _) => Kind::Catalog,
            (hub, None, _) => Kind::Hub(HubId(hub)),
            (hub, Some(partition), _) => Kind::Partition(HubId(hub), PartitionId(partition)),
        }
    }

    /// The enclosing subject, if any.
    pub fn parent(self) -> Option<Self> {
        match self.kind() {
            Kind::Cluster => None,
            Kind::Node(_) | Kind::Catalog | Kind::Hub(_) => Some(Kind::Cluster.into()),
            Kind::Partition(hub, _) => Some(Kind::Hub(hub).into()),
        }
    }
}
