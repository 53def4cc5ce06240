//! Entity calls from a client, which only Outlast serves.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::time::Duration;

use http::HeaderValue;
use outlast_proto::durable_task as pb;
use pb::operation_result::ResultType;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Client, Link, random_id};
use crate::entity::{EntityId, EntityInterface, Via, sealed};
use crate::error::Error;
use crate::failure::Failure;
use crate::value;

impl Client {
    /// Returns a proxy for calling an entity. Awaiting a call gives the operation's own result, inside that of the
    /// request. Other Durable Task servers do not support this.
    ///
    /// ```
    /// # use outlast_sdk::{entity, Client};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Counter { value: i64 }
    /// # #[entity]
    /// # impl Counter { fn add(&mut self, amount: i64) -> i64 { self.value += amount; self.value } }
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let visits = client.call::<Counter>("visits").add(1).idempotency_key("visit-7").await??;
    /// # Ok(())
    /// # }
    /// ```
    pub fn call<N: EntityInterface + ?Sized>(&self, key: &str) -> N::Operations<CalledByClient> {
        N::operations(CalledByClient { client: self.clone(), id: EntityId::of::<N>(key) })
    }
}

/// Sends an entity's operations as calls from a client. See [`Client::call`].
///
/// ```
/// fn is_via<V: outlast_sdk::Via>() {}
/// is_via::<outlast_sdk::CalledByClient>();
/// ```
#[derive(Debug, Clone)]
pub struct CalledByClient {
    client: Client,
    id: EntityId,
}

impl sealed::Sealed for CalledByClient {}

impl Via for CalledByClient {
    type Answer<O: DeserializeOwned + 'static, E: From<Failure> + 'static> = ClientCall<O, E>;

    fn ask<I: Serialize, O: DeserializeOwned + 'static, E: From<Failure> + 'static>(
        &self,
        operation: &'static str,
        input: &I,
    ) -> ClientCall<O, E> {
        let request = value::write(input).map(|input| pb::SignalEntityRequest {
            instance_id: self.id.to_string(),
            name: operation.to_owned(),
            input: Some(input),
            ..Default::default()
        });
        let link = Link::clone(&self.client.link);
        ClientCall { timeout: link.deadline, link, request, key: random_id(), result: PhantomData }
    }
}

/// An entity call, sent when awaited. See [`Client::call`].
///
/// ```
/// # use outlast_sdk::{ClientCall, Error, Failure};
/// async fn total(call: ClientCall<i64, Failure>) -> Result<i64, Error> {
///     Ok(call.await?.unwrap_or(0))
/// }
/// ```
#[derive(Debug)]
#[must_use = "nothing is called before it is awaited"]
pub struct ClientCall<O, E> {
    link: Link,
    request: Result<pb::SignalEntityRequest, serde_json::Error>,
    key: String,
    timeout: Duration,
    result: PhantomData<fn() -> (O, E)>,
}

impl<O, E> ClientCall<O, E> {
    /// Makes the call safe to repeat after an [unknown outcome](Error::is_outcome_unknown). A call with the same key
    /// runs nothing twice and gets the same result, until 10 minutes after the operation has run.
    ///
    /// ```
    /// # async fn example(call: outlast_sdk::ClientCall<i64, outlast_sdk::Failure>) {
    /// let answer = call.idempotency_key("payment-7").await;
    /// # }
    /// ```
    pub fn idempotency_key(self, key: impl Into<String>) -> Self {
        Self { key: key.into(), ..self }
    }

    /// Sets how long to wait, by default the client's [deadline](Client::deadline). The operation stays queued after that.
    ///
    /// ```
    /// # async fn example(call: outlast_sdk::ClientCall<i64, outlast_sdk::Failure>) {
    /// let answer = call.timeout(std::time::Duration::from_secs(300)).await;
    /// # }
    /// ```
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

impl<O: DeserializeOwned + 'static, E: From<Failure> + 'static> IntoFuture for ClientCall<O, E> {
    type Output = Result<Result<O, E>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { mut link, request, key, timeout, result: _ } = self;
        Box::pin(async move {
            let key = HeaderValue::try_from(key).map_err(|_| Error::Invalid("idempotency key".to_owned()))?;
            link.headers.insert("idempotency-key", key);
            let answer = link.wait("/outlast.v1.Requests/CallEntity", &request?, timeout).await;
            let answer: pb::OperationResult =
                answer.map_err(|status| Error::from_status(&status, timeout))?;
            let result = match answer.result_type {
                // The operation has run, so an unreadable result is not an error of the request.
                Some(ResultType::Success(it)) => value::read(it.result.as_deref()).map_err(Failure::from),
                Some(ResultType::Failure(it)) => Err(Failure::from_wire(it.failure_details)),
                None => return Err(Error::Unavailable("the response has no result".to_owned())),
            };
            Ok(result.map_err(E::from))
        })
    }
}
