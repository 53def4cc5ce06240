//! Decodes work items, skipping the parts of a history that replay does not read.
//!
//! Most of a history is `OrchestratorStarted`, `TaskScheduled` and `TaskCompleted`. Only their usual encodings
//! are read here. Anything else, including malformed input, is left to prost.

use std::marker::PhantomData;

use outlast_proto::worker::ToWorker;
use outlast_proto::{Keep, durable_task as pb};
use pb::history_event::EventType as Event;
use prost::bytes::{Buf as _, BufMut as _};
use prost::encoding::decode_varint;
use prost::{DecodeError, Message};
use prost_types::Timestamp;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::orchestration::retry::TAG_ATTEMPT;

// Field keys of the protobuf files: the field number and the wire type.
const TO_WORKER_ITEM: u64 = delimited(1);
const ITEM_TURN: u64 = delimited(1);
const TURN_PAST_EVENT: u64 = delimited(3);
const TURN_NEW_EVENT: u64 = delimited(4);
const TURN_KEEP: u64 = delimited(Keep::SHORT_FIELD as u64);
const EVENT_ID: u64 = 1 << 3;
const EVENT_TIME: u64 = delimited(2);
const EVENT_SCHEDULED: u64 = delimited(6);
const EVENT_COMPLETED: u64 = delimited(7);
const EVENT_TURN_STARTED: u64 = delimited(14);
const SCHEDULED_NAME: u64 = delimited(1);
const SCHEDULED_TAG: u64 = delimited(5);
const COMPLETED_ID: u64 = 1 << 3;
const COMPLETED_RESULT: u64 = delimited(2);
/// A `StringValue`'s text, and a map entry's key.
const TEXT: u64 = delimited(1);

const fn delimited(field: u64) -> u64 {
    (field << 3) | 2
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Delivery {
    pub(super) item: pb::WorkItem,
    /// Set if a turn with a short history is sticky.
    pub(super) short: Option<Keep>,
}

/// Decodes a `WorkItem`.
pub(super) fn delivery(bytes: &[u8]) -> Result<Delivery, DecodeError> {
    match turn(bytes) {
        Some(delivery) => Ok(delivery),
        None => Ok(Delivery { item: pb::WorkItem::decode(bytes)?, short: None }),
    }
}

/// Decodes a `ToWorker` into its items and its other fields.
pub(super) fn list(bytes: &[u8]) -> Result<(Vec<Delivery>, ToWorker), DecodeError> {
    let mut fields = Fields(bytes);
    let mut deliveries =
        Vec::with_capacity(Fields(bytes).filter(|field| field.key == TO_WORKER_ITEM).count());
    let mut rest = ToWorker::default();
    for field in fields.by_ref() {
        match field.key {
            TO_WORKER_ITEM => deliveries.push(delivery(field.value)?),
            _ => rest.merge(field.whole)?,
        }
    }
    rest.merge(fields.0)?;
    deliveries.extend(rest.items.drain(..).map(|item| Delivery { item, short: None }));
    Ok((deliveries, rest))
}

fn turn(bytes: &[u8]) -> Option<Delivery> {
    let mut outer = Fields(bytes);
    let mut fields = Fields(outer.next_if(ITEM_TURN)?);
    let (mut request, mut short) = (pb::OrchestratorRequest::default(), None);
    request.past_events.reserve_exact(Fields(fields.0).filter(|field| field.key == TURN_PAST_EVENT).count());
    for field in fields.by_ref() {
        match field.key {
            TURN_PAST_EVENT => push_event(&mut request.past_events, field.value)?,
            TURN_NEW_EVENT => push_event(&mut request.new_events, field.value)?,
            TURN_KEEP => short = Some(Keep::from_short(Timestamp::decode(field.value).ok()?)),
            _ => request.merge(field.whole).ok()?,
        }
    }
    request.merge(fields.0).ok()?;
    let request = Some(pb::work_item::Request::OrchestratorRequest(request));
    let mut item = pb::WorkItem { request, completion_token: String::new() };
    item.merge(outer.0).ok()?;
    Some(Delivery { item, short })
}

fn push_event(events: &mut Vec<pb::HistoryEvent>, bytes: &[u8]) -> Option<()> {
    events.push(common_event(bytes).or_else(|| pb::HistoryEvent::decode(bytes).ok())?);
    Some(())
}

fn common_event(bytes: &[u8]) -> Option<pb::HistoryEvent> {
    let mut fields = Fields(bytes);
    let event_id = fields.next_if(EVENT_ID).map_or(Some(0), int32)?;
    let time = fields.next_if(EVENT_TIME);
    let kind = fields.next()?;
    fields.end()?;
    let (timestamp, event) = match kind.key {
        EVENT_TURN_STARTED => (
            Some(Timestamp::decode(time?).ok()?),
            Event::OrchestratorStarted(pb::OrchestratorStartedEvent {}),
        ),
        EVENT_SCHEDULED => (None, Event::TaskScheduled(scheduled(kind.value)?)),
        EVENT_COMPLETED => (None, Event::TaskCompleted(completed(kind.value)?)),
        _ => return None,
    };
    Some(pb::HistoryEvent { event_id, timestamp, event_type: Some(event) })
}

/// Replay compares only the name, and reads the tags only of a call with a retry policy.
fn scheduled(bytes: &[u8]) -> Option<pb::TaskScheduledEvent> {
    let (mut fields, mut name) = (Fields(bytes), String::new());
    for field in fields.by_ref() {
        match field.key {
            SCHEDULED_NAME => name = text(field.value)?,
            SCHEDULED_TAG if Fields(field.value).next_if(TEXT)? == TAG_ATTEMPT.as_bytes() => return None,
            _ => {}
        }
    }
    fields.end()?;
    Some(pb::TaskScheduledEvent { name, ..Default::default() })
}

fn completed(bytes: &[u8]) -> Option<pb::TaskCompletedEvent> {
    let mut fields = Fields(bytes);
    let task_scheduled_id = fields.next_if(COMPLETED_ID).map_or(Some(0), int32)?;
    let mut wrapper = Fields(fields.next_if(COMPLETED_RESULT)?);
    let result = wrapper.next_if(TEXT)?;
    fields.end().and(wrapper.end())?;
    Some(pb::TaskCompletedEvent { task_scheduled_id, result: Some(text(result)?) })
}

fn int32(mut bytes: &[u8]) -> Option<i32> {
    i32::try_from(varint(&mut bytes)?.cast_signed()).ok()
}

fn text(bytes: &[u8]) -> Option<String> {
    str::from_utf8(bytes).ok().map(str::to_owned)
}

#[inline]
fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let (&first, rest) = (*bytes).split_first()?;
    if first >= 0x80 {
        return decode_varint(bytes).ok();
    }
    *bytes = rest;
    Some(first.into())
}

/// The unread part of a message. Iteration stops before a field that is not a valid varint or length-delimited one.
struct Fields<'a>(&'a [u8]);

struct Field<'a> {
    key: u64,
    value: &'a [u8],
    /// With its key and length.
    whole: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Consumes the next field if it has this one-byte key.
    fn next_if(&mut self, key: u64) -> Option<&'a [u8]> {
        if u64::from(*self.0.first()?) != key {
            return None;
        }
        self.next().map(|field| field.value)
    }

    fn end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    #[inline]
    fn next(&mut self) -> Option<Field<'a>> {
        let (all, mut rest) = (self.0, self.0);
        let key = varint(&mut rest)?;
        let length = match key & 7 {
            0 => rest.iter().position(|byte| *byte < 0x80)? + 1,
            2 => usize::try_from(varint(&mut rest)?).ok()?,
            _ => return None,
        };
        let (value, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some(Field { key, value, whole: &all[..all.len() - rest.len()] })
    }
}

/// A gRPC codec that decodes with one of this module's functions.
pub(super) struct StreamCodec<Out, In> {
    read: fn(&[u8]) -> Result<In, DecodeError>,
    out: PhantomData<fn(Out)>,
}

impl<Out, In> StreamCodec<Out, In> {
    pub(super) fn new(read: fn(&[u8]) -> Result<In, DecodeError>) -> Self {
        Self { read, out: PhantomData }
    }
}

impl<Out: Message + 'static, In: Send + 'static> Codec for StreamCodec<Out, In> {
    type Encode = Out;
    type Decode = In;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::new(self.read)
    }

    fn decoder(&mut self) -> Self {
        Self::new(self.read)
    }
}

impl<Out: Message, In> Encoder for StreamCodec<Out, In> {
    type Item = Out;
    type Error = Status;

    fn encode(&mut self, message: Out, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // prost writes byte by byte, which is cheaper into a vector.
        into.put_slice(&message.encode_to_vec());
        Ok(())
    }
}

impl<Out, In> Decoder for StreamCodec<Out, In> {
    type Item = In;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<In>, Status> {
        let message = message.copy_to_bytes(message.remaining());
        (self.read)(&message)
            .map(Some)
            .map_err(|error| Status::internal(format!("decode a message: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orchestration::retry::TAG_BEGUN;

    const AT: Timestamp = Timestamp { seconds: 1_700_000_000, nanos: 5 };

    fn event(event_id: i32, timestamp: Option<Timestamp>, kind: Event) -> pb::HistoryEvent {
        pb::HistoryEvent { event_id, timestamp, event_type: Some(kind) }
    }

    fn call(tag: Option<&str>) -> Event {
        Event::TaskScheduled(pb::TaskScheduledEvent {
            name: "pay".into(),
            input: tag.map(|_| "7".repeat(200)),
            tags: tag.map(|tag| (tag.to_owned(), "1".to_owned())).into_iter().collect(),
            ..Default::default()
        })
    }

    fn done(result: Option<&str>) -> Event {
        Event::TaskCompleted(pb::TaskCompletedEvent {
            task_scheduled_id: 300,
            result: result.map(str::to_owned),
        })
    }

    fn item(past_events: Vec<pb::HistoryEvent>) -> pb::WorkItem {
        let request = pb::OrchestratorRequest {
            instance_id: "i".into(),
            past_events,
            new_events: vec![
                event(-1, Some(AT), Event::OrchestratorStarted(pb::OrchestratorStartedEvent {})),
                event(-1, Some(AT), Event::EventRaised(pb::EventRaisedEvent::default())),
                event(-1, None, done(None)),
                event(-1, None, done(Some(""))),
                event(0, Some(AT), call(Some(TAG_ATTEMPT))),
            ],
            ..Keep::FromNow.into_request()
        };
        let request = Some(pb::work_item::Request::OrchestratorRequest(request));
        pb::WorkItem { request, completion_token: "token".into() }
    }

    #[test]
    fn only_what_replay_ignores_is_skipped() {
        let sent =
            item(vec![event(300, Some(AT), call(Some(TAG_BEGUN))), event(-1, Some(AT), done(Some("é")))]);
        let read = item(vec![event(300, None, call(None)), event(-1, None, done(Some("é")))]);
        let rest = ToWorker { settled: 9, ..ToWorker::default() };
        let message = ToWorker { items: vec![sent, pb::WorkItem::default()], ..rest.clone() };
        let deliveries = vec![Delivery { item: read, short: None }, Delivery::default()];
        assert_eq!(list(&message.encode_to_vec()), Ok((deliveries, rest)));
    }

    #[test]
    fn damaged_input_is_accepted_if_prost_accepts_it_and_truncation_is_an_error() {
        let bytes = ToWorker { items: vec![item(Vec::new())], ..ToWorker::default() }.encode_to_vec();
        for at in 1..bytes.len() {
            assert!(list(&bytes[..at]).is_err());
            for flip in [1, 8, 0x80] {
                let mut damaged = bytes.clone();
                damaged[at] ^= flip;
                assert!(list(&damaged).is_ok() || ToWorker::decode(damaged.as_slice()).is_err());
            }
        }
    }

    #[test]
    fn the_short_keep_field_is_read() {
        for keep in [Keep::FromNow, Keep::Since(AT)] {
            let (mut request, mut bytes) = (Vec::<u8>::new(), Vec::<u8>::new());
            prost::encoding::message::encode(Keep::SHORT_FIELD, &keep.into_short(), &mut request);
            prost::encoding::bytes::encode(1, &request, &mut bytes);
            assert_eq!(delivery(&bytes).unwrap().short, Some(keep));
        }
    }
}
