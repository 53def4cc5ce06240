//! Large answers that their callers have not read yet take no more memory than there is for them.
//!
//! An answer holds room from when it is made until its last byte is written. One that finds none is thrown away, and made
//! again when its turn has come, so this is only for calls that change nothing. Each connection has a share, and a slow
//! one delays only itself; where all room is taken, those that read nothing are closed.
//! Not here: answers on their way from partitions (`server::peers::downloads`), and work items (`server::dispatch`).

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use server::observe::codes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Bytes of unread answers on one connection. An answer that has more is alone there.
const CONNECTION_BYTES_MAX: u32 = 32 << 20;
/// On all connections of a listener.
const LISTENER_BYTES_MAX: usize = 256 << 20;
/// For so long an answer may hold room that others wait for.
const PATIENCE: Duration = Duration::from_secs(30);
/// How often whoever waits says so.
const REMIND_EVERY: Duration = Duration::from_secs(1);

/// The room of one listener.
#[derive(Debug, Clone)]
pub(crate) struct ResponseBudget {
    bytes: Arc<Semaphore>,
    /// Told while somebody waits for it.
    wanted: Arc<Notify>,
    short_bytes_max: usize,
}

impl ResponseBudget {
    /// Answers of at most `short_bytes_max` need no room, and never wait: they are limited by their number.
    pub(crate) fn new(short_bytes_max: usize) -> Self {
        Self { bytes: Arc::new(Semaphore::new(LISTENER_BYTES_MAX)), wanted: Arc::default(), short_bytes_max }
    }

    /// For a new connection.
    pub(crate) fn share(&self) -> Arc<Unread> {
        let share = Arc::new(Semaphore::new(CONNECTION_BYTES_MAX as usize));
        Arc::new(Unread { room: self.clone(), share, last: AtomicU64::new(0), numbers: Mutex::default() })
    }
}

/// What one connection has not read.
#[derive(Debug)]
pub(crate) struct Unread {
    room: ResponseBudget,
    share: Arc<Semaphore>,
    last: AtomicU64,
    /// Of the answers, counted up.
    numbers: Mutex<BTreeSet<u64>>,
}

/// Of a connection's share, and as much of its listener's room.
type Permits = [OwnedSemaphorePermit; 2];

impl Unread {
    /// What `make` gives, as soon as there is room for its bytes; they hold it until they are dropped.
    pub(crate) async fn answer<T, E, Making: Future<Output = Result<(Bytes, T), E>>>(
        self: &Arc<Self>,
        make: impl Fn() -> Making,
    ) -> Result<(Bytes, T), E> {
        let made = make().await?;
        if made.0.len() <= self.room.short_bytes_max {
            return Ok(made);
        }
        // In a box: most answers are short.
        Box::pin(self.large(made, make)).await
    }

    async fn large<T, E, Making: Future<Output = Result<(Bytes, T), E>>>(
        self: &Arc<Self>,
        (mut bytes, mut rest): (Bytes, T),
        make: impl Fn() -> Making,
    ) -> Result<(Bytes, T), E> {
        let mut reserved: Option<Permits> = None;
        loop {
            let needed = u32::try_from(bytes.len()).unwrap_or(u32::MAX).min(CONNECTION_BYTES_MAX);
            // It may have grown since. Only what has doubled goes to the end of the line, so all come through.
            let enough = reserved.filter(|[permit, _]| 2 * permit.num_permits() > needed as usize);
            if let Some(permits) = enough.or_else(|| self.try_reserve(needed)) {
                return Ok((self.hold(bytes, permits), rest));
            }
            drop((bytes, rest));
            reserved = self.reserve(needed).await;
            let mut making = pin!(make());
            // A wait for an instance that was purged meanwhile has no end.
            let made = timeout(PATIENCE, &mut making).await.ok();
            reserved.take_if(|_| made.is_none());
            (bytes, rest) = match made {
                Some(made) => made?,
                None => making.await?,
            };
        }
    }

    fn try_reserve(&self, bytes: u32) -> Option<Permits> {
        let of = |room: &Arc<Semaphore>| Arc::clone(room).try_acquire_many_owned(bytes).ok();
        Some([of(&self.share)?, of(&self.room.bytes)?])
    }

    /// In the order of those who wait. Never `None`: nobody closes these semaphores.
    async fn reserve(&self, bytes: u32) -> Option<Permits> {
        let share = Arc::clone(&self.share).acquire_many_owned(bytes).await.ok()?;
        let mut room = pin!(Arc::clone(&self.room.bytes).acquire_many_owned(bytes));
        loop {
            match timeout(REMIND_EVERY, &mut room).await {
                Ok(room) => return Some([share, room.ok()?]),
                Err(_) => self.room.wanted.notify_waiters(),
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

    /// Runs the connection to its end, or until it keeps others from their answers by not reading its own.
    pub(crate) async fn around(&self, connection: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = connection => {}
            () = self.until_in_the_way() => {
                tracing::warn!(code = codes::ANSWERS_UNREAD.id, "closing a connection that is not reading its responses");
            }
        }
    }

    async fn until_in_the_way(&self) {
        loop {
            self.room.wanted.notified().await;
            let Some(oldest) = self.numbers().first().copied() else { continue };
            tokio::time::sleep(PATIENCE).await;
            let is_wanted = timeout(2 * REMIND_EVERY, self.room.wanted.notified()).await.is_ok();
            if is_wanted && self.numbers().contains(&oldest) {
                return;
            }
        }
    }
}

/// An answer with its room.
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

    /// `None`: it waits for ever.
    async fn answer(unread: &Arc<Unread>, bytes: usize) -> Option<Bytes> {
        let Ok((bytes, ())) = timeout(HOUR, unread.answer(|| made(bytes))).await.ok()?;
        Some(bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn who_does_not_read_delays_only_his_own_large_answers() {
        let room = ResponseBudget::new(SHORT);
        let (slow, other) = (room.share(), room.share());
        let unread = answer(&slow, SHARE + 1).await.expect("it is alone");
        assert!(answer(&slow, SHORT + 1).await.is_none());
        assert!(answer(&slow, SHORT).await.is_some());
        assert!(answer(&other, SHARE).await.is_some());
        let (next, ()) = tokio::join!(answer(&slow, SHARE), async { drop(unread) });
        assert_eq!(next.map(|next| next.len()), Some(SHARE));
    }

    #[tokio::test(start_paused = true)]
    async fn who_does_not_read_is_closed_once_others_wait_for_the_room() {
        let (room, mut connections) = (ResponseBudget::new(SHORT), JoinSet::new());
        for _ in 0..LISTENER_BYTES_MAX / SHARE {
            let unread = room.share();
            let held = answer(&unread, SHARE).await;
            connections.spawn(async move {
                unread.around(pending()).await;
                drop(held);
            });
        }
        assert!(timeout(HOUR, connections.join_next()).await.is_err(), "they are in nobody's way");
        let (idle, asking) = (room.share(), room.share());
        let (idle, answered) = tokio::join!(timeout(HOUR, idle.around(pending())), answer(&asking, SHARE));
        assert!(idle.is_err() && answered.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_does_not_come_again_gives_its_room_back() {
        let (unread, asked) = (ResponseBudget::new(SHORT).share(), AtomicU64::new(0));
        let first = answer(&unread, SHARE).await;
        let once = unread.answer(|| async {
            if asked.fetch_add(1, Ordering::Relaxed) == 0 { made(SHARE).await } else { pending().await }
        });
        let (never, (), next) =
            tokio::join!(timeout(2 * HOUR, once), async { drop(first) }, answer(&unread, SHARE));
        assert!(never.is_err() && next.is_some());
    }
}
