//! Executes a batch of operations on one entity, in order.
//!
//! Each operation is a transaction: if it fails, its state changes and actions are discarded.

use std::pin::Pin;
use std::time::SystemTime;

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::operation_result::ResultType as Outcome;
use prost::Message as _;
use tracing::Instrument as _;

use super::{Entity, EntityContext, EntityId};
use crate::activity::Guarded;
use crate::failure::Failure;
use crate::resources::Resources;
use crate::{time, value};

/// A running batch.
pub(crate) type Running = Pin<Box<dyn Future<Output = pb::EntityBatchResult> + Send>>;

/// Runs batches for entities of one name.
pub(crate) type Function = Box<dyn Fn(Batch) -> Running + Send + Sync>;

/// An entity's state and pending operations.
#[derive(Debug)]
pub(crate) struct Batch {
    id: String,
    state: Option<String>,
    operations: Vec<Operation>,
}

#[derive(Debug)]
struct Operation {
    name: String,
    input: Option<String>,
    info: pb::OperationInfo,
    trace: Option<pb::TraceContext>,
}

impl Batch {
    /// From the older form of the protocol.
    pub(crate) fn from_v1(request: pb::EntityBatchRequest) -> Self {
        let operations = request.operations.into_iter().map(|operation| Operation {
            name: operation.operation,
            input: operation.input,
            info: pb::OperationInfo { request_id: operation.request_id, response_destination: None },
            trace: operation.trace_context.filter(|trace| !trace.trace_parent.is_empty()),
        });
        Self { id: request.instance_id, state: request.entity_state, operations: operations.collect() }
    }

    /// From the newer form, in which operations are events.
    pub(crate) fn from_v2(request: pb::EntityRequest) -> Self {
        let operations = request.operation_requests.into_iter().filter_map(operation);
        Self { id: request.instance_id, state: request.entity_state, operations: operations.collect() }
    }

    /// The name of the entity's kind.
    pub(crate) fn name(&self) -> String {
        EntityId::parse(&self.id).map(|id| id.name().to_owned()).unwrap_or_default()
    }
}

fn operation(event: pb::HistoryEvent) -> Option<Operation> {
    match event.event_type? {
        Event::EntityOperationSignaled(signal) => Some(Operation {
            name: signal.operation,
            input: signal.input,
            info: pb::OperationInfo { request_id: signal.request_id, response_destination: None },
            trace: None,
        }),
        Event::EntityOperationCalled(call) => {
            let destination = call.parent_instance_id.map(|instance_id| pb::OrchestrationInstance {
                instance_id,
                execution_id: call.parent_execution_id,
            });
            Some(Operation {
                name: call.operation,
                input: call.input,
                info: pb::OperationInfo { request_id: call.request_id, response_destination: destination },
                trace: None,
            })
        }
        _ => None,
    }
}

/// The response for an unregistered entity.
pub(crate) fn unknown(name: &str) -> pb::EntityBatchResult {
    let message = format!("no entity '{name}' is registered with this worker");
    failed(Failure::new("EntityTaskNotFound", message))
}

/// Builds the response for a batch that failed as a whole.
pub(crate) fn failed(failure: Failure) -> pb::EntityBatchResult {
    pb::EntityBatchResult { failure_details: Some(failure.into_wire()), ..Default::default() }
}

/// A batch stops after this many bytes of results and actions, so that its response fits in one message.
const ANSWER_BYTES: usize = 4 << 20;

/// Performs the batch on the state.
pub(crate) async fn run<N: Entity>(batch: Batch, resources: Resources) -> pb::EntityBatchResult {
    // Creating, deserializing and serializing the state also run user code.
    Guarded(Box::pin(perform_all::<N>(batch, resources))).await.unwrap_or_else(failed)
}

async fn perform_all<N: Entity>(
    batch: Batch,
    resources: Resources,
) -> Result<pb::EntityBatchResult, Failure> {
    let id = EntityId::parse(&batch.id).unwrap_or_else(|| EntityId::of::<N>(batch.id.clone()));
    let mut held = BatchState::<N>::new(batch.state)?;
    let (mut result, mut bytes) = (pb::EntityBatchResult::default(), 0);
    for operation in batch.operations {
        let begun = time::to_wire(SystemTime::now());
        let mut ctx = EntityContext::new(id.clone(), resources.clone(), operation.trace.clone());
        let span = tracing::info_span!(
            "operation",
            instance_id = %batch.id,
            name = %operation.name,
            traceparent = ctx.traceparent(),
        );
        let performed = perform(&mut held.state, &mut ctx, &operation).instrument(span).await;
        let outcome = match performed.and_then(|output| held.keep(ctx).map(|actions| (output, actions))) {
            Ok((output, actions)) => {
                bytes += actions.iter().map(|action| action.encoded_len()).sum::<usize>();
                let numbered = actions.into_iter().zip(i32::try_from(result.actions.len()).unwrap_or(0)..);
                result.actions.extend(
                    numbered
                        .map(|(action, id)| pb::OperationAction { id, operation_action_type: Some(action) }),
                );
                success(output, begun)
            }
            Err(failure) => {
                held.roll_back();
                refused(failure, begun)
            }
        };
        let outcome = pb::OperationResult { result_type: Some(outcome) };
        bytes += outcome.encoded_len();
        result.results.push(outcome);
        result.operation_infos.push(operation.info);
        if bytes > ANSWER_BYTES {
            // The server redelivers the remaining operations.
            break;
        }
    }
    result.entity_state = held.written;
    Ok(result)
}

async fn perform<N: Entity>(
    state: &mut N,
    ctx: &mut EntityContext,
    operation: &Operation,
) -> Result<String, Failure> {
    Guarded(Box::pin(state.perform(ctx, &operation.name, operation.input.as_deref()))).await
}

fn success(output: String, begun: prost_types::Timestamp) -> Outcome {
    Outcome::Success(pb::OperationResultSuccess {
        result: Some(output),
        start_time_utc: Some(begun),
        end_time_utc: Some(time::to_wire(SystemTime::now())),
    })
}

fn refused(failure: Failure, begun: prost_types::Timestamp) -> Outcome {
    Outcome::Failure(pb::OperationResultFailure {
        failure_details: Some(failure.into_wire()),
        start_time_utc: Some(begun),
        end_time_utc: Some(time::to_wire(SystemTime::now())),
    })
}

/// The state, and its serialized form after the last successful operation.
struct BatchState<N> {
    state: N,
    written: Option<String>,
}

impl<N: Entity> BatchState<N> {
    fn new(written: Option<String>) -> Result<Self, Failure> {
        let state = match &written {
            None => N::default(),
            Some(text) => value::read(Some(text)).map_err(|error| {
                Failure::new(crate::failure::SERIALIZATION, format!("the state cannot be read: {error}"))
            })?,
        };
        Ok(Self { state, written })
    }

    /// Commits an operation's state change and returns its actions.
    ///
    /// Round-trip the state, so that behaviour does not depend on batch boundaries.
    fn keep(
        &mut self,
        ctx: EntityContext,
    ) -> Result<Vec<pb::operation_action::OperationActionType>, Failure> {
        let (actions, is_deleted) = ctx.end();
        if is_deleted {
            *self = Self { state: N::default(), written: None };
        } else {
            *self = Self::new(Some(value::write(&self.state)?))?;
        }
        Ok(actions)
    }

    fn roll_back(&mut self) {
        // This text was already deserialized successfully, on arrival or at commit.
        self.state =
            self.written.as_deref().and_then(|text| value::read(Some(text)).ok()).unwrap_or_default();
    }
}
