//! Waits for the ticks of a hub's schedules and proposes them.
//!
//! One task a partition that is led here, which sleeps until the first tick or until a schedule moves. What it
//! proposes too early, twice or too late the partition refuses, so nothing depends on it but that
//! ticks come in time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::id::{InstanceId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::Overlap;
use engine::time::Timestamp;
use futures_util::future::join_all;
use tokio::sync::watch;

use super::plan::{self, Previous};
use crate::node::{Hub, Node, for_each_led_partition, for_each_open_hub};
use crate::observe::codes;
use crate::partition::clock::timestamp;
use crate::partition::messages::Unavailable;

/// Schedules that are looked at together.
const PAGE: usize = 64;
/// The longest sleep: clocks may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// After a tick that nothing came of.
const AGAIN: Duration = Duration::from_secs(1);
/// For so long the instance of a run that cannot be seen may still be on its way.
const ON_ITS_WAY: Duration = Duration::from_secs(30);

/// Ticks until `stop`.
pub async fn run(node: Arc<Node>, stop: impl Future<Output = ()>) {
    for_each_open_hub(&node, stop, |hub| tick_hub(Arc::clone(&node), hub)).await;
}

async fn tick_hub(node: Arc<Node>, hub: Arc<Hub>) {
    for_each_led_partition(&hub, |partition| {
        let moves = hub.schedule_moves(partition)?;
        let ticker = Ticker { node: Arc::clone(&node), hub: Arc::clone(&hub), partition, moves };
        Some(move || ticker.clone().go())
    })
    .await;
}

#[derive(Debug, Clone)]
struct Ticker {
    node: Arc<Node>,
    hub: Arc<Hub>,
    partition: PartitionId,
    moves: watch::Receiver<u64>,
}

impl Ticker {
    async fn go(mut self) {
        loop {
            self.moves.mark_unchanged();
            let nap = self.fire_due().await.unwrap_or(Some(AGAIN));
            let napping = async {
                match nap {
                    Some(nap) => tokio::time::sleep(nap.min(SLEEP_MAX)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                moved = self.moves.changed() => if moved.is_err() { return },
                () = napping => {}
            }
        }
    }

    fn now(&self) -> Timestamp {
        timestamp(self.node.clock().wall())
    }

    /// Proposes what is due; how long to sleep then, if anything is to come. Schedules that wait for their last
    /// run stay the first in the list, so each look goes further than the one before.
    async fn fire_due(&self) -> Result<Option<Duration>, Unavailable> {
        let (mut looked_at, mut nap) = (BTreeSet::new(), Duration::MAX);
        for limit in std::iter::successors(Some(PAGE), |limit| limit.checked_mul(2)) {
            let page = self.hub.due_schedules(self.partition, limit).await?;
            let is_last = page.len() < limit;
            let now = self.now();
            let (due, later): (Vec<_>, Vec<_>) = page.into_iter().partition(|view| view.next <= Some(now));
            let due = due.iter().filter(|view| looked_at.insert(view.name.clone()));
            // All together: one whose last run cannot be seen holds up nobody.
            let waits = join_all(due.map(|view| self.fire(view, now))).await;
            let next = later.iter().filter_map(|view| view.next).min();
            let waits = waits.into_iter().chain(next.map(|next| next.since(now)));
            nap = waits.fold(nap, Duration::min);
            if is_last || next.is_some() {
                break;
            }
        }
        Ok(Some(nap).filter(|nap| *nap < Duration::MAX))
    }

    /// How long until it is worth looking again.
    async fn fire(&self, view: &ScheduleView, now: Timestamp) -> Duration {
        let Ok(Ok(previous)) = tokio::time::timeout(AGAIN, self.previous(view, now)).await else {
            return AGAIN;
        };
        let Some(command) = plan::fire(view, previous, now) else { return AGAIN };
        if plan::gives_up(&view.spec, &command) {
            let (hub, schedule, ticks) = (self.hub.name(), &view.name, command.skipped);
            tracing::warn!(
                code = codes::TICKS_GIVEN_UP.id,
                hub,
                schedule,
                ticks,
                "missed ticks are not made up for"
            );
        }
        let reply = self.hub.ask_partition(self.partition, Command::FireSchedule(command)).await;
        // Refused as too early by the log's clock, or somebody changed it: look again a little later.
        if reply == Ok(Reply::Done) { Duration::ZERO } else { AGAIN }
    }

    /// How the run of the last tick stands, and one that was started by hand since.
    async fn previous(&self, view: &ScheduleView, now: Timestamp) -> Result<Previous, Unavailable> {
        let mut ended = Timestamp::ZERO;
        if view.spec.overlap == i32::from(Overlap::Allow) {
            return Ok(Previous::Ended(ended));
        }
        let of_tick = view.last.map(|tick| plan::instance_id(&view.name, tick));
        let runs: BTreeSet<&String> = of_tick.iter().chain([&view.last_instance]).collect();
        for name in runs {
            let Ok(id) = InstanceId::parse(name) else { continue };
            match self.hub.instance(&id, false).await? {
                Some(run) if run.status.is_terminal() => ended = ended.max(run.completed.unwrap_or(ended)),
                None if plan::sent_at(view, name).is_none_or(|sent| now.since(sent) > ON_ITS_WAY) => {}
                Some(_) | None => return Ok(Previous::Open),
            }
        }
        Ok(Previous::Ended(ended))
    }
}
