//! Test harness: one partition on a simulated disk, with loops in place of the WAL and checkpoint
//! threads.

mod backpressure;
mod batching;
mod cluster_versions;
mod earlier_terms;
mod halting;
mod leadership;
mod owners;
mod pages;
mod searches;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::event::{Action, ActionKind, CompleteOrchestration, CreateTimer, ScheduleTask};
use engine::id::{HubId, InstanceId, LeaseEpoch, Lineage, PartitionId};
use engine::partition::StatusName;
use engine::partition::command::{
    ActivityKey, Command, CompleteActivity, CompleteOrchestrationTurn, RaiseEvent, StartOrchestration,
    Terminate, TokenEpoch,
};
use engine::partition::effect::Reply;
use engine::partition::view;
use engine::time::Timestamp;
use platform::fault::{SimClock, SimDisk};
use replication::{Group, ReplicaId};
use runtime::observe::metrics::Metrics;
use runtime::transport::cluster_version::ClusterVersion;
use runtime::transport::links::Links;
use storage::{Durability, GroupKey, Tables, Wal};

use super::address::{Address, Delivery};
use super::core::{Partition, Parts, Tuning};
use super::executor::EffectExecutor;
use super::machine::Machine;
use super::mailbox::Mailbox;
use super::messages::{
    Event, Outcome, Outputs, Query, QueryResult, ReleasedEffect, Request, Settled, Ticket, Unavailable,
};
#[cfg(debug_assertions)]
use super::mutants;
use super::replica::ReplicaHandle;
use super::runner::handle::RunnerHandle;
use crate::budget::Budget;
use crate::dispatch::Owner;
use crate::dispatch::{
    self, Claims, Dispatch, Ended, Grant, Item, Measure, Offer, PerKind, TokenKey, Work, Worker, WorkerStream,
};
use crate::executor::LeadershipListener;
use crate::log_writer::SharedLog;
use crate::serving::Serving;

/// Bytes of rows in memory, and of changes that are not in the tables.
const ROWS_MAX: usize = 64 << 10;
const CHANGES_MAX: usize = 32 << 10;
const TABLES: &str = "/data/p.redb";
const KEY: GroupKey = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };

struct Solo {
    partition: Partition,
    tables: Arc<Tables>,
    log: Wal,
    now: Timestamp,
    performed: Vec<ReleasedEffect>,
    settled: Vec<Settled>,
}

impl Solo {
    fn start(disk: &Arc<SimDisk>) -> Self {
        Self::start_as(disk, Machine::Partition { id: PartitionId(0), of: 1 })
    }

    fn start_as(disk: &Arc<SimDisk>, machine: Machine) -> Self {
        let disk: Arc<dyn platform::Disk> = Arc::clone(disk) as Arc<dyn platform::Disk>;
        disk.create_dir_all(Path::new("/data")).expect("a directory");
        let (log, mut recovered) =
            Wal::open(Arc::clone(&disk), Path::new("/data/log"), storage::log::Options::small())
                .expect("a log");
        let tables = Arc::new(
            // Disable caching, so that reads hit the corruption.
            Tables::open(
                disk,
                Path::new(TABLES),
                storage::tables::Options { cache_bytes: 0, ..Default::default() },
            )
            .expect("tables"),
        );
        let config = replication::Config::new(KEY, vec![ReplicaId(1)]);
        let applied = tables.applied().expect("a position");
        let applied = replication::LogId { term: applied.term, index: applied.index };
        let group = Group::open(config, recovered.groups.remove(&KEY), applied).expect("a group");
        let tuning = Tuning {
            working_set: Budget::new(ROWS_MAX),
            changes: Budget::new(CHANGES_MAX),
            checkpoint_age: Duration::from_secs(1),
            ..Tuning::default()
        };
        let parts = Parts { machine, group, tables: Arc::clone(&tables), lineage: Lineage(1), tuning };
        let partition = Partition::open(parts).expect("a partition");
        let now = Timestamp::new(1_700_000_000, 0);
        let mut solo = Self { partition, tables, log, now, performed: Vec::new(), settled: Vec::new() };
        solo.feed(Event::Woke);
        solo
    }

    /// Feeds an event and everything that follows from it, until the partition is quiet.
    fn feed(&mut self, event: Event) {
        let mut events = vec![event];
        while !events.is_empty() {
            events = self.round(events);
        }
    }

    /// One round of a runner: these events, and then what follows from them.
    fn round(&mut self, events: Vec<Event>) -> Vec<Event> {
        let (mut outputs, mut follow) = (Outputs::default(), Vec::new());
        for event in events {
            self.partition.step(event, self.now, &mut outputs);
        }
        self.partition.settle(self.now, &mut outputs);
        assert!(outputs.halted.is_none(), "{:?}", outputs.halted);
        for output in outputs.log {
            if !output.records.is_empty() {
                self.log.append(&output.records).expect("room");
                self.log.sync().expect("a healthy disk");
            }
            follow.push(Event::Persisted { number: output.number });
        }
        if let Some(store) = outputs.store {
            self.tables.store(store.batch, Durability::Checkpoint).expect("a healthy disk");
            follow.push(Event::Stored { upto: store.upto });
        }
        self.performed.extend(outputs.perform);
        self.settled.extend(outputs.settled.into_iter().map(|(_, settled)| settled));
        if outputs.wake_at.is_some_and(|at| at <= self.now) {
            follow.push(Event::Woke);
        }
        follow
    }

    /// The number of events in the order instance's inbox.
    fn inbox(&self) -> u32 {
        let rows = self.partition.whole().expect("healthy rows");
        view::instance(&rows, &order(), false).expect("all rows").expect("it is there").inbox
    }

    fn submit(&mut self, command: Command) -> Reply {
        self.settled.clear();
        self.feed(Event::asked(Request::Partition(command), Some(Ticket(1))));
        match self.settled.pop() {
            Some(Settled::Reply(Ok(Outcome::Partition(reply)))) => reply,
            other => panic!("no reply but {other:?}"),
        }
    }

    fn start_order(&mut self) {
        self.start_named("order-1");
    }

    fn start_named(&mut self, instance: &str) {
        let started = self.submit(Command::StartOrchestration(StartOrchestration {
            instance: instance.to_owned(),
            execution: "e".repeat(32),
            name: "order".to_owned(),
            ..Default::default()
        }));
        assert!(matches!(started, Reply::Started { .. }), "{started:?}");
    }

    fn complete_turn(&mut self, actions: Vec<Action>) -> Reply {
        let answer = self.answer_to_turn(actions);
        self.submit(answer)
    }

    fn answer_to_turn(&mut self, actions: Vec<Action>) -> Command {
        self.answer_to_turn_of("order-1", actions)
    }

    fn answer_to_turn_of(&mut self, instance: &str, actions: Vec<Action>) -> Command {
        let work = Work::Turn { instance: InstanceId::parse(instance).expect("an id") };
        let Ok(Some(Item::Turn(turn, epoch))) = self.partition.build(&work, self.now) else {
            panic!("there is no turn to do")
        };
        Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
            instance: instance.to_owned(),
            execution: turn.execution.to_string(),
            epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
            turn: turn.turn,
            started_at: turn.started_at.into(),
            delivered: turn.delivered,
            actions,
            ..Default::default()
        })
    }

    /// The open activity, as it was offered since this start.
    fn offered_activity(&self) -> ActivityKey {
        let offered = self.performed.iter().find_map(|perform| match perform {
            ReleasedEffect::OfferActivity { activity, .. } => Some(activity.clone()),
            _ => None,
        });
        offered.expect("the open activity is offered")
    }

    fn complete_activity(&mut self, key: ActivityKey) {
        let answer = self.answer_to_activity(key);
        assert_eq!(self.submit(answer), Reply::Done);
    }

    fn answer_to_activity(&mut self, key: ActivityKey) -> Command {
        let Ok(Some(Item::Activity(task, epoch))) =
            self.partition.build(&Work::Activity { key: key.clone() }, self.now)
        else {
            panic!("the activity is gone")
        };
        Command::CompleteActivity(CompleteActivity {
            activity: key,
            epoch: TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term },
            execution: task.execution.to_string(),
            task: task.task,
            result: Some("\"paid\"".to_owned()),
            ..CompleteActivity::default()
        })
    }

    /// The lease epoch and owner recorded in the log.
    fn lease(&mut self) -> (u64, String) {
        let meta = self.partition.meta().expect("healthy rows");
        (meta.epoch.lease.0, meta.owner)
    }

    fn status(&mut self) -> Option<StatusName> {
        self.settled.clear();
        let query = Query::Instance { instance: order(), with_values: true };
        self.feed(Event::Query { query, ticket: Ticket(1) });
        match self.settled.pop() {
            Some(Settled::Answer(Ok(QueryResult::Instance(found)))) => found.map(|found| found.status),
            other => panic!("no answer but {other:?}"),
        }
    }
}

fn order() -> InstanceId {
    InstanceId::parse("order-1").expect("an id")
}

fn action(id: i32, kind: ActionKind) -> Action {
    Action { id, kind: Some(kind) }
}

fn charge() -> Action {
    action(1, ActionKind::ScheduleTask(ScheduleTask { name: "charge".to_owned(), ..Default::default() }))
}

fn done() -> Action {
    let completed =
        CompleteOrchestration { orchestration_status: 1, result: Some("1".to_owned()), ..Default::default() };
    action(2, ActionKind::CompleteOrchestration(completed))
}

#[test]
fn an_orchestration_with_an_activity_completes_across_two_restarts() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = Solo::start(&disk);
    assert!(solo.performed.iter().any(|perform| matches!(perform, ReleasedEffect::Leading(_))));
    solo.start_order();
    assert!(solo.performed.iter().any(|perform| matches!(perform, ReleasedEffect::OfferTurn { .. })));
    drop(solo);

    let mut solo = Solo::start(&disk);
    assert!(solo.performed.iter().any(|perform| matches!(perform, ReleasedEffect::OfferTurn { .. })));
    assert_eq!(solo.complete_turn(vec![charge()]), Reply::Done);
    solo.now = solo.now.plus(Duration::from_secs(2));
    solo.feed(Event::Woke);
    drop(solo);

    let mut solo = Solo::start(&disk);
    let key = solo.offered_activity();
    solo.complete_activity(key);
    assert_eq!(solo.complete_turn(vec![done()]), Reply::Done);
    assert_eq!(solo.status(), Some(StatusName::Completed));
}

#[test]
fn simultaneous_timers_fire_over_rounds_never_early_and_interleaved_with_requests() {
    const TIMERS: i32 = 5_000;
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    backpressure::as_on_a_server(&mut solo);
    solo.start_order();
    let due = solo.now.plus(Duration::from_secs(60));
    let timer = |id| action(id, ActionKind::CreateTimer(CreateTimer { fire_at: Some(due.into()) }));
    assert_eq!(solo.complete_turn((1..=TIMERS).map(timer).collect()), Reply::Done);
    solo.now = due.minus(Duration::from_nanos(1));
    solo.feed(Event::Woke);
    assert_eq!(solo.inbox(), 0, "none is early");

    solo.now = due;
    let mut follow = solo.round(vec![Event::Woke]);
    // One page plus a round's follow-up pages, all stamped with the round's start time.
    assert_eq!(solo.inbox(), 9 * 256);
    let raised = Command::RaiseEvent(RaiseEvent { instance: "order-1".to_owned(), ..Default::default() });
    let asked = Event::asked(Request::Partition(raised), Some(Ticket(1)));
    follow.insert(0, asked);
    solo.settled.clear();
    let follow = solo.round(follow);
    assert!(solo.inbox() < u32::try_from(TIMERS).expect("it is small"), "it did not wait for all timers");
    let follow = solo.round(follow);
    assert!(matches!(solo.settled.as_slice(), [Settled::Reply(Ok(_))]), "{:?}", solo.settled);
    follow.into_iter().for_each(|event| solo.feed(event));
    assert_eq!(i32::try_from(solo.inbox()), Ok(TIMERS + 1));
    let Ok(Some(Item::Turn(turn, _))) = solo.partition.build(&Work::Turn { instance: order() }, solo.now)
    else {
        panic!("there is no turn to do")
    };
    assert!(turn.started_at >= due, "{}", turn.started_at);
}

#[test]
fn waiting_instances_use_bounded_memory_and_none_after_a_checkpoint() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    for number in 0..400 {
        solo.start_named(&format!("order-{number}"));
        let Tuning { working_set, changes, .. } = &solo.partition.tuning;
        assert!(working_set.held() <= ROWS_MAX, "{} bytes of rows", working_set.held());
        // The change that goes beyond the bound begins the checkpoint.
        assert!(changes.held() <= CHANGES_MAX + 4_096, "{} bytes of changes", changes.held());
        assert_eq!(solo.partition.group.held(), 0, "the log's entries are in the log");
    }
    assert!(solo.partition.stored > 100, "checkpoints came early: {}", solo.partition.stored);
    solo.now = solo.now.plus(Duration::from_secs(2));
    solo.feed(Event::Woke);
    let Tuning { working_set, changes, .. } = &solo.partition.tuning;
    assert!(working_set.held() < 1_024, "only the counts stay, not {} bytes", working_set.held());
    assert_eq!(changes.held(), 0);
    assert_eq!(solo.status(), Some(StatusName::Pending), "it is read back from the tables");
}

#[test]
fn monitoring_an_idle_partition_does_not_use_its_table_file() {
    let disk = Arc::new(SimDisk::new(7));
    let check_stays_closed = |solo: &mut Solo| {
        solo.now = solo.now.plus(Duration::from_secs(2));
        solo.feed(Event::Woke);
        (0..2).for_each(|_| solo.tables.rest().expect("a healthy disk"));
        let syncs = solo.tables.syncs();
        solo.settled.clear();
        for query in
            [Query::Counts, Query::Locks { after: None, limit: 1_000 }, Query::Maintenance, Query::Members]
        {
            solo.feed(Event::Query { query, ticket: Ticket(1) });
        }
        assert!(matches!(solo.settled[..], [Settled::Answer(Ok(_)), _, _, _]), "{:?}", solo.settled);
        assert_eq!(solo.tables.syncs(), syncs);
        assert_eq!(solo.status(), Some(StatusName::Pending));
        assert!(solo.tables.syncs() > syncs, "reopening the file syncs it");
    };
    let mut solo = Solo::start(&disk);
    solo.start_order();
    check_stays_closed(&mut solo);
    drop(solo);
    let mut solo = Solo::start(&disk);
    solo.now = solo.now.plus(Duration::from_secs(2));
    check_stays_closed(&mut solo);
}

#[derive(Debug)]
struct NoClaims;

impl Claims for NoClaims {
    fn claim(&self, _: PartitionId, grant: Grant) {
        grant.nothing();
    }

    fn refill(&self, _: PartitionId) {}
}

/// A worker's free slot, with the work that may take it.
fn slot_for(work: &Work) -> (WorkerStream, Grant) {
    let key = TokenKey { id: 1, secret: [7; 32] };
    let measure = Measure::unseen();
    let dispatch = Dispatch::new(HubId(1), key, dispatch::Options::default(), Box::new(NoClaims), measure);
    let slots = PerKind { turns: 1, activities: 1, batches: 1 };
    let worker = dispatch.connect(Worker::of_all(slots, ""));
    let name = "order".into();
    let offer =
        Offer { partition: PartitionId(0), work: work.clone(), name, version: "".into(), tenancy: None };
    (worker, dispatch.offer(offer).expect("the worker is free"))
}

/// A partition whose next turn needs a history that is in the tables only.
fn with_stored_history(disk: &Arc<SimDisk>) -> Solo {
    let mut solo = Solo::start(disk);
    solo.start_order();
    assert_eq!(solo.complete_turn(vec![charge()]), Reply::Done);
    let key = solo.offered_activity();
    solo.now = solo.now.plus(Duration::from_secs(2));
    solo.feed(Event::Woke);
    drop(solo);
    let mut solo = Solo::start(disk);
    solo.complete_activity(key);
    solo
}

fn corrupt_history(disk: &SimDisk) {
    let file = disk.contents(Path::new(TABLES)).expect("there are tables");
    let offsets = file.windows(6).enumerate().filter(|(_, bytes)| bytes == b"charge");
    for (offset, _) in offsets {
        assert!(disk.flip_bit(Path::new(TABLES), offset as u64, 1));
    }
}

#[test]
fn a_corrupt_row_in_a_turn_halts_the_partition_and_fails_pending_callers() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = with_stored_history(&disk);
    corrupt_history(&disk);
    let mut outputs = Outputs::default();
    let query = Query::Instance { instance: order(), with_values: false };
    let raised = Command::RaiseEvent(RaiseEvent { instance: "order-1".to_owned(), ..Default::default() });
    let request = Request::Partition(raised);
    solo.partition.step(Event::asked(request, Some(Ticket(8))), solo.now, &mut outputs);
    solo.partition.step(Event::Query { query, ticket: Ticket(9) }, solo.now, &mut outputs);
    assert!(outputs.settled.is_empty(), "both wait for the disk");

    let work = Work::Turn { instance: order() };
    let (_worker, grant) = slot_for(&work);
    let runner_handle = RunnerHandle::default();
    let outside = outside(&runner_handle);
    outside.hand_out(&mut solo.partition, &work, grant, solo.now);
    let mut received = Vec::new();
    runner_handle.mail().receive(&mut received, || None);
    let Some(Delivery::Event { event, .. }) = received.pop() else {
        panic!("it notifies itself: {received:?}")
    };
    solo.partition.step(event, solo.now, &mut outputs);
    let why = outputs.halted.expect("it halts as for any other reason");
    assert!(why.to_string().contains(TABLES), "{why}");
    assert!(outputs.perform.contains(&ReleasedEffect::LeadingEnded));
    assert_eq!(outputs.settled.len(), 2, "{:?}", outputs.settled);
    outside.halted(&why);
    assert!(outside.replica_handle.is_damaged(), "it can be replaced");
    assert_eq!(outside.metrics.partitions.halted.get(), 1);
}

#[derive(Debug)]
struct NoListener;

impl LeadershipListener for NoListener {
    fn begins(&self, _: engine::id::Epoch) {}
    fn ended(&self) {}
}

/// An executor for a partition without a hub.
fn outside(runner_handle: &RunnerHandle) -> EffectExecutor {
    let disk: Arc<dyn platform::Disk> = Arc::new(SimDisk::new(1));
    let place = (HubId(1), PartitionId(0));
    let address = Address::new(runner_handle.clone(), 1);
    EffectExecutor {
        disk_short: Default::default(),
        partition: PartitionId(0),
        replica_handle: Arc::new(ReplicaHandle::new(
            place,
            KEY,
            (TABLES.into(), Default::default()),
            (disk, Links::none()),
        )),
        snapshots: Mailbox::default(),
        lead: Box::new(NoListener),
        address,
        hub: None,
        log: SharedLog::default(),
        stores: Mailbox::default(),
        metrics: Arc::new(Metrics::new("test", Duration::ZERO)),
        follow: Arc::default(),
        riding: Vec::new(),
        riding_needs_marker: false,
        riding_number: 0,
        written: 0,
    }
}

#[test]
fn simultaneous_results_share_one_entry_and_each_gets_a_reply() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    let charge = |id| Action { id, ..charge() };
    solo.complete_turn(vec![charge(1), charge(2), charge(3)]);
    let offered = solo.performed.iter().filter_map(|perform| match perform {
        ReleasedEffect::OfferActivity { activity, .. } => Some(activity.clone()),
        _ => None,
    });
    let offered: Vec<ActivityKey> = offered.collect();
    let before = solo.partition.applied().index;
    let mut outputs = Outputs::default();
    for (key, number) in offered.iter().zip(1..) {
        let request = Request::Partition(solo.answer_to_activity(key.clone()));
        let ticket = Some(Ticket(number));
        solo.partition.step(Event::asked(request, ticket), solo.now, &mut outputs);
    }
    solo.partition.settle(solo.now, &mut outputs);
    assert_eq!(solo.partition.applied().index, before + 1);
    let ended = offered.into_iter().map(|key| ReleasedEffect::ActivityEnded(key, Ended::Accepted));
    assert!(ended.into_iter().all(|ended| outputs.perform.contains(&ended)), "{:?}", outputs.perform);
    let number = outputs.log.last().expect("records to write").number;
    let mut later = Outputs::default();
    solo.partition.step(Event::Persisted { number }, solo.now, &mut later);
    let answered: Vec<u64> = later.settled.iter().map(|(ticket, _)| ticket.0).collect();
    assert_eq!(answered, [1, 2, 3]);
    let done = |settled: &Settled| matches!(settled, Settled::Reply(Ok(Outcome::Partition(Reply::Done))));
    assert!(later.settled.iter().all(|(_, settled)| done(settled)), "{:?}", later.settled);
}

#[test]
fn a_terminated_instance_leaves_nothing_in_the_matcher() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    solo.complete_turn(vec![charge()]);
    let activity = solo.offered_activity();
    let terminate = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
    assert_eq!(solo.submit(Command::Terminate(terminate)), Reply::Done);
    solo.performed.clear();
    solo.now = solo.now.plus(solo.partition.tuning.termination_wait + Duration::from_secs(1));
    solo.feed(Event::Woke);
    let ended = [
        ReleasedEffect::TurnEnded(order(), Ended::Accepted),
        ReleasedEffect::ActivityEnded(activity, Ended::Accepted),
    ];
    assert!(ended.iter().all(|ended| solo.performed.contains(ended)), "{:?}", solo.performed);
}

#[test]
fn a_command_is_not_answered_before_it_is_durable() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = Solo::start(&disk);
    let mut outputs = Outputs::default();
    let start = Command::StartOrchestration(StartOrchestration {
        instance: "order-1".to_owned(),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..Default::default()
    });
    let request = Request::Partition(start);
    solo.partition.step(Event::asked(request, Some(Ticket(9))), solo.now, &mut outputs);
    let query = Query::Instance { instance: order(), with_values: false };
    solo.partition.step(Event::Query { query, ticket: Ticket(10) }, solo.now, &mut outputs);
    solo.partition.settle(solo.now, &mut outputs);
    assert!(outputs.settled.is_empty(), "neither the start nor a read of it may be answered yet");
    assert!(outputs.perform.iter().any(|perform| matches!(perform, ReleasedEffect::OfferTurn { .. })));
    let number = outputs.log.last().expect("records to write").number;
    let mut later = Outputs::default();
    solo.partition.step(Event::Persisted { number }, solo.now, &mut later);
    assert_eq!(later.settled.len(), 2);
}

#[test]
fn outputs_from_before_a_process_pause_are_withheld_after_the_lease_expires() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    let clock = Arc::new(SimClock::new(Duration::from_secs(1_700_000_000)));
    let serving = Serving::not_yet(clock.clone());
    serving.extend(Duration::from_secs(30));
    solo.partition.tuning.serving = serving.clone();
    let mut outputs = Outputs::default();
    let start = StartOrchestration {
        instance: "order-1".to_owned(),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..Default::default()
    };
    let request = Request::Partition(Command::StartOrchestration(start));
    solo.partition.step(Event::asked(request, Some(Ticket(9))), solo.now, &mut outputs);
    let query = Query::Instance { instance: order(), with_values: false };
    solo.partition.step(Event::Query { query, ticket: Ticket(10) }, solo.now, &mut outputs);
    solo.partition.settle(solo.now, &mut outputs);
    let number = outputs.log.last().expect("records to write").number;
    let mut later = Outputs::default();
    solo.partition.step(Event::Persisted { number }, solo.now, &mut later);
    assert!(matches!(later.settled.as_slice(), [(_, Settled::Reply(Ok(_))), (_, Settled::Answer(Ok(_)))]));
    clock.advance(Duration::from_secs(31));
    solo.partition.settle(solo.now, &mut later);
    let replies: Vec<_> = later.settled.iter().map(|(_, settled)| settled).collect();
    assert!(
        matches!(
            replies.as_slice(),
            [Settled::Reply(Err(Unavailable::Unknown)), Settled::Answer(Err(Unavailable::NotLeading))]
        ),
        "{replies:?}"
    );
    assert_eq!(solo.partition.leads(), None);
}

#[cfg(debug_assertions)]
#[test]
fn the_seeded_bug_that_replies_after_lease_expiry_is_detected() {
    mutants::set(Some("decided-before-it-stood-still"));
    let test = outputs_from_before_a_process_pause_are_withheld_after_the_lease_expires;
    let found = std::panic::catch_unwind(test).is_err();
    mutants::set(None);
    assert!(found);
}

#[test]
fn a_full_disk_fails_pending_callers_and_work_resumes_when_there_is_space() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = Solo::start(&disk);
    let mut outputs = Outputs::default();
    let start = StartOrchestration {
        instance: "order-1".to_owned(),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..Default::default()
    };
    let request = Request::Partition(Command::StartOrchestration(start));
    solo.partition.step(Event::asked(request, Some(Ticket(9))), solo.now, &mut outputs);
    solo.partition.step(Event::DiskFull(true), solo.now, &mut outputs);
    let query = Query::Instance { instance: order(), with_values: false };
    solo.partition.step(Event::Query { query, ticket: Ticket(10) }, solo.now, &mut outputs);
    let replies: Vec<_> = outputs.settled.drain(..).map(|(_, settled)| settled).collect();
    assert!(
        matches!(
            replies.as_slice(),
            [Settled::Reply(Err(Unavailable::Unknown)), Settled::Answer(Err(Unavailable::DiskFull))]
        ),
        "{replies:?}"
    );
    solo.partition.settle(solo.now, &mut outputs);
    for output in outputs.log {
        solo.log.append(&output.records).expect("space is free again");
        solo.log.sync().expect("a healthy disk");
        solo.feed(Event::Persisted { number: output.number });
    }
    solo.feed(Event::DiskFull(false));
    assert_eq!(solo.status(), Some(StatusName::Pending));
}

#[test]
fn a_sole_voter_persists_its_compaction_without_a_later_commit() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.start_order();
    solo.now = solo.now.plus(Duration::from_secs(1));
    solo.feed(Event::Woke);
    assert!(solo.tables.applied().expect("a position").index > 0, "there was a checkpoint");
    let mut outputs = Outputs::default();
    solo.partition.settle(solo.now.plus(Duration::from_secs(1)), &mut outputs);
    assert!(outputs.flush);
}
