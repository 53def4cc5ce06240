//! Wire format of catalog replies (version 1). Field numbers are never reused.
//!
//! Decoding validates its input, which may come from another node. Commands use the log format.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::backup::Origin;
use super::recovery::LineageStart;
use crate::catalog::{
    HubView, Lease, Mode, NodeState, NodeView, PARTITIONS_MAX, PlacementPolicy, PlacementView, Refusal,
    ReplicaView, Reply, Survive,
};
use crate::id::{HubId, NodeId, PartitionId};
use crate::partition::maintenance::BackupConfig;
use crate::serving::fencing::Fencing;
use crate::time::StoredTimestamp;

/// The encoded reply to an entry's proposer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireReply {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 30")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Done(WireHub),
    #[prost(message, tag = "2")]
    Unchanged(WireHub),
    #[prost(uint32, tag = "3")]
    Removed(u32),
    #[prost(int32, tag = "4")]
    Refused(i32),
    #[prost(message, tag = "5")]
    Node(WireNode),
    #[prost(message, tag = "6")]
    Placement(WirePlacement),
    #[prost(message, tag = "7")]
    Lease(Lease),
    #[prost(message, tag = "30")]
    Noted(()),
}

/// The wire form of [`HubView`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireHub {
    #[prost(uint32, tag = "1")]
    id: u32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(uint32, tag = "3")]
    partitions: u32,
    #[prost(bytes = "bytes", tag = "4")]
    key: Bytes,
    #[prost(message, required, tag = "5")]
    created: StoredTimestamp,
    #[prost(message, optional, tag = "6")]
    deleted: Option<StoredTimestamp>,
    #[prost(enumeration = "Mode", tag = "7")]
    mode: i32,
    #[prost(enumeration = "Survive", tag = "8")]
    survive: i32,
    #[prost(uint32, tag = "9")]
    replicas_target: u32,
    #[prost(uint32, tag = "10")]
    replicas_min: u32,
    #[prost(message, required, tag = "11")]
    placement: PlacementPolicy,
    #[prost(message, optional, tag = "130")]
    limits: Option<super::HubLimits>,
    #[prost(message, optional, boxed, tag = "120")]
    recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    #[prost(bool, tag = "160")]
    volatile: bool,
    #[prost(uint64, tag = "190")]
    drill: u64,
    #[prost(message, optional, tag = "13")]
    backup: Option<BackupConfig>,
    #[prost(message, optional, tag = "14")]
    origin: Option<Origin>,
    #[prost(string, repeated, tag = "191")]
    former_locations: Vec<String>,
    #[prost(uint32, tag = "15")]
    key_partitions: u32,
}

/// The wire form of [`NodeView`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireNode {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    address: String,
    #[prost(uint64, tag = "4")]
    incarnation: u64,
    #[prost(string, tag = "5")]
    fault_domain: String,
    #[prost(string, tag = "6")]
    upgrade_domain: String,
    #[prost(string, tag = "7")]
    site: String,
    #[prost(btree_map = "string, string", tag = "8")]
    labels: BTreeMap<String, String>,
    #[prost(enumeration = "NodeState", tag = "9")]
    state: i32,
    #[prost(message, required, tag = "10")]
    joined: StoredTimestamp,
    #[prost(bool, tag = "11")]
    witness: bool,
    #[prost(uint32, optional, tag = "12")]
    capacity: Option<u32>,
    #[prost(uint32, tag = "140")]
    reserve: u32,
}

/// The wire form of [`PlacementView`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct WirePlacement {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(uint64, repeated, tag = "3")]
    first: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    replicas: Vec<WireReplica>,
    #[prost(uint64, tag = "5")]
    version: u64,
    #[prost(uint64, repeated, tag = "6")]
    left: Vec<u64>,
    #[prost(message, optional, tag = "100")]
    founded: Option<LineageStart>,
    #[prost(message, optional, boxed, tag = "115")]
    fencing: Option<Box<Fencing>>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct WireReplica {
    #[prost(uint64, tag = "1")]
    replica: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
}

impl From<&Reply> for WireReply {
    fn from(reply: &Reply) -> Self {
        let kind = match reply {
            Reply::Done(hub) => Kind::Done(hub.into()),
            Reply::Unchanged(hub) => Kind::Unchanged(hub.into()),
            Reply::Removed(hub) => Kind::Removed(hub.0),
            Reply::Node(node) => Kind::Node(node.into()),
            Reply::Placement(placement) => Kind::Placement(placement.into()),
            Reply::Lease(lease) => Kind::Lease(lease.clone()),
            Reply::Noted => Kind::Noted(()),
            Reply::Refused(refusal) => Kind::Refused((*refusal).into()),
        };
        Self { kind: Some(kind) }
    }
}

impl WireReply {
    /// Validates and converts the message.
    pub fn read(self) -> Result<Reply, &'static str> {
        match self.kind.ok_or("unknown catalog reply kind")? {
            Kind::Done(hub) => Ok(Reply::Done(hub.read()?)),
            Kind::Unchanged(hub) => Ok(Reply::Unchanged(hub.read()?)),
            Kind::Removed(hub) => Ok(Reply::Removed(HubId(hub))),
            Kind::Node(node) => Ok(Reply::Node(node.read()?)),
            Kind::Placement(placement) => Ok(Reply::Placement(placement.into())),
            Kind::Lease(lease) => Ok(Reply::Lease(lease)),
            Kind::Noted(()) => Ok(Reply::Noted),
            Kind::Refused(refusal) => {
                Refusal::try_from(refusal).map(Reply::Refused).map_err(|_| "unknown refusal kind")
            }
        }
    }
}

impl From<&HubView> for WireHub {
    fn from(hub: &HubView) -> Self {
        Self {
            id: hub.id.0,
            name: hub.name.clone(),
            partitions: hub.partitions,
            key: hub.key.clone(),
            created: hub.created.into(),
            deleted: hub.deleted.map(Into::into),
            mode: hub.mode.into(),
            survive: hub.survive.into(),
            replicas_target: hub.replicas_target,
            replicas_min: hub.replicas_min,
            placement: hub.placement.clone(),
            limits: hub.limits.if_set(),
            recovery: hub.recovery.clone(),
            volatile: hub.volatile,
            drill: hub.drill,
            // Replies are stored in rows, which must stay the same as in cluster version 4 for a hub without backup.
            backup: Some(hub.backup.clone()).filter(|config| config.generation > 0),
            former_locations: hub.former_locations.clone(),
            origin: hub.origin.clone(),
            key_partitions: hub.key_partitions,
        }
    }
}

impl WireHub {
    /// Validates and converts the message.
    pub fn read(self) -> Result<HubView, &'static str> {
        if !(1..=PARTITIONS_MAX).contains(&self.partitions) {
            return Err("invalid partition count");
        }
        Ok(HubView {
            id: HubId(self.id),
            name: self.name,
            partitions: self.partitions,
            key: self.key,
            created: self.created.into(),
            deleted: self.deleted.map(Into::into),
            mode: Mode::try_from(self.mode).map_err(|_| "unknown task hub mode")?,
            survive: Survive::try_from(self.survive).map_err(|_| "unknown survival goal")?,
            replicas_target: self.replicas_target,
            replicas_min: self.replicas_min,
            placement: self.placement,
            limits: self.limits.unwrap_or_default(),
            recovery: self.recovery,
            volatile: self.volatile,
            drill: self.drill,
            backup: self.backup.unwrap_or_default(),
            former_locations: self.former_locations,
            origin: self.origin,
            key_partitions: self.key_partitions,
        })
    }
}

impl From<&NodeView> for WireNode {
    fn from(node: &NodeView) -> Self {
        Self {
            id: node.id.0,
            name: node.name.clone(),
            address: node.address.clone(),
            incarnation: node.incarnation,
            fault_domain: node.fault_domain.clone(),
            upgrade_domain: node.upgrade_domain.clone(),
            site: node.site.clone(),
            labels: node.labels.clone(),
            state: node.state.into(),
            joined: node.joined.into(),
            witness: node.witness,
            capacity: node.capacity,
            reserve: node.reserve,
        }
    }
}

impl WireNode {
    /// Validates and converts the message.
    pub fn read(self) -> Result<NodeView, &'static str> {
        Ok(NodeView {
            id: NodeId(self.id),
            name: self.name,
            address: self.address,
            incarnation: self.incarnation,
            fault_domain: self.fault_domain,
            upgrade_domain: self.upgrade_domain,
            site: self.site,
            labels: self.labels,
            state: NodeState::try_from(self.state).map_err(|_| "unknown node state")?,
            joined: self.joined.into(),
            witness: self.witness,
            capacity: self.capacity,
            reserve: self.reserve,
        })
    }
}

impl From<&PlacementView> for WirePlacement {
    fn from(view: &PlacementView) -> Self {
        let replica = |of: &ReplicaView| WireReplica { replica: of.replica, node: of.node.0 };
        Self {
            hub: view.hub.0,
            partition: view.partition.0,
            first: view.first.clone(),
            fencing: view.fencing.clone(),
            replicas: view.replicas.iter().map(replica).collect(),
            version: view.version,
            left: view.left.iter().map(|node| node.0).collect(),
            founded: view.founded,
        }
    }
}

impl From<WirePlacement> for PlacementView {
    fn from(wire: WirePlacement) -> Self {
        let replica = |of: WireReplica| ReplicaView { replica: of.replica, node: NodeId(of.node) };
        Self {
            hub: HubId(wire.hub),
            partition: PartitionId(wire.partition),
            first: wire.first,
            fencing: wire.fencing,
            replicas: wire.replicas.into_iter().map(replica).collect(),
            version: wire.version,
            left: wire.left.into_iter().map(NodeId).collect(),
            founded: wire.founded,
        }
    }
}
