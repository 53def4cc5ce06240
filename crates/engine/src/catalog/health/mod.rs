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
pub use reports::{About, Report, SOURCE_OWN, TTL_MAX, reports};
pub use verdict::{Finding, Policy, Verdict, judge};

/// How something is, the worst last. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Health {
    /// Nothing is known against it.
    Ok = 0,
    /// Working, but needs attention.
    Warning = 1,
    /// It does not work, or is about not to.
    Error = 2,
}

/// What has a health: the cluster, a node, a hub or a partition. Each is ordered right before its parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Subject {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, optional, tag = "2")]
    partition: Option<u32>,
    #[prost(uint64, tag = "3")]
    node: u64,
}

/// A [`Subject`], to look at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// All of it.
    Cluster,
    /// A node.
    Node(NodeId),
    /// The catalog's own group.
    Catalog,
    /// A task hub.
    Hub(HubId),
    /// One of its partitions.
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
    /// What it is.
    pub fn kind(self) -> Kind {
        match (self.hub, self.partition, self.node) {
            (0, None, 0) => Kind::Cluster,
            (0, None, node) => Kind::Node(NodeId(node)),
            (0, Some(_), _) => Kind::Catalog,
            (hub, None, _) => Kind::Hub(HubId(hub)),
            (hub, Some(partition), _) => Kind::Partition(HubId(hub), PartitionId(partition)),
        }
    }

    /// What it is a part of.
    pub fn parent(self) -> Option<Self> {
        match self.kind() {
            Kind::Cluster => None,
            Kind::Node(_) | Kind::Catalog | Kind::Hub(_) => Some(Kind::Cluster.into()),
            Kind::Partition(hub, _) => Some(Kind::Hub(hub).into()),
        }
    }
}
