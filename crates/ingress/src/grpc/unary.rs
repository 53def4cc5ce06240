//! Reads and writes the bodies of unary calls.
//!
//! A message is a five-byte header (compression flag and length) followed by its encoding. It usually arrives
//! in one chunk and is decoded in place; the response is written as one chunk. A worker's request stream is
//! read the same way. `tonic` writes response streams.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{FutureExt as _, TryFutureExt as _};
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming};
use prost::Message;
use runtime::auth::Action;
use runtime::observe::codes;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status};

use super::compression::{self, InflatedShare};
use super::rpc::Rpc;
use super::serve::{Options, Shared};
use super::status;
use super::workers::{FromWorker, dapr, invalid_utf8, message_limit};
use crate::arriving::Reservation;

/// Bytes before a message: whether it is compressed, and its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// A request whose message was rejected.
pub(super) struct Refused {
    pub(super) status: Status,
    /// The part of the body received so far, followed by the unread rest.
    pub(super) begun: Bytes,
    pub(super) rest: Incoming,
}

/// Reads the single message of a request.
pub(super) async fn read<In: Message + Default>(
    mut body: Incoming,
    shared: &Shared,
    rpc: Rpc,
) -> Result<(In, InflatedShare), Box<Refused>> {
    let mut gathered = PartialBody::default();
    let inflated = gathered.fill(&mut body, shared, rpc).await;
    let message = inflated.and_then(|inflated| match inflated {
        Some((message, share)) => Ok((decode(&message, rpc)?, share)),
        None => Ok((decode(gathered.message()?, rpc)?, InflatedShare::default())),
    });
    message.map_err(|status| Box::new(Refused { status, begun: gathered.into_bytes(), rest: body }))
}

pub(super) fn decode<In: Message + Default>(message: &[u8], rpc: Rpc) -> Result<In, Status> {
    let translated = dapr::translate(message, rpc)?;
    let message = translated.as_deref().unwrap_or(message);
    message_limit::check_call(message, rpc)?;
    In::decode(message)
        .or_else(|error| In::decode(invalid_utf8::sanitized(message, rpc).ok_or(error)?.as_slice()))
        .map_err(|error| unreadable(&format!("decode the request: {error}")))
}

/// Whether the message with this prefix is compressed.
pub(super) fn is_compressed(prefix: &[u8]) -> bool {
    prefix.first() == Some(&1)
}

/// Reads the next message of a worker's stream, or `None` at its end. `ahead` buffers bytes beyond the previous
/// message. The idle timeout applies only within a message.
pub(super) async fn read_on(
    body: &mut Incoming,
    ahead: &mut Bytes,
    shared: &Shared,
) -> Result<Option<FromWorker>, Status> {
    while ahead.is_empty() {
        let Some(data) = data_of(body.frame().await)? else { return Ok(None) };
        *ahead = data;
    }
    let (mut gathered, mut reservation) = (PartialBody::default(), Reservation::default());
    loop {
        let is_whole = gathered.take_from(ahead);
        gathered.check(shared.options.message_bytes_max)?;
        if is_compressed(gathered.bytes()) {
            return Err(compression::unsupported());
        }
        if is_whole {
            break;
        }
        reservation
            .hold(gathered.bytes().len(), &shared.from_workers)
            .map_err(|why| status::unavailable(&why))?;
        let Some(data) = next(body, &shared.options).await? else { break };
        *ahead = data;
    }
    let message = gathered.message()?;
    message_limit::check(message, message_limit::FROM_WORKER)?;
    FromWorker::decode(message).map(Some).map_err(|error| unreadable(&format!("decode a message: {error}")))
}

/// Reads the next bytes of a body, or `None` at its end.
pub(super) async fn next(body: &mut Incoming, options: &Options) -> Result<Option<Bytes>, Status> {
    if body.is_end_stream() {
        return Ok(None);
    }
    // The data usually arrives with the headers and needs no timer.
    data_of(match body.frame().now_or_never() {
        Some(frame) => frame,
        None => Box::pin(in_time(body.frame(), options)).await?,
    })
}

fn data_of(frame: Option<hyper::Result<Frame<Bytes>>>) -> Result<Option<Bytes>, Status> {
    let frame = frame.transpose().map_err(|error| {
        status::coded(&codes::UNAVAILABLE, Code::Unavailable, format!("the request was interrupted: {error}"))
    })?;
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}

/// gRPC prescribes INTERNAL for this.
fn unreadable(message: &str) -> Status {
    status::coded(&codes::BODY_INVALID, Code::Internal, message)
}

/// Awaits input from the caller, with an idle timeout.
pub(super) fn in_time<T>(
    awaited: impl Future<Output = T>,
    options: &Options,
) -> impl Future<Output = Result<T, Status>> {
    let late = |_| {
        status::coded(
            &codes::MESSAGE_MISSING,
            Code::DeadlineExceeded,
            "timed out waiting for the request message",
        )
    };
    tokio::time::timeout(options.message_wait, awaited).map_err(late)
}

/// The message's declared length, once its prefix is complete.
fn announced(mut begun: impl Buf) -> Option<usize> {
    let length = begun.try_get_u8().and_then(|_compressed| begun.try_get_u32()).ok()?;
    Some(usize::try_from(length).unwrap_or(usize::MAX))
}

/// The received part of a body. Invariant: `rest` is empty or holds everything.
#[derive(Default)]
struct PartialBody {
    first: Bytes,
    rest: BytesMut,
}

impl PartialBody {
    /// Reads the whole body. If its message is compressed, returns it decompressed.
    async fn fill(
        &mut self,
        body: &mut Incoming,
        shared: &Shared,
        rpc: Rpc,
    ) -> Result<Option<(Vec<u8>, InflatedShare)>, Status> {
        let budget = if rpc.action() == Action::Work { &shared.from_workers } else { &shared.from_clients };
        let mut reservation = Reservation::default();
        while let Some(data) = next(body, &shared.options).await? {
            self.add(data);
            self.check(shared.options.message_bytes_max)?;
            reservation.hold(self.bytes().len(), budget).map_err(|why| status::unavailable(&why))?;
        }
        if !is_compressed(self.bytes()) {
            return Ok(None);
        }
        Box::pin(compression::inflate(self.message()?, shared.options.message_bytes_max, budget))
            .await
            .map(Some)
    }

    /// Moves this message's bytes out of `ahead`. Returns whether the message is complete.
    fn take_from(&mut self, ahead: &mut Bytes) -> bool {
        let announced = announced(self.bytes().chain(&ahead[..])).unwrap_or(usize::MAX);
        let whole = announced.saturating_add(PREFIX_BYTES);
        self.add(ahead.split_to(ahead.len().min(whole - self.bytes().len())));
        self.bytes().len() == whole
    }

    fn add(&mut self, data: Bytes) {
        if self.first.is_empty() {
            self.first = data;
            return;
        }
        if self.rest.is_empty() {
            self.rest.extend_from_slice(&self.first);
        }
        self.rest.extend_from_slice(&data);
    }

    fn bytes(&self) -> &[u8] {
        if self.rest.is_empty() { &self.first } else { &self.rest }
    }

    fn into_bytes(self) -> Bytes {
        if self.rest.is_empty() { self.first } else { self.rest.freeze() }
    }

    /// Rejects an invalid message before more of it is read.
    fn check(&self, bytes_max: usize) -> Result<(), Status> {
        let Some(announced) = announced(self.bytes()) else { return Ok(()) };
        if self.bytes()[0] > 1 {
            return Err(compression::unsupported());
        }
        if announced > bytes_max {
            let message = format!("the message has {announced} bytes, exceeding the limit of {bytes_max}");
            return Err(status::coded(&codes::PAYLOAD_TOO_LARGE, Code::OutOfRange, message));
        }
        if self.bytes().len() > PREFIX_BYTES + announced {
            return Err(unreadable("the unary request has more than one message"));
        }
        Ok(())
    }

    /// The encoded message. Call this after `check` has passed.
    fn message(&self) -> Result<&[u8], Status> {
        let announced = announced(self.bytes()).ok_or_else(|| unreadable("the request has no message"))?;
        let bytes = &self.bytes()[PREFIX_BYTES..];
        if bytes.len() < announced {
            return Err(unreadable("the request message is truncated"));
        }
        Ok(bytes)
    }
}

/// A response body.
#[derive(Debug, Default)]
pub(super) enum AnswerBody {
    /// Nothing left to send. An error response has only headers.
    #[default]
    Empty,
    /// One message, then OK trailers.
    Message(Bytes),
    /// Only the OK trailers remain.
    OkTrailers,
    /// A stream, or another service's response.
    Other(tonic::body::Body),
}

/// Writes the prefix for a message of this length.
pub(super) fn put_prefix(length: usize, bytes: &mut Vec<u8>) {
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

/// Encodes a message with its prefix.
pub(super) fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    // Exact capacity: with any to spare, converting to `Bytes` allocates again.
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    put_prefix(length, &mut bytes);
    message.encode_raw(&mut bytes);
    bytes.into()
}

/// A response with one [`framed`] message.
pub(super) fn answer(message: Bytes) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Message(message));
    *response.headers_mut() = only(header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

fn only(name: HeaderName, value: HeaderValue) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(1);
    headers.insert(name, value);
    headers
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Self::Other(body) = &mut *self {
            return Pin::new(body).poll_frame(context);
        }
        let (frame, next) = match std::mem::take(&mut *self) {
            Self::Message(bytes) => (Frame::data(bytes), Self::OkTrailers),
            Self::OkTrailers => {
                (Frame::trailers(only(Status::GRPC_STATUS, HeaderValue::from_static("0"))), Self::Empty)
            }
            Self::Empty | Self::Other(_) => return Poll::Ready(None),
        };
        *self = next;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Message(_) | Self::OkTrailers => false,
            Self::Other(body) => body.is_end_stream(),
        }
    }
}

#[cfg(test)]
mod tests {
    use outlast_proto::durable_task::CompleteTaskResponse;
    use outlast_proto::durable_task::PurgeInstancesResponse;

    use super::*;

    const BYTES_MAX: usize = 64;

    fn gathered(pieces: &[&[u8]]) -> Result<Bytes, Code> {
        let mut gathered = PartialBody::default();
        for piece in pieces {
            gathered.add(Bytes::copy_from_slice(piece));
            gathered.check(BYTES_MAX).map_err(|status| status.code())?;
        }
        gathered.message().map(Bytes::copy_from_slice).map_err(|status| status.code())
    }

    #[test]
    fn message_decodes_the_same_from_one_chunk_or_many() {
        let framed = b"\0\0\0\0\x03abc";
        assert_eq!(gathered(&[framed]).unwrap(), "abc");
        let single: Vec<&[u8]> = framed.chunks(1).collect();
        assert_eq!(gathered(&single).unwrap(), "abc");
        assert_eq!(gathered(&[b"\0\0\0\0\0"]).unwrap(), "");
    }

    #[test]
    fn stream_decodes_the_same_for_any_chunking() {
        let stream = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01d";
        for size in 1..=stream.len() {
            let (mut gathered, mut found) = (PartialBody::default(), Vec::new());
            for mut ahead in stream.chunks(size).map(Bytes::from_static) {
                while gathered.take_from(&mut ahead) {
                    found.push(Bytes::copy_from_slice(std::mem::take(&mut gathered).message().unwrap()));
                }
            }
            assert_eq!(found, ["abc", "", "d"], "{size}");
        }
    }

    #[test]
    fn malformed_message_is_rejected() {
        for (pieces, code) in [
            (&[b"".as_slice()] as &[&[u8]], Code::Internal),
            (&[b"\0\0\0\0\x03ab"], Code::Internal),
            (&[b"\0\0\0\0\x01ab"], Code::Internal),
            (&[b"\x02\0\0\0\x01a"], Code::Unimplemented),
            (&[b"\0\0\0\0\x41"], Code::OutOfRange),
        ] {
            assert_eq!(gathered(pieces), Err(code), "{pieces:?}");
        }
    }

    #[test]
    fn a_message_with_an_unknown_flag_or_too_large_is_refused_with_a_code() {
        for (prefix, code) in [(b"\x02\0\0\0\x01", "OL-2022"), (b"\0\0\0\0\x41", "OL-2020")] {
            let mut gathered = PartialBody::default();
            gathered.add(Bytes::from_static(prefix));
            let refusal = gathered.check(BYTES_MAX).unwrap_err();
            assert_eq!(refusal.metadata().get(status::CODE).unwrap().to_str().unwrap(), code);
        }
    }

    #[test]
    fn a_request_without_a_message_is_refused_with_a_code() {
        let refusal = PartialBody::default().message().unwrap_err();
        assert_eq!(refusal.metadata().get(status::CODE).unwrap().to_str().unwrap(), "OL-2021");
    }

    #[tokio::test]
    async fn response_is_a_message_and_trailers() {
        let message = PurgeInstancesResponse { deleted_instance_count: 300, ..Default::default() };
        let whole = answer(framed(&message)).into_body().collect().await.expect("it does not fail");
        assert_eq!(whole.trailers().expect("trailers")["grpc-status"], "0");
        let bytes = whole.to_bytes();
        assert_eq!(bytes[..PREFIX_BYTES], [0, 0, 0, 0, 3]);
        assert_eq!(PurgeInstancesResponse::decode(&bytes[PREFIX_BYTES..]).unwrap(), message);
        let nothing =
            answer(framed(&CompleteTaskResponse {})).into_body().collect().await.expect("it does not fail");
        assert_eq!(nothing.to_bytes(), [0_u8; PREFIX_BYTES].as_slice());
    }
}
