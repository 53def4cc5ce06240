//! Builder for starting an orchestration.
//!
//! A start with an explicit id is safe to retry after an unknown outcome: the server returns
//! [`Error::AlreadyExists`] if the first attempt succeeded.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::time::SystemTime;

use outlast_proto::durable_task as pb;
use outlast_proto::worker::{RaiseOrStartRequest, RaiseOrStartResponse};

use super::handle::Handle;
use super::{Client, wire_trace};
use crate::error::Error;
use crate::event::EventWith;
use crate::time;

/// A start request, sent when awaited. See [`Client::start`].
///
/// ```
/// # use outlast_sdk::{Client, Error, Named};
/// # use std::time::{Duration, SystemTime};
/// # const GREET: Named<String, String> = Named::new("greet");
/// # async fn example(client: Client) -> Result<(), Error> {
/// let greeting = client
///     .start(GREET, "world")
///     .id("greet-1")
///     .version("2.0")
///     .tag("customer", "ann")
///     .at(SystemTime::now() + Duration::from_secs(60))
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing starts before it is awaited"]
pub struct Start<O, E> {
    client: Client,
    request: Result<pb::CreateInstanceRequest, serde_json::Error>,
    tags: BTreeMap<String, String>,
    result: PhantomData<fn() -> (O, E)>,
}

impl<O, E> fmt::Debug for Start<O, E> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Start").field("request", &self.request).field("tags", &self.tags).finish()
    }
}

impl<O, E> Start<O, E> {
    pub(super) fn new(client: Client, name: &str, input: Result<String, serde_json::Error>) -> Self {
        let request = input.map(|input| pb::CreateInstanceRequest {
            name: name.to_owned(),
            input: Some(input),
            ..Default::default()
        });
        Self { client, request, tags: BTreeMap::new(), result: PhantomData }
    }

    fn with(mut self, change: impl FnOnce(&mut pb::CreateInstanceRequest)) -> Self {
        if let Ok(request) = &mut self.request {
            change(request);
        }
        self
    }

    /// Sets the instance id. By default, the server generates one.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.start(GREET, "world").id("greet-1").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn id(self, instance_id: impl Into<String>) -> Self {
        self.with(|request| request.instance_id = instance_id.into())
    }

    /// Sets the version of the orchestration.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.start(GREET, "world").version("2.1").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn version(self, version: impl Into<String>) -> Self {
        self.with(|request| request.version = Some(version.into()))
    }

    /// Adds a tag.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.start(GREET, "world").tag("customer", "ann").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn tag(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(name.into(), value.into());
        self
    }

    /// Sets the W3C trace context, given as `traceparent` and `tracestate` header values.
    ///
    /// The orchestration passes both on, unchanged, to its activities and sub-orchestrations.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    /// client.start(GREET, "world").trace_context(traceparent, None).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn trace_context(self, traceparent: &str, tracestate: Option<&str>) -> Self {
        let trace = wire_trace(traceparent, tracestate);
        self.with(|request| request.parent_trace_context = Some(trace))
    }

    /// Delays the start until the given time.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client, monday: std::time::SystemTime) -> Result<(), Error> {
    /// client.start(GREET, "world").at(monday).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn at(self, time: SystemTime) -> Self {
        self.with(|request| request.scheduled_start_timestamp = Some(time::to_wire(time)))
    }

    /// Replaces an existing instance with the same id if it has finished.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const GREET: Named<String, String> = Named::new("greet");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.start(GREET, "world").id("greet-1").replace_ended().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn replace_ended(self) -> Self {
        use pb::OrchestrationStatus as Status;
        let ended = [Status::Completed, Status::Failed, Status::Terminated];
        let policy = pb::OrchestrationIdReusePolicy {
            replaceable_status: ended.into_iter().map(Into::into).collect(),
            action: 0,
        };
        self.with(|request| request.orchestration_id_reuse_policy = Some(policy))
    }

    /// Starts the instance unless its [id](Self::id) is in use, and raises an event for it, atomically. Other Durable Task
    /// servers do not support this.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error, Named};
    /// # const CART: Named<String, String> = Named::new("cart");
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let cart = client.start(CART, "ann").id("cart-ann").and_raise("add", "socks").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The start has no id, the instance has ended and is not [replaced](Self::replace_ended), or the request failed.
    pub async fn and_raise<D>(self, event: impl EventWith<D>, data: D) -> Result<Handle<O, E>, Error> {
        let ((name, input), (client, start)) = (event.write(data)?, self.into_request()?);
        let id = start.instance_id.clone();
        let request = RaiseOrStartRequest { start: Some(start), name, input: Some(input) };
        let link = &client.link;
        let answer = link.call("/outlast.v1.Requests/RaiseOrStart", &request, link.deadline).await;
        let _: RaiseOrStartResponse = answer.map_err(|status| link.error(&status))?;
        Ok(Handle::new(client, id))
    }

    fn into_request(self) -> Result<(Client, pb::CreateInstanceRequest), Error> {
        let mut request = self.request?;
        request.tags = self.tags.into_iter().collect();
        request.request_time = Some(time::to_wire(SystemTime::now()));
        Ok((self.client, request))
    }

    async fn send(self) -> Result<Handle<O, E>, Error> {
        let (client, request) = self.into_request()?;
        let link = &client.link;
        let answer = link.call("/TaskHubSidecarService/StartInstance", &request, link.deadline).await;
        let answer: pb::CreateInstanceResponse = answer.map_err(|status| link.error(&status))?;
        Ok(Handle::new(client, answer.instance_id))
    }
}

impl<O: 'static, E: 'static> IntoFuture for Start<O, E> {
    type Output = Result<Handle<O, E>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}
