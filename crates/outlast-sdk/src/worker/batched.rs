//! Outlast's batched worker stream, which carries many work items or responses per message.
//!
//! Responses are sent as soon as the connection is writable, together with any others that are ready. Large
//! responses use a separate call (`perform`), because a rejected message would end the stream and all work in
//! flight. With other servers, the worker uses the standard protocol.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use http::uri::PathAndQuery;
use outlast_proto::worker::{FromWorker, ToWorker};
use outlast_proto::{Keep, durable_task as pb};
use prost::Message as _;
use tokio_stream::Stream;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Status, Streaming};

use super::Sticky;
use super::decode::{self, Delivery, StreamCodec};
use super::perform::InFlightGuard;
use crate::client::Link;

/// Responses per message.
const ANSWERS_MAX: usize = 1_024;
/// Response bytes per message, far below the server's limit.
const ANSWERS_BYTES_MAX: usize = 1 << 20;

/// A stream's queued and unacknowledged responses.
#[derive(Clone, Default)]
pub(super) struct Outbox(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// Queued responses with their sizes. Invariant: each fits in a message.
    waiting: VecDeque<(usize, Answered)>,
    /// Unacknowledged responses by message number. Invariant: the numbers increase.
    sent: VecDeque<(u64, Vec<UnackedResponse>)>,
    /// Tokens of abandoned work items.
    returned: Vec<String>,
    number: u64,
    stage: Stage,
    /// The connection's waker, while it has nothing to send.
    waker: Option<Waker>,
}

/// Lifecycle of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Receiving work.
    #[default]
    Open,
    /// Draining; the server has not been notified yet.
    Leaving,
    /// Draining; the server has been notified.
    Left,
    Ended,
}

/// A response, with the handle that keeps its work item in flight.
pub(super) enum Answered {
    Turn(pb::OrchestratorResponse, InFlightGuard),
    Activity(pb::ActivityResponse, InFlightGuard),
    Batch(pb::EntityBatchResult, InFlightGuard),
}

impl Answered {
    fn bytes(&self) -> usize {
        match self {
            Self::Turn(answer, _) => answer.encoded_len(),
            Self::Activity(answer, _) => answer.encoded_len(),
            Self::Batch(answer, _) => answer.encoded_len(),
        }
    }
}

/// A response that the stream cannot carry.
pub(super) enum Unsent {
    /// It needs a unary call.
    TooLarge(Answered),
    /// The stream has ended.
    Late(Answered),
}

/// The state retained for a response until it is acknowledged.
struct UnackedResponse {
    of: ResponseKind,
    in_flight: InFlightGuard,
}

/// The kind of work item answered. A turn can be redelivered safely. The others may have side effects, so their
/// results are resent.
enum ResponseKind {
    Turn,
    Activity(Box<pb::ActivityResponse>),
    Batch(Box<pb::EntityBatchResult>),
    /// The response was rejected and is handled elsewhere.
    Nothing,
}

/// A response that the server rejected.
pub(super) enum Refused {
    Turn { token: String, status: Status },
    Activity { answer: Box<pb::ActivityResponse>, in_flight: InFlightGuard, status: Status },
    Batch { status: Status },
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a response for the next [`Self::flush`], or returns it if the stream cannot carry it.
    pub(super) fn put(&self, answer: Answered) -> Result<(), Box<Unsent>> {
        let bytes = answer.bytes();
        let mut inner = self.lock();
        if inner.stage == Stage::Ended {
            return Err(Box::new(Unsent::Late(answer)));
        }
        if bytes > ANSWERS_BYTES_MAX {
            return Err(Box::new(Unsent::TooLarge(answer)));
        }
        inner.waiting.push_back((bytes, answer));
        Ok(())
    }

    /// Wakes the connection to send the queued responses.
    pub(super) fn flush(&self) {
        let waker = self.lock().waker.take();
        waker.into_iter().for_each(Waker::wake);
    }

    /// Whether its stream has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.lock().stage == Stage::Ended
    }

    /// Tells the server to send no more work.
    pub(super) fn leave(&self) {
        let mut inner = self.lock();
        if inner.stage == Stage::Open {
            inner.stage = Stage::Leaving;
        }
        inner.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Abandons a work item. A closed stream abandons its items implicitly.
    pub(super) fn abandon_item(&self, token: String) {
        let mut inner = self.lock();
        inner.returned.push(token);
        inner.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Closes the outbox and returns unacknowledged results. Wakes the connection, so that the
    /// server stops dispatching to this worker.
    fn end(&self) -> Vec<Answered> {
        let mut inner = self.lock();
        inner.stage = Stage::Ended;
        inner.waker.take().into_iter().for_each(Waker::wake);
        let sent = std::mem::take(&mut inner.sent).into_iter().flat_map(|(_, kept)| kept);
        let sent = sent.filter_map(|kept| match kept.of {
            ResponseKind::Activity(answer) => Some(Answered::Activity(*answer, kept.in_flight)),
            ResponseKind::Batch(answer) => Some(Answered::Batch(*answer, kept.in_flight)),
            ResponseKind::Turn | ResponseKind::Nothing => None,
        });
        let waiting = std::mem::take(&mut inner.waiting).into_iter().map(|(_, answer)| answer);
        sent.chain(waiting.filter(|answer| !matches!(answer, Answered::Turn(..)))).collect()
    }

    fn settled(&self, upto: u64) {
        let mut inner = self.lock();
        while inner.sent.front().is_some_and(|(number, _)| *number <= upto) {
            inner.sent.pop_front();
        }
    }

    /// Removes the rejected response with this token.
    fn refused(&self, token: String, status: Status) -> Refused {
        let mut inner = self.lock();
        let mut kept = inner.sent.iter_mut().flat_map(|(_, kept)| kept);
        let found = kept.find(|kept| match &kept.of {
            ResponseKind::Activity(answer) => answer.completion_token == token,
            ResponseKind::Batch(answer) => answer.completion_token == token,
            ResponseKind::Turn | ResponseKind::Nothing => false,
        });
        let Some(found) = found else { return Refused::Turn { token, status } };
        match std::mem::replace(&mut found.of, ResponseKind::Nothing) {
            ResponseKind::Activity(answer) => {
                Refused::Activity { answer, in_flight: found.in_flight.clone(), status }
            }
            ResponseKind::Batch(_) => Refused::Batch { status },
            ResponseKind::Turn | ResponseKind::Nothing => Refused::Turn { token, status },
        }
    }
}

impl Inner {
    /// How many queued responses fit in one message.
    fn fitting(&self) -> usize {
        let mut left = ANSWERS_BYTES_MAX;
        let fits = |(bytes, _): &&(usize, Answered)| {
            let remaining = left.checked_sub(*bytes);
            left = remaining.unwrap_or(0);
            remaining.is_some()
        };
        self.waiting.iter().take(ANSWERS_MAX).take_while(fits).count()
    }

    /// Builds a message from as much of the queue as fits.
    fn message(&mut self) -> FromWorker {
        self.number += 1;
        let returned = std::mem::take(&mut self.returned);
        let mut message = FromWorker { number: self.number, returned, ..FromWorker::default() };
        if self.stage == Stage::Leaving {
            (self.stage, message.ends) = (Stage::Left, true);
        }
        let count = self.fitting();
        let mut kept = Vec::with_capacity(count);
        for (_, answer) in self.waiting.drain(..count) {
            match answer {
                Answered::Turn(answer, in_flight) => {
                    message.turns.push(answer);
                    kept.push(UnackedResponse { of: ResponseKind::Turn, in_flight });
                }
                Answered::Activity(answer, in_flight) => {
                    message.activities.push(answer.clone());
                    kept.push(UnackedResponse { of: ResponseKind::Activity(Box::new(answer)), in_flight });
                }
                Answered::Batch(answer, in_flight) => {
                    kept.push(UnackedResponse {
                        of: ResponseKind::Batch(Box::new(answer.clone())),
                        in_flight,
                    });
                    message.batches.push(answer);
                }
            }
        }
        self.sent.push_back((self.number, kept));
        message
    }
}

/// The outgoing message stream.
struct OutgoingStream {
    opening: Option<FromWorker>,
    outbox: Outbox,
}

impl Stream for OutgoingStream {
    type Item = FromWorker;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<FromWorker>> {
        if let Some(opening) = self.opening.take() {
            return Poll::Ready(Some(opening));
        }
        let mut inner = self.outbox.lock();
        if inner.stage == Stage::Ended {
            return Poll::Ready(None);
        }
        if inner.waiting.is_empty() && inner.returned.is_empty() && inner.stage != Stage::Leaving {
            inner.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Some(inner.message()))
    }
}

/// An open stream.
pub(super) struct Batched {
    incoming: Streaming<(Vec<Delivery>, ToWorker)>,
    pub(super) outbox: Outbox,
    _guard: EndOnDrop,
}

impl Batched {
    /// Opens the stream. UNIMPLEMENTED means that the server does not support it.
    pub(super) async fn open(
        link: &Link,
        opening: pb::GetWorkItemsRequest,
        sticky: Sticky,
    ) -> Result<Self, Status> {
        let outbox = Outbox::default();
        let guard = EndOnDrop(outbox.clone());
        let opening = FromWorker { opening: Some(opening), keeps: true, ..FromWorker::default() };
        let mut request = link.opening(OutgoingStream { opening: Some(opening), outbox: outbox.clone() });
        if sticky == Sticky::AllHistories {
            request.metadata_mut().insert(Keep::SHORT_HEADER, AsciiMetadataValue::from_static("v1"));
        }
        let path = PathAndQuery::from_static("/outlast.v1.WorkerStream/Work");
        let incoming =
            link.grpc().streaming(request, path, StreamCodec::new(decode::list)).await?.into_inner();
        Ok(Self { incoming, outbox, _guard: guard })
    }

    /// Returns the next work items and rejected responses, or `None` when the stream ends.
    pub(super) async fn next(&mut self) -> Result<Option<(Vec<Delivery>, Vec<Refused>)>, Status> {
        let Some((deliveries, message)) = self.incoming.message().await? else { return Ok(None) };
        let refused = message.refused.into_iter().map(|refusal| {
            let status = Status::new(Code::from_i32(refusal.code), refusal.message);
            self.outbox.refused(refusal.completion_token, status)
        });
        let refused = refused.collect();
        self.outbox.settled(message.settled);
        Ok(Some((deliveries, refused)))
    }

    /// Closes the stream and returns unacknowledged results.
    pub(super) fn end(&self) -> Vec<Answered> {
        self.outbox.end()
    }
}

/// Ends the request if the worker is dropped or gives up on opening. The connection would keep it open.
struct EndOnDrop(Outbox);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(token: &str, in_flight: &InFlightGuard) -> Answered {
        let answer = pb::ActivityResponse { completion_token: token.into(), ..Default::default() };
        Answered::Activity(answer, in_flight.clone())
    }

    #[test]
    fn result_is_retained_until_acknowledged_and_returned_on_close() {
        let (in_flight, _all_done) = tokio::sync::mpsc::channel(1);
        let outbox = Outbox::default();
        for token in ["a", "b"] {
            assert!(outbox.put(activity(token, &in_flight)).is_ok());
            assert_eq!(outbox.lock().message().activities.len(), 1);
        }
        assert!(outbox.put(activity("c", &in_flight)).is_ok());
        outbox.settled(1);
        let batch = pb::EntityBatchResult { completion_token: "e".into(), ..Default::default() };
        assert!(outbox.put(Answered::Batch(batch, in_flight.clone())).is_ok());
        let left = outbox.end().into_iter().map(|answer| match answer {
            Answered::Turn(answer, _) => answer.completion_token,
            Answered::Activity(answer, _) => answer.completion_token,
            Answered::Batch(answer, _) => answer.completion_token,
        });
        assert_eq!(left.collect::<Vec<_>>(), ["b", "c", "e"]);
        assert!(outbox.put(activity("d", &in_flight)).is_err(), "it is no longer sent");
        assert_eq!(in_flight.strong_count(), 1);
    }

    #[test]
    fn rejected_response_is_identified_by_its_token() {
        let (in_flight, _all_done) = tokio::sync::mpsc::channel(1);
        let outbox = Outbox::default();
        let batch = pb::EntityBatchResult { completion_token: "b".into(), ..Default::default() };
        assert!(outbox.put(activity("a", &in_flight)).is_ok());
        assert!(outbox.put(Answered::Batch(batch, in_flight)).is_ok());
        assert_eq!(outbox.lock().message().batches.len(), 1);
        let refused = |token: &str| outbox.refused(token.to_owned(), Status::not_found("gone"));
        assert!(matches!(refused("a"), Refused::Activity { .. }));
        assert!(matches!(refused("b"), Refused::Batch { .. }), "it is not answered as a turn");
        assert!(matches!(refused("t"), Refused::Turn { .. }));
        assert!(outbox.end().is_empty(), "the caller delivers the refused one");
    }

    #[test]
    fn draining_worker_notifies_once_and_abandons_new_items() {
        let outbox = Outbox::default();
        let mut outgoing = OutgoingStream { opening: None, outbox: outbox.clone() };
        let mut next_message =
            || match Pin::new(&mut outgoing).poll_next(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Some(message)) => Some((message.ends, message.returned)),
                Poll::Ready(None) | Poll::Pending => None,
            };
        assert_eq!(next_message(), None);
        outbox.leave();
        assert_eq!((next_message(), next_message()), (Some((true, vec![])), None));
        outbox.abandon_item("late".to_owned());
        assert_eq!((next_message(), next_message()), (Some((false, vec!["late".to_owned()])), None));
    }

    #[test]
    fn queued_responses_share_one_message() {
        let (in_flight, _all_done) = tokio::sync::mpsc::channel(1);
        let outbox = Outbox::default();
        for token in ["a", "b", "c"] {
            assert!(outbox.put(activity(token, &in_flight)).is_ok());
        }
        let turn = pb::OrchestratorResponse::default();
        assert!(outbox.put(Answered::Turn(turn, in_flight)).is_ok());
        let message = outbox.lock().message();
        assert_eq!((message.number, message.activities.len(), message.turns.len()), (1, 3, 1));
    }
    #[test]
    fn messages_stay_within_the_size_limit_and_large_responses_are_sent_separately() {
        let (in_flight, _all_done) = tokio::sync::mpsc::channel(1);
        let outbox = Outbox::default();
        let turn = |bytes: usize| {
            let custom_status = Some("s".repeat(bytes));
            let answer = pb::OrchestratorResponse { custom_status, ..Default::default() };
            Answered::Turn(answer, in_flight.clone())
        };
        for _ in 0..7 {
            assert!(outbox.put(turn(300 << 10)).is_ok());
        }
        let turns: Vec<usize> = (0..3).map(|_| outbox.lock().message().turns.len()).collect();
        assert_eq!(turns, [3, 3, 1]);
        let large = outbox.put(turn(ANSWERS_BYTES_MAX));
        assert!(large.is_err_and(|unsent| matches!(*unsent, Unsent::TooLarge(_))));
        assert!(outbox.lock().waiting.is_empty());
    }
}
