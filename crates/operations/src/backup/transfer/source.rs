//! Captures a hub's partitions on the nodes that lead them, and reads them from this one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use engine::id::{NodeId, PartitionId};
use engine::partition::transfer::{Scope, Selection, Summary};
use futures_util::future::{join_all, try_join_all};
use node::{Hub, Node};
use partition::query;
use procedures::OperationError;
use procedures::transfer::failed;
use prost::Message;

use super::captures::{CALL, Call, Partitions, Position, Reply, Step};

pub(super) const CALL_WAIT: Duration = Duration::from_secs(30);

/// A session with the nodes that hold the captures. They stay the same when a leader moves.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Session {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint32, tag = "2")]
    pub(super) hub: u32,
    /// By partition.
    #[prost(uint64, repeated, tag = "3")]
    pub(super) nodes: Vec<u64>,
}

/// Whether captures must show one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// They must, so commands wait until all are taken.
    Export,
    /// Only the last must, and the hub is frozen for that.
    Resize,
}

impl Session {
    /// Chooses the nodes. For an export, [`Self::capture`] must follow at once.
    pub(super) async fn open(node: &Node, hub: &Hub, purpose: Purpose) -> Result<Self, OperationError> {
        // An answer shows that the partition has a leader.
        indexes(hub).await?;
        let leader = |it| hub.route(it).and_then(|it| it.is_at()).unwrap_or(node.gateway().me()).0;
        let (id, nodes) = (node.platform().entropy.next_u64(), hub.partition_ids().map(leader).collect());
        let session = Self { id, hub: hub.id().0, nodes };
        let paused = |holder| {
            session.held_by(holder).filter(|_| purpose == Purpose::Export).map(|it| (it, 0)).collect()
        };
        let pause =
            |holder| Some(Step::Pause(Partitions { indexes: paused(holder), ..Partitions::default() }));
        let opened = session.call_all(node, pause).await;
        if opened.is_err() {
            session.release(node).await;
        }
        opened.map(|_| session)
    }

    fn held_by(&self, holder: u64) -> impl Iterator<Item = u32> {
        (0..).zip(&self.nodes).filter(move |(_, it)| **it == holder).map(|(partition, _)| partition)
    }

    /// Captures every partition with all that it has acknowledged, for a hub of this lineage.
    pub(super) async fn capture(
        &self,
        (node, hub): (&Node, &Hub),
        lineage: u64,
        purpose: Purpose,
    ) -> Result<Vec<Summary>, OperationError> {
        let indexes = indexes(hub).await?;
        let capture = |holder| {
            let indexes = self.held_by(holder).map(|it| (it, indexes[it as usize])).collect();
            Some(Step::Capture(Partitions { indexes, ..Partitions::default() }))
        };
        let by_partition =
            BTreeMap::from_iter(self.call_all(node, capture).await?.into_iter().flat_map(|it| it.summaries));
        let summaries = Vec::from_iter(by_partition.into_values());
        let selection = |it| Selection {
            hub: self.hub,
            is_resize: purpose == Purpose::Resize,
            ..Selection::of(Scope::Contents, lineage, (PartitionId(it), &summaries))
        };
        let select = |holder| {
            let selections = self.held_by(holder).map(|it| (it, selection(it))).collect();
            Some(Step::Select(Partitions { selections, ..Partitions::default() }))
        };
        self.call_all(node, select).await?;
        Ok(summaries)
    }

    /// Length-delimited records; `None` after the last page. The other nodes hear that the session is in use.
    pub(super) async fn read(
        &self,
        node: &Node,
        position: Position,
    ) -> Result<Option<Bytes>, OperationError> {
        let reader = self.nodes.get(position.partition as usize).copied();
        let replies =
            self.call_all(node, |holder| (Some(holder) == reader).then_some(Step::Read(position))).await?;
        Ok(replies.into_iter().find_map(|it| it.page))
    }

    /// A node that misses this lets the session expire.
    pub(super) async fn release(&self, node: &Node) {
        join_all(Vec::from_iter(self.holders().map(|it| self.call(node, it, Some(Step::Release(())))))).await;
    }

    fn holders(&self) -> impl Iterator<Item = u64> + use<> {
        BTreeSet::from_iter(self.nodes.iter().copied()).into_iter()
    }

    async fn call_all(
        &self,
        node: &Node,
        step: impl Fn(u64) -> Option<Step>,
    ) -> Result<Vec<Reply>, OperationError> {
        let calls = Vec::from_iter(self.holders().map(|it| self.call(node, it, step(it))));
        try_join_all(calls).await
    }

    async fn call(&self, node: &Node, holder: u64, step: Option<Step>) -> Result<Reply, OperationError> {
        let call = Call { session: self.id, hub: self.hub, step };
        match CALL.call(node.gateway(), NodeId(holder), &call, CALL_WAIT).await {
            Some(reply) if reply.error.is_empty() => Ok(reply),
            Some(reply) => Err(failed(format!("node {holder} cannot read the hub: {}", reply.error))),
            None => Err(failed(format!("node {holder}, which holds a copy of the hub, does not respond"))),
        }
    }
}

/// The last index of each partition, by a quorum read.
async fn indexes(hub: &Hub) -> Result<Vec<u64>, OperationError> {
    let metas =
        try_join_all(Vec::from_iter(hub.partition_ids().map(|it| hub.query(it, query::Meta)))).await?;
    Ok(metas.into_iter().map(|it| it.applied.index).collect())
}
