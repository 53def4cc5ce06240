//! Commands and queries for the [`Fencing`] record in the catalog's own placement.

use std::collections::BTreeSet;

use crate::catalog::rows::{PlacementRow, placement_key};
use crate::catalog::{CATALOG, Command, PlacementView, Refusal, Reply, State};
use crate::id::{NodeId, PartitionId};
use crate::rows::Loaded;
use crate::serving::Lineages;
use crate::serving::fencing::{Fence, Fencing, SeedSet};

/// First cluster version that stores fences and past seed sets.
pub const FENCES_SINCE: u32 = 5;

/// Ends lineages. The reply is the catalog's placement.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RaiseFences {
    /// One for each group.
    #[prost(message, repeated, tag = "1")]
    pub fences: Vec<Fence>,
}

/// Reports that a node has durably stored a seed set, and holds no lease from an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct NoteSeedSet {
    /// The reporting node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The version of the catalog's placement.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

impl From<&Lineages> for Command {
    fn from(lineages: &Lineages) -> Self {
        Self::RaiseFences(RaiseFences { fences: lineages.iter().map(Fence::from).collect() })
    }
}

impl State<'_> {
    pub(super) fn raise_fences(&mut self, command: &RaiseFences) -> Loaded<Reply> {
        let mut row = self.catalog_placement()?;
        row.fencing.get_or_insert_default().raise(&command.fences);
        self.store_placement(CATALOG, PartitionId(0), &[], &row)?;
        Ok(Reply::Placement(row.view(CATALOG, PartitionId(0))))
    }

    pub(super) fn note_seed_set(&mut self, command: NoteSeedSet) -> Loaded<Reply> {
        if let Err(refusal) = self.known(command.node)? {
            return Ok(Reply::Refused(refusal));
        }
        let mut row = self.catalog_placement()?;
        if command.version > row.version {
            return Ok(Reply::Refused(Refusal::PlacementMoved));
        }
        row.fencing.get_or_insert_default().note_stored(NodeId(command.node), command.version);
        self.store_placement(CATALOG, PartitionId(0), &[], &row)?;
        Ok(Reply::Noted)
    }

    fn catalog_placement(&self) -> Loaded<PlacementRow> {
        Ok(self.tx.get(&placement_key(CATALOG, PartitionId(0)))?.unwrap_or_else(PlacementRow::implied))
    }
}

impl PlacementRow {
    /// Call before the replicas and the version change. Affects only the catalog's placement.
    pub(crate) fn keep_seed_set(&mut self) {
        if let Some(fencing) = &mut self.fencing {
            let nodes = self.replicas.iter().map(|part| part.node).collect();
            fencing.retire(SeedSet { version: self.version, nodes });
        }
    }
}

/// These apply to the catalog's placement.
impl PlacementView {
    /// The first valid lineage of each fenced group.
    pub fn fences(&self) -> Lineages {
        self.fencing.as_deref().map(Fencing::fences).unwrap_or_default()
    }

    /// The report that `node` owes once it has stored this placement, if any.
    pub fn seed_set_report(&self, node: NodeId) -> Option<NoteSeedSet> {
        let stored = self.fencing.as_ref().map_or(0, |fencing| fencing.stored_by(node));
        (stored < self.version).then_some(NoteSeedSet { node: node.0, version: self.version })
    }

    /// The known nodes that `lost` nodes may ask for a lease.
    pub fn grantors(&self, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let (fencing, current) = (self.fencing.clone().unwrap_or_default(), self.seed_set());
        let sets = lost.iter().filter_map(|node| fencing.sets_of(*node, &current)).flatten();
        sets.flat_map(|set| set.nodes.iter().copied().map(NodeId)).collect()
    }

    /// The `lost` nodes that could get a lease although the `confirmed` nodes enforce a fence.
    pub fn unfenced(&self, lost: &BTreeSet<NodeId>, confirmed: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let (fencing, current) = (self.fencing.clone().unwrap_or_default(), self.seed_set());
        lost.iter().copied().filter(|node| !fencing.stops(*node, &current, confirmed)).collect()
    }

    fn seed_set(&self) -> SeedSet {
        SeedSet { version: self.version, nodes: self.replicas.iter().map(|it| it.node.0).collect() }
    }
}
