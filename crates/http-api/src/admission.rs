//! Admission control of one listener: a memory budget for bodies, and limits on requests in progress.
//!
//! Each request occupies a connection, so the limits leave some for probes. All refuse with a status that clients retry.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes};
use http_body_util::BodyExt as _;
use ingress::arriving::{self, Reservation};
use runtime::observe::codes;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::problem::Problem;
use super::serve::CONNECTIONS_MAX;

/// How long a whole body may take.
const BODY_TIME_MAX: Duration = Duration::from_secs(300);

/// What the requests of one listener share.
#[derive(Debug)]
pub(super) struct Admission {
    /// A permit for each byte.
    bodies: Arc<Semaphore>,
    /// All requests except probes, including slow uploads and writes that wait for a quorum.
    requests: Semaphore,
    /// Those that wait for an instance. They are fewer, which leaves room for the requests that end the waits.
    waiters: Semaphore,
}

impl Default for Admission {
    fn default() -> Self {
        // Connections can also run out for lack of file descriptors.
        let descriptors = usize::try_from(platform::real::descriptors_max()).unwrap_or(usize::MAX);
        let connections = CONNECTIONS_MAX.min(descriptors / 3 * 2);
        Self::new(arriving::BYTES_MAX, connections * 7 / 8, connections * 3 / 4)
    }
}

impl Admission {
    pub(super) fn new(body_bytes: usize, requests: usize, waiters: usize) -> Self {
        let bodies = Arc::new(Semaphore::new(body_bytes));
        Self { bodies, requests: Semaphore::new(requests), waiters: Semaphore::new(waiters) }
    }

    /// A permit to run a request that is not a probe.
    pub(super) fn admit_request(&self) -> Result<SemaphorePermit<'_>, Problem> {
        self.requests.try_acquire().map_err(|_| overloaded("too many HTTP requests are in progress"))
    }

    /// A permit to wait for an instance, unless too many requests do.
    pub(super) fn admit_waiter(&self) -> Option<SemaphorePermit<'_>> {
        self.waiters.try_acquire().ok()
    }

    /// A reader for one body of at most `bytes_max`.
    pub(super) fn body_reader(&self, bytes_max: usize) -> Arc<BodyReader> {
        Arc::new(BodyReader { bytes_max, budget: Arc::clone(&self.bodies), reservation: Mutex::default() })
    }
}

/// The refusal of a request that got no permit to wait.
pub(super) fn too_many_waiters() -> Problem {
    overloaded("too many HTTP requests are waiting for instances").with_next(
        "The instance is not affected. Retry with backoff, or wait over gRPC, which allows far more waits.",
    )
}

fn overloaded(cause: &str) -> Problem {
    tracing::warn!(code = codes::OVERLOADED.id, "{cause}");
    Problem::new(&codes::OVERLOADED, format!("{cause}; nothing was changed"))
}

/// Reads one request's body. It holds the body's share of the budget until the response is ready, because the handler
/// keeps the payload that long.
#[derive(Debug)]
pub(super) struct BodyReader {
    bytes_max: usize,
    budget: Arc<Semaphore>,
    reservation: Mutex<Reservation>,
}

impl BodyReader {
    pub(super) async fn read(&self, body: Body) -> Result<Bytes, Problem> {
        let read = timeout(BODY_TIME_MAX, self.read_frames(body)).await;
        read.map_err(|_| late("the body did not arrive within", BODY_TIME_MAX))?
    }

    async fn read_frames(&self, mut body: Body) -> Result<Bytes, Problem> {
        let (mut kept, mut length) = (Some(Vec::new()), 0);
        let stalled = |_| late("no more of the body arrived for", arriving::IDLE_MAX);
        while let Some(frame) = timeout(arriving::IDLE_MAX, body.frame()).await.map_err(stalled)? {
            let frame = frame.map_err(|error| {
                Problem::new(&codes::BODY_INVALID, format!("the body cannot be read: {error}"))
            })?;
            let Ok(data) = frame.into_data() else { continue };
            length += data.len();
            if length > self.bytes_max {
                return Err(Problem::new(
                    &codes::PAYLOAD_TOO_LARGE,
                    "the body is longer than http.body_bytes_max",
                ));
            }
            // Without budget the rest is discarded, because many clients see no response until they have sent it all.
            kept = kept.filter(|_| self.reserve(length));
            if let Some(kept) = &mut kept {
                kept.extend_from_slice(&data);
            }
        }
        kept.map(Bytes::from).ok_or_else(|| overloaded("too many large HTTP requests are in progress"))
    }

    fn reserve(&self, bytes: usize) -> bool {
        self.reservation.lock().unwrap_or_else(PoisonError::into_inner).hold(bytes, &self.budget).is_ok()
    }
}

/// The refusal of a body that arrives too slowly.
pub(super) fn late(what: &str, limit: Duration) -> Problem {
    Problem::new(&codes::MESSAGE_MISSING, format!("{what} {} seconds", limit.as_secs()))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::{StreamExt as _, stream};

    use super::*;

    const PIECE: usize = 20 << 10;

    /// Reads a body whose pieces each take `pause` seconds. Returns its length, or the status of its refusal.
    async fn read(reader: &BodyReader, pieces: usize, pause: u64) -> Result<usize, u16> {
        let body = stream::iter(0..pieces).then(move |_| async move {
            // In steps, so that a timeout can end the pause.
            for _ in 0..10 * pause {
                tokio::time::advance(Duration::from_millis(100)).await;
            }
            Ok::<_, Infallible>(vec![0_u8; PIECE])
        });
        reader.read(Body::from_stream(body)).await.map(|body| body.len()).map_err(|it| it.status().as_u16())
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_share_a_budget_until_their_requests_end() {
        let admission = Admission::new(5 * PIECE, 0, 0);
        let reader = || admission.body_reader(4 * PIECE);
        let first = reader();
        assert_eq!(read(&first, 3, 0).await, Ok(3 * PIECE));
        assert_eq!(read(&reader(), 3, 0).await, Err(503));
        assert_eq!(read(&reader(), 5, 0).await, Err(413), "a retry would not help");
        drop(first);
        assert_eq!(read(&reader(), 4, 0).await, Ok(4 * PIECE));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_body_is_accepted_and_a_stalled_or_endless_one_times_out() {
        let reader = || Admission::default().body_reader(usize::MAX);
        assert_eq!(read(&reader(), 10, 29).await, Ok(10 * PIECE));
        assert_eq!(read(&reader(), 1, 31).await, Err(408));
        assert_eq!(read(&reader(), 11, 29).await, Err(408));
    }
}
