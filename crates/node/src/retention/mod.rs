//! Purges finished instances that are older than their hub's retention period.
//!
//! One task per locally led partition scans finished instances, oldest first, and reads only those that are
//! due. Trusted time only selects candidates. The partition rechecks their age by log time, so a clock
//! jump or a rerun instance cannot cause an early purge.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use engine::event::HistoryEvent;
use engine::id::{InstanceId, PartitionId};
use engine::partition::command::{Command, Purge, PurgeFilter};
use engine::partition::effect::Reply;
use engine::time::Timestamp;
use futures_util::future::join_all;
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::retry::RetryPolicy;
use runtime::tasks::Supervisor;

use crate::catalog::CatalogClient;
use crate::hub::registry::HubRegistry;
use crate::time::TrustedTime;
use crate::{Hub, for_each_led_partition, for_each_open_hub};

/// The batch size for purging instances and reading children.
const PAGE: usize = 64;
/// The batch size while smaller batches cannot keep up, as with long round trips.
const PAGE_MAX: usize = 256;
/// The longest time per page. Pacing keeps years of overdue instances from starving other work.
const PAUSE: Duration = Duration::from_millis(200);
/// The time between scans of a partition.
const REST: Duration = Duration::from_secs(10 * 60);
const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(5), Duration::from_secs(60));

/// The task that purges expired instances.
#[derive(Debug)]
pub(crate) struct Retention {
    pub(crate) config: Arc<Config>,
    pub(crate) tasks: Supervisor,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
}

/// Starts purging.
pub(crate) fn spawn(retention: &Arc<Retention>, tasks: &Supervisor) {
    let owner = Arc::clone(retention);
    for_each_open_hub(&retention.hub_registry, tasks, "retention", move |hub| {
        let owner = Arc::clone(&owner);
        async move { hub.follow_setting(Hub::own_retention, || purge_hub(&owner, &hub)).await }
    });
}

async fn purge_hub(retention: &Arc<Retention>, hub: &Arc<Hub>) {
    // Never return, or the task would be restarted.
    let Some(keep) = hub.retention(&retention.config) else {
        return std::future::pending().await;
    };
    let keep = retention.config.faults.retention_time(keep);
    for_each_led_partition(hub, |partition| {
        let purger = Purger { retention: Arc::clone(retention), hub: Arc::clone(hub), partition, keep };
        Some(move || purger.clone().go())
    })
    .await;
}

/// The pause and the next page size, after it `took` some time to purge `limit` instances that finished within `span`.
///
/// The aim is at least twice the rate at which they finished. A fixed rate would let a busier partition grow for ever.
fn pace(limit: usize, span: Duration, took: Duration) -> (Duration, usize) {
    let next = if took > span / 2 { limit * 2 } else { limit / 2 };
    (PAUSE.min(span / 2).saturating_sub(took), next.clamp(PAGE, PAGE_MAX))
}

#[derive(Debug, Clone)]
struct Purger {
    retention: Arc<Retention>,
    hub: Arc<Hub>,
    partition: PartitionId,
    keep: Duration,
}

impl Purger {
    async fn go(self) {
        let task =
            self.retention.tasks.reporter(&format!("retention of {}/{}", self.hub.name(), self.partition.0));
        self.retention.time.until_known().await;
        loop {
            let pause = if let Err(why) = self.purge_due().await {
                RETRY.delay(task.failed(&why), None)
            } else {
                task.succeeded();
                self.retention.config.faults.retention_time(REST)
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Whether the hub's own retention is outdated here, or the hub may fall under `*` only because of a misspelled
    /// rule. Fixing either would not undo a purge.
    async fn may_not_be_meant(&self) -> Result<bool, Unavailable> {
        if let Some(own) = self.hub.own_retention() {
            let hubs = self.retention.catalog.hubs().await?;
            return Ok(!hubs.iter().any(|it| it.id == self.hub.id() && it.limits.retention == Some(own)));
        }
        let (retention, hub) = (&self.retention.config.hubs.retention, self.hub.name());
        // Skip the catalog query if no rule would matter even as a misspelling.
        if retention.slip(hub, |_| false).is_none() {
            return Ok(false);
        }
        let hubs = self.retention.catalog.hubs().await?;
        let Some(named) = retention.slip(hub, |name| hubs.iter().any(|it| it.name == name)) else {
            return Ok(false);
        };
        let (code, partition) = (codes::SETTING_NAMES_NO_HUB.id, self.partition.0);
        tracing::warn!(
            code,
            hub,
            partition,
            named,
            "the `*` retention rule is suspended while `hubs.retention` names a task hub that does not exist"
        );
        Ok(true)
    }

    /// Purges the instances that are due.
    async fn purge_due(&self) -> Result<(), Unavailable> {
        let Some(now) = self.retention.time.trusted() else { return Ok(()) };
        if self.may_not_be_meant().await? {
            return Ok(());
        }
        let due = now.minus(self.keep);
        let (mut after, mut limit) = (None, PAGE);
        loop {
            let began = self.retention.time.clock().monotonic();
            let page = self
                .hub
                .query(self.partition, query::Finished { span: Timestamp::ZERO..due, after, limit })
                .await?;
            let continues = join_all(page.iter().map(|ended| self.purge(&ended.instance, due))).await;
            let continues: Vec<bool> = continues.into_iter().collect::<Result<_, _>>()?;
            if page.len() < limit || continues.contains(&false) {
                return Ok(());
            }
            after = page.last().map(|last| (last.at, last.instance.clone()));
            let span = page[page.len() - 1].at.since(page[0].at);
            let (pause, next) =
                pace(limit, span, self.retention.time.clock().monotonic().saturating_sub(began));
            limit = next;
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns `false` if the partition kept the instance, and so will probably keep newer ones too.
    async fn purge(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        // An unreachable parent blocks only its own children.
        if self.is_needed(instance, due).await.unwrap_or(true) {
            return Ok(true);
        }
        let only = PurgeFilter { ended_for_seconds: self.keep.as_secs(), ..PurgeFilter::default() };
        // Not recursive: a child may have ended later than its parent.
        let purge = Purge { instance: instance.as_str().to_owned(), only: Some(only), ..Purge::default() };
        let is_gone =
            self.hub.submit_now(instance, Command::Purge(purge)).await? == Reply::Purged { count: 1 };
        if is_gone {
            self.hub.metrics().expired.inc();
        }
        Ok(is_gone)
    }

    /// Whether a child is still needed by a rewind of its parent, which would rerun a purged child from the start, or
    /// by a recursive termination that must pass through it.
    ///
    /// A parent that continues as new never rewinds the children of earlier histories. A different execution id is no
    /// proof of that: a rewind also starts a new execution, and its message to the child may still be in flight.
    async fn is_needed(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        let Some(child) = self.hub.instance(instance, false).await? else { return Ok(false) };
        let Some(step) = child.parent else { return Ok(false) };
        let Some(ended) = child.completed else { return Ok(true) };
        let Ok(parent) = InstanceId::parse(&step.instance) else { return Ok(false) };
        let Some(history) = self.hub.history(&parent, 0, 1).await? else { return Ok(false) };
        // A rewind keeps the first event.
        let Some(first) = history.events.into_iter().next() else {
            // The parent has continued as new, and has had no turn since.
            return Ok(!self.is_due_below(instance, due).await?);
        };
        let begun = HistoryEvent::decode(first.event).ok().and_then(|event| event.timestamp);
        // The times come from two logs, whose skew is always less than the retention period.
        let is_earlier = begun.is_some_and(|begun| ended.plus(self.keep) < Timestamp::from(begun));
        Ok(history.execution == step.execution || !is_earlier || !self.is_due_below(instance, due).await?)
    }

    /// Whether all descendants finished before `due`. A more recent one may still be rewound or have child
    /// starts in flight.
    async fn is_due_below(&self, instance: &InstanceId, due: Timestamp) -> Result<bool, Unavailable> {
        let mut unread = vec![(instance.clone(), None)];
        while let Some((parent, after)) = unread.pop() {
            let page = self.hub.children(&parent, after, PAGE).await?;
            if let Some(last) = page.get(PAGE - 1) {
                unread.push((parent, Some(last.step.clone())));
            }
            for child in page {
                let Ok(id) = InstanceId::parse(&child.instance) else { continue };
                // For a missing child, either its start or the notice of its removal is in flight.
                let found = self.hub.instance(&id, false).await?.filter(|it| it.parent == Some(child.step));
                if found.and_then(|it| it.completed).is_none_or(|ended| ended >= due) {
                    return Ok(false);
                }
                unread.push((id, None));
            }
        }
        Ok(true)
    }
}
