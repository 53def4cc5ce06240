//! Handles to a hub's state and its partitions, and the retry loop of transactions.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use prost::bytes::Bytes;
use tokio::time::Instant;

use super::Transaction;
use super::commits::Committer;
use super::nodes::{Call, Nodes, Response};
use super::wire::{CONFLICT, Processes};
use crate::client::random_id;
use crate::client::task_hub::{TaskHub, encoded};
use crate::error::Error;

const TIMEOUT: Duration = Duration::from_secs(60);
const ROLE_LEASE: Duration = Duration::from_secs(15);
/// Bounds of the random wait after a conflict, in milliseconds.
const BACKOFF_MIN: u64 = 4;
const BACKOFF_MAX: u64 = 250;

/// The dictionaries and queues of a task hub. Clones share their connections.
///
/// ```
/// # use outlast_sdk::{TaskHub, state::Store};
/// let store = Store::new(TaskHub::new("http://localhost:4002")?.named("orders"));
/// # Ok::<(), outlast_sdk::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct Store {
    pub(super) nodes: Arc<Nodes>,
    pub(super) lease: Duration,
    timeout: Duration,
    recovery: Option<u32>,
}

impl Store {
    /// Uses the hub's address and credential, which needs the `client` role. Connects on first use.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(hub: outlast_sdk::TaskHub) -> Result<(), Error> {
    /// let store = Store::new(hub.named("orders"));
    /// # Ok(()) }
    /// ```
    pub fn new(hub: TaskHub) -> Self {
        Self { nodes: Arc::new(Nodes::new(vec![hub])), lease: ROLE_LEASE, timeout: TIMEOUT, recovery: None }
    }

    /// Adds another node of the same cluster, for requests that a node fails. It keeps the hub name and credential.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let store = store.fallback("http://b.example:4002")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The address is invalid, or its scheme differs from the first node's.
    pub fn fallback(self, address: &str) -> Result<Self, Error> {
        let mut hubs = self.nodes.hubs();
        let other = hubs[0].at(address)?;
        hubs.push(other);
        Ok(Self { nodes: Arc::new(Nodes::new(hubs)), ..self })
    }

    /// Sets how long conflicts are retried, and how long each request is (5 minutes at most). The default is 1 minute.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let store = store.timeout(std::time::Duration::from_secs(10));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets how long a crashed process keeps its active roles: whole seconds, up to one day. The default is 15 seconds.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let store = store.role_lease(std::time::Duration::from_secs(5));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn role_lease(self, lease: Duration) -> Self {
        Self { lease: Duration::from_secs(lease.as_secs().clamp(1, 86_400)), ..self }
    }

    /// Lets a data-loss handler write to the partitions that the recovery with this id keeps frozen.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store, recovery_id: u32) -> Result<(), Error> {
    /// let frozen = store.repairing(recovery_id).partition(0);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn repairing(self, recovery: u32) -> Self {
        Self { recovery: Some(recovery), ..self }
    }

    /// Selects a partition by number. The CLI and the HTTP API default to partition 0.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let first = store.partition(0);
    /// # Ok(()) }
    /// ```
    pub fn partition(&self, number: u32) -> Partition {
        self.fenced_partition(number, None)
    }

    /// Selects the partition that `key` is hashed to. All keys that are hashed to it share its collections.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let partition = store.partition_for("customer-17");
    /// # Ok(()) }
    /// ```
    pub fn partition_for(&self, key: &str) -> Partition {
        Partition(Arc::new(Committer::new(self.clone(), format!("partition_key={}", encoded(key)), None)))
    }

    /// Returns the hub's number of partitions.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// let last = store.partition(store.partitions().await? - 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The hub does not exist, or the request failed.
    pub async fn partitions(&self) -> Result<u32, Error> {
        Ok(self.get("active-processes".to_owned()).await?.json::<Processes>()?.partitions)
    }

    pub(super) fn fenced_partition(&self, number: u32, fence: Option<u64>) -> Partition {
        Partition(Arc::new(Committer::new(self.clone(), format!("partition={number}"), fence)))
    }

    pub(super) fn call(&self, method: Method, path: String) -> Call {
        Call { method, path, body: Bytes::new(), idempotency_key: None, timeout: self.timeout }
    }

    pub(super) fn idempotency_key(&self) -> String {
        self.recovery.map_or_else(random_id, |id| format!("recovery-{id}:{}", random_id()))
    }

    async fn get(&self, path: String) -> Result<Response, Error> {
        self.nodes.send(self.call(Method::GET, path)).await.map_err(Error::Unavailable)
    }
}

/// One partition's dictionaries and queues. Concurrent transactions on its clones are committed in groups.
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// # async fn example(store: Store) -> Result<(), Error> {
/// let partition: Partition = store.partition(0);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Partition(Arc<Committer>);

impl Partition {
    /// Runs `body` as a serializable transaction, and commits its writes if it returns `Ok`.
    ///
    /// `body` runs again after a conflict, so it must have no other effects. An attempt that is later discarded may
    /// see values that never existed together, but the result always comes from a consistent one.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(partition: Partition) -> Result<(), Error> {
    /// const VISITS: Dictionary<String, u64> = Dictionary::new("visits");
    /// let visit = |tx| async move {
    ///     let count = VISITS.get(&tx, "home").await?.unwrap_or(0);
    ///     VISITS.put(&tx, "home", &(count + 1))
    /// };
    /// partition.transact(visit).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The error of `body`; [`Error::Refused`] if this process has lost its active role or conflicts outlast the
    /// timeout; [`Error::Invalid`] if the transaction is too large. After [`Error::Unavailable`] it may have committed.
    pub async fn transact<T, Attempt>(&self, mut body: impl FnMut(Transaction) -> Attempt) -> Result<T, Error>
    where
        Attempt: Future<Output = Result<T, Error>>,
    {
        let (began, mut backoff) = (Instant::now(), BACKOFF_MIN);
        loop {
            let transaction = Transaction::new(self.clone());
            let result = body(transaction.share()).await;
            if matches!(&result, Err(error) if error.is_outcome_unknown()) {
                return result;
            }
            let is_commit = result.is_ok();
            let Some(response) = self.finish(&transaction, is_commit).await? else { return result };
            if !response.has_code(CONFLICT) || began.elapsed() >= self.0.store.timeout {
                return response.check().and(result);
            }
            tokio::time::sleep(Duration::from_millis(RandomState::new().hash_one(0_u8) % backoff)).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }

    /// The active process's fencing token, for writes to other systems. `None` unless the handle was passed to a
    /// [`StatefulService`](super::StatefulService).
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store) -> Result<(), Error> {
    /// assert_eq!(store.partition(0).fence(), None);
    /// # Ok(()) }
    /// ```
    pub fn fence(&self) -> Option<u64> {
        self.0.fence
    }

    /// Commits, or only validates the reads. A single read is consistent by itself and needs no request.
    async fn finish(&self, transaction: &Transaction, is_commit: bool) -> Result<Option<Response>, Error> {
        let (mut operations, writes) = transaction.close()?;
        let has_changes = !writes.is_empty() || operations.iter().any(|it| it.op == "dequeue");
        let outcome = if is_commit && has_changes {
            operations.extend(writes);
            self.0.commit(operations).await
        } else if operations.len() > 1 {
            self.0.validate(&operations).await
        } else {
            return Ok(None);
        };
        outcome.map(Some).map_err(Error::Unavailable)
    }

    /// Reads from this partition. `more` is empty or starts with `&`.
    pub(super) async fn get(&self, segments: &[&str], more: &str) -> Result<Response, Error> {
        if segments.iter().any(|it| !(1..=1_024).contains(&it.len())) {
            return Err(Error::Invalid("a name or key is empty or longer than 1024 bytes".to_owned()));
        }
        let path = segments.iter().copied().map(encoded).collect::<Vec<_>>().join("/");
        self.0.store.get(format!("{path}?{}{more}", self.0.selector)).await
    }
}
