//! Counts deliveries and results on the worker's connection.

use std::sync::Arc;

use node::worker_connections::{WorkEvent, WorkerConnection};
use outlast_proto::durable_task::EntityBatchResult;
use outlast_proto::durable_task::operation_result::ResultType;
use partition::dispatch::Kind;
use runtime::auth::Principal;

use super::wire::{ActivityAnswer, TurnAnswer};
use super::{turn, unregistered};
use crate::grpc::call::Call;

pub(super) fn connection(call: &Call) -> &Arc<WorkerConnection> {
    call.peer.worker.get_or_init(|| {
        let credential =
            matches!(call.principal, Principal::Known(_)).then(|| call.principal.name().to_owned());
        call.shared.node.worker_connections.add(call.peer.address, credential, call.hub_name().to_owned())
    })
}

/// An encoded `WorkItem` starts with the key of its request.
pub(super) fn count_delivery(connection: &WorkerConnection, item: &[u8]) {
    let kind = match item.first().map(|key| key >> 3) {
        Some(1) => Kind::Turn,
        Some(2) => Kind::Activity,
        _ => Kind::Batch,
    };
    connection.count(kind, WorkEvent::Delivered);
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
