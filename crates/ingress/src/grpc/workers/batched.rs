//! `outlast.v1.WorkerStream`: batches of work items and responses on one bidirectional stream.
//!
//! Items, tokens, validation and commands are the same as in the published protocol. Whatever is ready is
//! sent at once, with no batching delay.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream::{BoxStream, FuturesUnordered, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use hyper::body::Incoming;
use node::Hub;
use outlast_proto::worker::{Refusal, ToWorker};
use partition::messages::Unavailable;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use runtime::observe::codes;
use tokio_stream::Stream;
use tonic::Status;

use super::replay_check::Sender;
use super::result_batches::{ResultBatches, Settled};
use super::retention::StreamEnd;
use super::stream::{self, WorkItems};
use super::wire::FromWorker;
use super::{answers, tally};
use crate::grpc::call::Call;
use crate::grpc::serve::Shared;
use crate::grpc::status;
use crate::grpc::unary;

/// The path of the call.
pub(in crate::grpc) const PATH: &str = "/outlast.v1.WorkerStream/Work";
/// `ToWorker.items`.
const ITEMS: u32 = 1;
/// Bytes of items after which no more are added to a message.
const BATCH_BYTES: usize = 256 << 10;
/// Maximum in-flight responses. Beyond it, reading from the worker pauses.
const ANSWERING_MAX: usize = 20_000;
/// An unsent message counts as unread after one to two of these intervals.
const UNREAD_AFTER: Duration = Duration::from_secs(1);

/// Opens a worker's stream.
pub(in crate::grpc) async fn work(call: Call, body: Incoming) -> Result<OutgoingStream, Status> {
    let mut incoming = messages(body, Arc::clone(&call.shared));
    let first = unary::in_time(incoming.try_next(), &call.shared.options).await??;
    call.recheck_credential()?;
    let Some((opening, keeps)) = first.and_then(|first| Some((first.opening?, first.keeps))) else {
        return Err(status::invalid(&codes::METADATA_INVALID, "a worker's first message must set `opening`"));
    };
    let on_standby = tally::connection(&call).open_stream();
    Box::pin(super::standby::until_owned(&call)).await?;
    drop(on_standby);
    let hub = call.hub().await?;
    let site = call.site()?.to_owned();
    let shared = Arc::clone(&call.shared);
    let worker = call.describe_worker();
    let items = stream::open(call, opening, keeps, Some(partition::dispatch::ITEM_BYTES_MAX)).await?;
    let answering = FuturesUnordered::new();
    let work = Arc::new(Mutex::new(Work {
        items,
        site,
        incoming: Some(incoming),
        hub,
        shared,
        worker,
        answering,
        unsettled: PendingResponses::default(),
        refused: Vec::new(),
        failed: None,
        asked: 0,
        is_sending: false,
    }));
    tokio::spawn(drive_responses(Arc::downgrade(&work)));
    Ok(OutgoingStream(work))
}

fn messages(body: Incoming, shared: Arc<Shared>) -> Messages {
    Box::pin(try_unfold((body, Bytes::new(), shared), async |(mut body, mut ahead, shared)| {
        let message = unary::read_on(&mut body, &mut ahead, &shared).await?;
        Ok(message.map(|message| (message, (body, ahead, shared))))
    }))
}

type Messages = BoxStream<'static, Result<FromWorker, Status>>;
type ResponseFuture = Pin<Box<dyn Future<Output = Settled> + Send>>;

/// One worker's stream.
struct Work {
    items: WorkItems,
    /// The worker's site.
    site: String,
    /// `None` once the worker has closed its side.
    incoming: Option<Messages>,
    hub: Arc<Hub>,
    shared: Arc<Shared>,
    /// The worker's address and SDK.
    worker: String,
    answering: FuturesUnordered<ResponseFuture>,
    unsettled: PendingResponses,
    /// Rejections not yet sent to the worker.
    refused: Vec<Refusal>,
    /// A fatal error that occurred while sending was blocked.
    failed: Option<Status>,
    /// How often the stream was polled, and whether the last poll returned a message.
    asked: u64,
    is_sending: bool,
}

impl Drop for Work {
    /// Results travel on this stream, so they may be lost with it.
    fn drop(&mut self) {
        self.items.end(StreamEnd::Dismissed);
    }
}

/// Tracks unsettled responses by message number.
#[derive(Debug, Default)]
struct PendingResponses {
    /// Unsettled responses per message. Invariant: never 0.
    open: BTreeMap<u64, usize>,
    /// The sum over `open`.
    total: usize,
    /// The highest message number received, and the last one acknowledged.
    last: u64,
    reported: u64,
}

impl PendingResponses {
    fn opened(&mut self, number: u64, answers: usize) {
        self.last = self.last.max(number);
        self.total += answers;
        if answers > 0 {
            *self.open.entry(number).or_default() += answers;
        }
    }

    fn settled(&mut self, number: u64, answers: usize) {
        self.total -= answers;
        if let Some(left) = self.open.get_mut(&number) {
            *left -= answers;
            if *left == 0 {
                self.open.remove(&number);
            }
        }
    }

    /// The number up to which all messages are settled, if it has advanced.
    fn take_watermark(&mut self) -> Option<u64> {
        let upto = self.open.keys().next().map_or(self.last, |first| first - 1);
        (upto > self.reported).then(|| {
            self.reported = upto;
            upto
        })
    }
}

impl Work {
    /// Processes the worker's messages until none is ready.
    fn receive_messages(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        while self.unsettled.total < ANSWERING_MAX {
            let Some(incoming) = &mut self.incoming else { return Ok(()) };
            match incoming.poll_next_unpin(context) {
                Poll::Ready(Some(message)) => self.take(message?)?,
                Poll::Ready(None) => self.incoming = None,
                Poll::Pending => return Ok(()),
            }
        }
        Ok(())
    }

    fn take(&mut self, message: FromWorker) -> Result<(), Status> {
        let FromWorker { opening, turns, activities, returned, number, batches, keeps: _, ends } = message;
        if opening.is_some() {
            let detail = "only a worker's first message may set `opening`";
            return Err(status::invalid(&codes::METADATA_INVALID, detail));
        }
        if ends {
            self.items.stop_deliveries();
        }
        let answers = turns.len() + activities.len() + batches.len();
        if answers > ANSWERING_MAX {
            let detail = format!("{answers} responses in one message exceed the limit of {ANSWERING_MAX}");
            return Err(status::invalid(&codes::METADATA_INVALID, detail));
        }
        if answers > 0 && number <= self.unsettled.last {
            let detail =
                format!("message {number} follows {}: message numbers must increase", self.unsettled.last);
            return Err(status::invalid(&codes::METADATA_INVALID, detail));
        }
        self.unsettled.opened(number, answers);
        let mut results = ResultBatches::new(&self.hub, number);
        for mut answer in turns {
            tally::count_turn(&self.items.connection, &answer);
            let signed = std::mem::take(&mut answer.completion_token);
            results.add(
                answers::check_turn(&self.shared, &self.hub, Sender::Batched(&self.worker), &signed, answer),
                signed,
            );
        }
        for mut answer in activities {
            tally::count_activity(&self.items.connection, &answer);
            let signed = std::mem::take(&mut answer.completion_token);
            results.add(answers::check_activity(&self.hub, &signed, answer, self.site.clone()), signed);
        }
        for answer in batches {
            tally::count_batch(&self.items.connection, &answer);
            results.add_entity_batch(answer);
        }
        self.answering.extend(results.finish());
        for token in returned {
            answers::abandon_item(&self.hub, &token);
        }
        Ok(())
    }

    /// Records the responses that have settled.
    fn settle(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(Settled { message, count, refused })) =
            self.answering.poll_next_unpin(context)
        {
            self.unsettled.settled(message, count);
            self.refused.extend(refused);
        }
    }

    /// Keeps processing responses while the worker is not reading.
    fn process_while_unread(&mut self, context: &mut Context<'_>) {
        let received = self.receive_messages(context);
        self.settle(context);
        let flooded =
            (self.refused.len() > ANSWERING_MAX).then(|| status::unavailable(&Unavailable::Overloaded));
        if let Some(why) = received.err().or(flooded) {
            self.incoming = None;
            self.failed.get_or_insert(why);
        }
    }

    /// Encodes the next message for the worker; empty if there is nothing to send.
    fn encode_next(&mut self, context: &mut Context<'_>) -> Result<BytesMut, Status> {
        let mut outgoing = BytesMut::new();
        self.settle(context);
        let refused = std::mem::take(&mut self.refused);
        let settled = self.unsettled.take_watermark();
        if settled.is_some() || !refused.is_empty() {
            let settled = ToWorker { settled: settled.unwrap_or(0), refused, items: Vec::new() };
            outgoing.reserve(settled.encoded_len());
            settled.encode_raw(&mut outgoing);
        }
        // Collected first, so that the buffer grows once.
        let (mut items, mut bytes) = (Vec::new(), 0);
        while outgoing.len() + bytes < BATCH_BYTES {
            match Pin::new(&mut self.items).poll_next(context) {
                // The worker may keep what was taken for it, so it must receive that first.
                Poll::Ready(Some(Err(why))) if !items.is_empty() => {
                    self.failed = Some(why);
                    break;
                }
                Poll::Ready(Some(item)) => {
                    let item = item?;
                    bytes += prost::encoding::bytes::encoded_len(ITEMS, &item);
                    items.push(item);
                }
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        outgoing.reserve(bytes);
        items.iter().for_each(|item| put_item(&mut outgoing, item));
        Ok(outgoing)
    }
}

fn put_item(out: &mut BytesMut, item: &Bytes) {
    encode_key(ITEMS, WireType::LengthDelimited, out);
    encode_varint(u64::try_from(item.len()).unwrap_or(u64::MAX), out);
    out.put_slice(item);
}

/// The outgoing side of a worker's stream.
pub(in crate::grpc) struct OutgoingStream(Arc<Mutex<Work>>);

fn lock(work: &Mutex<Work>) -> MutexGuard<'_, Work> {
    work.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Stream for OutgoingStream {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut work = lock(&self.0);
        let received = work.failed.take().map_or_else(|| work.receive_messages(context), Err);
        let outgoing = received.and_then(|()| work.encode_next(context));
        work.asked += 1;
        work.is_sending = outgoing.as_ref().is_ok_and(|outgoing| !outgoing.is_empty());
        match outgoing {
            Ok(outgoing) if !outgoing.is_empty() => Poll::Ready(Some(Ok(outgoing.freeze()))),
            Ok(_) if work.incoming.is_none() && work.answering.is_empty() => Poll::Ready(None),
            Ok(_) => Poll::Pending,
            Err(status) => Poll::Ready(Some(Err(status))),
        }
    }
}

/// Drives a stream's responses while the worker is not reading, until the stream is polled again or dropped. They would
/// otherwise hold shared resources: message and payload budgets, and partition slots.
async fn drive_responses(work: Weak<Mutex<Work>>) {
    let mut before = None;
    while let Some(requested) = work.upgrade().map(|work| lock(&work).asked) {
        let stands_still = before.replace(requested) == Some(requested);
        let mut pause = pin!(tokio::time::sleep(UNREAD_AFTER));
        poll_fn(|context| {
            if let Some(work) = work.upgrade().filter(|_| stands_still) {
                let mut work = lock(&work);
                // A stream with nothing to send has registered its own waker, which this task must not replace.
                if work.is_sending && work.asked == requested {
                    work.process_while_unread(context);
                }
            }
            pause.as_mut().poll(context)
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_settled_when_all_before_it_are() {
        let mut unsettled = PendingResponses::default();
        unsettled.opened(1, 2);
        unsettled.opened(2, 1);
        unsettled.settled(2, 1);
        unsettled.settled(1, 1);
        assert_eq!(unsettled.take_watermark(), None, "half of the first is open");
        unsettled.settled(1, 1);
        assert_eq!(unsettled.take_watermark(), Some(2));
        assert_eq!(unsettled.take_watermark(), None, "it was notified");
    }

    #[test]
    fn items_are_spliced_unchanged() {
        let item =
            outlast_proto::durable_task::WorkItem { completion_token: "t".repeat(300), ..Default::default() };
        let mut outgoing = BytesMut::new();
        put_item(&mut outgoing, &item.encode_to_vec().into());
        put_item(&mut outgoing, &item.encode_to_vec().into());
        let read = ToWorker::decode(outgoing.freeze()).expect("a message");
        assert_eq!(read.items, [item.clone(), item]);
    }
}
