//! Enforces a caller's deadline slightly before the transport does.
//!
//! The transport reports an overdue call as CANCELLED, which SDKs treat as an error. On DEADLINE_EXCEEDED
//! they wait again or report a timeout. No deadline is added to a call that has none.

use std::future::Future;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::unfold;
use http_body_util::{BodyExt as _, StreamBody};
use peers::hold;
use runtime::observe::codes;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::origin::metadata_value;
use super::{history, status};

/// Margin before the transport's deadline, unless the deadline is very short.
const EARLIER: Duration = Duration::from_millis(50);
/// Maximum digits in the timeout header.
const DIGITS_MAX: usize = 8;

/// The time within which a call with these headers must be answered.
pub(super) fn of(metadata: &MetadataMap) -> Option<Duration> {
    let requested = parse(metadata_value(metadata, "grpc-timeout")?.to_str().ok()?)?;
    Some(requested.saturating_sub(EARLIER).max(requested / 2))
}

/// The deadline of a whole stream. The Rust SDK sends its limit per message in that header, and enforces it itself.
pub(super) fn of_stream(metadata: &MetadataMap) -> Option<Duration> {
    of(metadata).filter(|_| !super::call::is_rust_sdk(metadata))
}

/// Waits for an answer until the deadline.
pub(super) async fn keep<T>(
    deadline: Option<Duration>,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let Some(deadline) = deadline else { return answer.await };
    let late = || {
        let message = "the call's deadline has passed; its outcome is unknown";
        status::coded(&codes::OUTCOME_UNKNOWN, Code::DeadlineExceeded, message)
    };
    tokio::time::timeout(deadline, hold::within(deadline, answer)).await.unwrap_or_else(|_| Err(late()))
}

/// Opens a response stream, and ends it between two messages at the deadline.
pub(super) async fn keep_streaming(
    deadline: Option<Duration>,
    opening: BoxFuture<'_, Result<Body, Status>>,
) -> Result<Body, Status> {
    let Some(duration) = deadline else { return opening.await };
    let timer = Box::pin(tokio::time::sleep(duration));
    let body = keep(deadline, opening).await?;
    let frames = unfold(Some((body, timer)), |open| async move {
        let (mut body, mut timer) = open?;
        let frame = tokio::select! {
            biased;
            () = &mut timer => None,
            frame = body.frame() => Some(frame?),
        };
        let late = || {
            status::coded(&codes::OUTCOME_UNKNOWN, Code::DeadlineExceeded, "the stream's deadline has passed")
        };
        Some(match frame {
            Some(frame) => (frame, Some((body, timer))),
            None => (history::trailers(&late()), None),
        })
    });
    Ok(Body::new(StreamBody::new(frames)))
}

/// `20S`: up to eight digits and a unit.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > DIGITS_MAX || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3_600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deadline(header: &str) -> Option<Duration> {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", header.parse().expect("printable"));
        of(&metadata)
    }

    #[test]
    fn deadline_is_enforced_slightly_early() {
        assert_eq!(deadline("10S"), Some(Duration::from_millis(9_950)));
        assert_eq!(deadline("200m"), Some(Duration::from_millis(150)));
        assert_eq!(deadline("20m"), Some(Duration::from_millis(10)));
        assert_eq!(deadline("99999999H"), Some(Duration::from_secs(99_999_999 * 3_600) - EARLIER));
    }

    #[test]
    fn invalid_timeout_gives_no_deadline() {
        for header in ["", "S", "10", "123456789S", "-1S", "1x", "1 S", "+1S"] {
            assert_eq!(deadline(header), None, "{header:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_at_its_deadline_after_the_messages_sent_so_far() {
        use futures_util::stream::{StreamExt as _, iter, pending};

        let first = Ok::<_, Status>(hyper::body::Frame::data(bytes::Bytes::from_static(b"item")));
        let opening = std::future::ready(Ok(Body::new(StreamBody::new(iter([first]).chain(pending())))));
        let body = keep_streaming(deadline("10S"), Box::pin(opening)).await.unwrap();
        let received = http_body_util::BodyExt::collect(body).await.unwrap();
        assert_eq!(
            received.trailers().and_then(Status::from_header_map).unwrap().code(),
            Code::DeadlineExceeded
        );
        assert_eq!(received.to_bytes(), "item");
    }

    #[tokio::test]
    async fn overdue_call_returns_deadline_exceeded() {
        let never = std::future::pending::<Result<(), Status>>();
        let status = keep(Some(Duration::from_millis(1)), never).await.expect_err("never answered");
        assert_eq!(status.code(), Code::DeadlineExceeded);
        assert_eq!(status.metadata().get(status::CODE).expect("a code").as_bytes(), b"OL-4002");
        assert!(keep(None, async { Ok(()) }).await.is_ok());
    }
}
