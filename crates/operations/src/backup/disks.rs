//! Asks a partition's replicas since when their disks have been in place, and records [restarts].

use std::time::Duration;

use archive::restarts::{self, DiskEvidence};
use archive::{Archive, Error};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use futures_util::future::join_all;
use node::Node;
use partition::maintenance::MaintenanceStatus;
use peers::node_calls::{NodeCall, Service};

const CALL: NodeCall<(), DiskEvidence> = NodeCall::protobuf(Service::DiskSince);
/// The cluster version from which every node answers it.
const CALL_SINCE: u32 = 6;
const NODE_WAIT: Duration = Duration::from_secs(1);
/// While no majority answers.
const RETRIES: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

fn own_evidence(node: &Node) -> DiskEvidence {
    let period = node.continuity();
    DiskEvidence { since: period.since, before_jump: period.before_jump }
}

/// Answers other nodes. Never returns.
pub(super) async fn serve(node: &Node) {
    CALL.serve(node.gateway(), |()| std::future::ready(Some(own_evidence(node)))).await;
}

async fn ask_replicas(node: &Node, partition: (HubId, PartitionId)) -> Vec<Option<DiskEvidence>> {
    let layout = node.catalog().last_accepted_layout();
    let placed =
        layout.placements.iter().filter(|it| (it.hub, it.partition) == partition).flat_map(|it| &it.replicas);
    let others: Vec<NodeId> = placed.map(|it| it.node).filter(|it| *it != node.gateway().me()).collect();
    let calls: Vec<_> = others.into_iter().map(|it| CALL.call(node.gateway(), it, &(), NODE_WAIT)).collect();
    let mut disks = join_all(calls).await;
    disks.push(Some(own_evidence(node)));
    disks
}

/// Replicas that may have elected this leader, and stay silent, count as restarted just now.
async fn ask_majority(node: &Node, partition: (HubId, PartitionId)) -> Vec<Option<DiskEvidence>> {
    for _ in 0..RETRIES {
        let disks = ask_replicas(node, partition).await;
        if disks.iter().flatten().count() > disks.len() / 2 {
            return disks;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let silent = DiskEvidence { since: node.time_of_day().into(), before_jump: None };
    ask_replicas(node, partition).await.into_iter().map(|it| it.or(Some(silent))).collect()
}

/// A leader's last check of the disks.
#[derive(Debug, Clone, Copy)]
pub(super) struct DiskCheck {
    own: DiskEvidence,
    at: Timestamp,
}

impl DiskCheck {
    /// It sends no request while `last` still holds.
    pub(super) async fn run(
        node: &Node,
        partition: (HubId, PartitionId),
        (archive, status): (&Archive, &MaintenanceStatus),
        last: Option<Self>,
    ) -> Result<Self, Error> {
        let check = Self { at: node.time_of_day(), own: own_evidence(node) };
        // A machine that is resumed from a snapshot keeps its leadership.
        if last.is_none_or(|it| it.own != check.own) {
            let checked = last.map(|it| it.at);
            let (disks, checked) = if status.is_ahead_of(check.at) {
                // The disks' times cannot be compared with the archive's, so they prove nothing.
                (vec![Some(DiskEvidence { since: status.now, before_jump: None })], Some(Timestamp::ZERO))
            } else if archive.bucket.cluster_version >= CALL_SINCE {
                (ask_majority(node, partition).await, checked)
            } else {
                (ask_replicas(node, partition).await, checked)
            };
            restarts::record((archive, partition.1.0), status.state.progress.at.into(), checked, &disks)
                .await?;
        }
        Ok(check)
    }
}
