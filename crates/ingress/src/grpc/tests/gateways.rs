//! Tests clients and workers of a node that has no replicas and forwards everything.
//!
//! Node 1 has all replicas, and node 2 has none.

use engine::id::{NodeId, PartitionId};
use engine::partition::command::{Command, CompleteActivity};
use engine::partition::effect::{Refusal, Reply};
use node::HubError;
use node::queued::{self, Ended, WriteStatus};
use partition::dispatch::Work;
use partition::messages::{self, Outcome, Unavailable};
use partition::payloads;
use peers::gateway::Gateway;
use peers::route::Answered;
use runtime::testing::cable::Cable;

use super::*;

const LEADER: NodeId = NodeId(1);
const GATEWAY: NodeId = NodeId(2);

struct Two {
    leader: Bench,
    gateway: Bench,
    cable: Cable,
}

impl Two {
    async fn new() -> Self {
        let cable = Cable::new();
        let [first, second] = [LEADER, GATEWAY].map(|node| {
            let gateway = Gateway::new(node, "", cable.links(node), &platform::real::RealEntropy);
            cable.plug_in(node, Arc::<Gateway>::clone(&gateway));
            gateway
        });
        let leader = Bench::among(first).await;
        leader.node.hubs().get_or_create("default").await.expect("a hub");
        cable.connect(LEADER, GATEWAY);
        let gateway = Bench::among(second).await;
        Self { leader, gateway, cable }
    }

    fn heal_links(&self) {
        self.cable.connect(LEADER, GATEWAY);
    }

    fn cut(&self) {
        self.cable.cut(LEADER, GATEWAY);
    }

    /// Waits for an item that is redelivered after a backoff.
    async fn again<T>(&self, item: impl Future<Output = T>) -> T {
        let (node, mut ticker) = (&self.leader.node, tokio::time::interval(Duration::from_millis(20)));
        let ticks = async {
            for _ in 0..3_000 {
                ticker.tick().await;
                node.hub_registry()
                    .list()
                    .iter()
                    .for_each(|hub| hub.dispatch().tick(node.platform().clock.monotonic()));
            }
        };
        tokio::select! {
            biased;
            item = item => item,
            () = ticks => panic!("it is not handed out again"),
        }
    }

    async fn stop(self) {
        self.cable.unplug();
        self.gateway.stop().await;
        self.leader.stop().await;
    }
}

/// Waits for completion. Frames are ordered, so earlier ones have arrived by then.
async fn ends(bench: &Bench, id: &str) -> proto::OrchestrationState {
    tokio::time::timeout(Duration::from_secs(60), bench.wait(id)).await.expect("a waiter is notified")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_and_workers_of_a_node_without_replicas_are_served_through_another() {
    let two = Two::new().await;
    let hub = two.gateway.node.hubs().get_or_create("default").await.expect("the hub");
    let mut worker = two.gateway.worker(everything()).await;
    for id in ["a", "b", "c", "d"] {
        two.gateway.start(id, "hello").await;
        let (turn, token) = worker.turn().await;
        assert_eq!((turn.instance_id.as_str(), turn.new_events.len()), (id, 2));
        worker.answer(&token, vec![task("greet")]).await.expect("accepted");
        let (_, token) = worker.activity().await;
        worker.answer_activity(&token, "\"hi\"").await.expect("accepted");
        let (turn, token) = worker.turn().await;
        assert_eq!((turn.past_events.len(), turn.new_events.len()), (3, 2));
        worker.answer(&token, vec![done("\"out\"")]).await.expect("accepted");
        let late = worker.answer_activity(&token, "1").await.expect_err("it is a turn's token");
        assert_eq!(late.code(), Code::InvalidArgument);
        let seen = ends(&two.gateway, id).await;
        assert_eq!((seen.output.as_deref(), seen.tags["team"].as_str()), (Some("\"out\""), "pay"));
        assert_eq!(two.leader.get(id).await.and_then(|state| state.output), seen.output);
    }
    for partition in 0..hub.partitions() {
        let route = hub.route(PartitionId(partition)).expect("a partition");
        assert_eq!(route.is_at(), Some(LEADER));
    }
    let text = format!("\"{}\"", "x".repeat(300_000));
    let large = proto::CreateInstanceRequest {
        instance_id: "large".into(),
        name: "hello".into(),
        input: Some(text.clone()),
        ..Default::default()
    };
    two.gateway.client.clone().start_instance(large).await.expect("it starts");
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![done(&text)]).await.expect("accepted");
    let state = ends(&two.gateway, "large").await;
    assert_eq!((state.input.as_ref(), state.output.as_ref()), (Some(&text), Some(&text)));
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_through_a_gateway_returns_on_completion() {
    let two = Two::new().await;
    two.leader.start("a", "hello").await;
    let hub = two.leader.node.hubs().get_or_create("default").await.expect("the hub");
    let client = two.gateway.client.clone();
    let waiting = tokio::spawn(async move {
        let request = proto::GetInstanceRequest { instance_id: "a".into(), get_inputs_and_outputs: true };
        client.clone().wait_for_instance_completion(request).await
    });
    while hub.watchers().count() == 0 {
        tokio::task::yield_now().await;
    }
    let mut worker = two.leader.worker(everything()).await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    let outcome = tokio::time::timeout(Duration::from_secs(60), waiting).await.expect("it is notified");
    let state = outcome.expect("no panic").expect("an answer").into_inner().orchestration_state;
    assert_eq!(state.and_then(|state| state.output).as_deref(), Some("1"));
    while hub.watchers().count() > 0 {
        tokio::task::yield_now().await;
    }
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateway_worker_items_are_redelivered_when_the_session_ends() {
    let two = Two::new().await;
    let mut worker = two.gateway.worker(everything()).await;
    two.gateway.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("greet")]).await.expect("accepted");
    let (_, first) = worker.activity().await;
    two.cut();
    two.heal_links();
    let (_, second) = worker.activity().await;
    assert_ne!(first, second, "it is redelivered on the same worker's open stream");
    worker.answer_activity(&first, "\"first\"").await.expect("the first answer that comes counts");
    let late = worker.answer_activity(&second, "\"second\"").await;
    let (turn, token) = worker.turn().await;
    assert_eq!(turn.new_events.len(), 2, "one result: {late:?}");
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    assert_eq!(ends(&two.gateway, "a").await.output.as_deref(), Some("1"));
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn item_abandoned_while_the_leader_is_unreachable_is_redelivered_on_reconnect() {
    let two = Two::new().await;
    let mut worker = two.leader.worker(everything()).await;
    two.gateway.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    let hub = two.gateway.node.hubs().get_or_create("default").await.expect("a hub");
    let token = hub.dispatch().token(&token).expect("one of ours");
    let route = hub.route(token.partition).expect("a partition");
    two.cut();
    while route.is_led() {
        tokio::task::yield_now().await;
    }
    hub.abandoned(&token);
    two.heal_links();
    let (_, token) = two.again(worker.turn()).await;
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    drop((hub, route));
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_whose_large_payload_is_lost_causes_redelivery() {
    let two = Two::new().await;
    let mut worker = two.gateway.worker(everything()).await;
    two.gateway.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    worker.answer(&token, vec![task("greet")]).await.expect("accepted");
    let hub = two.gateway.node.hubs().get_or_create("default").await.expect("a hub");
    let token = hub.dispatch().token(&worker.activity().await.1).expect("one of ours");
    let Work::Activity { key: activity } = token.work() else { panic!("{token:?} is no activity's") };
    let (epoch, execution, result) =
        (token.token_epoch(), token.execution.clone(), Some("x".repeat(100_000)));
    let outcome = CompleteActivity { activity, epoch, execution, result, ..CompleteActivity::default() };
    let mut command = Command::CompleteActivity(outcome);
    assert_eq!(payloads::take_out(&mut command, payloads::PayloadThresholds::default()).len(), 1);
    let answered = Some(Answered { dispatch: hub.dispatch(), token: &token });
    let route = hub.route(token.partition).expect("a partition");
    let reply = route.submit(hub.admission(), messages::Request::Partition(command), answered).await;
    assert!(matches!(reply, Ok(Outcome::Partition(Reply::Refused(Refusal::PayloadMissing)))), "{reply:?}");
    let (_, token) = two.again(worker.activity()).await;
    worker.answer_activity(&token, "1").await.expect("accepted");
    drop((hub, route));
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_that_connects_while_the_leaders_hub_is_closed_gets_work_once_it_opens() {
    let two = Two::new().await;
    let hub = two.leader.node.hubs().get_or_create("default").await.expect("a hub");
    hub.dispatch().close();
    let mut worker = two.gateway.worker(everything()).await;
    two.gateway.start("a", "hello").await;
    two.leader.node.gateway().reopen_hub(hub.served());
    let (_, token) = two.again(worker.turn()).await;
    worker.answer(&token, vec![done("1")]).await.expect("accepted");
    drop(hub);
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_retried_after_session_loss_and_applied_once() {
    let two = Two::new().await;
    let mut worker = two.gateway.worker(everything()).await;
    two.gateway.start("a", "hello").await;
    let (_, token) = worker.turn().await;
    two.cable.swallow_outcomes(true);
    let start =
        proto::CreateInstanceRequest { instance_id: "b".into(), name: "hello".into(), ..Default::default() };
    let mut client = two.gateway.client.clone();
    let starting = tokio::spawn(async move { client.start_instance(start).await });
    two.cable.swallowed(1).await;
    let event =
        proto::RaiseEventRequest { instance_id: "a".into(), name: "paid".into(), ..Default::default() };
    let mut client = two.gateway.client.clone();
    let raising = tokio::spawn(async move { client.raise_event(event).await });
    two.cable.swallowed(2).await;
    let mut answering = worker.client.clone();
    let response = proto::OrchestratorResponse { completion_token: token, ..Default::default() };
    let answering = tokio::spawn(async move { answering.complete_orchestrator_task(response).await });
    two.cable.swallowed(3).await;
    two.cut();
    two.cable.swallow_outcomes(false);
    two.heal_links();
    starting.await.expect("no panic").expect("it has started");
    raising.await.expect("no panic").expect("it is raised");
    answering.await.expect("no panic").expect("its repeat is accepted");
    loop {
        let (turn, token) = worker.turn().await;
        let is_event = |event: &&proto::HistoryEvent| {
            matches!(event.event_type, Some(proto::history_event::EventType::EventRaised(_)))
        };
        if turn.instance_id == "a" {
            assert_eq!(turn.new_events.iter().filter(is_event).count(), 1, "{turn:?}");
            // The first turn may have been redelivered before its response was retried. That response is still
            // accepted.
            if worker.answer(&token, vec![done("1")]).await.is_ok() {
                break;
            }
        }
    }
    assert_eq!(ends(&two.gateway, "a").await.output.as_deref(), Some("1"));
    two.stop().await;
}

/// A request that may be queued if no leader is reachable.
fn queueable<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("outlast-when-unreachable", "queue".parse().expect("a value"));
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_events_arrive_once_and_in_order_even_if_one_was_already_applied() {
    let two = Two::new().await;
    two.gateway.start("a", "hello").await;
    let raise = |name: &str| {
        let request = queueable(proto::RaiseEventRequest {
            instance_id: "a".into(),
            name: name.into(),
            ..Default::default()
        });
        let mut client = two.gateway.client.clone();
        async move {
            let raised = client.raise_event(request).await.expect("it is raised or queued");
            raised.metadata().get("outlast-queued").map(|number| number.to_str().unwrap().to_owned())
        }
    };
    assert_eq!(raise("0").await, None, "a leader is reached");
    two.cable.swallow_outcomes(true);
    let first = tokio::spawn(raise("1"));
    two.cable.swallowed(1).await;
    two.cut();
    assert_eq!(first.await.expect("no panic").as_deref(), Some("1"));
    assert_eq!(raise("2").await.as_deref(), Some("2"));
    let purge = |which| {
        let request = queueable(proto::PurgeInstancesRequest { request: Some(which), ..Default::default() });
        let mut client = two.gateway.client.clone();
        async move { client.purge_instances(request).await }
    };
    use proto::purge_instances_request::Request as Which;
    let many = purge(Which::PurgeInstanceFilter(proto::PurgeInstanceFilter::default())).await;
    assert_eq!(many.expect_err("only one can be queued").code(), Code::InvalidArgument);
    let purged = purge(Which::InstanceId("a".into())).await.expect("it is queued");
    let number = purged.metadata().get("outlast-queued").expect("no leader is reached");
    assert_eq!(number, "3", "it does nothing to what has not ended");
    two.cable.swallow_outcomes(false);
    two.heal_links();
    let node = Arc::clone(&two.gateway.node);
    node::lifecycle::background::spawn_queue_sender(&node, node.tasks());
    let is_done = |write: &(u64, queued::Write, WriteStatus)| write.2 == WriteStatus::Ended(Ended::Done);
    let sent = async {
        while !node.queued().list().iter().all(is_done) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), sent).await.expect("they are sent");
    let (turn, _) = two.leader.worker(everything()).await.turn().await;
    let names = turn.new_events.iter().filter_map(|event| match &event.event_type {
        Some(proto::history_event::EventType::EventRaised(raised)) => Some(raised.name.as_str()),
        _ => None,
    });
    assert_eq!(names.collect::<Vec<_>>(), ["0", "1", "2"]);
    drop(node);
    two.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_without_deduplication_has_an_unknown_outcome_after_session_loss() {
    let two = Two::new().await;
    two.cable.swallow_outcomes(true);
    let node = Arc::clone(&two.gateway.node);
    let deleting = tokio::spawn(async move { node.hub_admin().delete("default", "ann").await });
    let is_deleted = async || {
        let hubs = two.leader.node.catalog().hubs().await.expect("the catalog answers");
        hubs.iter().all(|hub| hub.deleted.is_some())
    };
    let deleted = async {
        while !is_deleted().await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), deleted).await.expect("it is deleted");
    two.cut();
    let unknown = deleting.await.expect("no panic").expect_err("the outcome is unknown");
    assert!(matches!(unknown, HubError::Unavailable(Unavailable::Unknown)), "{unknown}");
    two.cable.swallow_outcomes(false);
    two.heal_links();
    two.stop().await;
}
