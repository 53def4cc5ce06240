//! Lists, resends and drops the messages that a recovery has parked.

use api::{ParkedAction, ParkedMessage, ResolveParkedRequest};
use engine::catalog::AdminOp;
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{Operation, ParkedId, ResolveParked};
use futures_util::future::BoxFuture;
use node::catalog::access::audit_event;
use node::{Hub, Node};
use procedures::OperationError;
use runtime::observe::codes;

/// The parked messages of a hub, in the order in which they were sent. The size of an uncommitted tail bounds them.
pub fn parked_messages<'a>(
    node: &'a Node,
    name: &'a str,
) -> BoxFuture<'a, Result<Vec<ParkedMessage>, OperationError>> {
    Box::pin(async move { list(&node.hubs().current(name).await?.1).await })
}

async fn list(hub: &Hub) -> Result<Vec<ParkedMessage>, OperationError> {
    let mut found = Vec::new();
    for from in 0..hub.partitions() {
        let mut next = Some(ParkedId::default());
        while let Some(after) = next.take() {
            for message in hub.parked(PartitionId(from), after).await? {
                let ParkedId { to, sequence } = *next.insert(message.id);
                let id = format!("{from}-{to}-{sequence}");
                found.push(ParkedMessage {
                    id,
                    from,
                    to,
                    sequence,
                    kind: message.kind,
                    target: message.target,
                });
            }
        }
    }
    Ok(found)
}

/// Resends or drops messages, and returns those that this call removed. An unknown id fails it before any change.
pub fn resolve_parked<'a>(
    node: &'a Node,
    name: &'a str,
    request: &'a ResolveParkedRequest,
    by: &'a str,
) -> BoxFuture<'a, Result<Vec<ParkedMessage>, OperationError>> {
    Box::pin(async move {
        let (_, hub) = node.hubs().current(name).await?;
        let mut chosen = list(&hub).await?;
        chosen.retain(|message| request.ids.contains(&message.id));
        if let Some(id) = request.ids.iter().find(|id| chosen.iter().all(|message| message.id != **id)) {
            let why = format!("task hub {name:?} has no parked message {id:?}");
            return Err(OperationError::Coded(&codes::RECOVERY_NOT_FOUND, why));
        }
        if request.dry_run || chosen.is_empty() {
            return Ok(chosen);
        }
        let (resend, mut resolved) = (request.action == ParkedAction::Resend, Vec::new());
        node.catalog()
            .record_audit_event(
                by,
                audit_event(
                    if resend { AdminOp::ResendParked } else { AdminOp::DropParked },
                    name,
                    &request.ids.join(","),
                ),
            )
            .await?;
        for message in chosen {
            let id = ParkedId { to: message.to, sequence: message.sequence };
            let operation = Operation::ResolveParked(ResolveParked { id, resend });
            let reply = hub.submit_to_partition(PartitionId(message.from), operation.into()).await.map_err(
                |why| {
                    if resolved.is_empty() {
                        return why.into();
                    }
                    let why = format!(
                        "stopped at message {}: {why}; list the parked messages to see which remain",
                        message.id
                    );
                    OperationError::Coded(&codes::OUTCOME_UNKNOWN, why)
                },
            )?;
            resolved.extend(matches!(reply, Reply::Done).then_some(message));
        }
        Ok(resolved)
    })
}
