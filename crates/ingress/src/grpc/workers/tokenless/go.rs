//! Support for Microsoft's Go SDK before 1.0, whose 2023 protocol has no completion tokens.
//!
//! The token is carried in data that the SDK echoes unread:
//!
//! - An **activity** response repeats the work item's instance id, which user code never sees. The token
//!   replaces it.
//! - A **turn** gets an extra final termination event whose text is the token. The SDK runs no user code for
//!   it and echoes the text in an action, which is removed again.
//!
//! The rest is an ordinary response. A response without the echo is never committed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{BufMut, Bytes, BytesMut};
use engine::event::{Action, ActionKind};
use engine::id::EntityId;
use engine::partition::command::QUIRKS_SINCE;
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::Task;
use peers::gateway::work::token_of;
use prost::Message;
use proto::OrchestrationStatus;
use proto::history_event::EventType;
use proto::work_item::Request as Work;

use super::{go_steps, is_token};
use crate::grpc::call::Call;
use crate::grpc::origin::Origin;
use crate::grpc::peer::Peer;
use crate::grpc::workers::wire::TurnAnswer;
use crate::grpc::workers::{replay_check, unregistered};

/// Turns tracked per connection. It exceeds the default slot count, which these workers cannot raise.
const LATEST_MAX: usize = 1_000;

/// The tokens of the latest turns delivered on one connection, by instance.
///
/// Used only to attribute a "not registered" or non-determinism failure, after which the worker reads no more events.
/// It does not prove which delivery a response is for, so no turn may be committed with it.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Latest(Mutex<BTreeMap<String, String>>);

impl Latest {
    fn handed_out(&self, instance: &str, token: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= LATEST_MAX {
            all.pop_first();
        }
        all.insert(instance.to_owned(), token.to_owned());
    }

    fn answered(&self, instance: &str) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(instance)
    }
}

/// Stream state for a Go worker.
#[derive(Debug)]
pub(in crate::grpc::workers) struct Go {
    hub: Arc<Hub>,
    peer: Arc<Peer>,
}

impl Go {
    /// Detects this SDK: a Go worker that, unlike later SDKs, declares neither slots nor capabilities.
    pub(in crate::grpc::workers) fn speaks(call: &Origin, request: &proto::GetWorkItemsRequest) -> bool {
        call.is_go() && *request == proto::GetWorkItemsRequest::default()
    }

    pub(in crate::grpc::workers) fn new(call: &Call, hub: &Arc<Hub>) -> Self {
        Self { hub: Arc::clone(hub), peer: Arc::clone(&call.peer) }
    }

    /// Embeds the token where the SDK echoes it. `None` for an entity batch, which the worker would never answer and
    /// which goes to another worker.
    pub(in crate::grpc::workers) fn put_into(&self, mut item: Bytes) -> Option<Bytes> {
        let Some(token) = token_of(&item, self.hub.dispatch()) else { return Some(item) };
        let mut text = self.hub.dispatch().sign(&token);
        let request = match token.task {
            Task::Turn { .. } => {
                self.peer.latest.handed_out(token.instance.as_str(), &text);
                if self.hub.holds_instances() && self.hub.cluster_version() >= QUIRKS_SINCE {
                    item = go_steps::withhold(&item, &mut text).map_or(item, Bytes::from);
                }
                Work::OrchestratorRequest(proto::OrchestratorRequest {
                    new_events: vec![termination(text)],
                    ..proto::OrchestratorRequest::default()
                })
            }
            Task::Activity { .. } => {
                let instance = proto::OrchestrationInstance { instance_id: text, execution_id: None };
                Work::ActivityRequest(proto::ActivityRequest {
                    orchestration_instance: Some(instance),
                    ..proto::ActivityRequest::default()
                })
            }
            Task::Batch { .. } => {
                let entity = EntityId::parse(token.instance.as_str());
                self.hub.reassign_unregistered(&token, entity.as_ref().map_or("", EntityId::name));
                return None;
            }
        };
        // A decoder merges concatenated messages: the last string wins, and lists are appended.
        let more = proto::WorkItem { request: Some(request), ..proto::WorkItem::default() }.encode_to_vec();
        let mut whole = BytesMut::with_capacity(item.len() + more.len());
        whole.put(item);
        whole.put(&*more);
        Some(whole.freeze())
    }
}

pub(in crate::grpc::workers) fn termination(token: String) -> proto::HistoryEvent {
    let terminated = proto::ExecutionTerminatedEvent { input: Some(token), recurse: false };
    proto::HistoryEvent {
        event_id: -1,
        event_type: Some(EventType::ExecutionTerminated(terminated)),
        ..proto::HistoryEvent::default()
    }
}

/// Moves the echoed token into the response's token field. Returns whether the token is only inferred.
pub(in crate::grpc::workers) fn find_in_turn(hub: &Hub, latest: &Latest, answer: &mut TurnAnswer) -> bool {
    let own = &answer.completion_token;
    let is_echo =
        |text: &str| if own.is_empty() { is_token(hub, token_in(text)) } else { token_in(text) == own };
    let echoes = answer.actions.iter().enumerate();
    let echoes = echoes.filter(|(_, action)| repeated(action).is_some_and(is_echo));
    // The synthetic event was last, so its action has the highest id.
    let echo = echoes.max_by_key(|(_, action)| action.id).map(|(at, _)| at);
    let echo = echo.map(|at| answer.actions.remove(at));
    if let Some(echo) = &echo {
        go_steps::compare(repeated(echo).unwrap_or_default(), echo.id, &mut answer.actions);
    }
    if !answer.completion_token.is_empty() {
        return false;
    }
    let latest = latest.answered(&answer.instance);
    let lacked = latest.filter(|_| {
        unregistered::orchestration(answer).is_some() || replay_check::reported(answer).is_some()
    });
    let echo = echo.as_ref().and_then(repeated).map(|text| token_in(text).to_owned());
    let is_inferred = echo.is_none() && lacked.is_some();
    answer.completion_token = echo.or(lacked).unwrap_or_default();
    is_inferred
}

fn token_in(echo: &str) -> &str {
    echo.split_once(go_steps::SEPARATOR).map_or(echo, |(token, _)| token)
}

/// The echoed text, if the action results from a termination.
pub(in crate::grpc::workers) fn repeated(action: &Action) -> Option<&str> {
    match &action.kind {
        Some(ActionKind::CompleteOrchestration(completion))
            if completion.orchestration_status == OrchestrationStatus::Terminated as i32 =>
        {
            completion.result.as_deref()
        }
        _ => None,
    }
}
