//! The desired replicas of each partition, chosen by `placement`.
//!
//! A partition without a row has replica 1 on node 1, as in a single-node deployment. Replica ids
//! are unique across groups and never reused, so a returning member cannot be mistaken for another.

use std::collections::BTreeSet;

use crate::catalog::recovery::LineageStart;
use crate::catalog::rows::{
    self, HubRow, PlacedRow, PlacementRow, ReplicaPart, hub_key, placed_key, placement_key,
};
use crate::catalog::{
    CATALOG, CreateHub, PlaceReplicas, Placed, PlacementPolicy, PlacementView, REPLICAS_MAX, REPLICAS_MIN,
    REPLICAS_TARGET, Refusal, Reply, State, Survive,
};
use crate::id::{HubId, PartitionId, WITNESSES_FROM};
use crate::mutants;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::serving::fencing::Fencing;

/// How many former nodes a placement remembers.
const LEFT_MAX: usize = 2;

/// Whether the replica counts and survival level are valid. 0 selects the default.
pub(super) fn are_valid_requirements(survive: i32, target: u32, min: u32) -> bool {
    let or = |value, default| if value == 0 { default } else { value };
    let target = or(target, REPLICAS_TARGET);
    let min = or(min, REPLICAS_MIN.min(target));
    let targets_max = u32::try_from(REPLICAS_MAX).unwrap_or(u32::MAX);
    Survive::try_from(survive).is_ok() && target <= targets_max && min <= target
}

impl State<'_> {
    /// Why a new hub's placements are invalid, if they are.
    pub(super) fn cannot_place(&self, command: &CreateHub) -> Loaded<Option<Refusal>> {
        let policy = command.placement.as_ref();
        if policy.is_some_and(|policy| policy.complaint().is_some()) {
            return Ok(Some(Refusal::DomainInvalid));
        }
        if command.placements.is_empty() {
            if self.is_barred(policy, 1)? {
                return Ok(Some(Refusal::PlacementInvalid));
            }
            // All partitions would be on node 1, which must still exist.
            return Ok(if self.meta.nodes > 0 { self.known(1)?.err() } else { None });
        }
        let partitions = usize::try_from(command.partitions).unwrap_or(usize::MAX);
        if command.placements.len() != partitions {
            return Ok(Some(Refusal::PlacementInvalid));
        }
        for placed in &command.placements {
            if let Some(refusal) = self.cannot_hold(&placed.nodes, &[], policy)? {
                return Ok(Some(refusal));
            }
            if self.has_too_many_witnesses(&placed.nodes)? {
                return Ok(Some(Refusal::PlacementInvalid));
            }
        }
        Ok(None)
    }

    /// Places the initial replicas of a new hub, and returns the number of partitions placed.
    pub(super) fn place_first(&mut self, hub: HubId, placements: &[Placed]) -> Loaded<u32> {
        // Request all rows at once, because each miss restarts the command.
        self.tx.want((0..).map(PartitionId).zip(placements).flat_map(|(partition, placed)| {
            let on = placed.nodes.iter().map(move |node| placed_key(*node, hub, partition));
            on.chain([placement_key(hub, partition)])
        }))?;
        for (partition, placed) in (0..).map(PartitionId).zip(placements) {
            let replicas = self.replicas_on(hub, &placed.nodes, &[])?;
            let first = replicas.iter().map(|part| part.replica).collect();
            self.store_placement(
                hub,
                partition,
                &[],
                &PlacementRow { first, replicas, version: 1, fencing: None, left: Vec::new(), founded: None },
            )?;
        }
        Ok(u32::try_from(placements.len()).unwrap_or(u32::MAX))
    }

    pub(super) fn place(&mut self, command: &PlaceReplicas) -> Loaded<Reply> {
        let (hub, partition) = (HubId(command.hub), PartitionId(command.partition));
        let row: Option<PlacementRow> = self.tx.get(&placement_key(hub, partition))?;
        let is_implied = row.is_none();
        let mut row = row.unwrap_or_else(PlacementRow::implied);
        let owner = find_hub(&self.tx, hub)?.filter(|owner| command.partition < owner.partitions);
        if is_implied && owner.is_none() && (hub, partition) != (CATALOG, PartitionId(0)) {
            return Ok(Reply::Refused(Refusal::NotFound));
        }
        if command.version != row.version || self.is_recovering(hub, partition)? {
            return Ok(Reply::Refused(Refusal::PlacementMoved));
        }
        let policy = owner.as_ref().and_then(|owner| owner.placement.as_ref());
        if let Some(refusal) = self.cannot_hold(&command.nodes, &row.replicas, policy)? {
            return Ok(Reply::Refused(refusal));
        }
        if hub != CATALOG && self.has_too_many_witnesses(&command.nodes)? {
            return Ok(Reply::Refused(Refusal::PlacementInvalid));
        }
        row.keep_seed_set();
        let before = std::mem::take(&mut row.replicas);
        row.replicas = self.replicas_on(hub, &command.nodes, &before)?;
        row.version += 1;
        if self.cluster_settings().cluster_version() > 1 {
            let gone = before.iter().map(|part| part.node).chain(std::mem::take(&mut row.left));
            row.left = gone.filter(|node| !command.nodes.contains(node)).take(LEFT_MAX).collect();
        }
        self.store_placement(hub, partition, if is_implied { &[] } else { &before }, &row)?;
        if let Some(mut owner) = owner.filter(|_| is_implied) {
            owner.placed += 1;
            self.tx.put(hub_key(&owner.name), &owner)?;
        }
        Ok(Reply::Placement(row.view(hub, partition)))
    }

    /// Starts a group's new lineage with one new replica on `node`. Two empty first voters could elect each other
    /// and erase the founder's table.
    pub(super) fn place_founder(
        &mut self,
        (hub, partition): (HubId, PartitionId),
        node: u64,
        founded: LineageStart,
    ) -> Loaded<()> {
        let before: Option<PlacementRow> = self.tx.get(&placement_key(hub, partition))?;
        if let Some(mut owner) = find_hub(&self.tx, hub)?.filter(|_| before.is_none()) {
            owner.placed += 1;
            self.tx.put(hub_key(&owner.name), &owner)?;
        }
        let (before, replicas) = (before.unwrap_or_default(), self.replicas_on(hub, &[node], &[])?);
        let first = replicas.iter().map(|part| part.replica).collect();
        let row = PlacementRow {
            first,
            replicas,
            version: before.version + 1,
            left: Vec::new(),
            founded: Some(founded),
            fencing: before.fencing.and_then(|it| Fencing::only(&it.fences())),
        };
        self.store_placement(hub, partition, &before.replicas, &row)
    }

    /// Removes a hub's placements.
    pub(super) fn forget_placements(&mut self, hub: HubId) -> Loaded<()> {
        let mut keys = Vec::new();
        for (key, bytes) in self.tx.range(&Range::all(rows::placements(hub), usize::MAX))? {
            let row: PlacementRow = decode(&bytes);
            keys.extend(row.replicas.iter().map(|part| placed_key(part.node, hub, partition_of(&key))));
            keys.push(key);
        }
        self.tx.want(keys.iter().cloned())?;
        keys.into_iter().try_for_each(|key| self.tx.remove(key))
    }

    /// Whether some partition has no placement of its own, and so is on node 1.
    pub(super) fn any_is_implied(&self) -> Loaded<bool> {
        let catalogs: Option<PlacementRow> = self.tx.get(&placement_key(CATALOG, PartitionId(0)))?;
        let hubs = self.tx.range(&Range::all(KeyBuilder::table(rows::HUB), usize::MAX))?;
        let is_whole = |row: HubRow| row.placed == row.partitions;
        Ok(catalogs.is_none() || !hubs.iter().all(|(_, bytes)| is_whole(decode(bytes))))
    }

    /// Why a partition with these current replicas cannot be placed on these nodes, if it cannot.
    fn cannot_hold(
        &self,
        nodes: &[u64],
        now: &[ReplicaPart],
        policy: Option<&PlacementPolicy>,
    ) -> Loaded<Option<Refusal>> {
        let different: BTreeSet<u64> = nodes.iter().copied().collect();
        if nodes.is_empty() || nodes.len() > REPLICAS_MAX || different.len() < nodes.len() {
            return Ok(Some(Refusal::PlacementInvalid));
        }
        for node in nodes.iter().filter(|node| now.iter().all(|part| part.node != **node)) {
            if let Err(refusal) = self.known(*node)? {
                return Ok(Some(refusal));
            }
            if self.is_barred(policy, *node)? {
                return Ok(Some(Refusal::PlacementInvalid));
            }
        }
        Ok(None)
    }

    /// Whether a hub's partition would have several witnesses, or only a witness.
    fn has_too_many_witnesses(&self, nodes: &[u64]) -> Loaded<bool> {
        let mut witnesses = 0;
        for node in nodes {
            witnesses += usize::from(self.known(*node)?.is_ok_and(|row| row.witness));
        }
        Ok(witnesses > 1 || witnesses == nodes.len())
    }

    /// One replica per node: the existing one, or one with a new id.
    fn replicas_on(&mut self, hub: HubId, nodes: &[u64], before: &[ReplicaPart]) -> Loaded<Vec<ReplicaPart>> {
        let mut replicas = Vec::with_capacity(nodes.len());
        for node in nodes {
            let there = before.iter().find(|part| part.node == *node);
            replicas.push(match there {
                Some(there) => *there,
                None => ReplicaPart { replica: self.next_replica(hub, nodes, before, *node)?, node: *node },
            });
        }
        Ok(replicas)
    }

    fn next_replica(&mut self, hub: HubId, nodes: &[u64], before: &[ReplicaPart], node: u64) -> Loaded<u64> {
        // Each group without a row has a replica 1.
        self.meta.replicas = self.meta.replicas.max(1) + 1;
        let left = before.iter().find(|part| !nodes.contains(&part.node));
        if let Some(left) = left.filter(|_| mutants::active(mutants::REPLICA_NUMBER_GIVEN_AGAIN)) {
            return Ok(left.replica);
        }
        // The catalog is small, so a witness node stores all of it.
        let is_witness = hub != CATALOG && self.known(node)?.is_ok_and(|row| row.witness);
        Ok(self.meta.replicas + if is_witness { WITNESSES_FROM } else { 0 })
    }

    pub(super) fn store_placement(
        &mut self,
        hub: HubId,
        partition: PartitionId,
        before: &[ReplicaPart],
        row: &PlacementRow,
    ) -> Loaded<()> {
        let on = |part: &ReplicaPart| placed_key(part.node, hub, partition);
        self.tx.want(before.iter().chain(&row.replicas).map(on))?;
        for part in before {
            self.tx.remove(on(part))?;
        }
        for part in &row.replicas {
            self.tx.put(on(part), &PlacedRow { replica: part.replica })?;
        }
        self.tx.put(placement_key(hub, partition), row)
    }
}

/// Finds a hub by id with a scan, since hubs are few and this lookup is rare.
pub(super) fn find_hub(tx: &Transaction<'_>, hub: HubId) -> Loaded<Option<HubRow>> {
    let hubs = tx.range(&Range::all(KeyBuilder::table(rows::HUB), usize::MAX))?;
    Ok(hubs.iter().map(|(_, bytes)| decode::<HubRow>(bytes)).find(|row| row.number == hub.0))
}

/// The partition that a placement's key ends with.
pub(super) fn partition_of(key: &Key) -> PartitionId {
    let number = key.as_bytes().last_chunk().copied().map_or(0, u32::from_be_bytes);
    PartitionId(number)
}

/// One partition's desired placement. Does not check that the partition exists.
pub fn placement(rows: &WorkingSet, hub: HubId, partition: PartitionId) -> Result<PlacementView, Needs> {
    let row = Transaction::new(rows).get::<PlacementRow>(&placement_key(hub, partition))?;
    Ok(row.unwrap_or_else(PlacementRow::implied).view(hub, partition))
}

/// The desired placement of each partition of a hub, in order; empty if the hub does not exist. Hub 0 has one
/// partition, the catalog itself.
pub fn placements(rows: &WorkingSet, hub: HubId) -> Result<Vec<PlacementView>, Needs> {
    let tx = Transaction::new(rows);
    let partitions = if hub == CATALOG { 1 } else { find_hub(&tx, hub)?.map_or(0, |row| row.partitions) };
    placements_of(&tx, hub, partitions)
}

/// Like [`placements`], but uses the hub's name to avoid scanning other hubs.
pub fn placements_by_name(rows: &WorkingSet, hub: HubId, name: &str) -> Result<Vec<PlacementView>, Needs> {
    let tx = Transaction::new(rows);
    // Another hub may have the name by now.
    let row = tx.get::<HubRow>(&hub_key(name))?.filter(|row| row.number == hub.0);
    placements_of(&tx, hub, row.map_or(0, |row| row.partitions))
}

pub(super) fn placements_of(tx: &Transaction<'_>, hub: HubId, partitions: u32) -> Loaded<Vec<PlacementView>> {
    let mut found: Vec<PlacementView> =
        (0..partitions).map(|partition| PlacementRow::implied().view(hub, PartitionId(partition))).collect();
    for (key, bytes) in tx.range(&Range::all(rows::placements(hub), usize::MAX))? {
        let partition = partition_of(&key);
        if let Some(place) = usize::try_from(partition.0).ok().and_then(|place| found.get_mut(place)) {
            *place = decode::<PlacementRow>(&bytes).view(hub, partition);
        }
    }
    Ok(found)
}
