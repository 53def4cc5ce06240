//! Copies the audit log to an encrypted location, and from there into a restored cluster's log.

use archive::Bucket;
use archive::identity::{AUDIT_PAGE_EVENTS, AuditLogPage};
use engine::catalog::{AuditEventRecord, Command, ImportAuditEvents, Link};
use node::Node;
use procedures::OperationError;

async fn own_page(node: &Node, number: u64) -> Result<AuditLogPage, OperationError> {
    let size = usize::try_from(AUDIT_PAGE_EVENTS).unwrap_or(usize::MAX);
    let page = node.catalog().audit_events(number * AUDIT_PAGE_EVENTS, size).await?;
    Ok(AuditLogPage { events: page.audit_events.iter().map(AuditEventRecord::from).collect() })
}

/// Uploads the log through at least event `last`.
///
/// Pages are written in order, and each event's hash covers all earlier ones, so nothing is missing before a page that
/// is equal in the store. This also replaces the events that a cluster recovery has discarded.
pub(super) async fn upload(
    node: &Node,
    bucket: &Bucket,
    cluster: &str,
    last: u64,
) -> Result<(), OperationError> {
    let pages = last.div_ceil(AUDIT_PAGE_EVENTS);
    let mut first = pages;
    while first > 0 && bucket.audit_page(cluster, first - 1).await? != Some(own_page(node, first - 1).await?)
    {
        first -= 1;
    }
    for number in first..pages {
        bucket.put_audit_page(cluster, number, &own_page(node, number).await?).await?;
    }
    Ok(())
}

/// Appends another cluster's log to this one's, as far as it is intact. Returns the number of its last event that is
/// here. A repeated call continues.
pub(super) async fn import(node: &Node, bucket: &Bucket, cluster: &str) -> Result<u64, OperationError> {
    let (mut link, imported) = (Link::default(), node.catalog().cluster_settings().await?.audit_imported);
    for number in 0.. {
        let Some(AuditLogPage { mut events }) = bucket.audit_page(cluster, number).await? else { break };
        let mut is_intact = true;
        events.retain(|event| {
            let next = link.follow(&event.clone().view()).ok().filter(|_| is_intact);
            is_intact = next.map(|next| link = next).is_some();
            is_intact
        });
        if link.number > imported && !events.is_empty() {
            node.catalog().change_hub("", Command::ImportAuditEvents(ImportAuditEvents { events })).await?;
        }
        if !is_intact {
            break;
        }
    }
    Ok(link.number)
}
