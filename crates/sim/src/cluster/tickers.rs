//! Drives the production schedule logic on each leader, with a faulty clock and early or duplicate
//! proposals.

use engine::id::{InstanceId, PartitionId};
use engine::partition::command::Command;
use engine::partition::schedules::command::{CatchUp, Overlap, PutSchedule, Spec};
use engine::partition::schedules::{ScheduleView, schedule};
use engine::partition::view;
use engine::time::Timestamp;
use node::schedules::plan::{self, Previous};
use partition::messages::{Event, Query, QueryResult, Request, Settled};

use super::World;
use super::node::EPOCH_SECONDS;
use super::queue::{MS, ProcessId, Requester, SimEvent};
use crate::violation::{Violation, require};

/// Ticks of a schedule, a second apart.
const TICKS: i64 = 3;

/// The state of a leader's ticker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ticker {
    /// Sleeping until it is woken.
    Waits,
    /// A request or reply is pending.
    Busy,
    /// Its last check found nothing left to fire.
    Rests,
}

fn name(partition: PartitionId) -> String {
    format!("beat-{}", partition.0)
}

fn at(second: i64) -> Timestamp {
    Timestamp::new(EPOCH_SECONDS + second, 0)
}

/// Creates a schedule that catches up on missed ticks, so that none may be skipped.
fn put(partition: PartitionId) -> Command {
    let spec = Spec {
        orchestration: "program".to_owned(),
        every: Some(1),
        start_at: Some(at(1).into()),
        end_at: Some(at(1 + TICKS).into()),
        catch_up: CatchUp::All.into(),
        overlap: Overlap::Allow.into(),
        ..Spec::default()
    };
    let (spec, next) = (Some(Box::new(spec)), Some(at(1).into()));
    Command::PutSchedule(PutSchedule {
        name: name(partition),
        spec,
        next,
        create: true,
        ..PutSchedule::default()
    })
}

/// Checks that the last tick did not fire early, in the log time of the schedule's partition. Other leaders' clocks are
/// irrelevant.
fn is_in_time(view: &ScheduleView) -> Result<(), Violation> {
    require(view.last <= view.fired, "TicksFireOnce", || {
        format!("{} ran {:?} at {:?}", view.name, view.last, view.fired)
    })
}

impl World {
    /// On a new leader, ensures that the schedule exists and starts the ticker.
    pub(super) fn begin_ticker(&mut self, process_id: ProcessId, partition: PartitionId) {
        if !self.is_incoming {
            let (request, at) = (Box::new(Request::Partition(put(partition))), self.soon(50, MS));
            self.queue.push(
                at,
                SimEvent::Ask { to: process_id.node, partition, request, requester: Requester::Peer },
            );
        }
        // Start after the schedule exists, or the ticker would find nothing due.
        self.queue.push(self.now + 5 * MS, SimEvent::Ticker(process_id, partition));
        if let Some(hosted) = self.hosted_replica(process_id, partition) {
            hosted.ticker = Some(Ticker::Busy);
        }
    }

    /// Wakes the ticker after a schedule change.
    pub(super) fn schedule_moved(&mut self, process_id: ProcessId, partition: PartitionId) {
        self.wake_ticker(process_id, partition, MS);
    }

    fn wake_ticker(&mut self, process_id: ProcessId, partition: PartitionId, spread: u64) {
        let at = self.soon(50, spread);
        let ticker = self.hosted_replica(process_id, partition).and_then(|hosted| hosted.ticker.as_mut());
        if let Some(ticker) = ticker.filter(|ticker| **ticker != Ticker::Busy) {
            *ticker = Ticker::Busy;
            self.queue.push(at, SimEvent::Ticker(process_id, partition));
        }
    }

    /// Queries for due ticks.
    pub(super) fn ticker(&mut self, process_id: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let ticket = hosted.ticket(Requester::Ticker);
        self.feed(
            process_id,
            partition,
            Event::Query { query: Query::DueSchedules { after: None, limit: 4 }, ticket },
        )
    }

    /// Handles the reply to the ticker's request, or its failure.
    pub(super) fn on_ticker_reply(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        settled: Settled,
    ) -> Result<(), Violation> {
        let ticker = self.hosted_replica(process_id, partition).and_then(|hosted| hosted.ticker.as_mut());
        let Some(ticker) = ticker else { return Ok(()) };
        *ticker = Ticker::Waits;
        match settled {
            Settled::Answer(Ok(QueryResult::Schedules(due))) => match due.first() {
                Some(view) => {
                    is_in_time(view)?;
                    self.tick_or_wait(process_id, partition, view)
                }
                None => {
                    *ticker = Ticker::Rests;
                    Ok(())
                }
            },
            Settled::Answer(_) | Settled::Reply(_) => {
                self.wake_ticker(process_id, partition, 20 * MS);
                Ok(())
            }
        }
    }

    fn tick_or_wait(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        view: &ScheduleView,
    ) -> Result<(), Violation> {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        node.catch_up(now);
        let wall = node.time_of_day();
        let Some(command) = plan::fire(view, Previous::Ended(Timestamp::ZERO), wall) else {
            self.wake_ticker(process_id, partition, 50 * MS);
            return Ok(());
        };
        if self.random.chance(if self.healed { 0 } else { 200 }) {
            self.marks.reach("tick proposed twice");
            let request = Box::new(Request::Partition(Command::FireSchedule(command.clone())));
            let at = self.soon(50, 400 * MS);
            let to = self.leader(partition).unwrap_or(process_id.node);
            self.queue.push(at, SimEvent::Ask { to, partition, request, requester: Requester::Peer });
        }
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let ticket = Some(hosted.ticket(Requester::Ticker));
        if let Some(ticker) = &mut hosted.ticker {
            *ticker = Ticker::Busy;
        }
        let request = Request::Partition(Command::FireSchedule(command));
        self.feed(process_id, partition, Event::asked(request, ticket))
    }

    /// Whether every schedule is over, and each of its runs has had time to arrive.
    pub fn tickers_rest(&self) -> bool {
        (0..self.setup.partitions).map(PartitionId).all(|partition| {
            let node = self.leader(partition).and_then(|at| self.nodes.get(at));
            let hosted = node.and_then(|node| node.process.as_ref()?.replicas.get(&partition));
            let Some(hosted) = hosted else { return false };
            let is_committed = hosted.core.committed().index == hosted.core.group().last().index;
            is_committed && hosted.ticker == Some(Ticker::Rests)
        })
    }

    /// TicksFireOnce: each tick of each schedule was run, once, and not before its time.
    pub fn check_ticks(&mut self) -> Result<(), Violation> {
        for home in (0..self.setup.partitions).map(PartitionId) {
            let name = name(home);
            let Some(view) = self.rows_of(home).and_then(|rows| schedule(&rows, &name).ok().flatten()) else {
                continue;
            };
            is_in_time(&view)?;
            let expected = u64::try_from(TICKS).unwrap_or(0);
            let is_whole = (view.started, view.skipped, view.next) == (expected, 0, None);
            require(is_whole, "TicksFireOnce", || format!("{name} stands at {view:?}"))?;
            (1..=TICKS).try_for_each(|second| self.check_run(&name, at(second)))?;
        }
        Ok(())
    }

    fn check_run(&mut self, name: &str, tick: Timestamp) -> Result<(), Violation> {
        let text = plan::instance_id(name, tick);
        let Ok(id) = InstanceId::parse(&text) else { return Ok(()) };
        let rows = self.rows_of(id.partition(self.setup.partitions));
        let found = rows.and_then(|rows| view::instance(&rows, &id, false).ok().flatten());
        // By its own partition's clock, which may be behind that of its schedule.
        let is_in_time = found.as_ref().is_some_and(|run| run.completed.is_some_and(|end| end >= tick));
        require(is_in_time, "TicksFireOnce", || {
            format!("{text} was due at {tick} and ended {:?}", found.map(|run| run.completed))
        })
    }

    fn rows_of(&mut self, partition: PartitionId) -> Option<engine::rows::WorkingSet> {
        let process_id = self.leader(partition).and_then(|node| self.process_id(node))?;
        self.hosted_replica(process_id, partition)?.core.whole().ok()
    }
}
