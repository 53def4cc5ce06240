//! Builds audited commands and audit events, and maps the catalog's refusals to error codes.

use std::cell::Cell;

use engine::catalog::{self, AdminOp, Audited, RecordAuditEvent, Refusal};
use runtime::observe::codes::{self, Code};

/// The actor recorded for automatic changes.
pub const BY: &str = "outlast";
/// Character limit of an audit event field, at up to four bytes each.
pub const TEXT_CHARS_MAX: usize = 1_000;

tokio::task_local! {
    pub(super) static REFUSAL_AUDITED: Cell<bool>;
}

/// Runs a request, and also returns whether the catalog refused and audited one of its commands.
pub async fn track_refusals<T>(request: impl Future<Output = T>) -> (T, bool) {
    REFUSAL_AUDITED.scope(Cell::new(false), async { (request.await, REFUSAL_AUDITED.with(Cell::get)) }).await
}

/// Attaches the caller's name to a command, so that it is audited.
pub fn audited(by: &str, command: catalog::Command) -> catalog::Command {
    catalog::Command::Audited(Box::new(Audited { by: by.to_owned(), command: Some(command), request: None }))
}

/// Builds the audit event of an operation outside the catalog. Overlong fields are truncated and
/// identified by their hash, so that a long request cannot evade the audit log.
pub fn audit_event(operation: AdminOp, on: &str, detail: &str) -> RecordAuditEvent {
    let cut = |text: &str| {
        if text.chars().nth(TEXT_CHARS_MAX).is_none() {
            return text.to_owned();
        }
        let hash = blake3::hash(text.as_bytes()).to_hex();
        let kept = text.chars().take(TEXT_CHARS_MAX - hash.len() - 2);
        kept.chain("… ".chars()).chain(hash.chars()).collect()
    };
    RecordAuditEvent {
        verb: operation.rules().verb.to_owned(),
        on: cut(on),
        detail: cut(detail),
        refused: false,
    }
}

/// The error code of a refusal that can apply to any catalog change.
pub fn barred(refusal: Refusal) -> &'static Code {
    match refusal {
        Refusal::NodesOlder => &codes::NODES_OLDER,
        Refusal::Linked => &codes::LINK_REFUSED,
        Refusal::BackupMissing => &codes::BACKUP_MISSING,
        Refusal::BackupRequired => &codes::BACKUP_REQUIRED,
        Refusal::Locked => &codes::CLUSTER_LOCKED,
        Refusal::NeedsApproval => &codes::APPROVAL_MISSING,
        Refusal::ApprovedBySelf => &codes::APPROVAL_IMPOSSIBLE,
        // The command was based on outdated state.
        _ => &codes::PLAN_OUTDATED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_fields_can_still_be_audited() {
        let RecordAuditEvent { verb, on, detail, .. } =
            audit_event(AdminOp::Purge, &"𝄞".repeat(5_000), &"x".repeat(5_000));
        assert_eq!((verb.as_str(), on.chars().count(), detail.len()), ("purge", 1_000, 1_002));
        assert!(on.len() <= 4_000);
        let other = audit_event(AdminOp::Purge, "", &"x".repeat(5_001));
        assert_ne!(other.detail, detail, "approving one does not approve the other");
    }
}
