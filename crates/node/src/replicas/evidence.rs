//! Collects what each reachable replica holds. This needs neither a quorum nor a node lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use control::replicas::place_of;
use engine::catalog::PlacementView;
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::recovery::{Condition, Evidence, Survivors};
use engine::serving::Group;
use futures_util::future::join_all;
use partition::evidence;
use partition::panics::{self, Panic};
use peers::node_calls::{NodeCall, Service};
use prost::Message;
use storage::{Applied, GroupKey};
use tokio::time::timeout;

use crate::node_storage::volatile::LOST_REPLICA;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;
use crate::replicas::inspector::GroupInspector;

const CALL: NodeCall<Request, Report> = NodeCall::protobuf(Service::Evidence);

/// The `damage` of a paused replica.
pub const PAUSED: &str = "an injected fault keeps it closed; see `outlast fault list`";

/// The reports of all reachable nodes.
#[derive(Debug, Clone, Default)]
pub struct Collected {
    /// Every replica found, whether or not the catalog places it.
    pub replicas: BTreeMap<Group, Vec<Evidence>>,
    /// The nodes that reported all their replicas, including this one.
    pub reported: BTreeSet<NodeId>,
    /// Live nodes whose report is missing or partial: they are slow, stalled, older, or reachable only by others.
    pub unanswered: BTreeSet<NodeId>,
    /// The last index in the table file of each running replica.
    pub checkpoints: BTreeMap<(Group, NodeId), u64>,
    /// The last panics of all replicas, not only of the requested groups.
    pub panics: BTreeMap<(Group, NodeId), Panic>,
}

impl Collected {
    /// The replicas of one group.
    pub fn of(&self, group: Group) -> &[Evidence] {
        self.replicas.get(&group).map_or(&[], Vec::as_slice)
    }

    /// The replicas of a group's newest lineage, without its archive.
    pub fn survivors(&self, placement: &PlacementView) -> Survivors {
        let replicas = self.of((placement.hub, placement.partition));
        let lineages = replicas.iter().map(|it| it.lineage).chain(placement.founded.map(|it| it.lineage));
        Survivors::new(Lineage(lineages.max().unwrap_or(1)), replicas, None)
    }

    fn add(&mut self, node: NodeId, report: Report) {
        if !report.is_partial {
            self.unanswered.remove(&node);
            self.reported.insert(node);
        }
        for ReplicaReport { group, evidence, checkpoint } in report.replicas {
            self.checkpoints.extend(checkpoint.map(|index| ((group.key(), node), index)));
            self.replicas.entry(group.key()).or_default().push(Evidence { node: node.0, ..evidence });
        }
        self.panics.extend(report.panics.into_iter().map(|panic| ((panic.group(), node), panic)));
    }
}

/// A Raft group in a node call.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct GroupId {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
}

impl GroupId {
    pub(crate) fn of((hub, partition): Group) -> Self {
        Self { hub: hub.0, partition: partition.0 }
    }

    pub(crate) fn key(self) -> Group {
        (HubId(self.hub), PartitionId(self.partition))
    }
}

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<GroupId>,
    /// How long to wait for the runners.
    #[prost(uint32, tag = "2")]
    wait_ms: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Report {
    #[prost(message, repeated, tag = "1")]
    replicas: Vec<ReplicaReport>,
    #[prost(message, repeated, tag = "2")]
    panics: Vec<Panic>,
    #[prost(bool, tag = "3")]
    is_partial: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ReplicaReport {
    #[prost(message, required, tag = "1")]
    group: GroupId,
    #[prost(message, required, tag = "2")]
    evidence: Evidence,
    #[prost(uint64, optional, tag = "3")]
    checkpoint: Option<u64>,
}

impl Replicas {
    /// Answers [`GroupInspector::collect_evidence`] of other nodes. Never returns.
    pub(crate) async fn serve_evidence(&self) {
        CALL.serve(&self.gateway, |request| self.report_replicas(request)).await;
    }

    async fn report_replicas(&self, Request { groups, wait_ms }: Request) -> Report {
        let groups: BTreeSet<Group> = groups.into_iter().map(GroupId::key).collect();
        let (mut opening, me) = (self.opening.subscribe(), self.gateway.me());
        let (is_changing, mut closed, open) = {
            // No replica starts to open while this is held.
            let settled = opening.wait_for(|it| it.is_disjoint(&groups));
            let settled = timeout(Duration::from_millis((wait_ms / 3).into()), settled).await;
            let is_restarting = groups.iter().any(|group| self.closed.is_restarting(*group));
            let closed = self.closed_replicas(&groups);
            let open = groups.iter().filter_map(|(hub, partition)| self.registry.get(*hub, *partition));
            (is_restarting || settled.is_err(), closed, Vec::from_iter(open))
        };
        let mut inspections = Vec::new();
        for (replica, address) in open {
            closed.remove(&replica.key);
            inspections.push(async move {
                let inspected = address.inspect(move |it| (it.evidence(me), it.checkpoint_index()));
                let wait = Duration::from_millis(wait_ms.into());
                let (mut evidence, checkpoint) = timeout(wait, inspected).await.ok()?.ok()?;
                if replica.is_damaged() || replica.has_corruption() {
                    mark_rows_damaged(&mut evidence);
                }
                Some(ReplicaReport {
                    group: GroupId::of(place_of(replica.key)),
                    evidence,
                    checkpoint: Some(checkpoint),
                })
            });
        }
        let ended = timeout(Duration::from_millis(wait_ms.into()), self.ended_evidence(&groups));
        let (running, ended) = tokio::join!(biased; join_all(inspections), ended);
        let ended = ended.ok().and_then(Result::ok).map(|ended| closed.extend(ended));
        let is_partial = is_changing || ended.is_none() || running.iter().any(Option::is_none);
        let closed = closed.into_iter().map(|(key, evidence)| ReplicaReport {
            group: GroupId::of(place_of(key)),
            evidence,
            checkpoint: None,
        });
        Report {
            replicas: running.into_iter().flatten().chain(closed).collect(),
            panics: panics::last(),
            is_partial,
        }
    }

    /// Table files stay closed, since opening one after a crash is slow. The compaction point is a lower bound of their
    /// position.
    fn closed_replicas(&self, groups: &BTreeSet<Group>) -> BTreeMap<GroupKey, Evidence> {
        let unusable = |key: GroupKey, damage| Evidence {
            replica: key.replica,
            lineage: key.lineage,
            damage,
            ..Evidence::default()
        };
        let (unopened, mut found) = (self.closed.unopened(), BTreeMap::new());
        let recovered = self.storage.recovered.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, log) in recovered.iter().filter(|(key, _)| groups.contains(&place_of(**key))) {
            if self.closed.paused(place_of(*key)).is_some() {
                found.insert(*key, unusable(*key, PAUSED.to_owned()));
                continue;
            }
            let replication::LogId { term, index } = replication::Group::compacted(log);
            let read =
                evidence::of_log(self.gateway.me(), *key, log, &Applied { index, term, meta: Bytes::new() });
            found.insert(*key, read.unwrap_or_else(|why| unusable(*key, why.to_string())));
        }
        for (key, why) in unopened.into_iter().filter(|(key, _)| groups.contains(&place_of(*key))) {
            let evidence = found.entry(key).or_insert_with(|| unusable(key, String::new()));
            if self.storage.volatile.is_lost(key) {
                LOST_REPLICA.clone_into(&mut evidence.damage);
            } else if why != ClosedReason::Damaged(key) {
                "it failed to open; the node's log has the cause".clone_into(&mut evidence.damage);
            } else if evidence.condition() == Condition::Unusable {
                "its Raft log is corrupt".clone_into(&mut evidence.damage);
            } else {
                mark_rows_damaged(evidence);
            }
        }
        found
    }
}

fn mark_rows_damaged(evidence: &mut Evidence) {
    evidence.set_condition(Condition::RowsDamaged);
    if evidence.damage.is_empty() {
        "its table file is corrupt".clone_into(&mut evidence.damage);
    }
}

impl GroupInspector {
    /// Asks every reachable node for its replicas of `groups`, and returns after `within` at the latest.
    pub async fn collect_evidence(&self, groups: &[Group], within: Duration) -> Collected {
        // A node with one stalled runner must have time left to report its other replicas.
        let wait_ms = u32::try_from((within * 2 / 3).as_millis()).unwrap_or(u32::MAX);
        let request = Request { groups: groups.iter().copied().map(GroupId::of).collect(), wait_ms };
        let (request, me) = (&request, self.gateway.me());
        let (connected, nodes) = (self.detector.connected(), self.catalog.cached().nodes.clone());
        let absent = self.detector.absent(&nodes);
        let live = nodes.iter().map(|node| node.id).filter(|node| !absent.is_silent(*node));
        let unanswered = live.chain(connected.iter().copied()).chain([me]).collect();
        let calls = connected
            .into_iter()
            .map(|node| async move { Some((node, CALL.call(&self.gateway, node, request, within).await?)) });
        let (others, own) =
            tokio::join!(biased; join_all(calls), self.replicas.report_replicas(request.clone()));
        let mut collected = Collected { unanswered, ..Collected::default() };
        others
            .into_iter()
            .flatten()
            .chain([(me, own)])
            .for_each(|(node, report)| collected.add(node, report));
        collected
    }
}
