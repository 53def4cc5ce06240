//! Detects a catalog that lacks changes which this node has already seen.
//!
//! Nodes restored from older copies can lead the catalog: a quorum of them, or one copied while it was the only voter.
//! They know no hub, replica or revocation added since, so following them would undo all of those. Their version
//! numbers catch up as they accept changes, but their audit log never contains the last event that this node saw.

use engine::catalog::{AuditCheckpoint, AuditPage, CATALOG, HubView, PlacementView};
use engine::id::PartitionId;

use crate::Layout;

/// Whether a layout descends from an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It does, and is safe to follow.
    Current,
    /// It lacks changes that the earlier one had.
    RolledBack,
    /// Read the audit event with this checkpoint's number, and call [`verify`].
    Unverified(AuditCheckpoint),
}

/// Compares two layouts. The node must have received `previous` before it requested `now`.
pub fn check(now: &Layout, previous: &Layout) -> Verdict {
    // Only `cluster recover apply` moves a node to another catalog lineage, after saving what that catalog lacks.
    if seeds(now).zip(seeds(previous)).is_some_and(|(now, previous)| now.founded != previous.founded) {
        return Verdict::RolledBack;
    }
    let seeds_version = |layout| seeds(layout).map(|seeds| seeds.version);
    if now.cluster_settings.version < previous.cluster_settings.version
        || seeds_version(now) < seeds_version(previous)
    {
        return Verdict::RolledBack;
    }
    match (previous.cluster_settings.audit_head, now.cluster_settings.audit_head) {
        (Some(previous), Some(now)) if previous != now && previous.number > 0 => {
            Verdict::Unverified(previous)
        }
        _ => Verdict::Current,
    }
}

/// Resolves [`Verdict::Unverified`].
pub fn verify(page: &AuditPage, checkpoint: AuditCheckpoint) -> Verdict {
    let is_found =
        page.audit_events.iter().any(|event| AuditCheckpoint::new(event.number, &event.hash) == checkpoint);
    if is_found { Verdict::Current } else { Verdict::RolledBack }
}

/// Hubs whose id a rolled-back quorum has given to another hub. Nodes address hubs by id, so clients would reach the
/// other hub, and its rows would replace these. A lone seed node is ignored: its changes vanish at the next election.
pub(crate) fn contested_hubs<'a>(now: &'a Layout, previous: &'a Layout) -> impl Iterator<Item = &'a HubView> {
    let is_replicated = seeds(now).is_some_and(|seeds| seeds.replicas.len() > 1);
    let is_reused = |hub: &HubView| now.hubs.iter().any(|other| other.id == hub.id && other.key != hub.key);
    previous.hubs.iter().filter(move |hub| is_replicated && is_reused(hub))
}

fn seeds(layout: &Layout) -> Option<&PlacementView> {
    layout.placement(CATALOG, PartitionId(0))
}
