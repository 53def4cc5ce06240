//! Applies the change lock to a request before its command reaches the catalog.

use engine::catalog::{AdminOp, Guard, Lock, RecordAuditEvent, Refusal, Scratch};
use futures_util::future::BoxFuture;
use node::catalog::access::audit_event;
use node::{HubError, Node};

/// Fails if the lock forbids `operation` on the target `on`, and audits that under the name `by`.
///
/// Dry runs, for which `by` is `None`, need this, and so do requests that have effects before their command. It changes
/// no replicated behaviour, so it does not wait for the cluster version of a rule.
pub fn check_lock<'a>(
    node: &'a Node,
    operation: AdminOp,
    on: &'a str,
    by: Option<&'a str>,
) -> BoxFuture<'a, Result<(), HubError>> {
    Box::pin(async move {
        let (rules, settings) = (operation.rules(), node.catalog().cluster_settings().await?);
        if rules.lock == Guard::Never || settings.lock() != Lock::Locked {
            return Ok(());
        }
        if rules.scratch == Scratch::Exempt {
            let hubs = node.catalog().hubs().await?;
            // A lease names its hub by id.
            let by_id =
                hubs.iter().find(|it| operation == AdminOp::SetLeasePolicy && it.id.0.to_string() == on);
            if node.catalog().drills(None).await?.is_scratch(by_id.map_or(on, |it| &it.name), &hubs) {
                return Ok(());
            }
        }
        if let Some(by) = by {
            let event =
                RecordAuditEvent { refused: true, ..audit_event(operation, on, "the cluster is locked") };
            // The request is refused whether or not the catalog confirms the event.
            drop(node.catalog().record_audit_event(by, event).await);
        }
        Err(HubError::Barred(Refusal::Locked))
    })
}
