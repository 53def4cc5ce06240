//! Removes the nodes that a finished recovery has attested dead.

use std::time::Duration;

use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{Command, NodeState, RemoveNode};
use node::Node;
use node::catalog::access::audited;
use node::replicas::inspector::VotersOf;
use partition::messages::Unavailable;
use procedures::Progress;

use crate::admin::nodes::check_removal_safe;

/// How long a leader has to report its voters.
const VOTERS_WAIT: Duration = Duration::from_secs(3);

/// On the catalog leader, removes the attested nodes that placement has emptied. Ends when none is left.
pub(crate) async fn remove_dead_nodes(node: &Node, job: &RecoveryJob) -> Result<Progress, Unavailable> {
    let mut layout = node.layouts().cached();
    let mut dead = layout.nodes.clone();
    dead.retain(|it| job.dead.contains(&it.id.0) && it.state == NodeState::Draining);
    if dead.is_empty() || !node.catalog().is_leader() {
        return Ok(if dead.is_empty() { Progress::Ended } else { Progress::Waiting });
    }
    dead.retain(|view| layout.placements.iter().flat_map(|it| &it.replicas).all(|it| it.node != view.id));
    for view in dead {
        layout = node.inspector().layout_with_voters(&VotersOf::All, VOTERS_WAIT).await?;
        if layout.absent.is_silent(view.id) && check_removal_safe(&layout, &view, true).is_ok() {
            node.catalog()
                .propose(audited(&job.by, Command::RemoveNode(RemoveNode { node: view.id.0 })))
                .await?;
        }
    }
    Ok(Progress::Waiting)
}
