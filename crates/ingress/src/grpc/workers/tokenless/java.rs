//! Workarounds for Microsoft's Java SDK.
//!
//! - It returns no completion token, but echoes the work item's instance id and uses it for nothing else
//!   (orchestrations read their id from the history). The token replaces that id. Later versions return both.
//! - It fails an orchestration whose history has a sent event. A created sub-orchestration has the same
//!   fields and is handled as needed, by marking the action done, so that event is sent instead.
//! - It works sequentially, and after a rejected response it stops reading its stream without closing it.
//!   Rejections are therefore not reported, and the work is redelivered.
//! - It complains about pings.
//! - It truncates a turn's time to milliseconds, and sets a timer again unless that time is after the due time.
//!   Such a turn is dated to the next millisecond, in its token too, so the history records the same time.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use engine::event::TimerFired;
use engine::time::Timestamp;
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::{NAME_OMITTED, Task, Worker};
use peers::gateway::work::token_of;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use proto::work_item::Request;
use tonic::Status;

use crate::grpc::call::Call;
use crate::grpc::origin::Origin;

/// The user agent of gRPC for Java.
const AGENT: &str = "grpc-java";
/// Concurrency of a worker that declares none. The next item is sent before the previous response is durable,
/// so more would only queue at this worker while others are free.
const CONCURRENCY_MAX: u32 = 1;

// Field numbers of `orchestrator_service.proto`.
const WORK_ITEM_ORCHESTRATOR: u32 = 1;
const ORCHESTRATOR_PAST_EVENTS: u32 = 3;
const ORCHESTRATOR_NEW_EVENTS: u32 = 4;
const TIMER_FIRED: u32 = 13;
const EVENT_SENT: u32 = 16;
/// The key of `subOrchestrationInstanceCreated` (9), in the two bytes that the key of `eventSent` has.
const CHILD_CREATED_KEY: [u8; 2] = [0xca, 0];

/// Stream state for a Java worker.
#[derive(Debug)]
pub(in crate::grpc::workers) struct Java {
    hub: Arc<Hub>,
    has_entities: bool,
}

impl Java {
    /// Detects this SDK.
    pub(in crate::grpc::workers) fn of(call: &Call, hub: &Arc<Hub>, worker: &mut Worker) -> Option<Self> {
        if !speaks(call) {
            return None;
        }
        match (worker.slots.turns, worker.slots.activities, worker.slots.batches) {
            (0, 0, 0 | 1) => worker.concurrency_max = CONCURRENCY_MAX,
            // Only entities run on a thread pool.
            (0, 0, _) => (worker.slots.turns, worker.slots.activities) = (1, 1),
            _ => {}
        }
        // A worker with entities declares their concurrency.
        Some(Self { hub: Arc::clone(hub), has_entities: worker.slots.batches != 0 })
    }

    /// Adapts a work item. `None` if the worker would never answer it; it then goes to another worker.
    pub(in crate::grpc::workers) fn put_into(&self, mut item: Bytes) -> Option<Bytes> {
        let Some(mut token) = token_of(&item, self.hub.dispatch()) else { return Some(item) };
        if let Task::Turn { started_at, .. } = &mut token.task
            && let Some(later) = time_after_timers(&item, *started_at)
            && let Some(redated) = with_turn_time(&item, later)
        {
            (*started_at, item) = (later, redated);
        }
        let completion_token = self.hub.dispatch().sign(&token);
        let instance_id = completion_token.clone();
        let request = match token.task {
            Task::Turn { .. } => Request::OrchestratorRequest(proto::OrchestratorRequest {
                instance_id,
                ..proto::OrchestratorRequest::default()
            }),
            Task::Activity { .. } => Request::ActivityRequest(proto::ActivityRequest {
                orchestration_instance: Some(proto::OrchestrationInstance {
                    instance_id,
                    execution_id: None,
                }),
                ..proto::ActivityRequest::default()
            }),
            Task::Batch { .. } if self.has_entities => return Some(item),
            Task::Batch { .. } => {
                self.hub.reassign_unregistered(&token, NAME_OMITTED);
                return None;
            }
        };
        // The last occurrence of a field wins.
        let id = proto::WorkItem { request: Some(request), completion_token };
        let mut whole = BytesMut::with_capacity(item.len() + id.encoded_len());
        whole.put(item);
        events_sent_are_children(&mut whole);
        id.encode_raw(&mut whole);
        Some(whole.freeze())
    }
}

/// The next millisecond, if the turn delivers a timer that was due in the turn's own millisecond.
fn time_after_timers(item: &[u8], started_at: Timestamp) -> Option<Timestamp> {
    let truncated = Timestamp::new(started_at.seconds(), started_at.nanos() / 1_000_000 * 1_000_000);
    let timers = event_fields(item, ORCHESTRATOR_NEW_EVENTS).filter(|field| field.number == TIMER_FIRED);
    let mut due = timers.filter_map(|timer| TimerFired::decode(item.get(timer.value)?).ok()?.fire_at);
    due.any(|due| Timestamp::from(due) >= truncated).then(|| truncated.plus(Duration::from_millis(1)))
}

fn with_turn_time(item: &[u8], time: Timestamp) -> Option<Bytes> {
    let mut item = proto::WorkItem::decode(item).ok()?;
    let Some(Request::OrchestratorRequest(turn)) = &mut item.request else { return None };
    turn.new_events.first_mut()?.timestamp =
        Some(prost_types::Timestamp { seconds: time.seconds(), nanos: time.nanos() });
    Some(item.encode_to_vec().into())
}

/// The fields of all events in one of a turn's two lists.
fn event_fields(bytes: &[u8], list: u32) -> impl Iterator<Item = Field> {
    let turns = fields(bytes, 0..bytes.len()).filter(|field| field.number == WORK_ITEM_ORCHESTRATOR);
    let events =
        turns.flat_map(move |turn| fields(bytes, turn.value)).filter(move |field| field.number == list);
    events.flat_map(move |event| fields(bytes, event.value))
}

pub(in crate::grpc::workers) fn events_sent_are_children(item: &mut BytesMut) {
    let kinds = event_fields(item, ORCHESTRATOR_PAST_EVENTS);
    let sent: Vec<usize> = kinds.filter(|kind| kind.number == EVENT_SENT).map(|kind| kind.key).collect();
    for key in sent {
        item[key..][..CHILD_CREATED_KEY.len()].copy_from_slice(&CHILD_CREATED_KEY);
    }
}

/// The location of a field in a message.
struct Field {
    number: u32,
    key: usize,
    value: Range<usize>,
}

/// The fields of the message at `within`, up to the first malformed one.
fn fields(bytes: &[u8], within: Range<usize>) -> impl Iterator<Item = Field> {
    let mut key = within.start;
    std::iter::from_fn(move || {
        let mut rest = bytes.get(key..within.end).filter(|rest| !rest.is_empty())?;
        let (number, wire) = decode_key(&mut rest).ok()?;
        let length = match wire {
            WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let start = within.end - rest.len();
        let field = Field { number, key, value: start..start.checked_add(length)? };
        key = field.value.end;
        Some(field)
    })
}

/// Whether the caller's SDK is Java's.
pub(in crate::grpc::workers) fn speaks(call: &Origin) -> bool {
    call.agent().is_some_and(|agent| agent.contains(AGENT))
}

/// Hides a rejection from the worker.
pub(in crate::grpc::workers) fn hide_rejection(hub: &Hub, settled: Result<(), Status>) -> Result<(), Status> {
    if let Err(status) = settled {
        let (hub, why) = (hub.name(), status.message());
        tracing::debug!(hub, why, "rejected a Java worker's response without notifying the worker");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::history_event::EventType;

    use super::*;

    fn turn(past: EventType) -> BytesMut {
        let event = |event_id, event_type| proto::HistoryEvent {
            event_id,
            timestamp: Some(prost_types::Timestamp { seconds: 1_800_000_000, nanos: 5 }),
            event_type: Some(event_type),
        };
        let raised = || event(-1, EventType::EventRaised(proto::EventRaisedEvent::default()));
        let turn = proto::OrchestratorRequest {
            instance_id: "order-17".into(),
            past_events: vec![raised(), event(3, past), raised()],
            new_events: vec![raised()],
            ..proto::OrchestratorRequest::default()
        };
        let request = Some(Request::OrchestratorRequest(turn));
        BytesMut::from(&*proto::WorkItem { request, completion_token: "t".into() }.encode_to_vec())
    }

    #[test]
    fn a_turn_is_dated_after_the_millisecond_of_its_timer() {
        let fire_at = Some(prost_types::Timestamp { seconds: 7, nanos: 999_000_000 });
        let event_type = Some(EventType::TimerFired(proto::TimerFiredEvent { fire_at, timer_id: 1 }));
        let item = |timestamp| {
            let started = proto::HistoryEvent { timestamp, ..Default::default() };
            let fired = proto::HistoryEvent { event_type: event_type.clone(), ..Default::default() };
            let turn = proto::OrchestratorRequest { new_events: vec![started, fired], ..Default::default() };
            proto::WorkItem { request: Some(Request::OrchestratorRequest(turn)), ..Default::default() }
                .encode_to_vec()
        };
        let later = Timestamp::new(8, 0);
        assert_eq!(time_after_timers(&item(fire_at), Timestamp::new(7, 999_999_999)), Some(later));
        assert_eq!(time_after_timers(&item(fire_at), later), None);
        let redated = item(Some(prost_types::Timestamp { seconds: 8, nanos: 0 }));
        assert_eq!(with_turn_time(&item(fire_at), later).unwrap(), redated);
    }

    #[test]
    fn sent_event_is_presented_as_a_sub_orchestration() {
        let (instance_id, name, value) = ("other".to_owned(), "go".to_owned(), Some("1".to_owned()));
        let sent = proto::EventSentEvent {
            instance_id: instance_id.clone(),
            name: name.clone(),
            input: value.clone(),
        };
        let created = proto::SubOrchestrationInstanceCreatedEvent {
            instance_id,
            name,
            version: value,
            ..proto::SubOrchestrationInstanceCreatedEvent::default()
        };
        let mut item = turn(EventType::EventSent(sent));
        events_sent_are_children(&mut item);
        let wanted = turn(EventType::SubOrchestrationInstanceCreated(created));
        assert_eq!(proto::WorkItem::decode(item), proto::WorkItem::decode(wanted));
    }
}
