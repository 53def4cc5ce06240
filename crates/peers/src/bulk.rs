//! Limits the concurrency of expensive calls: lists, whole histories and bulk purges.
//!
//! Each costs as much as a thousand ordinary calls and holds its growing page in memory. Unlimited, they
//! would take all of a hub's admission slots, including those for worker responses, and none would finish.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use partition::messages::Unavailable;
use tokio::sync::Semaphore;
use tokio::time::{timeout, timeout_at};

use super::hold;
use super::route::Route;

/// Concurrent calls per hub and node. This exceeds what saturates the runners, because calls to remote leaders mostly
/// wait.
const CONCURRENCY_MAX: usize = 16;
/// How often a running call checks whether it may be waiting for an election.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Concurrent queries within one call. Each may take two round trips between regions.
const TOGETHER_MAX: usize = 64;

/// One hub's permits for expensive calls. Clones share them.
#[derive(Debug, Clone)]
pub struct Bulk {
    places: Arc<Semaphore>,
    routes: Arc<[Route]>,
}

impl Bulk {
    /// For a hub with these partitions.
    pub fn new(routes: Arc<[Route]>) -> Self {
        Self { places: Arc::new(Semaphore::new(CONCURRENCY_MAX)), routes }
    }

    /// Runs `work` under a permit; `work` must not wait for another. Returns `Overloaded` without starting it if no
    /// permit is free within the hold time.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Unavailable> {
        let place = timeout_at(hold::until(), self.places.acquire()).await;
        let place = place.map_err(|_| Unavailable::Overloaded)?;
        let mut work = pin!(work);
        loop {
            match timeout(POLL_INTERVAL, &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) if self.routes.iter().any(Route::awaits_a_leader) => break,
                Err(_) => {}
            }
        }
        // Other calls may need only partitions that have a leader, or local reads.
        drop(place);
        Ok(work.await)
    }
}

/// Runs many small queries in concurrent batches. Returns the results in order, or the first error.
pub async fn each<T, A, E, Asked: Future<Output = Result<A, E>>>(
    items: impl IntoIterator<Item = T>,
    submit: impl Fn(T) -> Asked,
) -> Result<Vec<A>, E> {
    let (mut items, mut answers) = (items.into_iter(), Vec::new());
    loop {
        // Each runs to completion even if another fails, because it may have several steps.
        let some = join_all(items.by_ref().take(TOGETHER_MAX).map(&submit)).await;
        if some.is_empty() {
            return Ok(answers);
        }
        answers.extend(some.into_iter().collect::<Result<Vec<_>, _>>()?);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use engine::id::{HubId, PartitionId};
    use futures_util::FutureExt as _;

    use super::*;
    use crate::gateway::Gateway;

    #[tokio::test(start_paused = true)]
    async fn an_excess_call_waits_for_a_permit_and_is_eventually_rejected() {
        let bulk = Bulk::new(Arc::default());
        let mut running: Vec<_> = (0..CONCURRENCY_MAX).map(|_| bulk.run(pending::<()>()).boxed()).collect();
        assert!(running.iter_mut().all(|call| call.now_or_never().is_none()));
        assert_eq!(bulk.run(ready(())).await, Err(Unavailable::Overloaded));
        let mut next = bulk.run(ready(())).boxed();
        assert_eq!((&mut next).now_or_never(), None);
        running.pop();
        assert_eq!(next.await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn calls_that_may_wait_for_an_election_release_their_permits() {
        let bulk = Bulk::new([Gateway::alone("").route((HubId(1), PartitionId(0)))].into());
        tokio::select! {
            biased;
            _ = join_all((0..CONCURRENCY_MAX).map(|_| bulk.run(pending::<()>()))) => panic!("they are given up"),
            other = bulk.run(ready(())) => assert_eq!(other, Ok(())),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_queries_share_round_trips() {
        let far = |number| async move {
            let _over = timeout(Duration::from_secs(2), pending::<()>()).await;
            Ok::<_, Unavailable>(number)
        };
        assert_eq!(timeout(Duration::from_secs(5), each(0..100, far)).await, Ok(Ok((0..100).collect())));
    }
}
