//! Fast path for frequent unary gRPC calls.
//!
//! It has no middleware, sizes buffers exactly and reuses headers. Streams and other calls use the generated
//! stub.

use std::pin::pin;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body_util::BodyExt as _;
use prost::Message;
use prost::bytes::{Buf as _, BufMut as _, Bytes};
use tokio::time::Instant;
use tonic::Status;

use super::MESSAGE_BYTES_MAX;
use super::connection::ResponseBody;
use super::link::Link;
use super::transport::AGENT;

/// Bytes before a message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// A timeout has at most eight digits.
const TIMEOUT_DIGITS_MAX: u128 = 99_999_999;
/// The longest timeout that fits those digits, about three years.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(99_999_999);
/// Minimum deadline of each call in a long poll.
const PART_MIN: Duration = Duration::from_secs(1);

/// The headers that all calls of a link have.
pub(super) fn headers(deadline: Duration) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    headers.insert(header::USER_AGENT, AGENT);
    headers.insert(&TIMEOUT, timeout(deadline));
    headers
}

fn timeout(deadline: Duration) -> HeaderValue {
    let text = match deadline.as_millis() {
        milliseconds if milliseconds <= TIMEOUT_DIGITS_MAX => format!("{milliseconds}m"),
        _ => format!("{}S", deadline.min(TIMEOUT_MAX).as_secs()),
    };
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("0m"))
}

impl Link {
    /// Calls `path` and waits up to `deadline` for the response.
    pub(crate) async fn call<Out: Message + Default>(
        &self,
        path: &'static str,
        message: &impl Message,
        deadline: Duration,
    ) -> Result<Out, Status> {
        let request = || {
            let mut request = Request::new(());
            *request.method_mut() = Method::POST;
            *request.version_mut() = Version::HTTP_2;
            *request.uri_mut() = self.transport.uri(PathAndQuery::from_static(path));
            request.headers_mut().clone_from(&self.headers);
            self.authorize(request.headers_mut());
            if deadline != self.deadline {
                request.headers_mut().insert(&TIMEOUT, timeout(deadline));
            }
            request
        };
        let sent = pin!(async {
            let body = body_of(self.transport.send(request, framed(message)).await?)?;
            read(body).await
        });
        let late = |_| Status::deadline_exceeded(format!("no response within {deadline:?}"));
        tokio::time::timeout(deadline, sent).await.map_err(late)?
    }

    /// Long-polls a call that is safe to repeat, as a series of shorter calls, because proxies often close idle requests
    /// after a minute.
    pub(crate) async fn wait<Out: Message + Default>(
        &self,
        path: &'static str,
        message: &impl Message,
        timeout: Duration,
    ) -> Result<Out, Status> {
        let (begun, part) = (Instant::now(), self.deadline.max(PART_MIN));
        let mut left = timeout;
        loop {
            let sent_at = Instant::now();
            match self.call(path, message, left.min(part)).await {
                Err(late) if late.code() == tonic::Code::DeadlineExceeded && left > part => {
                    // Avoid a busy loop if the peer times out immediately.
                    tokio::time::sleep_until(sent_at + PART_MIN / 2).await;
                    left = timeout.saturating_sub(begun.elapsed());
                }
                answer => return answer,
            }
        }
    }
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut bytes);
    bytes.into()
}

fn body_of(answer: Response<ResponseBody>) -> Result<ResponseBody, Status> {
    let (head, body) = answer.into_parts();
    // An error may be a trailers-only response.
    if let Some(status) =
        Status::from_header_map(&head.headers).filter(|status| status.code() != tonic::Code::Ok)
    {
        return Err(status);
    }
    if head.status != StatusCode::OK {
        return Err(not_grpc(head.status));
    }
    Ok(body)
}

async fn read<Out: Message + Default>(mut body: ResponseBody) -> Result<Out, Status> {
    let mut bytes: Vec<u8> = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| Status::unavailable(format!("response was interrupted: {error}")))?;
        if let Some(data) = frame.data_ref() {
            if bytes.len() + data.len() > MESSAGE_BYTES_MAX {
                return Err(Status::unavailable(format!("response exceeds {MESSAGE_BYTES_MAX} bytes")));
            }
            bytes.extend_from_slice(data);
        } else if let Some(trailers) = frame.trailers_ref() {
            if trailers.get(&STATUS).is_some_and(|code| code == "0") {
                return message(&bytes);
            }
            if let Some(status) = Status::from_header_map(trailers) {
                return Err(status);
            }
        }
    }
    Err(Status::unavailable("response ended without a status"))
}

/// Maps a proxy's HTTP status to a gRPC status.
fn not_grpc(status: StatusCode) -> Status {
    let message = format!("response is HTTP {status}, not gRPC");
    match status {
        StatusCode::TOO_MANY_REQUESTS
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => Status::unavailable(message),
        StatusCode::UNAUTHORIZED => Status::unauthenticated(message),
        StatusCode::FORBIDDEN => Status::permission_denied(message),
        StatusCode::NOT_FOUND => Status::unimplemented(message),
        _ => Status::unknown(message),
    }
}

fn message<Out: Message + Default>(mut bytes: &[u8]) -> Result<Out, Status> {
    let bad = |why: &str| Status::internal(format!("invalid response: {why}"));
    if bytes.len() < PREFIX_BYTES {
        return Err(bad("missing message"));
    }
    if bytes.get_u8() != 0 {
        return Err(bad("unexpected compression"));
    }
    let length = usize::try_from(bytes.get_u32()).unwrap_or(usize::MAX);
    if bytes.len() != length {
        return Err(bad("length does not match its prefix"));
    }
    Out::decode(bytes).map_err(|error| bad(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use outlast_proto::durable_task::CreateInstanceResponse;

    #[test]
    fn framed_message_round_trips_and_malformed_frames_are_rejected() {
        let sent = CreateInstanceResponse { instance_id: "order-1".to_owned() };
        let bytes = framed(&sent);
        assert_eq!(message::<CreateInstanceResponse>(&bytes).expect("a message"), sent);
        let compressed = Bytes::from([&[1], &bytes[1..]].concat());
        for wrong in [Bytes::new(), bytes.slice(..3), bytes.slice(..8), compressed] {
            let read = message::<CreateInstanceResponse>(&wrong);
            assert_eq!(read.expect_err("no message").code(), tonic::Code::Internal);
        }
    }

    #[test]
    fn a_timeout_has_at_most_eight_digits() {
        assert_eq!(timeout(Duration::from_secs(30)), "30000m");
        assert_eq!(timeout(Duration::from_secs(200_000)), "200000S");
        assert_eq!(timeout(Duration::MAX), "99999999S");
    }
}
