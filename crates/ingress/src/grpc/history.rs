//! Streams an instance's history, to clients and to workers that fetch long histories themselves.
//!
//! Events are sent as stored. Workers do not get purely informational events, and can read only the current
//! execution.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use engine::id::InstanceId;
use engine::partition::callers::Request;
use engine::partition::effect::Refusal;
use engine::partition::view::{HistoryPage, RecordedEvent};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, unfold};
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use node::Hub;
use outlast_proto::durable_task as proto;
use prost::encoding::{WireType, encode_key, encode_varint};
use runtime::observe::codes;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::Call;
use super::workers::dotnet;
use super::{status, unary};

/// Events per read from a partition, which may take several round trips.
const PAGE_EVENTS_MAX: usize = 2_048;
/// Events in one chunk.
const CHUNK_EVENTS_MAX: usize = 100;
/// A new chunk starts after this many bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// `HistoryChunk.events`.
const EVENTS: u32 = 1;

/// Opens the stream. An unknown instance fails before streaming starts.
pub(super) async fn stream(call: Call, request: proto::StreamInstanceHistoryRequest) -> Result<Body, Status> {
    let instance = call.instance(&request.instance_id)?;
    let for_dotnet_worker = call.needs_dotnet_history()? && request.for_work_item_processing;
    let reader = Reader {
        hub: call.hub().await?,
        execution: request.execution_id.filter(|execution| !execution.is_empty()),
        for_worker: request.for_work_item_processing,
        translate: if for_dotnet_worker { dotnet::chunk } else { |chunk, _| chunk },
        instance,
        call,
    };
    let (first, execution, next) = reader.page(0).await?;
    let reader = Reader { execution: Some(execution), ..reader };
    let rest = unfold((reader, Some(next)), |(reader, next)| async move {
        let (frame, next) = reader.frame(next?).await;
        Some((frame, (reader, next)))
    });
    // Bypasses `tonic`, which would copy the pages out of the response budget.
    Ok(Body::new(StreamBody::new(iter([Ok(Frame::data(first))]).chain(rest))))
}

/// Start of the next page; `None` after the last.
#[derive(Debug, Clone, Copy)]
struct Next(Option<u64>);

#[derive(Debug)]
struct Reader {
    call: Call,
    hub: Arc<Hub>,
    instance: InstanceId,
    /// The execution to read; `None` for the current one.
    execution: Option<String>,
    for_worker: bool,
    /// Rewrites a chunk into the dialect of the caller, given the cluster version.
    translate: fn(Bytes, u32) -> Bytes,
}

impl Reader {
    /// Returns the next frame and the position after it, which is `None` after the trailers.
    async fn frame(&self, next: Next) -> (Result<Frame<Bytes>, Status>, Option<Next>) {
        let Next(Some(after)) = next else { return (trailers(&Status::ok("")), None) };
        match self.page(after).await {
            Ok((chunks, _, next)) => (Ok(Frame::data(chunks)), Some(next)),
            Err(status) => (trailers(&status), None),
        }
    }

    /// Waits for response budget, then returns a page's framed chunks and their execution id.
    async fn page(&self, after: u64) -> Result<(Bytes, String, Next), Status> {
        let read = || async {
            let HistoryPage { execution, events, next } = self.read(after).await?;
            let is_sent = |it: &RecordedEvent| it.visible || !(self.for_worker || Request::is_in(&it.event));
            let chunks = chunks(events.into_iter().filter(is_sent));
            let stored_bytes = chunks.iter().map(Bytes::len).sum();
            Ok::<_, Status>((self.framed(chunks), (execution, next, stored_bytes)))
        };
        let (chunks, (execution, next, stored_bytes)) = self.call.unread.answer(read).await?;
        if self.for_worker {
            self.hub.dispatch().counts().past_read(stored_bytes);
        }
        Ok((chunks, execution, Next(next)))
    }

    fn framed(&self, chunks: Vec<Bytes>) -> Bytes {
        let mut framed = Vec::new();
        for chunk in chunks {
            let chunk = (self.translate)(chunk, self.hub.cluster_version());
            unary::put_prefix(chunk.len(), &mut framed);
            framed.put_slice(&chunk);
        }
        framed.into()
    }

    async fn read(&self, after: u64) -> Result<HistoryPage, Status> {
        let id = self.instance.as_str();
        let page = self.hub.history(&self.instance, after, PAGE_EVENTS_MAX).await;
        let page = page.map_err(|error| status::unavailable(&error))?;
        let page = page.ok_or_else(|| status::refusal(Refusal::InstanceNotFound, id))?;
        match &self.execution {
            Some(execution) if *execution != page.execution => {
                let message = format!("execution {execution:?} of instance {id:?} was not found");
                Err(status::coded(&codes::INSTANCE_NOT_FOUND, Code::NotFound, message))
            }
            Some(_) | None => Ok(page),
        }
    }
}

/// Encodes a stream's final status.
pub(super) fn trailers(status: &Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// A page's events as messages of a bounded size.
pub(super) fn chunks(events: impl Iterator<Item = RecordedEvent>) -> Vec<Bytes> {
    let mut chunks = Vec::new();
    let (mut chunk, mut count) = (BytesMut::new(), 0);
    for RecordedEvent { event, .. } in events {
        if count == CHUNK_EVENTS_MAX || (count > 0 && chunk.len() + event.len() > CHUNK_BYTES) {
            chunks.push(chunk.split().freeze());
            count = 0;
        }
        count += 1;
        encode_key(EVENTS, WireType::LengthDelimited, &mut chunk);
        encode_varint(u64::try_from(event.len()).unwrap_or(u64::MAX), &mut chunk);
        chunk.put_slice(&event);
    }
    if !chunk.is_empty() {
        chunks.push(chunk.freeze());
    }
    chunks
}

#[cfg(test)]
mod tests {
    use engine::event::{EventKind, EventRaised, HistoryEvent};
    use prost::Message;

    use super::*;

    fn recorded(name: &str, bytes: usize) -> RecordedEvent {
        let kind = EventKind::EventRaised(EventRaised { name: name.into(), input: Some("x".repeat(bytes)) });
        let event = HistoryEvent { event_id: -1, timestamp: None, kind: Some(kind) };
        RecordedEvent { event: event.encode_to_vec().into(), visible: true }
    }

    #[test]
    fn chunks_are_history_chunks_of_a_bounded_size() {
        let events = [("a", 100_000), ("b", 100_000), ("c", 100_000), ("d", 1_000_000), ("e", 1)];
        let chunks =
            chunks(events.into_iter().chain([("f", 1); 150]).map(|(name, bytes)| recorded(name, bytes)));
        let decoded = chunks.iter().map(|chunk| proto::HistoryChunk::decode(chunk.clone()).expect("a chunk"));
        let counts: Vec<usize> = decoded.map(|chunk| chunk.events.len()).collect();
        assert_eq!(counts, [2, 1, 1, 100, 51]);
    }
}
