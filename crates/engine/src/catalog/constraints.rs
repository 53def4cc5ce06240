//! Placement constraints: a hub's replica count and fault domains, and each node's capacity.
//!
//! `apply` itself refuses a new replica that violates the hub's policy, so a move planned before a
//! policy change cannot copy data to a forbidden node. `placement` chooses the nodes.

use std::fmt;

use crate::catalog::replicas::is_wish;
use crate::catalog::rows::node_key;
use crate::catalog::{HubView, NodeView, Refusal, Reply, State, Survive, is_domain_path};
use crate::mutants;
use crate::rows::Loaded;

/// Domains that a policy names in all.
const DOMAINS_MAX: usize = 64;

/// Where a hub's replicas may be, witnesses included. A domain is a path like `/region/zone` and holds all below it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlacementPolicy {
    /// Only in these; none: anywhere.
    #[prost(string, repeated, tag = "1")]
    pub required: Vec<String>,
    /// Never in these, also where they are within a required one.
    #[prost(string, repeated, tag = "2")]
    pub invalid: Vec<String>,
    /// Where its partitions are led while nothing else speaks against it.
    #[prost(string, optional, tag = "3")]
    pub preferred_leader: Option<String>,
}

impl PlacementPolicy {
    /// Nothing is wanted.
    pub const ANYWHERE: &Self = &Self { required: Vec::new(), invalid: Vec::new(), preferred_leader: None };

    /// Why no replica may be in this fault domain, as what a node there is; `None`: one may.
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

    /// Whether leaders are wanted on this node.
    pub fn prefers(&self, node: &NodeView) -> bool {
        !node.witness
            && self.preferred_leader.as_ref().is_some_and(|domain| is_within(&node.fault_domain, domain))
    }

    /// What is wrong with it, for people.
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

    /// A domain that it names and in which none of these nodes is: it may be mistyped.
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

/// By whole names: `/eu-2` is not within `/eu`.
fn is_within(path: &str, domain: &str) -> bool {
    path.strip_prefix(domain).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Says where a hub's replicas may be from now on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetPlacementPolicy {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// All of it.
    #[prost(message, required, tag = "2")]
    pub policy: PlacementPolicy,
}

/// Says how many replicas a hub's partitions are to have from now on, and what they are to survive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetReplication {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Which loss it is to survive.
    #[prost(enumeration = "Survive", tag = "2")]
    pub survive: i32,
    /// How many replicas each partition should have.
    #[prost(uint32, tag = "3")]
    pub target: u32,
    /// With how few it can do.
    #[prost(uint32, tag = "4")]
    pub min: u32,
    /// The version of the cluster settings that it was worked out at, if it is to count only at
    /// that one.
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

/// Says how many replicas a node may hold.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SetNodeCapacity {
    /// The node's number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Replicas, the catalog's included; absent: any number.
    #[prost(uint32, optional, tag = "2")]
    pub capacity: Option<u32>,
    /// See [`NodeView::reserve`]. From edition 5 on.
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
        if !is_wish(survive, target, min) {
            return Ok(Reply::Refused(Refusal::PlacementInvalid));
        }
        let Some(mut row) = self.row(&command.name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if command.version.is_some_and(|version| version != self.charter().version) {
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

    /// Whether a policy keeps replicas off this node. One that has not said who it is, is in no domain.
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
    fn a_node_in_no_domain_is_chosen_only_where_none_is_invalid() {
        let policy = PlacementPolicy { invalid: vec!["/us".to_owned()], ..PlacementPolicy::default() };
        assert_eq!(
            ["", "/eu", "/us/a"].map(|domain| policy.keeps_off(domain).is_some()),
            [true, false, true]
        );
        assert_eq!((PlacementPolicy::ANYWHERE.keeps_off(""), policy.bars("")), (None, None));
    }
}
