//! Counts deliveries and results on the worker's connection.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use node::worker_connections::{WorkEvent, WorkerConnection};
use outlast_proto::durable_task::operation_result::ResultType;
use outlast_proto::durable_task::{EntityBatchResult, WorkItem, work_item};
use partition::dispatch::Kind;
use prost::Message as _;
use runtime::auth::Principal;

use super::wire::{ActivityAnswer, TurnAnswer};
use super::{turn, unregistered};
use crate::grpc::call::Call;

pub(super) fn connection(call: &Call) -> &Arc<WorkerConnection> {
    call.peer.worker.get_or_init(|| {
        let credential =
            matches!(call.principal, Principal::Known(_)).then(|| call.principal.name().to_owned());
        call.shared.node.worker_connections.add(
            call.peer.address,
            credential,
            call.hub_name().to_owned(),
            call.shared.node.config().hosting.enabled,
        )
    })
}

/// The same on every node of a release.
fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// An encoded `WorkItem` starts with the key of its request.
pub(super) fn count_delivery(connection: &WorkerConnection, item: &[u8]) {
    let kind = match item.first().map(|key| key >> 3) {
        Some(1) => Kind::Turn,
        Some(2) => Kind::Activity,
        _ => Kind::Batch,
    };
    connection.count(kind, WorkEvent::Delivered);
    if kind == Kind::Activity
        && let Some(mut activities) = connection.activities()
        && let Ok(item) = WorkItem::decode(item)
        && let Some(work_item::Request::ActivityRequest(request)) = &item.request
    {
        let instance = request.orchestration_instance.as_ref().map(|it| &it.instance_id);
        let task = hash((instance, &request.name, &request.input));
        activities.start(hash(&item.completion_token), task, request.name.clone());
    }
}

pub(super) fn count_turn(connection: &WorkerConnection, answer: &TurnAnswer) {
    let event = match answer.actions.iter().find_map(turn::failure) {
        None if answer.requires_history || answer.lacks_version => WorkEvent::Declined,
        None => WorkEvent::Succeeded,
        Some(_) if unregistered::orchestration(answer).is_some() => WorkEvent::Declined,
        Some(_) => WorkEvent::Failed,
    };
    connection.count(Kind::Turn, event);
}

pub(super) fn count_activity(connection: &WorkerConnection, answer: &ActivityAnswer) {
    let event = match &answer.failure {
        None => WorkEvent::Succeeded,
        Some(_) if unregistered::activity(answer).is_some() => WorkEvent::Declined,
        Some(_) => WorkEvent::Failed,
    };
    let event =
        connection.activities().map_or(event, |mut it| it.finish(hash(&answer.completion_token), event));
    connection.count(Kind::Activity, event);
}

pub(super) fn count_batch(connection: &WorkerConnection, answer: &EntityBatchResult) {
    if unregistered::entity(answer).is_some() {
        return connection.count(Kind::Batch, WorkEvent::Declined);
    }
    for result in &answer.results {
        let has_failed = matches!(result.result_type, Some(ResultType::Failure(_)));
        connection.count(Kind::Batch, if has_failed { WorkEvent::Failed } else { WorkEvent::Succeeded });
    }
}
