//! Bounds the memory held by large responses that clients have not read yet.
//!
//! A response holds budget until its last byte is written. If none is free, the response is discarded and
//! rebuilt in its turn, so this is only for read-only calls. Each connection has its own share, so a slow
//! client delays only itself. When the budget is exhausted, connections that do not read are closed.
//!
//! `peers::downloads` bounds results in flight from partitions, and `partition::dispatch` bounds work
//! items.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use runtime::observe::codes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Unread bytes per connection. A larger response takes the whole share.
const CONNECTION_BYTES_MAX: u32 = 32 << 20;
/// Unread bytes per listener.
const LISTENER_BYTES_MAX: usize = 256 << 20;
/// How long a response may hold budget that others are waiting for.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which waiters signal contention.
const REMIND_EVERY: Duration = Duration::from_secs(1);

/// The response memory budget of one listener.
#[derive(Debug, Clone)]
pub struct ResponseBudget {
    bytes: Arc<Semaphore>,
    /// Notified while a response is waiting for budget.
    wanted: Arc<Notify>,
    short_bytes_max: usize,
}

impl ResponseBudget {
    /// Responses up to `short_bytes_max` bypass the budget, because their count is already limited.
    pub fn new(short_bytes_max: usize) -> Self {
        Self { bytes: Arc::new(Semaphore::new(LISTENER_BYTES_MAX)), wanted: Arc::default(), short_bytes_max }
    }

    /// Creates a connection's share.
    pub fn share(&self) -> Arc<Unread> {
        let share = Arc::new(Semaphore::new(CONNECTION_BYTES_MAX as usize));
        Arc::new(Unread { budget: self.clone(), share, last: AtomicU64::new(0), numbers: Mutex::default() })
    }
}

/// The unread responses of one connection.
#[derive(Debug)]
pub struct Unread {
    budget: ResponseBudget,
    share: Arc<Semaphore>,
    last: AtomicU64,
    /// Sequence numbers of the unread responses.
    numbers: Mutex<BTreeSet<u64>>,
}

/// Equal amounts of the connection's share and the listener's budget.
type Permits = [OwnedSemaphorePermit; 2];

impl Unread {
    /// Returns the result of `make` once it fits the budget, which it holds until dropped.
    pub async fn answer<T, E, Making: Future<Output = Result<(Bytes, T), E>>>(
        self: &Arc<Self>,
        make: impl Fn() -> Making,
    ) -> Result<(Bytes, T), E> {
        let response = make().await?;
        if response.0.len() <= self.budget.short_bytes_max {
            return Ok(response);
        }
        // Boxed, because most responses are short.
        Box::pin(self.large(response, make)).await
    }

    async fn large<T, E, Making: Future<Output = Result<(Bytes, T), E>>>(
        self: &Arc<Self>,
        (mut bytes, mut rest): (Bytes, T),
        make: impl Fn() -> Making,
    ) -> Result<(Bytes, T), E> {
        let mut reserved: Option<Permits> = None;
        loop {
            let needed = u32::try_from(bytes.len()).unwrap_or(u32::MAX).min(CONNECTION_BYTES_MAX);
            // The response may have grown. It is requeued only if it has doubled, which guarantees progress.
            let enough = reserved.filter(|[permit, _]| 2 * permit.num_permits() > needed as usize);
            if let Some(permits) = enough.or_else(|| self.try_reserve(needed)) {
                return Ok((self.hold(bytes, permits), rest));
            }
            drop((bytes, rest));
            reserved = self.reserve(needed).await;
            let mut pending = pin!(make());
            // Waiting for an instance that has since been purged would never return.
            let response = timeout(TIMEOUT, &mut pending).await.ok();
            reserved.take_if(|_| response.is_none());
            (bytes, rest) = match response {
                Some(response) => response?,
                None => pending.await?,
            };
        }
    }

    fn try_reserve(&self, bytes: u32) -> Option<Permits> {
        let of = |budget: &Arc<Semaphore>| Arc::clone(budget).try_acquire_many_owned(bytes).ok();
        Some([of(&self.share)?, of(&self.budget.bytes)?])
    }

    /// Reserves in FIFO order. Never `None`, because the semaphores are never closed.
    async fn reserve(&self, bytes: u32) -> Option<Permits> {
        let share = Arc::clone(&self.share).acquire_many_owned(bytes).await.ok()?;
        let mut permit = pin!(Arc::clone(&self.budget.bytes).acquire_many_owned(bytes));
        loop {
            match timeout(REMIND_EVERY, &mut permit).await {
                Ok(permit) => return Some([share, permit.ok()?]),
                Err(_) => self.budget.wanted.notify_waiters(),
            }
        }
    }

    fn hold(self: &Arc<Self>, bytes: Bytes, permits: Permits) -> Bytes {
        let number = self.last.fetch_add(1, Ordering::Relaxed);
        self.numbers().insert(number);
        Bytes::from_owner(BudgetedResponse { bytes, number, of: Arc::clone(self), _permits: permits })
    }

    fn numbers(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.numbers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the connection until it ends, or until its unread responses block other connections.
    pub async fn around(&self, connection: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = connection => {}
            () = self.until_blocking() => {
                tracing::warn!(code = codes::ANSWERS_UNREAD.id, "closing a connection that is not reading its responses");
            }
        }
    }

    async fn until_blocking(&self) {
        loop {
            self.budget.wanted.notified().await;
            let Some(oldest) = self.numbers().first().copied() else { continue };
            tokio::time::sleep(TIMEOUT).await;
            let is_wanted = timeout(2 * REMIND_EVERY, self.budget.wanted.notified()).await.is_ok();
            if is_wanted && self.numbers().contains(&oldest) {
                return;
            }
        }
    }
}

/// A response body and the budget that it holds.
struct BudgetedResponse {
    bytes: Bytes,
    number: u64,
    of: Arc<Unread>,
    _permits: Permits,
}

impl AsRef<[u8]> for BudgetedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for BudgetedResponse {
    fn drop(&mut self) {
        self.of.numbers().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::{pending, ready};

    use tokio::task::JoinSet;

    use super::*;

    const SHARE: usize = CONNECTION_BYTES_MAX as usize;
    const SHORT: usize = 100;
    const HOUR: Duration = Duration::from_secs(3_600);

    fn made(bytes: usize) -> impl Future<Output = Result<(Bytes, ()), Infallible>> {
        ready(Ok((vec![0; bytes].into(), ())))
    }

    /// `None` if the response never gets budget.
    async fn answer(unread: &Arc<Unread>, bytes: usize) -> Option<Bytes> {
        let Ok((bytes, ())) = timeout(HOUR, unread.answer(|| made(bytes))).await.ok()?;
        Some(bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn non_reading_client_delays_only_its_own_large_responses() {
        let budget = ResponseBudget::new(SHORT);
        let (slow, other) = (budget.share(), budget.share());
        let unread = answer(&slow, SHARE + 1).await.expect("it is alone");
        assert!(answer(&slow, SHORT + 1).await.is_none());
        assert!(answer(&slow, SHORT).await.is_some());
        assert!(answer(&other, SHARE).await.is_some());
        let (next, ()) = tokio::join!(answer(&slow, SHARE), async { drop(unread) });
        assert_eq!(next.map(|next| next.len()), Some(SHARE));
    }

    #[tokio::test(start_paused = true)]
    async fn non_reading_client_is_disconnected_once_others_wait_for_budget() {
        let (budget, mut connections) = (ResponseBudget::new(SHORT), JoinSet::new());
        for _ in 0..LISTENER_BYTES_MAX / SHARE {
            let unread = budget.share();
            let held = answer(&unread, SHARE).await;
            connections.spawn(async move {
                unread.around(pending()).await;
                drop(held);
            });
        }
        assert!(timeout(HOUR, connections.join_next()).await.is_err(), "they block nothing");
        let (idle, active) = (budget.share(), budget.share());
        let (idle, answered) = tokio::join!(timeout(HOUR, idle.around(pending())), answer(&active, SHARE));
        assert!(idle.is_err() && answered.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn response_that_cannot_be_rebuilt_releases_its_budget() {
        let (unread, calls) = (ResponseBudget::new(SHORT).share(), AtomicU64::new(0));
        let first = answer(&unread, SHARE).await;
        let once = unread.answer(|| async {
            if calls.fetch_add(1, Ordering::Relaxed) == 0 { made(SHARE).await } else { pending().await }
        });
        let (never, (), next) =
            tokio::join!(timeout(2 * HOUR, once), async { drop(first) }, answer(&unread, SHARE));
        assert!(never.is_err() && next.is_some());
    }
}
