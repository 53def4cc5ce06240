//! Names the instances and entities whose messages a recovery has left half applied.
//!
//! Channel repair knows only sequence numbers. The senders' histories name each target, so a message counts as lost if
//! it used a channel with lost numbers while its receiver's writes were at risk. That errs on the side of naming it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use api::{BrokenRelation, BrokenRelations};
use engine::catalog::recovery::RecoveryJob;
use engine::event::{EventKind, HistoryEvent};
use engine::id::{InstanceId, PartitionId};
use engine::partition::maintenance::{ChannelRepair, Sequences};
use engine::partition::view::{EntitiesFilter, InstanceView, InstancesFilter};
use engine::time::Timestamp;
use node::Hub;
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;

use super::relations::{LISTED_MAX, command};
use crate::backup::instance_or_entity;

const PAGE_ROWS: usize = 500;
/// Allows for clock skew, and for a message's time in the outbox.
const MARGIN: Duration = Duration::from_secs(2);

/// Recovered partitions, each with the interval in which it lost writes.
type Windows = Vec<(u32, RangeInclusive<Timestamp>)>;

/// By peer: the recovered partitions whose channel with it has such messages. Also returns the number of messages.
fn windows(
    jobs: &[RecoveryJob],
    messages: fn(&ChannelRepair) -> Option<Sequences>,
) -> (BTreeMap<u32, Windows>, u64) {
    let (mut found, mut count) = (BTreeMap::<_, Windows>::new(), 0);
    for (job, part) in jobs.iter().flat_map(|job| std::iter::repeat(job).zip(&job.partitions)) {
        let from = part.complete_until.map_or(Timestamp::ZERO, Timestamp::from).minus(MARGIN);
        let until = Timestamp::from(job.fenced.unwrap_or(job.updated));
        for repair in &part.repairs {
            if let Some(Sequences { first, last }) = messages(repair) {
                found.entry(repair.peer).or_default().push((part.partition, from..=until));
                count += last + 1 - first;
            }
        }
    }
    (found, count)
}

/// Fills in the lost effects of the recoveries of `hub`.
pub(super) async fn add_lost_effects(
    hub: &Hub,
    jobs: &[RecoveryJob],
    report: &mut BrokenRelations,
) -> Result<(), Unavailable> {
    let ((senders, lost), (receivers, forgotten)) =
        (windows(jobs, |it| it.lost), windows(jobs, |it| it.repeatable));
    for (sender, windows) in senders {
        let mut next = Some(None);
        while let Some(after) = next {
            let query = query::Instances { filter: InstancesFilter::default(), after, limit: PAGE_ROWS };
            let mut page = hub.query(PartitionId(sender), query).await?;
            page.instances.retain(|it| {
                windows.iter().any(|(_, at)| it.updated >= *at.start() && it.created <= *at.end())
            });
            for view in &page.instances {
                add_instance(hub, view, &windows, report).await?;
            }
            next = page.next.map(Some);
        }
    }
    for (receiver, windows) in receivers {
        add_entities(hub, PartitionId(receiver), &windows, report).await?;
    }
    report.unknown.extend((lost > 0).then(|| {
        format!(
            "{lost} messages between partitions were lost. The list lacks those that entities, purged instances or \
             earlier executions sent, and signals and events that had waited over {MARGIN:?} for delivery."
        )
    }));
    report.unknown.extend((forgotten > 0).then(|| {
        format!(
            "{forgotten} messages arrived from work that was lost. The list lacks the instances that received them, \
             and entities that have changed since the recovery."
        )
    }));
    Ok(())
}

fn add(report: &mut BrokenRelations, effect: BrokenRelation) {
    report.lost_effect_count += 1;
    report.lost_effects.extend((report.lost_effect_count <= LISTED_MAX).then_some(effect));
}

/// The target of the message that an event records or answers. `calls` holds the targets of the open calls.
fn target(event: HistoryEvent, calls: &mut BTreeMap<String, String>) -> Option<String> {
    let (call, target) = match event.kind? {
        EventKind::EntityOperationCalled(it) => (it.request_id, it.target_instance_id?),
        EventKind::SubOrchestrationInstanceCreated(it) => (event.event_id.to_string(), it.instance_id),
        EventKind::EntityOperationCompleted(it) => return calls.remove(&it.request_id),
        EventKind::SubOrchestrationInstanceCompleted(it) => {
            return calls.remove(&it.task_scheduled_id.to_string());
        }
        EventKind::EntityOperationSignaled(it) => return it.target_instance_id,
        EventKind::EventSent(it) => return Some(it.instance_id),
        _ => return None,
    };
    calls.insert(call, target);
    // An unanswered call is still in flight, or a broken relation.
    None
}

async fn add_instance(
    hub: &Hub,
    view: &InstanceView,
    windows: &Windows,
    report: &mut BrokenRelations,
) -> Result<(), Unavailable> {
    let (mut calls, mut targets, mut next) = (BTreeMap::new(), BTreeSet::new(), Some(0));
    while let Some(after) = next {
        let Some(page) = hub.history(&view.instance, after, PAGE_ROWS).await? else { break };
        for event in page.events.into_iter().filter_map(|it| HistoryEvent::decode(it.event).ok()) {
            let at = event.timestamp.map_or(view.updated, Timestamp::from);
            let Some(text) = target(event, &mut calls) else { continue };
            targets.extend(instance_or_entity(&text).filter(|id| {
                windows
                    .iter()
                    .any(|(to, window)| *to == id.partition(hub.partitions()).0 && window.contains(&at))
            }));
        }
        next = page.next;
    }
    let (id, status) = (view.instance.as_str(), format!("{:?}", view.status).to_lowercase());
    for other in targets.iter().map(InstanceId::as_str) {
        let effect = BrokenRelation {
            kind: "lost_effect".to_owned(),
            instance: id.to_owned(),
            other: Some(other.to_owned()),
            problem: format!("{id:?} is {status}, but {other:?} may have lost what it sent there"),
            remedy: command("instance history", hub.name(), id),
        };
        add(report, effect);
    }
    Ok(())
}

async fn add_entities(
    hub: &Hub,
    partition: PartitionId,
    windows: &Windows,
    report: &mut BrokenRelations,
) -> Result<(), Unavailable> {
    let mut next = Some(None);
    while let Some(after) = next {
        let query = query::Entities { filter: EntitiesFilter::default(), after, limit: PAGE_ROWS };
        let page = hub.query(partition, query).await?;
        for view in page.entities.iter().filter(|it| windows.iter().any(|(_, at)| at.contains(&it.modified)))
        {
            let id = view.entity.as_str();
            let effect = BrokenRelation {
                kind: "lost_cause".to_owned(),
                instance: id.to_owned(),
                other: None,
                problem: format!(
                    "{id:?} may have run an operation whose sender was lost or will send it again"
                ),
                remedy: command("entity show", hub.name(), id),
            };
            add(report, effect);
        }
        next = page.next.map(Some);
    }
    Ok(())
}
