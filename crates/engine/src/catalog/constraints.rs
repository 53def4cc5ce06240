//! Placement constraints: a hub's replica count and fault domains, and each node's capacity.
//!
//! `apply` itself refuses a new replica that violates the hub's policy, so a move planned before a
//! policy change cannot copy data to a forbidden node. `placement` chooses the nodes.

use std::fmt;

use crate::catalog::replicas::are_valid_requirements;
use crate::catalog::rows::node_key;
use crate::catalog::{HubView, NodeView, Refusal, Reply, State, Survive, is_domain_path};
use crate::mutants;
use crate::rows::Loaded;

/// Maximum total domains in a policy.
const DOMAINS_MAX: usize = 64;

/// Where a hub's replicas may be, witnesses included. A domain is a path like `/region/zone` and includes its
/// subdomains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlacementPolicy {
    /// Allowed domains; empty allows all.
    #[prost(string, repeated, tag = "1")]
    pub required: Vec<String>,
    /// Forbidden domains, even within a required one.
    #[prost(string, repeated, tag = "2")]
    pub invalid: Vec<String>,
    /// The domain preferred for leaders, unless a higher-priority rule applies.
    #[prost(string, optional, tag = "3")]
    pub preferred_leader: Option<String>,
}

impl PlacementPolicy {
    /// No constraints.
    pub const ANYWHERE: &Self = &Self { required: Vec::new(), invalid: Vec::new(), preferred_leader: None };

    /// Why this fault domain is forbidden, phrased to describe a node in it; `None` if it is allowed.
    pub fn bars(&self, fault_domain: &str) -> Option<&'static str> {
        let is_in = |domains: &[String]| domains.iter().any(|domain| is_within(fault_domain, domain));
        if is_in(&self.invalid) {
            return Some("in an invalid domain");
        }
        (!self.required.is_empty() && !is_in(&self.required)).then_some("outside the required domains")
    }

    /// Like [`Self::bars`], but also excludes a node with an unspecified domain, which might be a
    /// forbidden one. For placement only: `apply` still accepts the choices of earlier versions.
    pub fn keeps_off(&self, fault_domain: &str) -> Option<&'static str> {
        let may_be_invalid = fault_domain.is_empty() && !self.invalid.is_empty();
        self.bars(fault_domain)
            .or(may_be_invalid.then_some("without a fault domain, so possibly in an invalid one"))
    }

    /// Whether the node is in the preferred leader domain.
    pub fn prefers(&self, node: &NodeView) -> bool {
        !node.witness
            && self.preferred_leader.as_ref().is_some_and(|domain| is_within(&node.fault_domain, domain))
    }

    /// A message that explains why the policy is invalid, if it is.
    pub fn complaint(&self) -> Option<String> {
        if self.domains().count() > DOMAINS_MAX {
            return Some(format!("it names more than {DOMAINS_MAX} domains"));
        }
        if let Some(domain) = self.domains().find(|domain| domain.is_empty() || !is_domain_path(domain)) {
            return Some(format!("{domain:?} is not a path like /region/zone/rack"));
        }
        let is_invalid = |wanted: &&String| self.invalid.iter().any(|domain| is_within(wanted, domain));
        let wanted = self.required.iter().chain(&self.preferred_leader).find(is_invalid)?;
        Some(format!("{wanted} is required or preferred, but lies within an invalid domain"))
    }

    /// A domain in the policy that contains none of these nodes, which suggests a typo.
    pub fn empty_domain(&self, nodes: &[NodeView]) -> Option<&String> {
        self.domains().find(|domain| !nodes.iter().any(|node| is_within(&node.fault_domain, domain)))
    }

    fn domains(&self) -> impl Iterator<Item = &String> {
        self.required.iter().chain(&self.invalid).chain(&self.preferred_leader)
    }
}

/// These words are part of the audit log's hashes and never change.
impl fmt::Display for PlacementPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.required.as_slice() {
            [] => f.write_str("anywhere")?,
            required => write!(f, "only in {}", required.join(" "))?,
        }
        if !self.invalid.is_empty() {
            write!(f, ", never in {}", self.invalid.join(" "))?;
        }
        self.preferred_leader.iter().try_for_each(|domain| write!(f, ", led in {domain}"))
    }
}

/// Compares whole segments: `/eu-2` is not within `/eu`.
fn is_within(path: &str, domain: &str) -> bool {
    path.strip_prefix(domain).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Replaces a hub's placement policy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetPlacementPolicy {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The whole new policy.
    #[prost(message, required, tag = "2")]
    pub policy: PlacementPolicy,
}

/// Sets a hub's replica counts and fault tolerance.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetReplication {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The failure level to tolerate.
    #[prost(enumeration = "Survive", tag = "2")]
    pub survive: i32,
    /// How many replicas each partition should have.
    #[prost(uint32, tag = "3")]
    pub target: u32,
    /// The minimum replica count.
    #[prost(uint32, tag = "4")]
    pub min: u32,
    /// If set, the command applies only at this cluster settings version.
    #[prost(uint64, optional, tag = "5")]
    pub version: Option<u64>,
}

impl From<&HubView> for SetReplication {
    fn from(hub: &HubView) -> Self {
        Self {
            name: hub.name.clone(),
            survive: hub.survive.into(),
            target: hub.replicas_target,
            min: hub.replicas_min,
            version: None,
        }
    }
}

/// These words are part of the audit log's hashes and never change.
impl fmt::Display for SetReplication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let survive = match self.survive() {
            Survive::Host => "host",
            Survive::Zone => "zone",
            Survive::Region => "region",
        };
        write!(f, "replicas={} replicas_min={} survive={survive}", self.target, self.min)
    }
}

/// Sets a node's replica capacity.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SetNodeCapacity {
    /// The node's id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Maximum replicas, the catalog's included; unlimited if absent.
    #[prost(uint32, optional, tag = "2")]
    pub capacity: Option<u32>,
    /// See [`NodeView::reserve`]. From cluster version 5 on.
    #[prost(uint32, tag = "140")]
    pub reserve: u32,
}

impl State<'_> {
    pub(super) fn set_placement_policy(&mut self, command: &SetPlacementPolicy) -> Loaded<Reply> {
        if command.policy.complaint().is_some() {
            return Ok(Reply::Refused(Refusal::DomainInvalid));
        }
        let Some(mut row) = self.row(&command.name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        row.placement = Some(command.policy.clone());
        self.store(&row)?;
        Ok(Reply::Noted)
    }

    pub(super) fn set_replication(&mut self, command: &SetReplication) -> Loaded<Reply> {
        let SetReplication { survive, target, min, .. } = *command;
        if !are_valid_requirements(survive, target, min) {
            return Ok(Reply::Refused(Refusal::PlacementInvalid));
        }
        let Some(mut row) = self.row(&command.name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if command.version.is_some_and(|version| version != self.cluster_settings().version) {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        (row.survive, row.replicas_target, row.replicas_min) = (survive, target, min);
        self.store(&row)?;
        Ok(Reply::Noted)
    }

    pub(super) fn set_node_capacity(&mut self, command: SetNodeCapacity) -> Loaded<Reply> {
        let mut row = match self.known(command.node)? {
            Ok(row) => row,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        row.capacity = command.capacity;
        row.reserve = command.reserve;
        self.tx.put(node_key(row.id), &row)?;
        Ok(Reply::Node(row.view()))
    }

    /// Whether a policy forbids replicas on this node. An unregistered node is in no domain.
    pub(super) fn is_barred(&self, policy: Option<&PlacementPolicy>, node: u64) -> Loaded<bool> {
        let Some(policy) = policy else { return Ok(false) };
        let domain = self.known(node)?.map(|row| row.fault_domain).unwrap_or_default();
        Ok(policy.bars(&domain).is_some() && !mutants::active(mutants::PLACED_WHERE_IT_IS_BARRED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_domain_is_eligible_only_if_no_domain_is_forbidden() {
        let policy = PlacementPolicy { invalid: vec!["/us".to_owned()], ..PlacementPolicy::default() };
        assert_eq!(
            ["", "/eu", "/us/a"].map(|domain| policy.keeps_off(domain).is_some()),
            [true, false, true]
        );
        assert_eq!((PlacementPolicy::ANYWHERE.keeps_off(""), policy.bars("")), (None, None));
    }
}
