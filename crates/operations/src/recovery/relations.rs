//! Scans a recovered hub for broken relations, and names a remedy for each.

use std::collections::BTreeSet;

use api::{BrokenRelation, BrokenRelations, SCHEMA, shell_word};
use engine::id::InstanceId;
use engine::partition::relations::{Broken, DanglingReference, broken};
use futures_util::future::{BoxFuture, try_join_all};
use node::{Hub, HubError, Node};
use partition::messages::Unavailable;

use super::effects::add_lost_effects;

pub(super) const LISTED_MAX: usize = 1_000;
/// A scan of a running hub can miss a message in transit. Only what every scan finds is reported.
const SCANS: usize = 3;

/// The relations that are broken now. A hub that was never recovered has none.
pub fn broken_relations<'a>(
    node: &'a Node,
    name: &'a str,
) -> BoxFuture<'a, Result<BrokenRelations, HubError>> {
    Box::pin(async move {
        let (view, hub) = node.hubs().current(name).await?;
        let placements = node.layouts().read().await?.placements;
        let recovered = placements.iter().filter(|it| it.hub == view.id && it.founded.is_some());
        let recovered: BTreeSet<_> = recovered.map(|it| it.partition).collect();
        let mut found = if recovered.is_empty() { BTreeSet::new() } else { scan(&hub).await? };
        // Elsewhere a child without a parent is the result of a purge or restart.
        let is_recovered = |id: &str| {
            InstanceId::parse(id).is_ok_and(|id| recovered.contains(&id.partition(view.partitions)))
        };
        found.retain(|it| it.kind != DanglingReference::LostParent || is_recovered(&it.fact.instance));
        for _ in 1..SCANS {
            if !found.is_empty() {
                found = &found & &scan(&hub).await?;
            }
        }
        let relations = found.iter().take(LISTED_MAX).map(|it| describe(it, name)).collect();
        let mut report =
            BrokenRelations { schema: SCHEMA, count: found.len(), relations, ..BrokenRelations::default() };
        if !recovered.is_empty() {
            let mut jobs = node.catalog().recoveries().await?;
            jobs.retain(|job| job.hub == view.id.0 && job.has_founded());
            Box::pin(add_lost_effects(&hub, &jobs, &mut report)).await?;
        }
        Ok(report)
    })
}

async fn scan(hub: &Hub) -> Result<BTreeSet<Broken>, Unavailable> {
    let reads: Vec<_> = hub.partition_ids().map(|partition| hub.relation_facts(partition)).collect();
    Ok(broken(try_join_all(reads).await?.into_iter().flatten().collect()))
}

/// A command on an instance or entity. Further flags can follow, unless the id looks like one.
pub(super) fn command(verb: &str, hub: &str, id: &str) -> String {
    format!("outlast {verb} --hub {hub} {}{}", if id.starts_with('-') { "-- " } else { "" }, shell_word(id))
}

fn describe(Broken { kind, fact }: &Broken, hub: &str) -> BrokenRelation {
    let (instance, other) = (&fact.instance, &fact.other);
    let command = |verb: &str, id: &str| command(verb, hub, id);
    let terminate = command("instance terminate", instance);
    let (kind, problem, remedy) = match kind {
        DanglingReference::LostChild => (
            "lost_child",
            format!("{instance:?} waits for its child {other:?}, whose start or result was lost"),
            terminate,
        ),
        DanglingReference::LostParent => (
            "lost_parent",
            format!("{other:?} runs, but its parent {instance:?} has no record of it and may start it again"),
            command("instance terminate", other),
        ),
        DanglingReference::LostLock => (
            "lost_lock",
            format!("{instance:?} is in a critical section, but {other:?} is not locked for it"),
            terminate,
        ),
        DanglingReference::LostLockRequest => (
            "lost_lock_request",
            format!("{instance:?} waits for locks, but the request or grant was lost"),
            terminate,
        ),
        DanglingReference::OrphanedLock => (
            "orphaned_lock",
            format!("{other:?} is locked for {instance:?}, which has no record of that lock"),
            command(&format!("entity unlock --holder={}", shell_word(instance)), other),
        ),
        DanglingReference::LostCall => (
            "lost_call",
            format!("{instance:?} waits for an entity, but the call or reply was lost"),
            terminate,
        ),
    };
    let other = Some(other.clone()).filter(|it| !it.is_empty());
    BrokenRelation { kind: kind.to_owned(), instance: instance.clone(), other, problem, remedy }
}
