//! The client: starts, queries and manages orchestrations and entities.
//!
//! - [`start`], [`handle`]: start options and typed results;
//! - [`instance`], [`query`]: instance metadata and filters;
//! - [`history`], [`entities`], [`calls`]: histories, entity state and entity calls;
//! - [`task_hub`]: singletons and app lease takeover;
//! - `actions`: instance management; `access`: credentials; `link`, `transport`, `connection`, `unary`:
//!   the network.
//!
//! Failed calls are not retried, because only the caller knows whether that is safe. See
//! [`Error::is_outcome_unknown`].

pub(crate) mod access;
mod actions;
pub(crate) mod calls;
mod connection;
pub(crate) mod entities;
pub(crate) mod handle;
mod heartbeats;
pub(crate) mod history;
pub(crate) mod instance;
mod link;
mod payload;
pub(crate) mod query;
pub(crate) mod start;
pub(crate) mod task_hub;
mod transport;
mod unary;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use outlast_proto::durable_task as pb;
use tonic::metadata::AsciiMetadataValue;

use crate::definition::{Given, Orchestration};
use crate::error::Error;
use crate::event::EventWith;
use access::Access;
use handle::Handle;
use history::Step;
use instance::Instance;
pub(crate) use link::{Link, MESSAGE_BYTES_MAX};
use start::Start;

/// A client for one task hub.
///
/// Cheap to clone. Clones share one connection, which opens on first use and reconnects automatically.
///
/// ```no_run
/// # use outlast_sdk::{orchestration, Client, Context, Failure};
/// # use std::time::Duration;
/// # #[orchestration]
/// # async fn greet(_: Context, name: String) -> Result<String, Failure> { Ok(name) }
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::new("http://localhost:4001")?;
/// let greeting = client.start(greet, "world").await?;
/// println!("{}", greeting.wait(Duration::from_secs(30)).await?.output()?);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    link: Arc<Link>,
}

impl Client {
    /// Creates a client for the `default` task hub at an address such as `http://localhost:4001`.
    ///
    /// ```
    /// # async fn example() -> Result<(), outlast_sdk::Error> {
    /// let client = outlast_sdk::Client::new("http://localhost:4001")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The address is invalid. Connection errors surface on the first call.
    pub fn new(address: &str) -> Result<Self, Error> {
        Ok(Self { link: Arc::new(Link::new(address, None, None)?) })
    }

    /// Sets the credentials and trusted CA certificates.
    ///
    /// ```
    /// # use outlast_sdk::{Access, Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let known = client.access(&Access::token("olt_0123456789abcdef")?);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn access(mut self, access: &Access) -> Self {
        self.link = Arc::new(Arc::unwrap_or_clone(self.link).access(access));
        self
    }

    /// Selects the task hub.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let staging = client.task_hub("staging")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The name is invalid.
    pub fn task_hub(mut self, name: &str) -> Result<Self, Error> {
        let invalid = |_| Error::Invalid(format!("hub name '{name}'"));
        let link = Arc::make_mut(&mut self.link);
        link.hub = Some(AsciiMetadataValue::try_from(name).map_err(invalid)?);
        link.describe();
        Ok(self)
    }

    /// Sets the deadline of each call. [`wait`](Self::wait) has its own timeout.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let hasty = client.deadline(std::time::Duration::from_secs(2));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        let link = Arc::make_mut(&mut self.link);
        link.deadline = deadline;
        link.describe();
        self
    }

    /// Checks that the server is reachable and ready.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.hello().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The server is unreachable or not ready.
    pub async fn hello(&self) -> Result<(), Error> {
        let answer = self.link.stub().hello(self.link.unary(())).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Builds a request to start an orchestration. Awaiting it sends the request, and succeeds once the start
    /// is durable.
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Client, Context, Error, Failure};
    /// # #[orchestration]
    /// # async fn greet(_: Context, name: String) -> Result<String, Failure> { Ok(name) }
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let greeting = client.start(greet, "world").id("greet-1").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn start<O: Orchestration>(
        &self,
        orchestration: O,
        input: impl Given<O::Input>,
    ) -> Start<O::Output, O::Error> {
        Start::new(self.clone(), orchestration.name(), input.write())
    }

    /// Returns a typed handle to an existing instance.
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Client, Context, Error, Failure};
    /// # #[orchestration]
    /// # async fn greet(_: Context, name: String) -> Result<String, Failure> { Ok(name) }
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let ended = client.handle(greet, "greet-1").wait(std::time::Duration::from_secs(30)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn handle<O: Orchestration>(
        &self,
        _orchestration: O,
        instance_id: impl Into<String>,
    ) -> Handle<O::Output, O::Error> {
        Handle::new(self.clone(), instance_id.into())
    }

    /// Fetches an instance, or `None` if it does not exist.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let status = client.get("order-1").await?.map(|instance| instance.status);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed.
    pub async fn get(&self, instance_id: &str) -> Result<Option<Instance>, Error> {
        let request =
            pb::GetInstanceRequest { instance_id: instance_id.to_owned(), get_inputs_and_outputs: true };
        let answer = self.link.stub().get_instance(self.link.unary(request)).await;
        let answer = answer.map_err(|status| self.link.error(&status))?.into_inner();
        Ok(answer.orchestration_state.filter(|_| answer.exists).map(Instance::from_wire))
    }

    /// Waits until the instance completes, fails or is terminated, and returns it.
    ///
    /// The request is reissued after each call deadline, so that proxies do not time out a long wait.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let instance = client.wait("order-1", std::time::Duration::from_secs(30)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The timeout expired, or the request failed.
    pub async fn wait(&self, instance_id: &str, timeout: Duration) -> Result<Instance, Error> {
        let request =
            pb::GetInstanceRequest { instance_id: instance_id.to_owned(), get_inputs_and_outputs: true };
        let answer =
            self.link.wait("/TaskHubSidecarService/WaitForInstanceCompletion", &request, timeout).await;
        let answer: pb::GetInstanceResponse =
            answer.map_err(|status| Error::from_status(&status, timeout))?;
        let state = answer.orchestration_state.filter(|_| answer.exists);
        state.map(Instance::from_wire).ok_or_else(|| Error::NotFound(format!("instance '{instance_id}'")))
    }

    /// Raises an external event for an instance.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.raise("order-1", "packed", "ann").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, the value cannot be serialized, or the request failed.
    pub async fn raise<D>(&self, instance_id: &str, event: impl EventWith<D>, data: D) -> Result<(), Error> {
        let (name, input) = event.write(data)?;
        let request = pb::RaiseEventRequest { instance_id: instance_id.to_owned(), name, input: Some(input) };
        let answer = self.link.stub().raise_event(self.link.unary(request)).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Fetches the history of the instance's current execution, oldest event first.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// for step in client.history("order-1").await? {
    ///     println!("{} {}", step.kind, step.name.unwrap_or_default());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, or the request failed.
    pub async fn history(&self, instance_id: &str) -> Result<Vec<Step>, Error> {
        let events = history::read(&self.link, instance_id, None, self.link.deadline).await;
        let events = events.map_err(|status| self.link.error(&status))?;
        Ok(events.into_iter().filter_map(Step::from_wire).collect())
    }
}

/// A W3C trace context, from its headers.
fn wire_trace(traceparent: &str, tracestate: Option<&str>) -> pb::TraceContext {
    pb::TraceContext {
        trace_parent: traceparent.to_owned(),
        trace_state: tracestate.map(str::to_owned),
        ..Default::default()
    }
}

/// Generates a unique id from the standard library's random hash seeds.
pub(crate) fn random_id() -> String {
    let half = || RandomState::new().hash_one(0_u8);
    format!("{:016x}{:016x}", half(), half())
}
