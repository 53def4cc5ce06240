//! Activities: the steps of an orchestration that have side effects.
//!
//! An activity runs at least once. Its context provides an idempotency key for deduplication.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Poller, Poll};

use outlast_proto::durable_task as pb;

use crate::failure::Failure;
use crate::orchestration::retry::{TAG_ATTEMPT, TAG_BEGUN, TAG_FIRST_TASK};
use crate::resources::Resources;

/// A running activity, which resolves to its JSON output.
pub(crate) type Running = Pin<Box<dyn Future<Output = Result<String, Failure>> + Send>>;

/// Starts an activity's code on a context and the JSON text of its input.
pub(crate) type Function = Box<dyn Fn(ActivityContext, Option<String>) -> Running + Send + Sync>;

/// Identifies an activity call and gives access to the worker's resources.
///
/// ```
/// # use outlast_sdk::{activity, ActivityContext, Failure};
/// # struct Bank;
/// # impl Bank { async fn book(&self, _: &str, _: u64) -> Result<(), std::io::Error> { Ok(()) } }
/// #[activity]
/// async fn charge(ctx: ActivityContext, cents: u64) -> Result<(), Failure> {
///     ctx.resource::<Bank>().book(&ctx.idempotency_key(), cents).await?;
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ActivityContext {
    /// Instance id of the calling orchestration.
    pub instance_id: String,
    /// Execution id of the caller. A rewind changes it, unlike [`idempotency_key`](Self::idempotency_key).
    pub execution_id: String,
    /// The number of the task within the execution.
    pub task_id: i32,
    /// The name of the activity.
    pub name: String,
    /// The tags of the call.
    pub tags: BTreeMap<String, String>,
    /// The W3C `traceparent` of the call, if it is part of a trace: [`Start::trace_context`](crate::Start::trace_context).
    pub traceparent: Option<String>,
    /// The accompanying W3C `tracestate`, if any.
    pub tracestate: Option<String>,
    pub(crate) resources: Resources,
}

impl ActivityContext {
    pub(crate) fn new(request: &pb::ActivityRequest) -> Self {
        Self::from_request(request.clone(), Resources::default())
    }

    pub(crate) fn from_request(request: pb::ActivityRequest, resources: Resources) -> Self {
        let instance = request.orchestration_instance.unwrap_or_default();
        let trace = request.parent_trace_context.filter(|trace| !trace.trace_parent.is_empty());
        let (traceparent, tracestate) =
            trace.map_or((None, None), |trace| (Some(trace.trace_parent), trace.trace_state));
        // `collect` would sort them in a temporary vector.
        let mut tags = BTreeMap::new();
        tags.extend(request.tags);
        Self {
            instance_id: instance.instance_id,
            execution_id: instance.execution_id.unwrap_or_default(),
            task_id: request.task_id,
            name: request.name,
            tags,
            traceparent,
            tracestate,
            resources,
        }
    }

    /// Returns a resource registered with [`Worker::resource`](crate::Worker::resource).
    ///
    /// ```
    /// # use outlast_sdk::ActivityContext;
    /// # struct Database;
    /// # fn example(ctx: ActivityContext) {
    /// let database = ctx.resource::<Database>();
    /// # }
    /// ```
    ///
    /// # Panics
    /// If no resource of this type is registered.
    pub fn resource<T: Send + Sync + 'static>(&self) -> Arc<T> {
        self.resources.get()
    }

    /// Returns a key that is stable across redeliveries, retries and rewinds of this call.
    ///
    /// Pass it to external services, such as a payment provider, so that they can deduplicate requests.
    /// Stability across retries and rewinds requires a server that preserves call tags, as Outlast does.
    ///
    /// ```
    /// # async fn book(key: String) {}
    /// # async fn example(ctx: outlast_sdk::ActivityContext) {
    /// book(ctx.idempotency_key()).await;
    /// # }
    /// ```
    pub fn idempotency_key(&self) -> String {
        if let Some(call) = self.tags.get(TAG_BEGUN) {
            return format!("{}:{call}:{}", self.instance_id, self.name);
        }
        let task = self.tags.get(TAG_FIRST_TASK).and_then(|task| task.parse().ok()).unwrap_or(self.task_id);
        format!("{}:{}:{task}", self.instance_id, self.execution_id)
    }

    /// Returns the attempt number under a [`Retry`](crate::Retry) policy, starting at 1, or `None` without a
    /// policy.
    ///
    /// Redelivery does not increase the number.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::ActivityContext) {
    /// let is_last_hope = ctx.attempt() == Some(5);
    /// # }
    /// ```
    pub fn attempt(&self) -> Option<u32> {
        self.tags.get(TAG_ATTEMPT)?.parse().ok()
    }
}

/// Catches panics of the wrapped future.
pub(crate) struct Guarded<'a, T>(pub(crate) Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>);

impl<T> Future for Guarded<'_, T> {
    type Output = Result<T, Failure>;

    fn poll(mut self: Pin<&mut Self>, poller: &mut Poller<'_>) -> Poll<Self::Output> {
        catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll(poller)))
            .unwrap_or_else(|panic| Poll::Ready(Err(Failure::from_panic(panic.as_ref()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_key_is_that_of_the_first_attempt() {
        let instance = pb::OrchestrationInstance { instance_id: "o".into(), execution_id: Some("e".into()) };
        let mut request =
            pb::ActivityRequest { orchestration_instance: Some(instance), task_id: 9, ..Default::default() };
        assert_eq!(ActivityContext::new(&request).idempotency_key(), "o:e:9");
        assert_eq!(ActivityContext::new(&request).attempt(), None);
        request.tags.insert(TAG_FIRST_TASK.to_owned(), "2".to_owned());
        request.tags.insert(TAG_ATTEMPT.to_owned(), "3".to_owned());
        assert_eq!(ActivityContext::new(&request).idempotency_key(), "o:e:2");
        assert_eq!(ActivityContext::new(&request).attempt(), Some(3));
        request.tags.insert(TAG_BEGUN.to_owned(), "7.1".to_owned());
        request.name = "charge".to_owned();
        assert_eq!(
            ActivityContext::new(&request).idempotency_key(),
            "o:7.1:charge",
            "whatever its number is"
        );
    }
}
