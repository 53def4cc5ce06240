//! Retention tests on a standalone node with one partition and an adjustable wall clock.

use engine::event::{Action, ActionKind, CompleteOrchestration, CreateSubOrchestration};
use engine::partition::command::{CompleteOrchestrationTurn, Rewind, Terminate, TokenEpoch};
use engine::partition::view::InstanceView;
use outlast_proto::durable_task::OrchestrationStatus;
use partition::query;
use platform::fault::{SimDisk, SimEntropy};
use runtime::config::{Loader, Profile};
use runtime::observe::metrics::Metrics;
use runtime::testing::clock::Ahead;

use super::*;
use crate::cluster::Place;
use crate::testing::cluster::{begin, instance, until};
use crate::{Node, Platform};

const HOUR: Duration = Duration::from_secs(60 * 60);

async fn start(disk: &SimDisk, clock: Arc<Ahead>) -> (Arc<Node>, Purger) {
    let loader = Loader::new(Profile::Dev)
        .flag("--data", "node.data_dir", "/data")
        .flag("--segment", "storage.segment_bytes", "1MiB")
        .flag("--partitions", "hubs.partitions", "1")
        .flag("--threads", "runner.threads", "1")
        .flag("--retention", "hubs.retention", "orders=1h");
    let config = loader.load().expect("the settings are valid").config;
    let platform =
        Platform { disk: Arc::new(disk.clone()), clock, entropy: Arc::new(SimEntropy::new(1)), calm: || {} };
    let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
    let node = Node::start(config, platform, metrics, Place::alone("")).await.expect("the node starts");
    let hub = node.hubs.get_or_create("orders").await.expect("the hub opens");
    let retention = Arc::new(Retention {
        config: Arc::clone(&node.config),
        tasks: node.tasks.clone(),
        time: Arc::clone(&node.time),
        catalog: Arc::clone(&node.catalog),
        hub_registry: Arc::clone(&node.hub_registry),
    });
    (node, Purger { retention, hub, partition: PartitionId(0), keep: HOUR })
}

async fn is_there(hub: &Hub, id: &str) -> bool {
    hub.instance(&instance(id), false).await.expect("an answer").is_some()
}

async fn begin_and_end(hub: &Hub, id: &str) {
    begin(hub, id).await;
    let end = Command::Terminate(Terminate { instance: id.to_owned(), ..Terminate::default() });
    assert_eq!(hub.submit(&instance(id), end).await, Ok(Reply::Done));
}

/// Waits for an instance to exist, then completes a turn with these actions.
async fn answer(hub: &Hub, id: &str, kinds: Vec<ActionKind>) {
    until(async || is_there(hub, id).await).await;
    let view = hub.instance(&instance(id), false).await.expect("an answer").expect("it is there");
    let route = hub.route(PartitionId(0)).expect("a partition");
    let meta = route.query(hub.admission(), query::Meta).await.unwrap();
    let command = Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
        instance: id.to_owned(),
        execution: view.execution,
        epoch: TokenEpoch { lineage: meta.epoch.lineage.0, lease: meta.epoch.lease.0, term: meta.epoch.term },
        turn: view.turn,
        started_at: meta.at.into(),
        delivered: view.inbox,
        actions: (1..).zip(kinds).map(|(id, kind)| Action { id, kind: Some(kind) }).collect(),
        ..CompleteOrchestrationTurn::default()
    });
    assert_eq!(hub.submit(&instance(id), command).await, Ok(Reply::Done));
}

fn child(id: &str) -> ActionKind {
    let (instance_id, name) = (id.to_owned(), "child".to_owned());
    ActionKind::CreateSubOrchestration(CreateSubOrchestration { instance_id, name, ..Default::default() })
}

fn end(status: OrchestrationStatus) -> Vec<ActionKind> {
    let end = CompleteOrchestration { orchestration_status: status.into(), ..Default::default() };
    vec![ActionKind::CompleteOrchestration(end)]
}

#[test]
fn purging_outpaces_a_busy_partition_and_is_paced_on_a_quiet_one() {
    let purged_per_second = |finished_per_second: f64, took_ms| {
        let took = Duration::from_millis(took_ms);
        let (mut limit, mut purged, mut time) = (PAGE, 0, Duration::ZERO);
        for _ in 0..100 {
            let (pause, next) =
                pace(limit, Duration::from_secs_f64(limit as f64 / finished_per_second), took);
            (limit, purged, time) = (next, purged + limit, time + took + pause);
        }
        (purged as f64 / time.as_secs_f64()).round()
    };
    assert_eq!(purged_per_second(1.0, 5), 320.0);
    assert_eq!(purged_per_second(2_000.0, 5), 4_000.0);
    assert!(purged_per_second(1_000.0, 200) > 1_000.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finished_instances_are_purged_on_expiry_but_not_on_a_clock_jump() {
    let (disk, clock) = (SimDisk::new(1), Ahead::new());
    let (node, first) = start(&disk, Arc::clone(&clock)).await;
    let old: Vec<String> = (0..=PAGE).map(|number| format!("old-{number}")).collect();
    join_all(old.iter().map(|id| begin_and_end(&first.hub, id))).await;
    begin(&first.hub, "open").await;
    clock.jump(2 * HOUR);
    first.purge_due().await.expect("it is led");
    assert_eq!(first.hub.metrics().expired.get(), 0);
    node.stop().await.expect("an orderly stop");
    drop((node, first));

    // After a restart, the jump counts as elapsed time.
    let (node, Purger { retention, hub, .. }) = start(&disk, clock).await;
    begin_and_end(&hub, "young").await;
    let all = u64::try_from(old.len()).expect("a few");
    spawn(&retention, node.tasks());
    until(async || hub.metrics().expired.get() == all).await;
    node.tasks().shut_down().await;
    assert!(!is_there(&hub, "old-0").await);
    assert!(is_there(&hub, "open").await && is_there(&hub, "young").await);
    node.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_is_retained_while_a_rewind_of_its_parent_may_need_it() {
    let (node, purger) = start(&SimDisk::new(1), Ahead::new()).await;
    let purger = Purger { keep: Duration::ZERO, ..purger };
    let hub = &*purger.hub;
    let until_purged =
        async |id: &str| until(async || purger.purge_due().await.is_ok() && !is_there(hub, id).await).await;
    begin(hub, "parent").await;
    answer(hub, "parent", vec![child("good")]).await;
    answer(hub, "good", end(OrchestrationStatus::Completed)).await;
    begin_and_end(hub, "later").await;
    until_purged("later").await;
    assert!(is_there(hub, "good").await);

    answer(hub, "parent", end(OrchestrationStatus::Failed)).await;
    let rewind = Command::Rewind(Rewind { instance: "parent".to_owned(), ..Rewind::default() });
    assert_eq!(hub.submit(&instance("parent"), rewind).await, Ok(Reply::Done));
    begin_and_end(hub, "latest").await;
    until_purged("latest").await;
    assert!(is_there(hub, "good").await, "it cannot tell whether a message of the rewind is under way");

    answer(hub, "parent", end(OrchestrationStatus::ContinuedAsNew)).await;
    answer(hub, "parent", vec![child("bad")]).await;
    answer(hub, "bad", end(OrchestrationStatus::Failed)).await;
    until_purged("good").await;
    assert!(is_there(hub, "bad").await);

    answer(hub, "parent", end(OrchestrationStatus::Completed)).await;
    until_purged("bad").await;
    assert!(!is_there(hub, "parent").await);
    node.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_stays_while_a_recursive_termination_has_to_pass_through_it() {
    let (node, purger) = start(&SimDisk::new(1), Ahead::new()).await;
    let purger = Purger { keep: Duration::ZERO, ..purger };
    let hub = &*purger.hub;
    let until_purged =
        async |id: &str| until(async || purger.purge_due().await.is_ok() && !is_there(hub, id).await).await;
    let leaves = |id: &str, status| [vec![child(id)], end(status)].concat();
    begin(hub, "top").await;
    answer(hub, "top", vec![child("upper")]).await;
    answer(hub, "upper", leaves("lower", OrchestrationStatus::ContinuedAsNew)).await;
    answer(hub, "upper", end(OrchestrationStatus::Completed)).await;
    answer(hub, "lower", leaves("leaf", OrchestrationStatus::Completed)).await;
    let has_received = |top: Option<InstanceView>| top.is_some_and(|top| top.inbox > 0);
    until(async || hub.instance(&instance("top"), false).await.is_ok_and(has_received)).await;
    answer(hub, "top", end(OrchestrationStatus::ContinuedAsNew)).await;
    begin_and_end(hub, "between").await;
    until_purged("between").await;
    answer(hub, "top", Vec::new()).await;
    begin_and_end(hub, "later").await;
    until_purged("later").await;
    assert!(is_there(hub, "upper").await && is_there(hub, "lower").await);

    let stop = Terminate { instance: "top".to_owned(), recursive: true, ..Terminate::default() };
    assert_eq!(hub.submit(&instance("top"), Command::Terminate(stop)).await, Ok(Reply::Done));
    answer(hub, "top", end(OrchestrationStatus::Terminated)).await;
    let has_ended = |leaf: Option<InstanceView>| leaf.is_some_and(|leaf| leaf.completed.is_some());
    until(async || hub.instance(&instance("leaf"), false).await.is_ok_and(has_ended)).await;
    until_purged("leaf").await;
    node.stop().await.expect("an orderly stop");
}
