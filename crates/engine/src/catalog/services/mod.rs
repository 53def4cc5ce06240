//! Hosted services: their immutable versions, and the nodes assigned to run them.
//!
//! The catalog holds only desired state. Process state stays on the nodes, so a crash loop writes nothing to the log.

mod apply;
mod definition;
pub mod placement;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::apply::{AssignService, ChangeService, ServiceAction};
pub use self::definition::{Artifact, Definition, Probe};
use super::{is_hub_name, rows};
use crate::id::NodeId;
use crate::rows::{KeyBuilder, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// First cluster version with hosted services, the deployer role and capacity reserves.
pub const SERVICES_SINCE: u32 = 5;
/// First cluster version with memory limits and secret files.
pub const RESOURCES_SINCE: u32 = 6;
/// Services per cluster, including deleted ones.
pub const SERVICES_MAX: usize = 100;
/// The instance count that means one instance on every eligible node.
pub const EVERY_NODE: i32 = -1;
/// Leaves room for a prefix in the name of the service's credential.
const NAME_BYTES_MAX: usize = 48;
/// Older versions are dropped unless they are in use.
const VERSIONS_KEPT: u32 = 5;

/// At most 48 letters, digits, `-` and `_`, beginning with a letter. Such a name is safe in a path.
pub fn is_service_name(name: &str) -> bool {
    is_hub_name(name) && name.len() <= NAME_BYTES_MAX
}

/// A hosted service, keyed by name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Service {
    /// See [`is_service_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// Rises with each [`ChangeService`], and is never 0.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The desired count, or [`EVERY_NODE`].
    #[prost(sint32, tag = "3")]
    pub instances: i32,
    /// Labels that a node must have to be eligible.
    #[prost(btree_map = "string, string", tag = "4")]
    pub labels: BTreeMap<String, String>,
    /// In ascending order. Includes `current` and every assigned version.
    #[prost(message, repeated, tag = "5")]
    pub versions: Vec<ServiceVersion>,
    /// The version that new assignments run.
    #[prost(uint32, tag = "6")]
    pub current: u32,
    /// Ordered by node, at most one per node. Empty while the service is deleted.
    #[prost(message, repeated, tag = "7")]
    pub assignments: Vec<Assignment>,
    /// When it was deleted, unless it is active.
    #[prost(message, optional, tag = "8")]
    pub deleted: Option<StoredTimestamp>,
    /// A rolling upgrade controls the versions, so only scaling is allowed.
    #[prost(bool, tag = "9")]
    pub upgrading: bool,
}

impl Row for Service {}

/// A definition that never changes once it has a number.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ServiceVersion {
    /// Counted from 1.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// What its instances run.
    #[prost(message, required, tag = "2")]
    pub definition: Definition,
    /// Log time of its creation.
    #[prost(message, required, tag = "3")]
    pub created: StoredTimestamp,
}

/// One desired instance.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Assignment {
    /// The id of the node that runs it.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// When this changes, the node replaces the process.
    #[prost(uint32, tag = "2")]
    pub version: u32,
}

impl Service {
    /// `None` if the version never existed or has been dropped.
    pub fn version(&self, number: u32) -> Option<&ServiceVersion> {
        self.versions.iter().find(|version| version.number == number)
    }

    /// The definition of the current version.
    pub fn definition(&self) -> Option<&Definition> {
        self.version(self.current).map(|version| &version.definition)
    }

    /// The version that a node should run, if it has an instance.
    pub fn version_on(&self, node: NodeId) -> Option<&ServiceVersion> {
        self.version(self.assignments.iter().find(|it| it.node == node.0)?.version)
    }

    /// Adds a version without assigning it, and returns its number.
    pub fn add_version(&mut self, definition: Definition, at: Timestamp) -> u32 {
        let number = self.versions.last().map_or(1, |last| last.number.saturating_add(1));
        self.versions.retain(|old| {
            number - old.number < VERSIONS_KEPT
                || old.number == self.current
                || self.assignments.iter().any(|it| it.version == old.number)
        });
        self.versions.push(ServiceVersion { number, definition, created: at.into() });
        number
    }
}

fn all_services() -> Range {
    Range::all(KeyBuilder::table(rows::SERVICE), SERVICES_MAX)
}

/// All services by name, including deleted ones.
pub fn services(rows: &WorkingSet) -> Result<Vec<Service>, Needs> {
    Ok(Transaction::new(rows).range(&all_services())?.iter().map(|(_, bytes)| decode(bytes)).collect())
}
