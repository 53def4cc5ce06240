//! Plays a worker step by step, to bring instances and entities into the state that a test needs.

use std::future::poll_fn;

use api::Status;
use engine::event::{Action, ActionKind, CompleteOrchestration, FailureDetails, ScheduleTask};
use engine::partition::StatusName;
use engine::partition::command::{
    ActivityKey, Command, CompleteActivity, CompleteEntityBatch, CompleteOrchestrationTurn, MarkEntityStuck,
    OperationResult, StartOrchestration, Suspend, Terminate, TokenEpoch,
};
use engine::partition::effect::Reply;
use node::Hub;
use node::testing::cluster::{TIMEOUT, instance, until};
use outlast_proto::durable_task::WorkItem;
use partition::dispatch::{PerKind, Task, Token, Worker};
use partition::query;
use prost::Message as _;

use super::Api;

/// Applies a command that the partition must accept.
pub(crate) async fn apply(hub: &Hub, id: &str, command: Command) {
    let id = engine::id::EntityId::parse(id).map_or_else(|_| instance(id), |it| it.as_instance().clone());
    let reply = Box::pin(hub.submit(&id, command)).await.unwrap();
    assert!(matches!(reply, Reply::Done | Reply::Started { .. }), "{reply:?}");
}

/// Starts an `Order` and brings it to a status. Its input would not survive parsing, and its output is not JSON.
pub(crate) async fn create(hub: &Hub, id: &str, status: Status) {
    let instance = id.to_owned();
    let start = StartOrchestration {
        instance: instance.clone(),
        execution: "e".repeat(32),
        name: "Order".to_owned(),
        input: Some(r#"{"big": 12345678901234567890123}"#.to_owned()),
        ..Default::default()
    };
    apply(hub, id, Command::StartOrchestration(start)).await;
    let command = match status {
        Status::Pending => return,
        Status::Running => return turn(hub, id, Vec::new()).await,
        Status::Completed | Status::Failed => return finish(hub, id, status).await,
        Status::Suspended => Command::Suspend(Suspend { instance, ..Default::default() }),
        Status::Terminated => Command::Terminate(Terminate {
            instance,
            output: Some("not json".to_owned()),
            ..Default::default()
        }),
    };
    apply(hub, id, command).await;
}

/// Completes or fails an instance in its next turn.
pub(crate) async fn finish(hub: &Hub, id: &str, status: Status) {
    let fails = status == Status::Failed;
    let end = CompleteOrchestration {
        orchestration_status: if fails { StatusName::Failed } else { StatusName::Completed }.wire(),
        result: (!fails).then(|| "not json".to_owned()),
        failure_details: fails.then(failure),
        ..Default::default()
    };
    turn(hub, id, vec![ActionKind::CompleteOrchestration(end)]).await;
}

fn failure() -> FailureDetails {
    FailureDetails { error_type: "E".to_owned(), error_message: "no stock".to_owned(), ..Default::default() }
}

/// Waits until an instance has new events, and answers them with these actions.
pub(crate) async fn turn(hub: &Hub, id: &str, actions: Vec<ActionKind>) {
    let read = async || hub.instance(&instance(id), false).await.unwrap().filter(|view| view.inbox > 0);
    until(async || read().await.is_some()).await;
    let view = read().await.unwrap();
    let meta = hub.query(view.instance.partition(hub.partitions()), query::Meta).await.unwrap();
    let first_id = i32::try_from(view.history_events).unwrap();
    let turn = CompleteOrchestrationTurn {
        instance: id.to_owned(),
        execution: view.execution,
        epoch: TokenEpoch { lineage: meta.epoch.lineage.0, lease: meta.epoch.lease.0, term: meta.epoch.term },
        turn: view.turn,
        started_at: meta.at.into(),
        delivered: view.inbox,
        actions: (first_id..).zip(actions).map(|(id, kind)| Action { id, kind: Some(kind) }).collect(),
        ..Default::default()
    };
    apply(hub, id, Command::CompleteOrchestrationTurn(turn)).await;
}

/// Connects a worker until it has received `count` activities or entity batches of an instance or entity. Each
/// comes as text, both decoded and raw, because decoding drops the fields that only Outlast knows.
pub(crate) async fn take(hub: &Hub, id: &str, count: usize) -> Vec<(Token, String)> {
    let mut items = hub.connect(Worker::of_all(PerKind { turns: 20, activities: 20, batches: 20 }, ""));
    let mut taken = Vec::new();
    while taken.len() < count {
        let item = tokio::time::timeout(TIMEOUT, poll_fn(|context| items.poll_next(context))).await.unwrap();
        let raw = item.unwrap();
        let item = WorkItem::decode(raw.clone()).unwrap();
        let token = hub.dispatch().token(&item.completion_token).unwrap();
        if token.instance.as_str() == id && !matches!(token.task, Task::Turn { .. }) {
            taken.push((token, format!("{item:?} {}", String::from_utf8_lossy(&raw))));
        }
    }
    taken
}

/// Schedules activities in the instance's next turn. Returns a failure for each, in order.
pub(crate) async fn schedule(hub: &Hub, id: &str, names: &[&str]) -> Vec<CompleteActivity> {
    let action = |name: &&str| {
        ActionKind::ScheduleTask(ScheduleTask { name: (*name).to_owned(), ..Default::default() })
    };
    turn(hub, id, names.iter().map(action).collect()).await;
    let mut failures = Vec::new();
    for (token, _) in take(hub, id, names.len()).await {
        let Task::Activity { scheduled_by, ordinal, task } = token.task else { panic!("{token:?}") };
        let activity =
            ActivityKey { instance: id.into(), term: scheduled_by.term, index: scheduled_by.index, ordinal };
        let (epoch, execution) = (token.token_epoch(), token.execution);
        failures.push(CompleteActivity {
            activity,
            epoch,
            execution,
            task,
            failure: Some(failure()),
            ..Default::default()
        });
    }
    failures.sort_by_key(|it| it.task);
    failures
}

/// Turns a failure from [`schedule`] into a result.
pub(crate) fn succeed(activity: CompleteActivity, result: &str) -> Command {
    Command::CompleteActivity(CompleteActivity { result: Some(result.to_owned()), failure: None, ..activity })
}

/// Creates an entity with a state. Without one, it is stuck on its first operation.
pub(crate) async fn create_entity(api: &Api, hub: &str, id: &str, state: Option<&str>) {
    let hub = api.hub(hub).await;
    let path = format!("/api/v1/hubs/{}/entities/{id}/signals/set", hub.name());
    assert!(api.plain("POST", &path).await.status.is_success());
    let (token, _) = take(&hub, id, 1).await.remove(0);
    let Task::Batch { turn, delivered, .. } = token.task else { panic!("{token:?}") };
    let (entity, epoch, execution) = (id.to_owned(), token.token_epoch(), token.execution);
    let (state, results) = (state.map(str::to_owned), vec![OperationResult::default()]);
    let command = match state {
        Some(_) => Command::CompleteEntityBatch(CompleteEntityBatch {
            entity,
            execution,
            epoch,
            turn,
            delivered,
            results,
            state,
            ..Default::default()
        }),
        None => Command::MarkEntityStuck(MarkEntityStuck {
            entity,
            execution,
            turn,
            delivered,
            reason: "ten attempts".to_owned(),
        }),
    };
    apply(&hub, id, command).await;
}
