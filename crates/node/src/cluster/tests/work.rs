//! Tests that workers receive work from every leader, also after a node fails.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, Ordering};

use engine::event::{Action, ActionKind, CompleteOrchestration};
use engine::partition::command::CompleteOrchestrationTurn;
use outlast_proto::durable_task::{OrchestrationStatus, WorkItem};
use partition::dispatch::{PerKind, Task, Worker};
use partition::watch::Until;
use prost::Message as _;

use super::*;

/// A worker that completes and counts every orchestration it receives.
pub(super) async fn work(hub: Arc<Hub>, ran: Arc<AtomicU32>) {
    work_through(&hub, &hub, (2, ran)).await;
}

/// Like `work`, with a slot limit and with results sent through another node, as behind a load balancer.
async fn work_through(hub: &Hub, answers: &Hub, (turns, ran): (i32, Arc<AtomicU32>)) {
    let slots = PerKind { turns, activities: 1, batches: 1 };
    let mut items = hub.connect(Worker::of_all(slots, hub.gateway.site()));
    while let Some(item) = poll_fn(|context| items.poll_next(context)).await {
        let item = WorkItem::decode(item).expect("a work item");
        let token = hub.dispatch().token(&item.completion_token).expect("one of ours");
        let Task::Turn { turn, delivered, started_at } = token.task else { panic!("{token:?} is no turn's") };
        let end = CompleteOrchestration {
            orchestration_status: OrchestrationStatus::Completed as i32,
            ..CompleteOrchestration::default()
        };
        let command = Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
            instance: token.instance.as_str().to_owned(),
            execution: token.execution.clone(),
            epoch: token.token_epoch(),
            turn,
            started_at: started_at.into(),
            delivered,
            actions: vec![Action { id: 1, kind: Some(ActionKind::CompleteOrchestration(end)) }],
            ..CompleteOrchestrationTurn::default()
        });
        ran.fetch_add(1, Ordering::SeqCst);
        // Refused if the item was redelivered, in which case another result counts.
        drop(answers.answer(&token, Box::new(command)).await);
    }
}

/// Drives the dispatch timers, as a full server does.
pub(super) async fn tick(node: Arc<Node>) {
    let mut interval = tokio::time::interval(Duration::from_millis(20));
    loop {
        interval.tick().await;
        let now = node.platform().clock.monotonic();
        node.hub_registry.list().iter().for_each(|hub| hub.dispatch().tick(now));
        node.gateway().catch_up();
    }
}

pub(super) async fn ends(hub: &Hub, id: &str) {
    let id = instance(id);
    let watch = hub.watch(&id, Until::Ended);
    let ended = async {
        while !hub.instance(&id, false).await.ok().flatten().is_some_and(|view| view.status.is_terminal()) {
            watch.changed().await;
        }
    };
    tokio::time::timeout(TIMEOUT, ended).await.unwrap_or_else(|_| panic!("{id} does not end"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_on_one_node_receives_work_from_all_even_after_a_node_fails() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    third.has_voters(3).await;
    let (client_hub, working) = (second.hub().await, third.hub().await);
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(work(Arc::clone(&working), Arc::default()));
    for member in [&first, &second, &third] {
        tasks.spawn(tick(Arc::clone(&member.node)));
    }
    for number in 0..10 {
        begin(&client_hub, &format!("before-{number}")).await;
    }
    for number in 0..10 {
        ends(&client_hub, &format!("before-{number}")).await;
    }
    first.end(&net).await;
    for number in 0..10 {
        begin(&client_hub, &format!("after-{number}")).await;
    }
    for number in 0..10 {
        ends(&client_hub, &format!("after-{number}")).await;
        ends(&working, &format!("after-{number}")).await;
    }
    tasks.shutdown().await;
    drop((client_hub, working));
    for member in [second, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_replying_through_another_node_regains_its_slot_after_a_leader_change() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    third.has_voters(3).await;
    let (answering, working) = (second.hub().await, third.hub().await);
    let mut tasks = tokio::task::JoinSet::new();
    let hubs = (Arc::clone(&working), Arc::clone(&answering));
    tasks.spawn(async move { work_through(&hubs.0, &hubs.1, (1, Arc::default())).await });
    for member in [&first, &second, &third] {
        tasks.spawn(tick(Arc::clone(&member.node)));
    }
    for number in 0..10 {
        begin(&answering, &format!("before-{number}")).await;
        ends(&answering, &format!("before-{number}")).await;
    }
    first.end(&net).await;
    for number in 0..10 {
        begin(&answering, &format!("after-{number}")).await;
        ends(&answering, &format!("after-{number}")).await;
    }
    tasks.shutdown().await;
    drop((answering, working));
    for member in [second, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}
