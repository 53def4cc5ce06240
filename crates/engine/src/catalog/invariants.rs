//! Catalog invariants that span rows, one function each, as listed in
//! `docs/internals/invariants.md`.
//!
//! [`check`] needs every row in memory. [`check_between`] compares an earlier and a later state,
//! any number of entries apart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::catalog::AuditEventRecord;
use crate::catalog::replicas::partition_of;
use crate::catalog::rows::{
    self, CatalogRow, CredentialRow, HubRow, NodeRow, NumberRow, PlacedRow, PlacementRow, ReplicaPart,
    meta_key, placed_key,
};
use crate::catalog::{LEASE_CHANGES_MAX, Lease, LeaseChange, Link, REPLICAS_MAX};
use crate::id::{HubId, PartitionId};
use crate::rows::{Key, KeyBuilder, Row, WorkingSet, decode, row_digest};

/// An invariant of the catalog that does not hold, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// The stored state digest is not the sum over the rows.
    DigestMatchesRows(String),
    /// The name index or the node count does not match the node rows.
    NodesAreNamed(String),
    /// A group has two replicas on a node, none, or too many.
    OneReplicaPerNode(String),
    /// The index of replicas by node has a missing or extra entry.
    ReplicasAreFound(String),
    /// A placement belongs to no partition, or its hub counts it wrongly.
    PlacementsHaveTheirHub(String),
    /// A replica is placed on a node that was removed or never existed.
    ReplicasHaveTheirNode(String),
    /// A replica id is in two groups, or was never allocated.
    ReplicaNumbersAreUnique(String),
    /// A lease or receipt belongs to no hub, or its epoch is out of order.
    LeasesHaveTheirHub(String),
    /// A group's initial voters have changed.
    FirstVotersStay(String),
    /// A replica id was reused, or moved to another node.
    ReplicaNumbersAreFresh(String),
    /// A lease epoch was issued to two sites, or decreased.
    LeaseEpochsRise(String),
    /// The credential count does not match the rows.
    CredentialsAreCounted(String),
    /// An audit event does not chain to its predecessor, or the last one differs from the stored
    /// head.
    AuditEventsAreChained(String),
    /// An audit event was changed or deleted.
    AuditEventsStay(String),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Violation {}

/// The first invariant that does not hold. Every row must be in memory.
pub fn check(rows: &WorkingSet) -> Option<Violation> {
    let checks = [
        digest_matches_rows,
        nodes_are_named,
        one_replica_per_node,
        replicas_are_found,
        placements_have_their_hub,
        replicas_have_their_node,
        replica_numbers_are_unique,
        leases_have_their_hub,
        credentials_are_counted,
        audit_events_are_chained,
    ];
    checks.iter().find_map(|check| check(rows))
}

/// The first invariant between two states that does not hold. Every row must be in memory.
pub fn check_between(before: &WorkingSet, after: &WorkingSet) -> Option<Violation> {
    let checks = [first_voters_stay, replica_numbers_are_fresh, lease_epochs_rise, audit_events_stay];
    checks.iter().find_map(|check| check(before, after))
}

fn digest_matches_rows(rows: &WorkingSet) -> Option<Violation> {
    let others = rows.iter().filter(|(key, _)| key.table() != rows::META);
    let sum = others.fold(0_u64, |sum, (key, value)| sum.wrapping_add(row_digest(key, value)));
    let kept = meta(rows).digest;
    (sum != kept).then(|| Violation::DigestMatchesRows(format!("kept {kept}, rows {sum}")))
}

fn nodes_are_named(rows: &WorkingSet) -> Option<Violation> {
    let meta = meta(rows);
    let nodes: BTreeMap<String, u64> =
        table_rows::<NodeRow>(rows, rows::NODE).map(|(_, row)| (row.name, row.id)).collect();
    let named: BTreeMap<String, u64> = table_rows::<NumberRow>(rows, rows::NODE_NAME)
        .map(|(key, row)| (String::from_utf8_lossy(key.as_bytes().split_at(1).1).into_owned(), row.id))
        .collect();
    let is_counted = u32::try_from(nodes.len()) == Ok(meta.nodes_now)
        && nodes.values().all(|id| (1..=meta.nodes).contains(id));
    (nodes != named || !is_counted)
        .then(|| Violation::NodesAreNamed(format!("{nodes:?} are found as {named:?}, meta {meta:?}")))
}

fn one_replica_per_node(rows: &WorkingSet) -> Option<Violation> {
    placements(rows).into_iter().find_map(|((hub, partition), row)| {
        let nodes: BTreeSet<u64> = row.replicas.iter().map(|part| part.node).collect();
        let holds = nodes.len() == row.replicas.len() && (1..=REPLICAS_MAX).contains(&nodes.len());
        (!holds).then(|| Violation::OneReplicaPerNode(format!("{hub}/{partition}: {row:?}")))
    })
}

fn replicas_are_found(rows: &WorkingSet) -> Option<Violation> {
    let mut expected: BTreeMap<Key, u64> = BTreeMap::new();
    for ((hub, partition), row) in placements(rows) {
        expected
            .extend(row.replicas.iter().map(|part| (placed_key(part.node, hub, partition), part.replica)));
    }
    let found: BTreeMap<Key, u64> =
        table_rows::<PlacedRow>(rows, rows::PLACED).map(|(key, row)| (key.clone(), row.replica)).collect();
    (found != expected).then(|| Violation::ReplicasAreFound(format!("{expected:?} found as {found:?}")))
}

fn placements_have_their_hub(rows: &WorkingSet) -> Option<Violation> {
    let mut counted: BTreeMap<HubId, (u32, u32)> =
        hubs(rows).map(|row| (HubId(row.number), (row.placed, row.partitions))).collect();
    for (hub, partition) in placements(rows).into_keys().filter(|(hub, _)| hub.0 != 0) {
        match counted.get_mut(&hub) {
            Some((left, partitions)) if *left > 0 && partition.0 < *partitions => *left -= 1,
            Some(_) | None => {
                return Some(Violation::PlacementsHaveTheirHub(format!("{hub}/{partition}")));
            }
        }
    }
    let missing = counted.into_iter().find(|(_, (left, _))| *left > 0);
    missing.map(|(hub, (left, _))| Violation::PlacementsHaveTheirHub(format!("{hub}: {left} are missing")))
}

fn replicas_have_their_node(rows: &WorkingSet) -> Option<Violation> {
    let meta = meta(rows);
    let nodes: BTreeSet<u64> = table_rows::<NodeRow>(rows, rows::NODE).map(|(_, row)| row.id).collect();
    // The first node need not register while it is the only one.
    let exists = |node: u64| nodes.contains(&node) || (node == 1 && meta.nodes == 0);
    let implied = hubs(rows).any(|row| row.placed < row.partitions) && !exists(1);
    if implied {
        return Some(Violation::ReplicasHaveTheirNode("partitions without a placement".to_owned()));
    }
    placements(rows).into_iter().find_map(|((hub, partition), row)| {
        let lost = row.replicas.iter().find(|part| !exists(part.node))?;
        Some(Violation::ReplicasHaveTheirNode(format!("{hub}/{partition}: {lost:?}")))
    })
}

fn replica_numbers_are_unique(rows: &WorkingSet) -> Option<Violation> {
    let last = meta(rows).replicas.max(1);
    let mut seen = BTreeSet::new();
    for ((hub, partition), row) in placements(rows) {
        for replica in row.replicas.iter().map(ReplicaPart::given) {
            // Every group created without a placement starts with replica 1.
            let is_first = replica == 1 && row.first == [1];
            if !(is_first || (replica > 1 && replica <= last && seen.insert(replica))) {
                return Some(Violation::ReplicaNumbersAreUnique(format!("{hub}/{partition}: {replica}")));
            }
        }
    }
    None
}

fn leases_have_their_hub(rows: &WorkingSet) -> Option<Violation> {
    let (hubs, leases): (BTreeSet<u32>, _) = (hubs(rows).map(|row| row.number).collect(), leases(rows));
    let wrong = leases.iter().find(|(hub, lease)| {
        let rises = lease.moving.as_ref().is_none_or(|moving| moving.epoch > lease.epoch);
        lease.hub != **hub || !hubs.contains(*hub) || !rises
    });
    if let Some((_, lease)) = wrong {
        return Some(Violation::LeasesHaveTheirHub(format!("{lease:?}")));
    }
    let mut kept: BTreeMap<u32, usize> = BTreeMap::new();
    for (key, receipt) in table_rows::<LeaseChange>(rows, rows::LEASE_CHANGE) {
        let (hub, count) = (hub_of(key).0, kept.entry(hub_of(key).0).or_default());
        *count += 1;
        let is_known = leases.get(&hub).is_some_and(|lease| receipt.epoch <= lease.epoch);
        if !is_known || receipt.epoch <= receipt.epoch_before || *count > LEASE_CHANGES_MAX {
            return Some(Violation::LeasesHaveTheirHub(format!("receipt {count} of {hub}: {receipt:?}")));
        }
    }
    None
}

fn lease_epochs_rise(before: &WorkingSet, after: &WorkingSet) -> Option<Violation> {
    let now = leases(after);
    leases(before).into_iter().find_map(|(hub, then)| {
        let (then, now) = (then.given(), now.get(&hub)?.given());
        let holds = now.0 > then.0 || now == then;
        (!holds).then(|| Violation::LeaseEpochsRise(format!("hub {hub}: {then:?}, then {now:?}")))
    })
}

fn first_voters_stay(before: &WorkingSet, after: &WorkingSet) -> Option<Violation> {
    let now = placements(after);
    placements(before).into_iter().find_map(|(group, row)| {
        let changed = now.get(&group).filter(|now| now.first != row.first && now.founded == row.founded)?;
        Some(Violation::FirstVotersStay(format!("{group:?}: {:?}, then {:?}", row.first, changed.first)))
    })
}

fn replica_numbers_are_fresh(before: &WorkingSet, after: &WorkingSet) -> Option<Violation> {
    let (then, last) = (placements(before), meta(before).replicas.max(1));
    placements(after).into_iter().find_map(|(group, row)| {
        let known = then.get(&group).cloned().unwrap_or_else(PlacementRow::implied).replicas;
        let wrong = row.replicas.iter().find(|part| part.given() <= last && !known.contains(part))?;
        Some(Violation::ReplicaNumbersAreFresh(format!("{group:?}: {wrong:?}, up to {last} were given")))
    })
}

fn credentials_are_counted(rows: &WorkingSet) -> Option<Violation> {
    let (found, kept) = (table_rows::<CredentialRow>(rows, rows::CREDENTIAL).count(), meta(rows).credentials);
    (u32::try_from(found) != Ok(kept))
        .then(|| Violation::CredentialsAreCounted(format!("{found}, and {kept} are counted")))
}

fn audit_events_are_chained(rows: &WorkingSet) -> Option<Violation> {
    let meta = meta(rows);
    let mut audit_events = table_rows::<AuditEventRecord>(rows, rows::AUDIT_EVENT).map(|(_, row)| row.view());
    let end = audit_events.try_fold(Link::default(), |link, audit_event| link.follow(&audit_event));
    match end {
        Ok(Link { number, hash }) if number == meta.audit_events && hash == meta.audit_hash => None,
        Ok(end) => {
            Some(Violation::AuditEventsAreChained(format!("they end with {end:?}, and {meta:?} is kept")))
        }
        Err(broken) => Some(Violation::AuditEventsAreChained(broken.to_string())),
    }
}

fn audit_events_stay(before: &WorkingSet, after: &WorkingSet) -> Option<Violation> {
    let changed = table_rows::<AuditEventRecord>(before, rows::AUDIT_EVENT)
        .find(|(key, row)| after.cell(key).flatten().map(decode::<AuditEventRecord>).as_ref() != Some(row))?;
    Some(Violation::AuditEventsStay(format!("{:?}", changed.1)))
}

fn meta(rows: &WorkingSet) -> CatalogRow {
    rows.cell(&meta_key()).flatten().map_or_else(CatalogRow::default, decode)
}

fn hubs(rows: &WorkingSet) -> impl Iterator<Item = HubRow> {
    table_rows(rows, rows::HUB).map(|(_, row)| row)
}

fn placements(rows: &WorkingSet) -> BTreeMap<(HubId, PartitionId), PlacementRow> {
    table_rows(rows, rows::PLACEMENT).map(|(key, row)| ((hub_of(key), partition_of(key)), row)).collect()
}

fn leases(rows: &WorkingSet) -> BTreeMap<u32, Lease> {
    table_rows(rows, rows::LEASE).map(|(key, lease)| (hub_of(key).0, lease)).collect()
}

/// The hub id at the start of a key.
fn hub_of(key: &Key) -> HubId {
    let number = key.as_bytes().get(1..).and_then(<[u8]>::first_chunk);
    HubId(number.copied().map_or(0, u32::from_be_bytes))
}

fn table_rows<R: Row>(rows: &WorkingSet, tag: u8) -> impl Iterator<Item = (&Key, R)> {
    let builder = KeyBuilder::table(tag);
    let all = rows.between(&builder.clone().key(), &builder.end());
    all.map(|(key, bytes): (&Key, &Bytes)| (key, decode(bytes)))
}
