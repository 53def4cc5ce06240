//! Tests of ticks that wait for a previous run, on three nodes without workers.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::{Command, Purge, Terminate};
use engine::partition::effect::Reply;
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::{
    CatchUp, Change, ChangeSchedule, Overlap, PutSchedule, Run, Spec,
};
use engine::time::Timestamp;
use futures_util::future::join_all;
use runtime::tasks::DropGuard;

use crate::Hub;
use crate::testing::cluster::{Member, Net, instance, start, three, until};

const PARTITION: PartitionId = PartitionId(0);
/// Ticks per schedule, all far in the past.
const TICKS: u64 = 3;

fn tickers(members: &[Member]) -> Vec<DropGuard> {
    let spawn = |member: &Member| {
        let tasks = member.node.tasks().child();
        crate::lifecycle::background::spawn_scheduler(&member.node, &tasks);
        tasks.cancel_on_drop()
    };
    members.iter().map(spawn).collect()
}

async fn put(hub: &Hub, name: &str, overlap: Overlap) {
    let spec = Spec {
        orchestration: "report".to_owned(),
        every: Some(1),
        end_at: Some(Timestamp::ZERO.plus(Duration::from_secs(TICKS + 1)).into()),
        catch_up: CatchUp::All.into(),
        overlap: overlap.into(),
        ..Spec::default()
    };
    let create = shown(hub, name).await.is_none();
    let next = Some(Timestamp::new(if create { 1 } else { 3 }, 0).into());
    let put = PutSchedule {
        name: name.to_owned(),
        spec: Some(Box::new(spec)),
        next,
        create,
        ..PutSchedule::default()
    };
    assert_eq!(hub.submit_to_partition(PARTITION, Command::PutSchedule(put)).await, Ok(Reply::Done));
}

async fn shown(hub: &Hub, name: &str) -> Option<ScheduleView> {
    hub.schedule(PARTITION, name.to_owned()).await.expect("it is led")
}

async fn has_started(hub: &Hub, name: &str, runs: u64) {
    until(async || shown(hub, name).await.is_some_and(|view| view.started == runs)).await;
}

async fn end_last_run(hub: &Hub, name: &str) {
    let run = shown(hub, name).await.expect("it is there").last_instance;
    let end = Command::Terminate(Terminate { instance: run.clone(), ..Terminate::default() });
    // Its start may be in flight.
    until(async || matches!(hub.instance(&instance(&run), false).await, Ok(Some(_)))).await;
    assert_eq!(hub.submit(&instance(&run), end).await, Ok(Reply::Done));
}

/// The number of instance watchers across all nodes.
async fn watchers(members: &[Member]) -> usize {
    join_all(members.iter().map(Member::hub)).await.iter().map(|hub| hub.watchers().count()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_ticks_are_woken_when_their_runs_end_even_after_a_leader_change() {
    let net = Net::new();
    let mut members = three(&net).await;
    let hub = members[1].hub().await;
    let names: Vec<String> = (0..150).map(|number| format!("report-{number}")).collect();
    join_all(names.iter().map(|name| put(&hub, name, Overlap::Wait))).await;
    let _tickers = tickers(&members);
    until(async || watchers(&members).await >= names.len()).await;
    for runs in 1..TICKS {
        join_all(names.iter().map(|name| has_started(&hub, name, runs))).await;
        join_all(names.iter().map(|name| end_last_run(&hub, name))).await;
        if runs == 1 {
            let leader = hub.route(PARTITION).and_then(|route| route.is_at());
            let leader = members.iter().position(|member| Some(member.id) == leader);
            members.remove(leader.unwrap_or(0)).end(&net).await;
        }
    }
    join_all(names.iter().map(|name| has_started(&hub, name, TICKS))).await;
    until(async || watchers(&members).await == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_tick_notices_that_its_schedule_is_changed_or_deleted() {
    let net = Net::new();
    let members = three(&net).await;
    let (hub, _tickers) = (members[0].hub().await, tickers(&members));
    put(&hub, "changed", Overlap::Wait).await;
    until(async || watchers(&members).await > 0).await;
    put(&hub, "changed", Overlap::Allow).await;
    has_started(&hub, "changed", TICKS).await;
    until(async || watchers(&members).await == 0).await;

    // Its first tick is before those that the ticker has passed.
    put(&hub, "deleted", Overlap::Wait).await;
    until(async || watchers(&members).await > 0).await;
    let change = Some(Change::Delete(Default::default()));
    let delete = ChangeSchedule { name: "deleted".to_owned(), change, ..ChangeSchedule::default() };
    assert_eq!(hub.submit_to_partition(PARTITION, Command::ChangeSchedule(delete)).await, Ok(Reply::Done));
    until(async || watchers(&members).await == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purged_run_blocks_no_tick() {
    let net = Net::new();
    let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = member.hub().await;
    put(&hub, "report", Overlap::Skip).await;
    let run = Run { instance: "by-hand".to_owned(), execution: "e".repeat(32), ..Run::default() };
    let trigger =
        ChangeSchedule { name: "report".to_owned(), change: Some(Change::Trigger(run)), request: None };
    assert_eq!(hub.submit_to_partition(PARTITION, Command::ChangeSchedule(trigger)).await, Ok(Reply::Done));
    end_last_run(&hub, "report").await;
    let purge = Command::Purge(Purge { instance: "by-hand".to_owned(), ..Purge::default() });
    assert_eq!(hub.submit(&instance("by-hand"), purge).await, Ok(Reply::Purged { count: 1 }));
    let _tickers = tickers(std::slice::from_ref(&member));
    has_started(&hub, "report", 2).await;
    assert_eq!(shown(&hub, "report").await.map(|view| view.skipped), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedule_in_an_unknown_time_zone_keeps_its_tick() {
    let net = Net::new();
    let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let (hub, tick) = (member.hub().await, Timestamp::new(1, 0));
    let (cron, zone) = (Some("* * * * *".to_owned()), "Mars/Olympus".to_owned());
    let spec = Some(Box::new(Spec { orchestration: "report".to_owned(), cron, zone, ..Spec::default() }));
    let name = "far".to_owned();
    let far = PutSchedule { name, spec, next: Some(tick.into()), create: true, ..PutSchedule::default() };
    assert_eq!(hub.submit_to_partition(PARTITION, Command::PutSchedule(far)).await, Ok(Reply::Done));
    put(&hub, "near", Overlap::Allow).await;
    let _tickers = tickers(std::slice::from_ref(&member));
    has_started(&hub, "near", TICKS).await;
    assert_eq!(shown(&hub, "far").await.map(|view| view.next), Some(Some(tick)));
}
