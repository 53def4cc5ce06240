//! Hands real hubs back to the sites that a drill's fault drove them from.
//!
//! The lease receipts show where each hub was, so a new catalog leader needs no other record.

use std::time::Duration;

use engine::catalog::drills::{Fault, is_scratch_name};
use engine::catalog::{Command, LeaseChange, LeaseOwner, MoveLease};
use engine::id::NodeId;
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use node::Node;
use node::catalog::access::audited;
use node::leases::steps;
use procedures::OperationError;

use crate::admin::handover;

/// How long after the fault a site has to become ready. Later, a handover would surprise the operator.
const READY_WAIT: Duration = Duration::from_secs(300);
const MOVE_SECONDS_MAX: u32 = 30;

/// Starts the handovers that are possible now. Returns whether nothing is left to wait for.
pub(super) async fn advance(node: &Node, fault: &Fault, by: &str) -> Result<bool, OperationError> {
    if fault.kind != api::FaultKind::RestartNode.as_str()
        || node.time().now().since(fault.ends()) > READY_WAIT
    {
        return Ok(true);
    }
    let layout = Box::pin(node.layouts().read()).await?;
    let targets = Vec::from_iter(fault.impaired.iter().filter_map(|it| layout.node(NodeId(*it))));
    // Until the targets are back, a hub may still fail over.
    let mut is_done = targets.iter().all(|it| !layout.absent.is_silent(it.id));
    for hub in &layout.hubs {
        if hub.deleted.is_some() || is_scratch_name(&hub.name) {
            continue;
        }
        let (lease, changes) = node.catalog().lease_and_changes(hub.id).await?;
        let home = home_site(&changes, fault.started.into())
            .filter(|home| *home != lease.owner && targets.iter().any(|it| it.site == *home));
        is_done &= home.is_none() && lease.moving.is_none();
        if let Some(home) = home {
            let command = MoveLease {
                by: by.to_owned(),
                operation: node.platform().fresh_id(),
                seconds_max: MOVE_SECONDS_MAX,
                ..steps::send(&lease, home.to_owned(), LeaseCause::HandOver, 0)
            };
            if Box::pin(is_ready(node, &hub.name, home)).await? {
                // The next round sees whether it was refused.
                node.catalog().change_lease(audited(by, Command::MoveLease(command))).await?;
            }
        }
    }
    Ok(is_done)
}

/// The site that a hub has failed over from since `start`, unless it was moved on purpose afterwards.
fn home_site(changes: &[LeaseChange], start: Timestamp) -> Option<&str> {
    let is_automatic = |it: &&LeaseChange| {
        matches!(it.cause(), LeaseCause::Failover | LeaseCause::Expired | LeaseCause::Renewed)
    };
    let recent = changes.iter().rev().take_while(|it| Timestamp::from(it.began) >= start);
    recent.take_while(is_automatic).last().map(|it| it.from.as_str())
}

/// Whether the hub would run at `site` at least as well as where it is.
async fn is_ready(node: &Node, name: &str, site: &str) -> Result<bool, OperationError> {
    let Some(status) = node.leases().status(name).await? else { return Ok(false) };
    let party = LeaseOwner { site, app: &status.lease.app };
    let mut found = handover::check_site_eligible(&status, party);
    if !found.blockers.is_empty() {
        return Ok(false);
    }
    let hub = node.hubs().get(name).await?;
    let (here, mut there) = tokio::join!(
        biased;
        node.leases().handover_preflight(&hub, &status.layout, status.lease.lease_owner()),
        node.leases().handover_preflight(&hub, &status.layout, party)
    );
    there.untaken.retain(|it| !here.untaken.contains(it));
    handover::check_partitions(&there, site, &mut found);
    Ok(found.blockers.is_empty() && here.silent.is_empty() && (there.has_workers || !here.has_workers))
}

#[cfg(test)]
mod tests {
    use engine::partition::feed::command::LeaseCause::{Expired, Failover, HandOver};

    use super::*;

    #[test]
    fn only_failovers_since_the_fault_are_undone() {
        for (moves, home) in [
            (&[(9, Failover, "a")][..], None),
            (&[(9, Failover, "a"), (11, Failover, "b"), (12, Failover, "c"), (13, Expired, "a")], Some("b")),
            (&[(11, Failover, "a"), (12, HandOver, "b")], None),
        ] {
            let changes = Vec::from_iter(moves.iter().map(|(at, cause, from)| LeaseChange {
                began: Timestamp::new(*at, 0).into(),
                cause: (*cause).into(),
                from: (*from).to_owned(),
                ..LeaseChange::default()
            }));
            assert_eq!(home_site(&changes, Timestamp::new(10, 0)), home);
        }
    }
}
