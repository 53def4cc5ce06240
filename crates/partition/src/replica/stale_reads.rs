//! Bounded-staleness reads from local replicas, which need no leader and report their age
//! (`freshness`).
//!
//! The mode applies to a whole request, which may issue many queries, so it is set for a scope
//! ([`StaleReads::around`]). Queries over all partitions skip those that are not available locally,
//! and list them ([`StaleReads::lacks`]).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::PartitionId;
use platform::Clock;

use super::freshness::{AsOf, CaughtUp};
use crate::address::{Address, Waiting};
use crate::mailbox::Admission;
use crate::messages::{Query, QueryResult, Unavailable};

/// Retry delay while the local replica gains or loses leadership.
const AGAIN: Duration = Duration::from_millis(100);
/// Timeout for those retries.
const TIMEOUT: Duration = Duration::from_secs(5);

tokio::task_local! {
    static LOOKING: Arc<StaleReads>;
}

/// The scope of one request's stale reads, with their age limit and results.
#[derive(Debug)]
pub struct StaleReads {
    clock: Arc<dyn Clock>,
    age_max: Option<Duration>,
    pub reads_catalog: bool,
    inside: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    oldest: Option<StaleRead>,
    missing: Vec<PartitionId>,
    refused: Option<StaleReadError>,
}

/// The staleness of the data that a request read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaleRead {
    /// The position of the rows.
    pub as_of: AsOf,
    /// An upper bound on their staleness, if known.
    pub age: Option<Duration>,
    /// Partitions skipped for lack of a local replica.
    pub missing: Vec<PartitionId>,
}

impl StaleRead {
    fn is_older_than(&self, other: &Self) -> bool {
        other.age.is_some_and(|other| self.age.is_none_or(|age| age > other))
    }
}

/// Why a stale read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StaleReadError {
    /// This node has no rows of the partition.
    #[error("this node has no replica of partition {0}")]
    NoReplica(PartitionId),
    /// This node has no rows of the catalog.
    #[error("this node has no replica of the catalog; ask a seed node that is not a witness")]
    NoCatalog,
    /// It is older than the caller allows.
    #[error("the staleness of this node's replica of partition {partition} is {}; the limit is {allowed:?}", shown(.age.as_ref()))]
    TooOld {
        /// The partition that was read.
        partition: PartitionId,
        /// Its staleness, if known.
        age: Option<Duration>,
        /// The caller's limit.
        allowed: Duration,
    },
}

fn shown(age: Option<&Duration>) -> String {
    age.map_or_else(|| "unknown".to_owned(), |age| format!("{}ms", age.as_nanos().div_ceil(1_000_000)))
}

impl StaleReads {
    /// Accepts results up to `age_max` old, or of any age if `None`.
    pub fn new(clock: Arc<dyn Clock>, age_max: Option<Duration>) -> Self {
        Self { clock, age_max, reads_catalog: false, inside: Mutex::default() }
    }

    /// Like [`Self::new`], for catalog queries. Do not look up hubs in this scope: a stale catalog could reopen one.
    pub fn of_catalog(clock: Arc<dyn Clock>, age_max: Option<Duration>) -> Self {
        Self { reads_catalog: true, ..Self::new(clock, age_max) }
    }

    /// Whether the current task's queries are served locally.
    pub fn is_active() -> bool {
        Self::now().is_some()
    }

    /// Runs a future with its queries served locally, and reports the stalest read, if any. A
    /// failed stale read overrides the future's result.
    pub async fn around<T>(
        self,
        does: impl Future<Output = T>,
    ) -> Result<(T, Option<StaleRead>), StaleReadError> {
        let stale_reads = Arc::new(self);
        let done = LOOKING.scope(Arc::clone(&stale_reads), does).await;
        let inner = std::mem::take(&mut *stale_reads.lock());
        match inner.refused {
            Some(StaleReadError::NoReplica(_)) if stale_reads.reads_catalog => Err(StaleReadError::NoCatalog),
            Some(why) => Err(why),
            None => Ok((done, inner.oldest.map(|seen| StaleRead { missing: inner.missing, ..seen }))),
        }
    }

    /// The current task's scope, if any.
    pub fn now() -> Option<Arc<Self>> {
        LOOKING.try_with(Arc::clone).ok()
    }

    /// Records partitions that the request skips.
    pub fn lacks(&self, missing: Vec<PartitionId>) {
        self.lock().missing = missing;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queries the partition's local replica, for as long as one exists.
    pub async fn submit(
        &self,
        (partition, here): (PartitionId, impl Fn() -> Option<Address>),
        admission: &Admission,
        query: Query,
    ) -> Result<QueryResult, Unavailable> {
        let begun = self.clock.monotonic();
        loop {
            let Some(address) = here() else {
                self.lock().refused = Some(StaleReadError::NoReplica(partition));
                return Err(Unavailable::NotLeading);
            };
            let (waiting, reply) = Waiting::new(admission.enter().ok_or(Unavailable::Overloaded)?);
            address.submit_query(Box::new(Query::Here(Box::new(query.clone()))), waiting);
            match reply.await.unwrap_or(Err(Unavailable::NotLeading)) {
                Ok(QueryResult::Here(answer, as_of)) => return self.see(as_of).map(|()| *answer),
                // The replica lost leadership during the query.
                Err(Unavailable::NotLeading) if self.since(begun) < TIMEOUT => {
                    tokio::time::sleep(AGAIN).await;
                }
                // A witness has no rows to show.
                Err(Unavailable::NotLeading) => {
                    self.lock().refused = Some(StaleReadError::NoReplica(partition));
                    return Err(Unavailable::NotLeading);
                }
                reply => return reply,
            }
        }
    }

    fn since(&self, at: Duration) -> Duration {
        self.clock.monotonic().saturating_sub(at)
    }

    fn see(&self, as_of: AsOf) -> Result<(), Unavailable> {
        let age = match as_of.whole {
            // A linearizable read has age zero, however long it took.
            CaughtUp::Now => Some(Duration::ZERO),
            // Ages are reported in milliseconds; a stale read must not round to zero.
            CaughtUp::At(at) => Some(self.since(at).max(Duration::from_millis(1))),
            CaughtUp::Unknown => None,
        };
        let (seen, mut inner) = (StaleRead { as_of, age, missing: Vec::new() }, self.lock());
        if let Some(allowed) = self.age_max.filter(|allowed| age.is_none_or(|age| age > *allowed)) {
            inner.refused = Some(StaleReadError::TooOld { partition: as_of.partition, age, allowed });
            return Err(Unavailable::NotLeading);
        }
        if inner.oldest.as_ref().is_none_or(|oldest| seen.is_older_than(oldest)) {
            inner.oldest = Some(seen);
        }
        Ok(())
    }
}
