//! The catalog's row format (version 1). Tags and field numbers are never reused.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::backup::{Origin, SetBackup};
use super::recovery::LineageStart;
use crate::catalog::encoding::WireReply;
use crate::catalog::{
    ClusterSettings, CredentialView, HubView, Mode, NodeState, NodeView, PlacementPolicy, PlacementView,
    REPLICAS_MIN, REPLICAS_TARGET, ReplicaView, Role, Survive,
};
use crate::id::{HubId, NodeId, PartitionId, WITNESSES_FROM};
use crate::partition::command::RequestId;
use crate::partition::maintenance::BackupConfig;
use crate::rows::{Key, KeyBuilder, Row};
use crate::serving::fencing::Fencing;
use crate::time::{StoredTimestamp, Timestamp};

pub(crate) const META: u8 = 0xc1;
pub(crate) const HUB: u8 = 0xc2;
pub(crate) const NODE: u8 = 0xc3;
pub(crate) const NODE_NAME: u8 = 0xc4;
pub(crate) const NODE_JOIN: u8 = 0xc5;
pub(crate) const PLACEMENT: u8 = 0xc6;
pub(crate) const PLACED: u8 = 0xc7;
pub(crate) const LEASE: u8 = 0xc8;
pub(crate) const LEASE_CHANGE: u8 = 0xc9;
pub(crate) const REGISTER: u8 = 0xcd;
pub(crate) const PENDING_FENCE: u8 = 0xce;
pub(crate) const LINK: u8 = 0xcf;
pub(crate) const CREDENTIAL: u8 = 0xd0;
pub(crate) const AUDIT_EVENT: u8 = 0xd1;
pub(crate) const APPROVAL: u8 = 0xd2;
pub(crate) const REPORT: u8 = 0xd3;
pub(crate) const REQUEST: u8 = 0xd4;
pub(crate) const REQUEST_AGE: u8 = 0xd5;
pub(crate) const RESTORE: u8 = 0xd6;
pub(crate) const RECOVERY: u8 = 0xd7;
pub(crate) const SERVICE: u8 = 0xd8;
pub(crate) const TRANSFER: u8 = 0xd9;
pub(crate) const ERASURE: u8 = 0xda;
pub(crate) const DRILLS: u8 = 0xf0;
pub(crate) const DRILL_REPORT: u8 = 0xf1;
pub(crate) const UPGRADE: u8 = 0xe8;

/// The catalog's metadata row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CatalogRow {
    /// The last allocated hub id. Invariant: never decreases, so ids are never reused.
    #[prost(uint32, tag = "1")]
    pub(crate) hubs: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) at: Option<StoredTimestamp>,
    /// Invariant: the wrapping sum of `row_digest` over all other rows.
    #[prost(uint64, tag = "5")]
    pub(crate) digest: u64,
    /// The last allocated node id. Invariant: never decreases; an allocated id without a row is a removed node.
    #[prost(uint64, tag = "6")]
    pub(crate) nodes: u64,
    /// How many nodes there are.
    #[prost(uint32, tag = "7")]
    pub(crate) nodes_now: u32,
    /// The last allocated replica id across all groups; 0 if only the implied id 1 of groups without a row is in use.
    /// Invariant: never decreases.
    #[prost(uint64, tag = "8")]
    pub(crate) replicas: u64,
    /// How many credentials there are.
    #[prost(uint32, tag = "30")]
    pub(crate) credentials: u32,
    /// The last audit event's number. Invariant: never falls, and there is a row for each number up
    /// to it.
    #[prost(uint64, tag = "31")]
    pub(crate) audit_events: u64,
    /// The last audit event's hash.
    #[prost(bytes = "bytes", tag = "32")]
    pub(crate) audit_hash: Bytes,
    /// The cluster settings.
    #[prost(message, optional, tag = "40")]
    pub(crate) cluster_settings: Option<ClusterSettings>,
    /// The token of the last plan that was applied.
    #[prost(bytes = "bytes", tag = "41")]
    pub(crate) plan: Bytes,
    /// The last approval request number. Invariant: never decreases.
    #[prost(uint64, tag = "42")]
    pub(crate) approvals: u64,
    /// The id under which catalog snapshots are stored. It never changes once set.
    #[prost(string, tag = "50")]
    pub(crate) backup_cluster: String,
    #[prost(string, repeated, tag = "52")]
    pub(crate) backup_branches: Vec<String>,
    #[prost(message, repeated, tag = "53")]
    pub(crate) superseded: Vec<super::backup::SupersededName>,
    #[prost(message, optional, tag = "51")]
    pub(crate) backup_default: Option<SetBackup>,
}

impl Row for CatalogRow {}

/// One hub; its key is the name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct HubRow {
    #[prost(uint32, tag = "1")]
    pub(crate) number: u32,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(uint32, tag = "3")]
    pub(crate) partitions: u32,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) key: Bytes,
    #[prost(message, required, tag = "5")]
    pub(crate) created: StoredTimestamp,
    #[prost(message, optional, tag = "6")]
    pub(crate) deleted: Option<StoredTimestamp>,
    #[prost(enumeration = "Mode", tag = "7")]
    pub(crate) mode: i32,
    #[prost(enumeration = "Survive", tag = "8")]
    pub(crate) survive: i32,
    /// 0 selects the default.
    #[prost(uint32, tag = "9")]
    pub(crate) replicas_target: u32,
    #[prost(uint32, tag = "10")]
    pub(crate) replicas_min: u32,
    /// How many of its partitions have a placement row; the others have replica 1 on node 1.
    #[prost(uint32, tag = "11")]
    pub(crate) placed: u32,
    #[prost(message, optional, tag = "12")]
    pub(crate) placement: Option<PlacementPolicy>,
    #[prost(message, optional, tag = "13")]
    pub(crate) backup: Option<BackupConfig>,
    #[prost(message, optional, tag = "14")]
    pub(crate) origin: Option<Origin>,
    #[prost(message, optional, tag = "130")]
    pub(crate) limits: Option<super::HubLimits>,
    #[prost(message, optional, boxed, tag = "120")]
    pub(crate) recovery: Option<Box<super::recovery::RecoveryPolicy>>,
    #[prost(bool, tag = "160")]
    pub(crate) volatile: bool,
    #[prost(uint64, tag = "190")]
    pub(crate) drill: u64,
    #[prost(string, repeated, tag = "191")]
    pub(crate) former_locations: Vec<String>,
    #[prost(uint32, tag = "15")]
    pub(crate) key_partitions: u32,
}

impl Row for HubRow {}

impl HubRow {
    pub(crate) fn view(&self) -> HubView {
        HubView {
            id: HubId(self.number),
            name: self.name.clone(),
            partitions: self.partitions,
            key: self.key.clone(),
            created: self.created.into(),
            deleted: self.deleted.map(Into::into),
            mode: self.mode(),
            survive: self.survive(),
            placement: self.placement.clone().unwrap_or_default(),
            limits: self.limits.clone().unwrap_or_default(),
            recovery: self.recovery.clone(),
            volatile: self.volatile,
            drill: self.drill,
            backup: self.backup.clone().unwrap_or_default(),
            former_locations: self.former_locations.clone(),
            origin: self.origin.clone(),
            key_partitions: self.key_partitions,
            replicas_target: self.target(),
            replicas_min: if self.replicas_min == 0 {
                REPLICAS_MIN.min(self.target())
            } else {
                self.replicas_min
            },
        }
    }

    fn target(&self) -> u32 {
        if self.replicas_target == 0 { REPLICAS_TARGET } else { self.replicas_target }
    }
}

/// A node, keyed by id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NodeRow {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) address: String,
    #[prost(uint64, tag = "4")]
    pub(crate) incarnation: u64,
    #[prost(string, tag = "5")]
    pub(crate) fault_domain: String,
    #[prost(string, tag = "6")]
    pub(crate) upgrade_domain: String,
    #[prost(string, tag = "7")]
    pub(crate) site: String,
    #[prost(btree_map = "string, string", tag = "8")]
    pub(crate) labels: BTreeMap<String, String>,
    #[prost(enumeration = "NodeState", tag = "9")]
    pub(crate) state: i32,
    #[prost(message, required, tag = "10")]
    pub(crate) joined: StoredTimestamp,
    /// The id of its last registration attempt.
    #[prost(bytes = "bytes", tag = "11")]
    pub(crate) join: Bytes,
    #[prost(bool, tag = "12")]
    pub(crate) witness: bool,
    #[prost(uint32, optional, tag = "13")]
    pub(crate) capacity: Option<u32>,
    #[prost(uint32, tag = "140")]
    pub(crate) reserve: u32,
}

impl Row for NodeRow {}

impl NodeRow {
    pub(crate) fn view(&self) -> NodeView {
        NodeView {
            id: NodeId(self.id),
            name: self.name.clone(),
            address: self.address.clone(),
            incarnation: self.incarnation,
            fault_domain: self.fault_domain.clone(),
            upgrade_domain: self.upgrade_domain.clone(),
            site: self.site.clone(),
            labels: self.labels.clone(),
            state: self.state(),
            joined: self.joined.into(),
            witness: self.witness,
            capacity: self.capacity,
            reserve: self.reserve,
        }
    }
}

/// A node id, keyed by name or by join attempt. The latter row outlives the node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct NumberRow {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
}

impl Row for NumberRow {}

/// A partition's desired placement, keyed by hub id and partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PlacementRow {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) first: Vec<u64>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) replicas: Vec<ReplicaPart>,
    #[prost(uint64, tag = "3")]
    pub(crate) version: u64,
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) left: Vec<u64>,
    #[prost(message, optional, tag = "100")]
    pub(crate) founded: Option<LineageStart>,
    #[prost(message, optional, boxed, tag = "115")]
    pub(crate) fencing: Option<Box<Fencing>>,
}

impl Row for PlacementRow {}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ReplicaPart {
    #[prost(uint64, tag = "1")]
    pub(crate) replica: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
}

impl ReplicaPart {
    /// The replica id without the witness offset.
    pub(crate) fn given(&self) -> u64 {
        self.replica % WITNESSES_FROM
    }
}

impl PlacementRow {
    /// The default placement of a partition without a row.
    pub(crate) fn implied() -> Self {
        let replicas = vec![ReplicaPart { replica: 1, node: 1 }];
        Self { first: vec![1], replicas, version: 0, fencing: None, left: Vec::new(), founded: None }
    }

    pub(crate) fn view(&self, hub: HubId, partition: PartitionId) -> PlacementView {
        let replica = |part: &ReplicaPart| ReplicaView { replica: part.replica, node: NodeId(part.node) };
        PlacementView {
            hub,
            partition,
            first: self.first.clone(),
            fencing: self.fencing.clone(),
            replicas: self.replicas.iter().map(replica).collect(),
            version: self.version,
            left: self.left.iter().copied().map(NodeId).collect(),
            founded: self.founded,
        }
    }
}

/// An index entry for a replica, keyed by node, hub and partition.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PlacedRow {
    #[prost(uint64, tag = "1")]
    pub(crate) replica: u64,
}

impl Row for PlacedRow {}

/// One credential; its key is the name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CredentialRow {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) secret_hash: Bytes,
    #[prost(enumeration = "Role", repeated, tag = "3")]
    pub(crate) roles: Vec<i32>,
    #[prost(string, repeated, tag = "4")]
    pub(crate) hubs: Vec<String>,
    #[prost(message, required, tag = "5")]
    pub(crate) created: StoredTimestamp,
    #[prost(message, optional, tag = "6")]
    pub(crate) expires: Option<StoredTimestamp>,
    #[prost(string, tag = "7")]
    pub(crate) app: String,
}

impl Row for CredentialRow {}

impl CredentialRow {
    pub(crate) fn view(self) -> CredentialView {
        CredentialView {
            roles: self.roles().collect(),
            app: if self.app.is_empty() { self.name.clone() } else { self.app },
            name: self.name,
            secret_hash: self.secret_hash,
            hubs: self.hubs,
            created: self.created.into(),
            expires: self.expires.map(Into::into),
            oidc_grants: Vec::new(),
        }
    }
}

/// A stored reply, keyed by request id.
impl Row for WireReply {}

/// Indexes a stored reply by time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RequestAgeRow {
    #[prost(message, required, tag = "1")]
    pub(crate) request: RequestId,
    #[prost(message, required, tag = "2")]
    pub(crate) at: StoredTimestamp,
}

impl Row for RequestAgeRow {}

pub(crate) fn request_key(request: &RequestId) -> Key {
    KeyBuilder::table(REQUEST).number(request.counter).text(&request.source).key()
}

pub(crate) fn request_age_key(at: Timestamp, request: &RequestId) -> Key {
    KeyBuilder::table(REQUEST_AGE).time(at).number(request.counter).text(&request.source).key()
}

pub(crate) fn credential_key(name: &str) -> Key {
    KeyBuilder::table(CREDENTIAL).text(name).key()
}

pub(crate) fn audit_event_key(number: u64) -> Key {
    KeyBuilder::table(AUDIT_EVENT).number(number).key()
}

pub(crate) fn approval_key(number: u64) -> Key {
    KeyBuilder::table(APPROVAL).number(number).key()
}

pub(crate) fn meta_key() -> Key {
    KeyBuilder::table(META).key()
}

pub(crate) fn hub_key(name: &str) -> Key {
    KeyBuilder::table(HUB).text(name).key()
}

pub(crate) fn node_key(id: u64) -> Key {
    KeyBuilder::table(NODE).number(id).key()
}

pub(crate) fn node_name_key(name: &str) -> Key {
    KeyBuilder::table(NODE_NAME).text(name).key()
}

pub(crate) fn node_join_key(join: &[u8]) -> Key {
    KeyBuilder::table(NODE_JOIN).bytes(join).key()
}

/// All placements of a hub.
pub(crate) fn placements(hub: HubId) -> KeyBuilder {
    KeyBuilder::table(PLACEMENT).small(hub.0)
}

pub(crate) fn placement_key(hub: HubId, partition: PartitionId) -> Key {
    placements(hub).small(partition.0).key()
}

/// The key prefix of all replicas on a node.
pub(crate) fn placed(node: u64) -> KeyBuilder {
    KeyBuilder::table(PLACED).number(node)
}

pub(crate) fn placed_key(node: u64, hub: HubId, partition: PartitionId) -> Key {
    placed(node).small(hub.0).small(partition.0).key()
}

pub(crate) fn lease_key(hub: HubId) -> Key {
    KeyBuilder::table(LEASE).small(hub.0).key()
}

/// The receipts of a hub's lease, by their epochs.
pub(crate) fn lease_changes(hub: HubId) -> KeyBuilder {
    KeyBuilder::table(LEASE_CHANGE).small(hub.0)
}

pub(crate) fn lease_change_key(hub: HubId, epoch: u64) -> Key {
    lease_changes(hub).number(epoch).key()
}
