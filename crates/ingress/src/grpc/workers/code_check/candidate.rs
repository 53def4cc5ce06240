//! A candidate worker: builds its work items as a node would, and judges its responses by a node's rules.
//!
//! Python's SDK answers with no action both if the code waits and if it has returned before a recorded step. Its turn
//! therefore ends with a termination, which runs no user code and which only code that still waits confirms. Go's SDK
//! gets the same event, as it does from a node.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use engine::cluster_version::CLUSTER_VERSION;
use engine::event::{EventKind, HistoryEvent, OrchestratorStarted};
use engine::limits::WORK_ITEM_BYTES_MAX;
use engine::partition::command::CompleteOrchestrationTurn;
use engine::partition::view::RecordedEvent;
use engine::partition::{StatusName, replay_mismatch, without_input};
use outlast_proto::durable_task as proto;
use partition::dispatch::{Kind, Worker};
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;

use super::{History, IN_FLIGHT_MAX, Verdict};
use crate::grpc::history::chunks;
use crate::grpc::origin::Origin;
use crate::grpc::workers::dapr::work_items::DaprWorker;
use crate::grpc::workers::replay_check::{self, Sender};
use crate::grpc::workers::tokenless::{go, go_steps, java};
use crate::grpc::workers::wire::TurnAnswer;
use crate::grpc::workers::{dotnet, item_size, stream, turn, unregistered};

/// A longer history omits the inputs of its tasks, and is streamed if the worker supports that.
const SHORT_BYTES_MAX: usize = go_steps::BUFFERED_BYTES_MAX;
const UNREGISTERED: &str = "the worker has not registered this orchestration or version";
const JAVA_HIDES: &str = "the Java SDK does not reveal a renamed activity, or two that changed places";
const GO_HIDES: &str = "the Go SDK does not reveal a renamed activity in a history of more than 1 MiB";

type Items = mpsc::Receiver<Result<Bytes, Status>>;

/// `WorkItem`, with the events of its turn already encoded.
#[derive(Clone, PartialEq, Message)]
struct Item {
    #[prost(message, required, tag = "1")]
    turn: Turn,
    #[prost(string, tag = "10")]
    completion_token: String,
}

/// `OrchestratorRequest`.
#[derive(Clone, PartialEq, Message)]
struct Turn {
    #[prost(string, tag = "1")]
    instance: String,
    #[prost(message, optional, tag = "2")]
    execution: Option<String>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    past_events: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    new_events: Vec<Bytes>,
    #[prost(message, required, tag = "5")]
    entity_parameters: proto::OrchestratorEntityParameters,
    #[prost(bool, tag = "6")]
    is_streamed: bool,
}

/// The events of a history that a worker replays.
#[derive(Debug)]
pub(super) struct Past<'a> {
    pub(super) history: &'a History,
    encoded: Vec<Bytes>,
    events: Vec<HistoryEvent>,
    /// How the history ends.
    status: StatusName,
    is_long: bool,
}

impl<'a> Past<'a> {
    pub(super) fn of(history: &'a History) -> Result<Self, prost::DecodeError> {
        let is_long = history.events.iter().map(|it| it.event.len()).sum::<usize>() > SHORT_BYTES_MAX;
        let mut past =
            Self { history, encoded: Vec::new(), events: Vec::new(), status: StatusName::Running, is_long };
        for RecordedEvent { event: encoded, visible } in &history.events {
            let event = HistoryEvent::decode(encoded.clone())?;
            if let Some(EventKind::ExecutionCompleted(end)) = &event.kind {
                past.status = StatusName::from_wire(end.orchestration_status).unwrap_or(past.status);
            } else if let Some(EventKind::ExecutionTerminated(_)) = &event.kind {
                past.status = StatusName::Terminated;
                break;
            } else if *visible {
                let shorter = if is_long { without_input(encoded) } else { None };
                past.encoded.push(shorter.map_or_else(|| encoded.clone(), Bytes::from));
                past.events.push(event);
            }
        }
        Ok(past)
    }
}

/// The SDKs whose work items or responses differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sdk {
    Python,
    /// Before 1.0.
    Go,
    Java,
    Dotnet,
    Other,
}

#[derive(Debug)]
pub(super) struct Candidate {
    origin: Origin,
    sdk: Sdk,
    worker: Worker,
    slot_count: u16,
    slots: Arc<Semaphore>,
    /// Closed once the worker has disconnected.
    pub(super) items: mpsc::Sender<Result<Bytes, Status>>,
}

impl Candidate {
    pub(super) fn new(origin: Origin, request: proto::GetWorkItemsRequest) -> Result<(Self, Items), Status> {
        // Records a Dapr worker in the origin.
        DaprWorker::of(&origin, &request);
        let sdks = [
            (origin.is_python(), Sdk::Python),
            (go::Go::speaks(&origin, &request), Sdk::Go),
            (java::speaks(&origin), Sdk::Java),
            (origin.needs_dotnet_history()?, Sdk::Dotnet),
        ];
        let sdk = sdks.into_iter().find(|(is_it, _)| *is_it).map_or(Sdk::Other, |(_, sdk)| sdk);
        let request = stream::without_empty_filters(request, &origin.metadata);
        let worker = Worker {
            item_bytes_max: item_size::limit_of(&origin)?,
            ..stream::worker(request, Default::default())?
        };
        let declared = u16::try_from(worker.slots.turns).ok().filter(|it| *it > 0);
        let slot_count = declared.unwrap_or(IN_FLIGHT_MAX).min(IN_FLIGHT_MAX);
        let (items, receiver) = mpsc::channel(slot_count.into());
        let slots = Arc::new(Semaphore::new(slot_count.into()));
        Ok((Self { origin, sdk, worker, slot_count, slots, items }, receiver))
    }

    pub(super) fn describe(&self) -> String {
        self.origin.describe_worker()
    }

    /// Waits for one slot, or for all of them.
    pub(super) async fn reserve(&self, is_alone: bool) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.slots)
            .acquire_many_owned(if is_alone { self.slot_count.into() } else { 1 })
            .await
            .ok()
    }

    /// The work item and the chunks of a streamed history, or the verdict if there is nothing to send.
    pub(super) fn work_item(&self, past: &Past<'_>) -> Result<(Bytes, Vec<Bytes>), Verdict> {
        let History { instance, name, version, execution, .. } = past.history;
        if !self.worker.filter.accepts(Kind::Turn, name, version) {
            return Err(Verdict::Unchecked(UNREGISTERED.to_owned()));
        }
        let last =
            past.events.last().filter(|_| past.events.iter().any(is_start)).ok_or(Verdict::NotStarted)?;
        let kind = Some(EventKind::OrchestratorStarted(OrchestratorStarted::default()));
        let started = HistoryEvent { event_id: -1, timestamp: last.timestamp, kind };
        let is_streamed = past.is_long && self.worker.past != partition::dispatch::Past::Inline;
        let turn = Turn {
            instance: instance.clone(),
            execution: Some(execution.clone()),
            past_events: if is_streamed { Vec::new() } else { past.encoded.clone() },
            new_events: vec![started.encode_to_vec().into()],
            entity_parameters: proto::OrchestratorEntityParameters {
                entity_message_reorder_window: Some(prost_types::Duration::default()),
            },
            is_streamed,
        };
        let item = self.adapt(Item { turn, completion_token: instance.clone() }.encode_to_vec());
        let bytes_max = self.worker.item_bytes_max.map_or(WORK_ITEM_BYTES_MAX, |it| it as usize);
        if item.len() > bytes_max {
            return Err(Verdict::Unchecked(format!(
                "its work item has {} bytes, and the worker accepts {bytes_max}; a worker declares more with the metadata \
                 outlast-max-work-item",
                item.len()
            )));
        }
        let streamed = past.encoded.iter().filter(|_| is_streamed);
        let chunks = chunks(streamed.map(|event| RecordedEvent { event: event.clone(), visible: true }));
        let adapt =
            |chunk| if self.sdk == Sdk::Dotnet { dotnet::chunk(chunk, CLUSTER_VERSION) } else { chunk };
        Ok((item, chunks.into_iter().map(adapt).collect()))
    }

    fn adapt(&self, mut item: Vec<u8>) -> Bytes {
        let mut echo = String::new();
        match self.sdk {
            Sdk::Other => return item.into(),
            Sdk::Dotnet => return dotnet::work_item(item.into(), CLUSTER_VERSION),
            Sdk::Java => {
                let mut item = BytesMut::from(item.as_slice());
                java::events_sent_are_children(&mut item);
                return item.freeze();
            }
            Sdk::Go => item = go_steps::withhold(&item, &mut echo).unwrap_or(item),
            Sdk::Python => {}
        }
        // A decoder appends the lists of concatenated messages.
        let turn =
            proto::OrchestratorRequest { new_events: vec![go::termination(echo)], ..Default::default() };
        let request = Some(proto::work_item::Request::OrchestratorRequest(turn));
        item.extend(proto::WorkItem { request, ..Default::default() }.encode_to_vec());
        item.into()
    }

    /// `answer` is `None` if the worker abandoned the work item.
    pub(super) fn verdict(&self, past: &Past<'_>, answer: Option<TurnAnswer>) -> Verdict {
        let Some(mut answer) = answer.filter(|it| !it.lacks_version && !it.requires_history) else {
            return Verdict::Unchecked(
                "the worker rejected it, as it does a version that it lacks".to_owned(),
            );
        };
        let termination =
            answer.actions.iter().position(turn::is_terminated).map(|at| answer.actions.remove(at));
        if unregistered::orchestration(&answer).is_some() {
            return Verdict::Unchecked(UNREGISTERED.to_owned());
        }
        if let Some(echo) = termination.as_ref().filter(|_| self.sdk == Sdk::Go) {
            go_steps::compare(go::repeated(echo).unwrap_or_default(), echo.id, &mut answer.actions);
        }
        let bytes = answer.encoded_len();
        let answer = match turn::check(answer, bytes) {
            Ok(answer) => answer,
            Err(why) => return Verdict::Unchecked(format!("the worker's response is invalid: {why}")),
        };
        let is_silent =
            self.sdk == Sdk::Python && termination.is_none() && !answer.actions.iter().any(is_end);
        let check = replay_check::of(Sender::Unary(&self.origin), &answer, || true);
        let turn = CompleteOrchestrationTurn {
            actions: answer.actions,
            version: answer.version,
            check,
            ..Default::default()
        };
        match replay_mismatch(&past.events, past.status, &turn) {
            Some(cause) => Verdict::Mismatch(cause),
            None if is_silent => {
                Verdict::Mismatch("the code finished before a step of the history".to_owned())
            }
            None if self.sdk == Sdk::Java => Verdict::Unverified(JAVA_HIDES),
            None if self.sdk == Sdk::Go && past.is_long => Verdict::Unverified(GO_HIDES),
            None => Verdict::Replayed,
        }
    }
}

fn is_start(event: &HistoryEvent) -> bool {
    matches!(event.kind, Some(EventKind::ExecutionStarted(_)))
}

fn is_end(action: &engine::event::Action) -> bool {
    matches!(action.kind, Some(engine::event::ActionKind::CompleteOrchestration(_)))
}
