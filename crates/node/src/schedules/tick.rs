//! Drives one due tick until it runs or is skipped. Waiting for the previous run costs no work.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::id::{InstanceId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::{FireSchedule, Overlap};
use engine::time::Timestamp;
use partition::clock::timestamp;
use partition::messages::Unavailable;
use partition::watch::{Until, Watch};
use runtime::observe::codes;
use runtime::tasks::Supervisor;
use tokio::sync::Semaphore;

use super::plan::{self, Arrival, Previous};
use crate::Hub;
use crate::hub::registry::HubRegistry;
use crate::hub::tick_problems::{TickCause, TickProblem, WaitingTick};
use crate::time::TrustedTime;

/// Concurrent tick requests per node and partition. Thousands of ticks fall on the hour, and must not starve clients.
const ASKING_MAX: usize = 64;
/// The longest sleep, because the clock may be adjusted meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// The retry delay after an unsuccessful attempt.
pub(super) const AGAIN: Duration = Duration::from_secs(1);
/// How long a tick's missing run is assumed to be in flight, if a manual run has started since.
const IN_FLIGHT_GRACE: Duration = Duration::from_secs(30);
/// A run is reread after this long without a completion notice, because unlike a client a schedule has no deadline.
const SILENCE_MAX: Duration = Duration::from_secs(5 * 60);

/// State shared by a hub's ticks on this node.
#[derive(Debug)]
pub(super) struct Ticks {
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) hub: Arc<Hub>,
    /// By partition, so that one without a leader holds up only the ticks that need it.
    asking: Vec<Semaphore>,
}

/// The outcome of an attempt to fire a tick.
enum Attempt {
    Settled,
    /// Too early by this much, because a clock was adjusted.
    Early(Duration),
    /// With the problem to report, and the monotonic time from which it is one.
    Held(OpenRun, Box<TickProblem>, Duration),
    /// Too early by log time, or the schedule has changed.
    Refused,
}

/// A run that is not known to have ended.
struct OpenRun {
    instance: InstanceId,
    /// The instance exists. Otherwise its start may be in flight.
    is_seen: bool,
}

impl Ticks {
    pub(super) fn new(scheduler: Arc<Scheduler>, hub: Arc<Hub>) -> Self {
        let permits = (0..hub.partitions()).map(|_| Semaphore::new(ASKING_MAX)).collect();
        Self { scheduler, hub, asking: permits }
    }

    pub(super) fn now(&self) -> Timestamp {
        timestamp(self.scheduler.time.clock().wall())
    }

    /// Sleeps until this wall-clock time, or forever if it is `None`.
    pub(super) async fn until(&self, time: Option<Timestamp>) {
        let Some(time) = time else { return std::future::pending().await };
        while self.now() < time {
            tokio::time::sleep(time.since(self.now()).min(SLEEP_MAX)).await;
        }
    }

    /// Returns when the next tick of a schedule is committed, or there is none.
    pub(super) async fn fire(self: Arc<Self>, partition: PartitionId, name: String) {
        let mut watched: Option<(InstanceId, Watch)> = None;
        let mut arrival = Arrival::default();
        let mut waiting = None;
        loop {
            // Boxed, so that it uses no memory while the tick waits.
            let attempt = Box::pin(self.attempt(partition, &name, &mut arrival)).await;
            if let Ok(Attempt::Held(OpenRun { is_seen: true, .. }, problem, overdue)) = &attempt {
                waiting.get_or_insert_with(|| WaitingTick::new(&self.hub, (**problem).clone(), *overdue));
            }
            match attempt {
                Ok(Attempt::Settled) => return,
                // Log time that lags catches up by running a tenth faster.
                Ok(Attempt::Early(by)) => tokio::time::sleep(SLEEP_MAX.min(by - by / 10)).await,
                Ok(Attempt::Held(OpenRun { instance, is_seen }, ..)) => match &watched {
                    Some((run, watch)) if *run == instance => {
                        let at_most = if is_seen { SILENCE_MAX } else { AGAIN };
                        let _silent = tokio::time::timeout(at_most, watch.changed()).await;
                    }
                    // The run may have ended before the watch was registered, so read it again.
                    Some(_) | None => {
                        watched = Some((instance.clone(), self.hub.watch(&instance, Until::Ended)))
                    }
                },
                Ok(Attempt::Refused) | Err(_) => tokio::time::sleep(AGAIN).await,
            }
        }
    }

    async fn attempt(
        &self,
        partition: PartitionId,
        name: &str,
        arrival: &mut Arrival,
    ) -> Result<Attempt, Unavailable> {
        // Take the time first, so that queueing behind thousands of other ticks does not make this one missed.
        let began = arrival.awaited_since.take().unwrap_or_else(|| self.now());
        let view = self.in_turn(partition, || self.hub.schedule(partition, name.to_owned())).await?;
        let Some(view) = view.map(ScheduleView::without_texts) else { return Ok(Attempt::Settled) };
        let Some(tick) = view.next else { return Ok(Attempt::Settled) };
        if !plan::is_readable(&view.spec) {
            let (code, hub) = (codes::SCHEDULE_UNREADABLE.id, self.hub.name());
            tracing::error!(code, hub, schedule = name, "skipping a schedule that this node cannot parse");
            // This task is aborted when the schedule changes.
            return std::future::pending().await;
        }
        let ended = self.end_of_runs(&view, arrival.is_sure(&view)).await?;
        let previous = match &ended {
            Ok(at) => Previous::Ended(*at),
            Err(run) if run.is_seen => Previous::Open,
            Err(_) => Previous::Unseen,
        };
        // Log time does not follow a forward clock jump, so the partition would refuse ticks chosen by the clock.
        let now = view.as_of.map_or(began, |as_of| as_of.min(began));
        match (plan::fire(&view, previous, now), ended) {
            (Some(command), ended) => {
                // Before the proposal, whose commit aborts this task.
                let open_run = ended.as_ref().err().map(|run| run.instance.as_str());
                let at = self.scheduler.time.clock().monotonic();
                let dropped = self.hub.tick_problems.on_proposal(partition, &command, open_run, at);
                self.hub.metrics().ticks_dropped.inc_by(dropped);
                self.propose(partition, &view, command).await
            }
            (None, Err(run)) if tick <= now => {
                arrival.awaited_since = (!run.is_seen).then_some(began);
                let cause = TickCause::Blocked { run: run.instance.as_str().to_owned() };
                let problem = Box::new(TickProblem::new(partition, name, view.generation, cause));
                let grace_left = Duration::from_secs(view.spec.grace).saturating_sub(now.since(tick));
                Ok(Attempt::Held(
                    run,
                    problem,
                    self.scheduler.time.clock().monotonic().saturating_add(grace_left),
                ))
            }
            (None, _) => Ok(Attempt::Early(tick.since(now))),
        }
    }

    async fn propose(
        &self,
        partition: PartitionId,
        view: &ScheduleView,
        command: FireSchedule,
    ) -> Result<Attempt, Unavailable> {
        if plan::drops_missed_ticks(&view.spec, &command) {
            let (hub, schedule, ticks) = (self.hub.name(), &view.name, command.skipped);
            let code = codes::TICKS_GIVEN_UP.id;
            tracing::warn!(code, hub, schedule, ticks, "skipping missed schedule ticks");
        }
        let submit = || self.hub.submit_to_partition(partition, Command::FireSchedule(command));
        Ok(if self.in_turn(partition, submit).await? == Reply::Done {
            Attempt::Settled
        } else {
            Attempt::Refused
        })
    }

    /// When the last tick's run and any later manual run ended, or the one that is still open.
    async fn end_of_runs(
        &self,
        view: &ScheduleView,
        has_last_arrived: bool,
    ) -> Result<Result<Timestamp, OpenRun>, Unavailable> {
        let mut ended = Timestamp::ZERO;
        if view.spec.overlap == i32::from(Overlap::Allow) {
            return Ok(Ok(ended));
        }
        let of_tick = view.last.map(|tick| plan::instance_id(&view.name, tick));
        let runs: BTreeSet<&String> = of_tick.iter().chain([&view.last_instance]).collect();
        for name in runs {
            let Ok(instance) = InstanceId::parse(name) else { continue };
            let is_recent = |sent| view.as_of.unwrap_or(self.now()).since(sent) < IN_FLIGHT_GRACE;
            let is_in_flight = if *name == view.last_instance {
                !has_last_arrived
            } else {
                view.fired.is_some_and(is_recent)
            };
            let partition = instance.partition(self.hub.partitions());
            match self.in_turn(partition, || self.hub.instance(&instance, false)).await? {
                Some(run) if run.status.is_terminal() => ended = ended.max(run.completed.unwrap_or(ended)),
                None if !is_in_flight => {}
                run => return Ok(Err(OpenRun { instance, is_seen: run.is_some() })),
            }
        }
        Ok(Ok(ended))
    }

    async fn in_turn<T, Asked: Future<Output = Result<T, Unavailable>>>(
        &self,
        partition: PartitionId,
        submit: impl FnOnce() -> Asked,
    ) -> Result<T, Unavailable> {
        let permits = usize::try_from(partition.0).ok().and_then(|index| self.asking.get(index));
        let _turn = permits.ok_or(Unavailable::NotLeading)?.acquire().await;
        // Boxed, to keep the many futures that wait for a permit small.
        Box::pin(submit()).await
    }
}

/// The task that fires schedules.
#[derive(Debug)]
pub(crate) struct Scheduler {
    pub(crate) tasks: Supervisor,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) hub_registry: Arc<HubRegistry>,
}
