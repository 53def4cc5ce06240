//! Derives the next steps in a cluster that has its quorums: after a restore, a purge, or the loss of a link's owner.

use std::sync::Arc;
use std::time::Duration;

use api::NextStep;
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{AdminOp, AuditEventView, HubView, Outcome};
use engine::id::PartitionId;
use engine::time::Timestamp;
use futures_util::future::{OptionFuture, join_all};
use node::Node;
use node::catalog::layout::Layout;

use super::advice::{node_flags, step};
use super::from_catalog;
use crate::admin::convert::time;

/// How long a purge is offered for undoing.
const RECENT: Duration = Duration::from_secs(24 * 3_600);
/// Purges that follow each other this closely count as one.
const BURST_GAP: Duration = Duration::from_secs(60);
/// The newest audit events, and the newest purges by id, that are searched.
const SEARCHED: u16 = 500;

/// What waits for an operator.
#[derive(Default)]
pub(super) struct Aftermath {
    pub(super) has_frozen_hub: bool,
    pub(super) steps: Vec<NextStep>,
}

/// Hubs under one of the `open` recoveries are left out.
pub(super) async fn assess(node: &Node, layout: &Layout, open: &[RecoveryJob]) -> Aftermath {
    let last = layout.cluster_settings.audit_head.map_or(0, |it| it.number);
    let is_asked =
        |it: &&HubView| it.deleted.is_none() && it.drill == 0 && open.iter().all(|job| job.hub != it.id.0);
    let hubs = Vec::from_iter(layout.hubs.iter().filter(is_asked));
    let states: Vec<_> = hubs.iter().map(|view| freezes_and_purges(node, view)).collect();
    let (states, audit, backups) = tokio::join!(
        join_all(states),
        from_catalog(node.catalog().audit_events(last.saturating_sub(SEARCHED.into()), SEARCHED.into())),
        from_catalog(node.catalog().backups())
    );
    let (mut found, mut undo) = (Aftermath::default(), Vec::new());
    let audit = audit.map(|it| it.audit_events).unwrap_or_default();
    // Placement keeps a single replica in a cluster of two nodes.
    let lacks_nodes = (1..3).contains(&layout.nodes.len());
    for (hub, (freezes, mut purges)) in hubs.iter().zip(states) {
        found.has_frozen_hub |= !freezes.is_empty();
        found.steps.extend((!freezes.is_empty()).then(|| of_frozen(hub, &freezes, lacks_nodes)));
        purges.extend(audit.iter().filter(|it| is_purge_of(it, hub)).map(|it| (it.at, it.by.clone())));
        undo.extend(of_purges(hub, purges, node.time().now()));
    }
    let (restores, links) = backups.map(|it| (it.restores, it.links)).unwrap_or_default();
    for job in restores.iter().filter(|it| it.is_running()) {
        let advice = format!("Restore {} of hub {} is running.", job.id, job.hub.name);
        found.steps.push(step(&advice, format!("outlast backup restores {}", job.id)));
    }
    for link in links.iter().filter(|it| it.reserved != 0) {
        let advice = format!(
            "This cluster is the standby of hub {}. Only if its owner is lost: take it over.",
            link.hub
        );
        found.steps.push(step(&advice, format!("outlast link failover {}", link.hub)));
    }
    let was_recovered = layout.placements.iter().any(|it| it.founded.is_some())
        || hubs.iter().any(|it| it.origin.as_ref().is_some_and(|it| it.supersedes));
    if lacks_nodes && was_recovered && hubs.iter().any(|it| it.replicas_target > 1) {
        let advice = "The hubs have a single copy. Join nodes until there are three, each with a token from this command. With TLS, each first needs a certificate from `outlast cluster certificate`.";
        found.steps.push(step(advice, format!("outlast cluster token {}", node_flags(node.config()))));
    }
    found.steps.extend(undo);
    found
}

/// A hub's freeze reasons, and the time and caller of its latest purges by id.
async fn freezes_and_purges(node: &Node, view: &HubView) -> (Vec<String>, Vec<(Timestamp, String)>) {
    let Some(hub): Option<Arc<_>> = node.hub_registry().by_id(view.id) else { return Default::default() };
    let purges =
        OptionFuture::from(view.backup.is_enabled().then(|| from_catalog(hub.purges(None, SEARCHED))));
    let (status, purges) = tokio::join!(from_catalog(hub.maintenance(PartitionId(0))), purges);
    let purges = purges.flatten().into_iter().flatten().filter(|it| !it.instance.starts_with('@'));
    (
        status.into_iter().flat_map(|it| it.state.freezes).collect(),
        purges.map(|it| (it.at.into(), it.caller)).collect(),
    )
}

fn of_frozen(
    HubView { name, replicas_min, .. }: &HubView,
    freezes: &[String],
    lacks_nodes: bool,
) -> NextStep {
    let state = format!("Hub {name} is frozen ({})", freezes.join(", "));
    if freezes.iter().any(|it| it == "incoming" || it.starts_with("resize-")) {
        let cause = "An import or a resize uses it, and ends or is removed by itself.";
        return step(&format!("{state}. {cause}"), "outlast hub list".to_owned());
    }
    if freezes.iter().any(|it| !["manual", "restored", "imported"].contains(&it.as_str())) {
        return step(
            &format!("{state}. Its backup status gives the cause."),
            format!("outlast backup status {name}"),
        );
    }
    let flag = if lacks_nodes && *replicas_min > 1 { " --accept-single-copy" } else { "" };
    step(&format!("{state}. Inspect it, then resume it."), format!("outlast hub thaw {name}{flag}"))
}

fn is_purge_of(event: &AuditEventView, hub: &HubView) -> bool {
    event.verb == AdminOp::Purge.rules().verb && event.outcome == Outcome::Done && event.on == hub.name
}

/// Offers to undo the latest burst of purges.
fn of_purges(hub: &HubView, mut purges: Vec<(Timestamp, String)>, now: Timestamp) -> Option<NextStep> {
    purges.sort();
    let burst = purges.chunk_by(|earlier, later| later.0.since(earlier.0) <= BURST_GAP).next_back()?;
    let ((first, _), (last, by)) = (burst.first()?, burst.last()?);
    let (name, since) = (&hub.name, time(Timestamp::new(first.seconds() - 1, 0)));
    let advice = format!(
        "Instances of hub {name} were purged after {since}, last by {by}. Only if that was a mistake: restore them. This undoes all {} purges since then; count the instances first with --dry-run.",
        burst.len()
    );
    (hub.backup.is_enabled() && now.since(*last) < RECENT)
        .then(|| step(&advice, format!("outlast instance restore --hub {name} --purged-since {since}")))
}
