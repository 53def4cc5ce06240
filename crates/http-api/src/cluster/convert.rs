//! Converts nodes and placements to API types.

use std::time::Duration;

use api::{ClusterNode, ClusterNodeState, Partition, Replica};
use engine::catalog::placement::Loads;
use engine::catalog::{NodeState, NodeView, PlacementView, Refusal, Reply};
use engine::id::NodeId;
use node::catalog::access::barred;
use node::catalog::layout::Layout;
use operations::admin::convert::time;
use runtime::observe::{codes, rfc3339};

use crate::problem::Problem;

pub(super) fn node(view: &NodeView, layout: &Layout, loads: &Loads) -> ClusterNode {
    let Layout { absent, heard_at, .. } = layout;
    let absence = absent.nodes.get(&view.id);
    let wall = |at: Duration| rfc3339::since_1970((*heard_at + at).saturating_sub(absent.at));
    let non_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
    ClusterNode {
        cached_at: None,
        id: view.id.0,
        name: view.name.clone(),
        state: match view.state {
            NodeState::Active => ClusterNodeState::Active,
            NodeState::Draining => ClusterNodeState::Draining,
            NodeState::Removed => ClusterNodeState::Removed,
        },
        witness: view.witness,
        address: view.address.clone(),
        fault_domain: non_empty(&view.fault_domain),
        upgrade_domain: non_empty(&view.upgrade_domain),
        site: non_empty(&view.site),
        labels: view.labels.clone(),
        replicas: loads.get(&view.id).copied().unwrap_or(0),
        capacity: view.capacity,
        reserve: (view.reserve > 0).then_some(view.reserve),
        queued: layout.queued.get(&view.id).copied().filter(|queued| *queued > 0),
        incarnation: view.incarnation,
        joined_at: time(view.joined),
        unresponsive_since: absence.map(|absence| wall(absence.since)),
        replaced_at: absence.and_then(|absence| absence.replaced_at).map(wall),
    }
}

pub(super) fn partition(view: &PlacementView, layout: &Layout) -> Partition {
    let name = |id: NodeId| layout.nodes.iter().find(|node| node.id == id).map(|node| node.name.clone());
    let replicas = view.replicas.iter().map(|replica| Replica {
        replica: replica.replica,
        node: replica.node.0,
        node_name: name(replica.node),
        witness: replica.is_witness(),
        lag: layout.lag((view.hub, view.partition), replica.replica),
    });
    Partition {
        cached_at: None,
        partition: view.partition.0,
        version: view.version,
        first: view.first.clone(),
        replicas: replicas.collect(),
        voters: layout.voters.get(&(view.hub, view.partition)).cloned(),
        leader: layout.leaders.get(&(view.hub, view.partition)).map(|node| node.0),
    }
}

/// Interprets the catalog's reply to a node command.
pub(super) fn changed(reply: Reply) -> Result<NodeView, Problem> {
    let refusal = match reply {
        Reply::Node(node) => return Ok(node),
        Reply::Refused(refusal) => refusal,
        Reply::Done(_)
        | Reply::Unchanged(_)
        | Reply::Removed(_)
        | Reply::Placement(_)
        | Reply::Lease(_)
        | Reply::Noted => {
            return Err(Problem::new(&codes::OUTCOME_UNKNOWN, "the catalog returned an unexpected reply"));
        }
    };
    let code = match refusal {
        Refusal::NodeNotFound | Refusal::NodeRemoved => &codes::NODE_NOT_FOUND,
        Refusal::NodeInUse => &codes::NODE_IN_USE,
        Refusal::NotFound
        | Refusal::Exists
        | Refusal::Deleted
        | Refusal::NotDeleted
        | Refusal::Invalid
        | Refusal::NodeExists
        | Refusal::NodesFull
        | Refusal::ReportInvalid
        | Refusal::ReportOutdated
        | Refusal::ReportsFull
        | Refusal::NodeInvalid
        | Refusal::WitnessInvalid
        | Refusal::DomainInvalid
        | Refusal::PlacementMoved
        | Refusal::PlacementInvalid
        | Refusal::LeaseChanged
        | Refusal::LeaseMoving
        | Refusal::LeaseThere
        | Refusal::LeaseInvalid
        | Refusal::SiteUnknown
        | Refusal::SiteDrained
        | Refusal::ReturnNotProposed => &codes::BODY_INVALID,
        Refusal::NodesOlder
        | Refusal::Locked
        | Refusal::PlanOutdated
        | Refusal::NeedsApproval
        | Refusal::Linked
        | Refusal::BackupMissing
        | Refusal::BackupRequired
        | Refusal::ApprovedBySelf => barred(refusal),
    };
    Err(Problem::new(code, refusal.to_string()))
}
