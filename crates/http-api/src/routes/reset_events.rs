//! Reads the external events of the sub-orchestrations that a reset discards, and lists them in its plan.

use std::time::Duration;

use api::{RewindPlan, RewindStep};
use engine::id::InstanceId;
use engine::partition::command::{Redelivery, ResetPoint};
use engine::partition::reset_descendants::{Collector, Received};
use engine::partition::rewind_preview::STEPS_MAX;
use engine::partition::view::Child;
use futures_util::future::try_join_all;
use node::Hub;
use partition::query;
use runtime::retry::RetryPolicy;

use crate::problem::Problem;

/// How long to wait, over the whole tree, for children whose start is in flight.
const START_WAIT: RetryPolicy = RetryPolicy::new(Duration::from_millis(20), Duration::from_millis(500));
const START_WAITS_MAX: u32 = 12;

/// Adds the events to `point`. Returns a description of those that cannot be read, if any.
pub(super) async fn collect(
    hub: &Hub,
    root: Received,
    point: &mut ResetPoint,
) -> Result<Option<String>, Problem> {
    let (mut collector, mut waits) = (Collector::new(root), 0);
    loop {
        let reads: Vec<_> = collector.unread().into_iter().map(|child| read(hub, child)).collect();
        if reads.is_empty() {
            break;
        }
        let results = try_join_all(reads).await?;
        if waits < START_WAITS_MAX && results.iter().any(|it| it.is_missing) {
            waits += 1;
            tokio::time::sleep(START_WAIT.delay(waits, None)).await;
        } else {
            collector.add(results);
        }
    }
    let mut gaps = collector.finish(point);
    let more = gaps.split_off(gaps.len().min(5)).len();
    gaps.extend((more > 0).then(|| format!("{more} more")));
    Ok((!gaps.is_empty()).then(|| gaps.join("; ")))
}

async fn read(hub: &Hub, child: Child) -> Result<Received, Problem> {
    let Ok(id) = InstanceId::parse(&child.instance) else { return Ok(Received::default()) };
    Ok(*hub.query(id.partition(hub.partitions()), query::ReceivedEvents(Box::new(child))).await?)
}

/// Lists each event under the step that started its branch. Returns whether one may overtake a timer.
pub(super) fn list(root: &Redelivery, plan: &mut RewindPlan) -> bool {
    let (mut count, mut follows_timer) = (0_usize, false);
    for child in &root.children {
        let step = plan.steps.iter().find(|it| it.target.as_ref() == Some(&child.instance));
        let (event, mut branch) = (step.map_or(0, |it| it.event), vec![child]);
        while let Some(record) = branch.pop() {
            branch.extend(record.children.iter().rev());
            count += record.events.len();
            follows_timer |= record.events.iter().any(|it| it.follows_timer);
            let listed = record.events.iter().take(STEPS_MAX.saturating_sub(plan.steps.len()));
            plan.steps.extend(listed.map(|it| RewindStep {
                event,
                kind: "event".to_owned(),
                name: it.name.clone(),
                target: Some(record.instance.clone()),
                effect: "delivered again".to_owned(),
            }));
        }
    }
    plan.steps.sort_by_key(|it| it.event);
    plan.warnings.extend((count > 0).then(|| {
        format!(
            "The events of sub-orchestrations ({count}) go to their successors, which need the same name and, if several share it, the same input or id. Events without a successor are not delivered."
        )
    }));
    follows_timer
}
