//! Bounds the bytes of large query results in flight to this node.
//!
//! A result's size is not known in advance and may be ten megabytes. Each query therefore carries a size
//! limit. A partition with a larger result returns only its size, and the query is repeated once that much is
//! reserved. Small results never wait.

use engine::limits::PAYLOAD_BYTES_MIN;
use partition::messages::{Query, QueryResult, Unavailable};
use tokio::sync::Semaphore;

use super::hold;

/// A 2 MB/s link transfers this much within a call's hold time, and the leader's node buffers three times as
/// much before it closes a session.
const BYTES_MAX: u32 = 20 << 20;

/// A node's byte budget for large query results.
#[derive(Debug)]
pub struct Downloads(Semaphore);

impl Default for Downloads {
    fn default() -> Self {
        Self(Semaphore::new(BYTES_MAX as usize))
    }
}

impl Downloads {
    /// Runs a query, and repeats it with a reservation if the result is large. Returns `Overloaded` if none is
    /// available within the hold time.
    pub async fn submit<Asking: Future<Output = Result<QueryResult, Unavailable>>>(
        &self,
        query: Query,
        submit: impl Fn(Query) -> Asking,
    ) -> Result<QueryResult, Unavailable> {
        let bytes = match submit(query.clone().within(PAYLOAD_BYTES_MIN)).await {
            Err(Unavailable::TooLarge { bytes, .. }) => u32::try_from(bytes).unwrap_or(u32::MAX),
            outcome => return outcome,
        };
        // Boxed, because most results are small.
        Box::pin(async {
            let permit = tokio::time::timeout_at(hold::until(), self.0.acquire_many(bytes.min(BYTES_MAX)));
            let _permit = permit.await.map_err(|_| Unavailable::Overloaded)?;
            // No size limit this time, or a growing history would never fit.
            hold::briefly(submit(query)).await
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    const ASKED: Query = Query::DueSchedules { after: None, limit: 1 };

    #[tokio::test]
    async fn large_results_wait_for_budget_and_small_ones_do_not() {
        let (downloads, coming) = (Downloads::default(), &Cell::new(0));
        let large = |query: Query| async move {
            if let Some(bytes_max) = query.bytes_max() {
                return Err(Unavailable::TooLarge { bytes: 10 << 20, bytes_max });
            }
            coming.set(coming.get() + 1);
            pending().await
        };
        let mut reads: Vec<_> = (0..9).map(|_| Box::pin(downloads.submit(ASKED, large))).collect();
        for expected in [2, 3, 4] {
            assert!(reads.iter_mut().all(|read| read.now_or_never().is_none()));
            assert_eq!(coming.get(), expected, "two at once, and another for each cancelled one");
            drop(reads.remove(0));
        }
        let short = downloads.submit(ASKED, |_| ready(Ok(QueryResult::Instance(None))));
        assert!(matches!(short.now_or_never(), Some(Ok(_))));
    }
}
