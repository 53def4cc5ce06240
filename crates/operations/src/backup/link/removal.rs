//! Ends links, and refuses to erase what may be the last copy of a hub.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::DeleteLinkQuery;
use archive::Timeline;
use archive::link::{Heartbeat, Record, State, frozen_by};
use engine::catalog::backup::LinkStep;
use engine::catalog::{AdminOp, NodeState};
use engine::id::NodeId;
use engine::partition::maintenance::Operation;
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::timeout;

use super::stager::{Task, best_copy, call_stagers};
use super::{Link, LinkRecords, refused, with_remedy};
use crate::backup::ObjectStores;
use crate::backup::history::{Registers, has_lost_fork};

/// How long a forced deletion tries to reach the store.
const FORCE_WAIT: Duration = Duration::from_secs(5);
/// How long the store has to show a restore point.
const BACKUP_WAIT: Duration = Duration::from_secs(15);

/// Whether `record` proves that the takeover behind this freeze can no longer complete.
///
/// Otherwise the standby may finish it once the store is back, without the writes that a thaw would admit.
fn is_released(reason: &str, record: &Record) -> bool {
    matches!(record.state(), State::Active | State::Ended)
        && frozen_by(reason).is_some_and(|request| request < record.number)
}

/// A removed node answers for a while, and the removal of a draining one may be in flight.
fn keeps_copy((id, state): (u64, NodeState), erased: Option<u64>) -> bool {
    state == NodeState::Active && erased.is_some_and(|erased| erased != id)
}

/// Deletes links and their pending fences.
#[derive(Debug, Clone)]
pub struct LinkRemover {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
    pub(super) registers: Registers,
}

impl LinkRemover {
    /// Ends a link for both clusters. That also cancels a switchover or failover that has not moved ownership yet.
    pub fn delete_link<'a>(
        &'a self,
        hub: &'a str,
        options: &'a DeleteLinkQuery,
        by: &'a str,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            if let Some(store) = &options.forget_store {
                return Box::pin(self.forget_store(hub, store, options.force, by)).await;
            }
            let known = self.links.link(hub).await?;
            if !options.discard_copy && Box::pin(self.may_be_last_copy(&known, None)).await {
                return Err(OperationError::Coded(
                    &codes::CONFIRMATION_MISSING,
                    format!(
                        "this standby may hold the last copy of task hub {hub:?}: its store is unreachable or damaged. \
                     Take over with `outlast link failover {hub} --without-store`, or follow the owner with \
                     `outlast link create {hub} --from URL`. To erase the copy, add --discard-copy"
                    ),
                ));
            }
            let operation = if options.force { AdminOp::ForceDeleteLink } else { AdminOp::DeleteLink };
            let discarded = if options.discard_copy { "; discard copy" } else { "" };
            let event = audit_event(operation, hub, &format!("{}{discarded}", known.row.url));
            // The link in the store belongs to the copy that has won.
            if let Some(view) = known.view.as_ref().filter(|_| known.row.offline.is_none())
                && has_lost_fork(&self.node, view).await
            {
                self.node.catalog().record_audit_event(by, event).await?;
                return self.links.step_link(&known.row, LinkStep::Leave(())).await;
            }
            if options.force {
                self.node.catalog().record_audit_event(by, event).await?;
                return Box::pin(self.force_delete(known)).await;
            }
            let remedy = "To leave the link without the store, add --force";
            let link = self.links.current_link(hub).await.map_err(|it| with_remedy(it, remedy))?;
            if link.row.offline.is_none() && link.record.state() == State::Ended {
                let moving =
                    link.record.moved.map(|it| format!("the link is moving to {}. {remedy}", it.url));
                return moving.map_or(Ok(()), |why| Err(refused(why)));
            }
            self.node.catalog().record_audit_event(by, event).await?;
            match link.row.offline {
                // The pending fence ends the link in the store.
                Some(_) => self.links.step_link(&link.row, LinkStep::Abandon(())).await,
                None => self.links.end_link(&link).await,
            }
        })
    }

    /// Leaves a link even without the store. A superseded owner is retired as it is. Any other serves again,
    /// unless an undecided takeover has frozen it.
    async fn force_delete(&self, known: Link) -> Result<(), OperationError> {
        let hub = known.row.hub.clone();
        let link = match timeout(FORCE_WAIT, Box::pin(self.links.current_link(&hub))).await {
            Ok(Ok(link))
                if link.row.offline.is_none()
                    && !link.is_superseded()
                    && link.record.state() != State::Ended =>
            {
                return self.links.end_link(&link).await;
            }
            Ok(Ok(link)) => link,
            Ok(Err(_)) | Err(_) => known,
        };
        match &link.view {
            Some(view) if link.is_superseded() => {
                self.links.step_link(&link.row, LinkStep::Retire(view.id.0)).await?
            }
            Some(_) => {
                let (_, open) = Box::pin(self.node.hubs().current(&hub)).await?;
                let freezes = open.maintenance_of_all().await?.into_iter().flat_map(|it| it.state.freezes);
                let reasons: BTreeSet<_> = freezes.filter(|it| is_released(it, &link.record)).collect();
                for reason in reasons {
                    open.maintain_all(&Operation::Thaw(reason)).await?;
                }
            }
            None => {}
        }
        self.links.step_link(&self.links.link(&hub).await?.row, LinkStep::Abandon(())).await?;
        // Opens this node's gate before the caller's next request.
        drop(Box::pin(self.node.hubs().current(&hub)).await);
        Ok(())
    }

    /// Fails if removing the node may erase the last copy of a hub whose standby this cluster is.
    pub fn check_standby_copies(&self, node: NodeId) -> BoxFuture<'_, Result<(), OperationError>> {
        Box::pin(async move {
            for row in self.node.catalog().backups().await?.links {
                let hub = &row.hub;
                if row.nodes.contains(&node.0)
                    && Box::pin(self.may_be_last_copy(&self.links.link(hub).await?, Some(node.0))).await
                {
                    return Err(refused(format!(
                        "the node may hold the last copy of task hub {hub:?}: its store is unreachable or damaged. \
                         First run `outlast link failover {hub} --without-store`, or add --force to erase the copy"
                    )));
                }
            }
            Ok(())
        })
    }

    /// Whether nothing is known to remain without the standby's tables on one node, or on all.
    async fn may_be_last_copy(&self, link: &Link, node: Option<u64>) -> bool {
        let Link { row, record, view, .. } = link;
        if view.is_some() || row.nodes.is_empty() {
            return false;
        }
        let restore_point = async {
            let (archive, _) = self.stores.bucket(&row.url).ok()?.open(&record.archive).await.ok()?;
            Timeline::load(&archive).await.ok()?.cut(None).await.ok()
        };
        if matches!(timeout(BACKUP_WAIT, Box::pin(restore_point)).await, Ok(Some(_))) {
            return false;
        }
        // Even a recent heartbeat may have been the owner's last.
        if let Some(before) = self.links.link_heartbeat(link, &record.owner.cluster).await {
            tokio::time::sleep(Heartbeat::EVERY * 3).await;
            if self
                .links
                .link_heartbeat(link, &record.owner.cluster)
                .await
                .is_some_and(|it| it.at != before.at)
            {
                return false;
            }
        }
        let mut reports = call_stagers(&self.node, row, record, Task::Status(())).await;
        let nodes = Box::pin(self.node.layouts().read()).await.map(|it| it.nodes).unwrap_or_default();
        reports.retain(|id, _| nodes.iter().any(|it| it.id.0 == *id && keeps_copy((*id, it.state), node)));
        best_copy(&reports).is_none()
    }
}

#[cfg(test)]
mod tests {
    use archive::link::freeze_reason;

    use super::*;

    #[test]
    fn only_a_node_that_stays_counts_as_another_copy() {
        let nodes = [
            (1, NodeState::Active),
            (2, NodeState::Active),
            (3, NodeState::Draining),
            (4, NodeState::Removed),
        ];
        assert_eq!(nodes.map(|it| keeps_copy(it, Some(1))), [false, true, false, false]);
    }

    #[test]
    fn a_forced_deletion_keeps_the_freeze_of_an_undecided_takeover() {
        for (number, state, expected) in [
            (4, State::Active, false),
            (5, State::Requested, false),
            (6, State::Frozen, false),
            (7, State::FailingOver, false),
            (7, State::Active, true),
            (7, State::Ended, true),
        ] {
            let record = Record { number, state: state.into(), ..Record::default() };
            assert_eq!(is_released(&freeze_reason(5), &record), expected, "{number} {state:?}");
        }
    }
}
