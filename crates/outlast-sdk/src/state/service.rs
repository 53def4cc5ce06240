//! Runs a service in each partition whose active role this process holds.
//!
//! The lease only decides when to stop. Safety comes from the server, which checks the fence of every transaction.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use http::Method;
use tokio::time::{Instant, sleep, timeout_at};

use super::wire::{Grant, ROLE_HELD};
use super::{Dictionary, Partition, Store};
use crate::client::random_id;
use crate::error::Error;

/// Records the last lineage for which the data-loss callback has completed. A restore rolls it back with the data.
const PROGRESS: Dictionary<String, u64> = Dictionary::new("outlast.service");
const FIRST_LINEAGE: u64 = 1;
/// How often a standby asks for the role.
const STANDBY_POLL: Duration = Duration::from_secs(1);
/// A release is only a courtesy, since the lease expires anyway.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The role of a process in one partition.
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// # async fn example(role: Role) -> Result<(), Error> {
/// let accepts_requests = role == Role::Active;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It holds the partition's lease and runs the service.
    Active,
    /// It waits for the lease. Every process starts in this role.
    Standby,
}

/// Code that runs in one process per partition. See [`Store::serve`].
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// const TICKS: Queue<u32> = Queue::new("ticks");
///
/// struct Ticker;
///
/// impl StatefulService for Ticker {
///     async fn run(&self, number: u32, partition: &Partition) -> Result<(), Error> {
///         loop {
///             partition.transact(|tx| async move { TICKS.enqueue(&tx, &number) }).await?;
///             tokio::time::sleep(std::time::Duration::from_secs(60)).await;
///         }
///     }
/// }
/// ```
pub trait StatefulService: Sync {
    /// Works on a partition. The future is dropped when the role is lost, and from then on the server refuses writes
    /// through `partition` and its clones. After `Ok` the process stays active. An error gives up the role.
    fn run(&self, number: u32, partition: &Partition) -> impl Future<Output = Result<(), Error>> + Send;

    /// Called when this process gains or loses a partition's active role. Discard cached state here.
    fn on_role_change(&self, _number: u32, _role: Role) {}

    /// Called before [`Self::run`] if the partition was restored or recovered, and so may have lost acknowledged
    /// writes. It is repeated, possibly in another process, until it has succeeded.
    fn on_data_loss(
        &self,
        _number: u32,
        _partition: &Partition,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        std::future::ready(Ok(()))
    }
}

impl Store {
    /// Competes for the active role of every partition and runs `service` where it wins, until `shutdown` completes.
    /// It then releases its roles, so that standbys take over at once. A task hub has one such service.
    ///
    /// Callbacks share the calling task with lease renewal, and must not block it.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(store: Store, service: impl StatefulService) -> Result<(), Error> {
    /// store.serve(&service, tokio::signal::ctrl_c()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The hub is missing or unreachable at the start, or the credential is refused. Later outages are retried.
    pub async fn serve(&self, service: &impl StatefulService, shutdown: impl Future) -> Result<(), Error> {
        let mut shutdown = std::pin::pin!(shutdown);
        let partitions = tokio::select! {
            biased;
            count = self.partitions() => count?,
            _ = &mut shutdown => return Ok(()),
        };
        let holder = format!("rust-{}-{}", std::process::id(), random_id());
        let candidate = |number| Candidate { store: self, holder: &holder, number };
        let campaigns: Vec<_> = (0..partitions).map(|number| candidate(number).campaign(service)).collect();
        let result = tokio::select! {
            biased;
            failed = try_join_all(campaigns) => failed.map(drop),
            _ = &mut shutdown => Ok(()),
        };
        let releases: Vec<_> = (0..partitions).map(|number| candidate(number).release()).collect();
        join_all(releases).await;
        result
    }
}

/// Reports the loss of the role however it ends, cancellation included.
struct ActiveRole<'a, S: StatefulService>(&'a S, u32);

impl<S: StatefulService> Drop for ActiveRole<'_, S> {
    fn drop(&mut self) {
        self.0.on_role_change(self.1, Role::Standby);
    }
}

/// This process in one partition.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    store: &'a Store,
    holder: &'a str,
    number: u32,
}

impl Candidate<'_> {
    async fn campaign(self, service: &impl StatefulService) -> Result<Infallible, Error> {
        loop {
            // Counted from before the request, so that the lease expires here before it does on the server.
            let expiry = Instant::now() + self.store.lease;
            match self.hold().await {
                Ok(Some(grant)) => {
                    service.on_role_change(self.number, Role::Active);
                    let role = ActiveRole(service, self.number);
                    tokio::select! {
                        biased;
                        () = self.renew(grant, expiry) => {}
                        Err(error) = self.work(service, grant) => {
                            tracing::warn!(partition = self.number, %error, "the service failed and gives up its role");
                        }
                    }
                    drop(role);
                    self.release().await;
                }
                Ok(None) => {}
                Err(denied @ Error::Other { .. }) => return Err(denied),
                Err(error) => {
                    tracing::warn!(partition = self.number, %error, "cannot request the active role")
                }
            }
            sleep(STANDBY_POLL).await;
        }
    }

    async fn work(
        self,
        service: &impl StatefulService,
        Grant { fence, lineage }: Grant,
    ) -> Result<(), Error> {
        let partition = self.store.fenced_partition(self.number, Some(fence));
        let handled = partition.transact(|tx| async move { PROGRESS.get(&tx, "lineage").await }).await?;
        if handled.unwrap_or(FIRST_LINEAGE) != lineage {
            service.on_data_loss(self.number, &partition).await?;
            partition.transact(|tx| async move { PROGRESS.put(&tx, "lineage", &lineage) }).await?;
        }
        service.run(self.number, &partition).await
    }

    /// Returns when the role is lost.
    async fn renew(self, grant: Grant, mut expiry: Instant) {
        let lease = self.store.lease;
        loop {
            tokio::time::sleep_until(expiry - lease * 2 / 3).await;
            let sent_at = Instant::now();
            match timeout_at(expiry, self.hold()).await {
                Ok(Ok(Some(renewed))) if renewed.fence == grant.fence => expiry = sent_at + lease,
                _ => return,
            }
        }
    }

    /// Acquires or renews the lease. Returns `None` if another process holds it.
    async fn hold(self) -> Result<Option<Grant>, Error> {
        let mut call = self.store.call(Method::POST, format!("active-processes/{}", self.number));
        let body = serde_json::json!({ "holder": self.holder, "seconds": self.store.lease.as_secs() });
        call.body = body.to_string().into();
        call.timeout = self.store.lease;
        let response = self.store.nodes.send(call).await.map_err(Error::Unavailable)?;
        if response.has_code(ROLE_HELD) { Ok(None) } else { response.json().map(Some) }
    }

    async fn release(self) {
        let path = format!("active-processes/{}?holder={}", self.number, self.holder);
        let mut call = self.store.call(Method::DELETE, path);
        call.timeout = RELEASE_TIMEOUT;
        drop(self.store.nodes.send(call).await);
    }
}
