//! Waits for the ticks of a task hub's schedules.
//!
//! One task per locally led partition walks forward through the schedules in tick order. It spawns a task per
//! due tick, so waiting ticks are never rescanned. The partition rejects early, duplicate and stale
//! proposals, so this task affects only timeliness.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::id::PartitionId;
use engine::time::Timestamp;
use partition::messages::Unavailable;
use partition::query;
use runtime::tasks::{Supervisor, join_subtasks};
use tokio::task::{AbortHandle, JoinSet};

use super::tick::{AGAIN, Ticks};
use crate::schedules::tick::Scheduler;
use crate::{Hub, for_each_led_partition, for_each_open_hub};

/// The initial page size: usually one schedule is due, and the second gives the next wake-up time.
const PAGE_MIN: usize = 2;
/// The maximum page size.
const PAGE_MAX: usize = 64;

/// Starts firing schedules.
pub(crate) fn spawn(scheduler: &Arc<Scheduler>, tasks: &Supervisor) {
    let owner = Arc::clone(scheduler);
    for_each_open_hub(&scheduler.hub_registry, tasks, "schedules", move |hub| {
        tick_hub(Arc::clone(&owner), hub)
    });
}

async fn tick_hub(scheduler: Arc<Scheduler>, hub: Arc<Hub>) {
    let ticks = Arc::new(Ticks::new(scheduler, Arc::clone(&hub)));
    for_each_led_partition(&hub, |partition| {
        let ticks = Arc::clone(&ticks);
        Some(move || tick_partition(Arc::clone(&ticks), partition))
    })
    .await;
}

async fn tick_partition(ticks: Arc<Ticks>, partition: PartitionId) {
    ticks.scheduler.time.until_known().await;
    let Some(moves) = ticks.hub.schedule_moves(partition) else { return };
    let mut ticker = Ticker::new(&ticks, partition);
    let task = ticks.scheduler.tasks.reporter(&format!("schedules of {}/{}", ticks.hub.name(), partition.0));
    loop {
        match moves.take() {
            Some(moved) => moved.into_iter().for_each(|(name, next)| ticker.on_moved(name, next)),
            None => ticker = Ticker::new(&ticks, partition),
        }
        if let Err(why) = ticker.process_due().await {
            task.failed(&why);
            tokio::time::sleep(AGAIN).await;
        } else {
            task.succeeded();
        }
        tokio::select! {
            biased;
            // Polled first, because on a busy ticker another branch is always ready.
            () = forget_ended(&mut ticker.tasks) => {}
            () = moves.until_some() => {}
            () = ticks.until(ticker.next_check) => {}
        }
    }
}

/// Never returns.
async fn forget_ended(tasks: &mut JoinSet<()>) {
    join_subtasks(tasks).await;
    std::future::pending().await
}

/// Invariant: a schedule whose next tick is at or before `passed` has a task or an unprocessed change notice.
#[derive(Debug)]
struct Ticker<'a> {
    ticks: &'a Arc<Ticks>,
    partition: PartitionId,
    /// Tick and name of the last schedule that was found due.
    passed: Option<(Timestamp, String)>,
    /// A lower bound on the ticks after `passed`; `None` if there are none.
    next_check: Option<Timestamp>,
    tasks: JoinSet<()>,
    by_name: BTreeMap<String, AbortHandle>,
}

impl<'a> Ticker<'a> {
    fn new(ticks: &'a Arc<Ticks>, partition: PartitionId) -> Self {
        let next_check = Some(Timestamp::ZERO);
        Self { ticks, partition, passed: None, next_check, tasks: JoinSet::new(), by_name: BTreeMap::new() }
    }

    fn on_moved(&mut self, name: String, next: Option<Timestamp>) {
        if let Some(task) = self.by_name.remove(&name) {
            task.abort();
        }
        let Some(next) = next else { return };
        if self.passed.as_ref().is_some_and(|(passed, _)| next <= *passed) {
            self.begin(name);
        } else {
            self.next_check = Some(self.next_check.map_or(next, |at| at.min(next)));
        }
    }

    /// Advances `passed` over all due ticks.
    async fn process_due(&mut self) -> Result<(), Unavailable> {
        let (now, mut limit) = (self.ticks.now(), PAGE_MIN);
        while self.next_check.is_some_and(|at| at <= now) {
            let page = self
                .ticks
                .hub
                .query(self.partition, query::DueSchedules { after: self.passed.clone(), limit })
                .await?;
            self.next_check.take_if(|_| page.len() < limit);
            for (tick, name) in page.into_iter().filter_map(|view| Some((view.next?, view.name))) {
                if tick > now {
                    self.next_check = Some(tick);
                    break;
                }
                self.begin(name.clone());
                self.passed = Some((tick, name));
            }
            limit = PAGE_MAX.min(2 * limit);
        }
        Ok(())
    }

    fn begin(&mut self, name: String) {
        let (ticks, partition) = (Arc::clone(self.ticks), self.partition);
        // A schedule that already has a task has changed, and gets a new one with its change notice.
        self.by_name
            .entry(name)
            .or_insert_with_key(|name| self.tasks.spawn(ticks.fire(partition, name.clone())));
    }
}
