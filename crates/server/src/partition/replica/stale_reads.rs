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

use super::freshness::{AsOf, Whole};
use crate::partition::address::{Address, Waiting};
use crate::partition::mailbox::Admission;
use crate::partition::messages::{Query, QueryResult, Unavailable};

/// Between two attempts, while the replica here loses or takes leadership.
const AGAIN: Duration = Duration::from_millis(100);
/// How long that may take.
const PATIENCE: Duration = Duration::from_secs(5);

tokio::task_local! {
    static LOOKING: Arc<StaleReads>;
}

/// See the file's header.
#[derive(Debug)]
pub struct StaleReads {
    clock: Arc<dyn Clock>,
    age_max: Option<Duration>,
    inside: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    oldest: Option<StaleRead>,
    missing: Vec<PartitionId>,
    refused: Option<StaleReadError>,
}

/// What somebody was shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaleRead {
    /// How far the rows were.
    pub as_of: AsOf,
    /// For how long they can have lacked something; `None`: nobody knows.
    pub age: Option<Duration>,
    /// Partitions that were passed over, because there is no replica of them here.
    pub missing: Vec<PartitionId>,
}

impl StaleRead {
    fn is_older_than(&self, other: &Self) -> bool {
        other.age.is_some_and(|other| self.age.is_none_or(|age| age > other))
    }
}

/// Why somebody was shown nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StaleReadError {
    /// There is nothing to look at.
    #[error("this node has no replica of partition {0}")]
    NoReplica(PartitionId),
    /// It is older than the caller allows.
    #[error("the staleness of this node's replica of partition {partition} is {}; the limit is {allowed:?}", shown(.age.as_ref()))]
    TooOld {
        /// Of what.
        partition: PartitionId,
        /// How old; `None`: nobody knows.
        age: Option<Duration>,
        /// How old it might have been.
        allowed: Duration,
    },
}

fn shown(age: Option<&Duration>) -> String {
    age.map_or_else(|| "unknown".to_owned(), |age| format!("{}ms", age.as_nanos().div_ceil(1_000_000)))
}

impl StaleReads {
    /// Answers of any age, or at most of this one.
    pub fn new(clock: Arc<dyn Clock>, age_max: Option<Duration>) -> Self {
        Self { clock, age_max, inside: Mutex::default() }
    }

    /// Does something whose questions are answered by this node's replicas; the oldest that was seen, if any
    /// was. Where something could not be shown, that counts and not what came of the rest.
    pub async fn around<T>(
        self,
        does: impl Future<Output = T>,
    ) -> Result<(T, Option<StaleRead>), StaleReadError> {
        let looking = Arc::new(self);
        let done = LOOKING.scope(Arc::clone(&looking), does).await;
        let inside = std::mem::take(&mut *looking.lock());
        match inside.refused {
            Some(why) => Err(why),
            None => Ok((done, inside.oldest.map(|seen| StaleRead { missing: inside.missing, ..seen }))),
        }
    }

    /// Whoever looks in this task.
    pub(crate) fn now() -> Option<Arc<Self>> {
        LOOKING.try_with(Arc::clone).ok()
    }

    /// What is done goes on without these partitions.
    pub(crate) fn lacks(&self, missing: Vec<PartitionId>) {
        self.lock().missing = missing;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the replica of a partition that is here, while one is.
    pub(crate) async fn ask(
        &self,
        (partition, here): (PartitionId, impl Fn() -> Option<Address>),
        admission: &Admission,
        question: Query,
    ) -> Result<QueryResult, Unavailable> {
        let begun = self.clock.monotonic();
        loop {
            let Some(address) = here() else {
                self.lock().refused = Some(StaleReadError::NoReplica(partition));
                return Err(Unavailable::NotLeading);
            };
            let (waiting, told) = Waiting::new(admission.enter().ok_or(Unavailable::Overloaded)?);
            address.question(Box::new(Query::Here(Box::new(question.clone()))), waiting);
            match told.await.unwrap_or(Err(Unavailable::NotLeading)) {
                Ok(QueryResult::Here(answer, as_of)) => return self.see(as_of).map(|()| *answer),
                // It led when it was asked, and leads no more.
                Err(Unavailable::NotLeading) if self.since(begun) < PATIENCE => {
                    tokio::time::sleep(AGAIN).await;
                }
                // A witness has no rows to show.
                Err(Unavailable::NotLeading) => {
                    self.lock().refused = Some(StaleReadError::NoReplica(partition));
                    return Err(Unavailable::NotLeading);
                }
                told => return told,
            }
        }
    }

    fn since(&self, at: Duration) -> Duration {
        self.clock.monotonic().saturating_sub(at)
    }

    fn see(&self, as_of: AsOf) -> Result<(), Unavailable> {
        let age = match as_of.whole {
            // No read is more current, however long it has taken.
            Whole::Now => Some(Duration::ZERO),
            // Ages are told in milliseconds, and this one must not pass for that.
            Whole::At(at) => Some(self.since(at).max(Duration::from_millis(1))),
            Whole::Unknown => None,
        };
        let (seen, mut inside) = (StaleRead { as_of, age, missing: Vec::new() }, self.lock());
        if let Some(allowed) = self.age_max.filter(|allowed| age.is_none_or(|age| age > *allowed)) {
            inside.refused = Some(StaleReadError::TooOld { partition: as_of.partition, age, allowed });
            return Err(Unavailable::NotLeading);
        }
        if inside.oldest.as_ref().is_none_or(|oldest| seen.is_older_than(oldest)) {
            inside.oldest = Some(seen);
        }
        Ok(())
    }
}
