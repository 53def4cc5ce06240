//! Runs orchestrations and activities for a server.
//!
//! - here: connection settings and limits; `code`: registration; `running`: the handle;
//! - `session`: connection lifecycle; `batched`: the batched stream; `keeper`: sticky execution;
//! - `decode`: reads work items; `perform`: executes one;
//! - `backoff`: how long to wait before the next attempt.

mod backoff;
mod batched;
mod code;
mod decode;
mod keeper;
mod perform;
mod running;
mod session;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

pub use self::running::Running;
use crate::client::Link;
use crate::client::access::Access;
use crate::error::Error;
use crate::registry::Registry;

/// Default limit on concurrent turns, which are short.
const ORCHESTRATIONS_MAX_DEFAULT: u32 = 1000;
/// Default limit on concurrent activities.
const ACTIVITIES_MAX_DEFAULT: u32 = 200;
/// A server pings at least every 30 s; four missed pings are a dead connection.
const SILENCE_MAX_DEFAULT: Duration = Duration::from_secs(120);

/// Builder for a worker that runs orchestrations, activities and entities.
///
/// ```no_run
/// # use outlast_sdk::{activity, orchestration, ActivityContext, Context, Failure, Worker};
/// # #[orchestration]
/// # async fn greet(ctx: Context, name: String) -> Result<String, Failure> { ctx.call(hello, name).await }
/// # #[activity]
/// # async fn hello(_: ActivityContext, name: String) -> Result<String, Failure> { Ok(name) }
/// # async fn example() -> Result<(), outlast_sdk::Error> {
/// let worker = Worker::new("http://localhost:4001").orchestration(greet).activity(hello).start()?;
/// tokio::signal::ctrl_c().await.ok();
/// worker.stop().await;
/// # Ok(())
/// # }
/// ```
pub struct Worker {
    address: String,
    hub: Option<String>,
    access: Option<Access>,
    registry: Registry,
    limits: Limits,
}

/// Concurrency limits and timeouts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) orchestrations_max: u32,
    pub(crate) activities_max: u32,
    pub(crate) silence_max: Duration,
    pub(crate) takes_everything: bool,
    pub(crate) protocol: Protocol,
    pub(crate) sticky: Sticky,
}

/// Which orchestrations may stay in memory between turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sticky {
    LongHistories,
    AllHistories,
}

/// Which streams a worker may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The batched stream if the server supports it, otherwise the standard one.
    Best,
    /// The standard Durable Task stream only.
    Published,
}

impl fmt::Debug for Worker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Worker")
            .field("address", &self.address)
            .field("hub", &self.hub)
            .field("orchestrations", &self.registry.orchestrations.keys())
            .field("activities", &self.registry.activities.keys())
            .field("entities", &self.registry.entities.keys())
            .field("limits", &self.limits)
            .finish()
    }
}

impl Worker {
    /// Creates a worker for the `default` task hub at an address such as `http://localhost:4001`.
    ///
    /// ```
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001");
    /// ```
    pub fn new(address: impl Into<String>) -> Self {
        let limits = Limits {
            orchestrations_max: ORCHESTRATIONS_MAX_DEFAULT,
            activities_max: ACTIVITIES_MAX_DEFAULT,
            silence_max: SILENCE_MAX_DEFAULT,
            takes_everything: false,
            protocol: Protocol::Best,
            sticky: Sticky::LongHistories,
        };
        Self { address: address.into(), hub: None, access: None, registry: Registry::default(), limits }
    }

    /// Selects the task hub.
    ///
    /// ```
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001").task_hub("staging");
    /// ```
    #[must_use]
    pub fn task_hub(mut self, name: impl Into<String>) -> Self {
        self.hub = Some(name.into());
        self
    }

    /// Sets the credentials and trusted CA certificates.
    ///
    /// ```
    /// let access = outlast_sdk::Access::token("olt_0123456789abcdef")?;
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001").access(access);
    /// # Ok::<(), outlast_sdk::Error>(())
    /// ```
    #[must_use]
    pub fn access(mut self, access: Access) -> Self {
        self.access = Some(access);
        self
    }

    /// Limits the number of concurrent orchestration turns.
    ///
    /// ```
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001").orchestrations_max(50);
    /// ```
    #[must_use]
    pub fn orchestrations_max(mut self, count: u32) -> Self {
        self.limits.orchestrations_max = count.max(1);
        self
    }

    /// Limits the number of concurrent activities.
    ///
    /// ```
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001").activities_max(8);
    /// ```
    #[must_use]
    pub fn activities_max(mut self, count: u32) -> Self {
        self.limits.activities_max = count.max(1);
        self
    }

    /// Reconnects if the server sends nothing, not even a ping, for this long. The default is two minutes.
    ///
    /// ```
    /// let patient = outlast_sdk::Worker::new("http://localhost:4001").idle_timeout(std::time::Duration::from_secs(300));
    /// ```
    #[must_use]
    pub fn idle_timeout(mut self, duration: Duration) -> Self {
        // Clamp to avoid overflowing `Instant`.
        self.limits.silence_max = duration.min(Duration::from_secs(u32::MAX.into()));
        self
    }

    /// Disables work item filters. The worker receives all work and fails items that it has not registered.
    ///
    /// ```
    /// let only_one = outlast_sdk::Worker::new("http://localhost:4001").take_everything();
    /// ```
    #[must_use]
    pub fn take_everything(mut self) -> Self {
        self.limits.takes_everything = true;
        self
    }

    /// Uses only the standard Durable Task protocol, like the SDKs for other languages.
    ///
    /// By default, the worker uses Outlast's batched stream if the server supports it.
    ///
    /// ```
    /// let as_others = outlast_sdk::Worker::new("http://localhost:4001").published_protocol();
    /// ```
    #[must_use]
    pub fn published_protocol(mut self) -> Self {
        self.limits.protocol = Protocol::Published;
        self
    }

    /// Saves CPU under load by keeping short orchestrations in memory between turns, as is done for long ones.
    ///
    /// Non-determinism then goes unnoticed until the next replay, such as after a restart, and a process-wide lock
    /// that is held across an await blocks other orchestrations.
    ///
    /// ```
    /// let worker = outlast_sdk::Worker::new("http://localhost:4001").keep_short_histories();
    /// ```
    #[must_use]
    pub fn keep_short_histories(mut self) -> Self {
        self.limits.sticky = Sticky::AllHistories;
        self
    }

    /// Starts the worker on the current Tokio runtime.
    ///
    /// ```
    /// # async fn example() -> Result<(), outlast_sdk::Error> {
    /// let running = outlast_sdk::Worker::new("http://localhost:4001").start()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The address or hub name is invalid, two activities, orchestrations or entities share a name, or a
    /// [`versions`](Self::versions) filter cannot be applied. An unreachable server is not an error: the
    /// worker keeps retrying.
    ///
    /// # Panics
    /// If called outside a Tokio runtime.
    pub fn start(self) -> Result<Running, Error> {
        self.check_versions()?;
        if let Some(twice) = self.registry.given_twice {
            return Err(Error::Invalid(twice));
        }
        let id = format!("{}:{:016x}", std::process::id(), backoff::random());
        let link = Link::new(&self.address, self.hub.as_deref(), Some(&id))?;
        let link = self.access.iter().fold(link, Link::access);
        let permits = usize::try_from(self.limits.activities_max).unwrap_or(Semaphore::MAX_PERMITS);
        let (stop, stopping) = watch::channel(false);
        let shared = Arc::new(session::Shared {
            link,
            registry: self.registry,
            limits: self.limits,
            activities: Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS))),
            stopping: stopping.clone(),
        });
        let (connected_at, connected) = watch::channel(false);
        let task = tokio::spawn(session::run(shared, stopping, connected_at));
        Ok(Running { stop, connected, task })
    }

    /// Rejects configurations in which the worker would receive versions that it excludes.
    fn check_versions(&self) -> Result<(), Error> {
        for (name, versions) in &self.registry.versions {
            let why = if !self.registry.orchestrations.contains_key(name) {
                "the orchestration is not registered"
            } else if versions.is_empty() {
                "the version list is empty"
            } else if self.limits.takes_everything {
                "take_everything disables filters"
            } else {
                continue;
            };
            return Err(Error::Invalid(format!("cannot filter the versions of '{name}': {why}")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ActivityContext, Failure, activity};

    mod payments {
        use super::*;
        #[activity]
        pub(super) async fn charge(_: ActivityContext, cents: u64) -> Result<u64, Failure> {
            Ok(cents)
        }
    }

    mod refunds {
        use super::*;
        #[activity]
        pub(super) async fn charge(_: ActivityContext, cents: u64) -> Result<u64, Failure> {
            Ok(cents)
        }
    }

    #[test]
    fn worker_with_an_unenforceable_version_filter_does_not_start() {
        const PAY: crate::Named<(), ()> = crate::Named::new("pay");
        let with = |name: &str| {
            Worker::new("http://localhost:1")
                .orchestration_fn(name, async |_: crate::Context, _: ()| Ok::<_, Failure>(()))
        };
        for worker in [
            with("other").versions(PAY, ["1"]),
            with("pay").versions(PAY, Vec::<String>::new()),
            with("pay").versions(PAY, ["1"]).take_everything(),
        ] {
            assert!(matches!(worker.start(), Err(Error::Invalid(_))));
        }
    }

    #[test]
    fn worker_with_duplicate_activity_names_does_not_start() {
        let worker = Worker::new("http://localhost:1").activity(payments::charge).activity(refunds::charge);
        let Err(Error::Invalid(message)) = worker.start() else { panic!("one of them would be lost") };
        assert_eq!(message, "two activities are named 'charge': rename one of them");
    }
}
